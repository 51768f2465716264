package admin

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/admin/internal/audit"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/access"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

const statsInEveryState = `{"topics":[{"topic_name":"topic-1","depth":1000,"remembered_ids":4,"channels":[
	{"channel_name":"a","depth":100,"in_flight_count":10,"deferred_count":1,"client_count":1},{"channel_name":"b#ephemeral","depth":5}]}]}`

var anAdmin = User{Principal: access.Principal{Name: "anna", Role: AdminRole}}

func TestPreviewSaysWhatIsLostAndChangesNothing(t *testing.T) {
	for name, c := range map[string]struct {
		act    Action
		policy policy.Policy
		want   string
	}{
		"delete a topic": {Action{Kind: DeleteTopic}, policy.Policy{"retain": "1h"},
			"this drops 2,246 messages of topic-1: 2,210 waiting, 20 in flight, 2 deferred, 14 retained for replay; " +
				"messages on n3, n4 could not be counted; this disconnects 2 consumers of topic-1; " +
				"topic-1 forgets 8 ids of dedupe, so repeats of those publishes are stored again"},
		"delete a channel": {Action{Kind: DeleteChannel, Channel: "b#ephemeral"}, nil,
			"this drops 10 messages of topic-1/b#ephemeral: 10 waiting; messages on n3, n4 could not be counted"},
		"empty dead letters": {Action{Kind: EmptyChannel, Channel: "a"}, policy.Policy{policy.DeadLetter: "topic-1"},
			"this drops 222 messages of topic-1/a: 20 in flight, 2 deferred, 200 dead-lettered; messages on n4 could not be counted"},
		"empty a topic": {Action{Kind: EmptyTopic, Nodes: []string{"n2"}}, nil,
			"this drops 1,000 messages of topic-1: 1,000 waiting | the channels keep 116 messages: to drop those, empty topic-1/a and topic-1/b#ephemeral"},
		"drop all that wait": {Action{Kind: DropWaiting, Channel: "a", Nodes: []string{"n1"}}, nil, "this drops 100 messages of topic-1/a: 100 waiting"},
		"move":               {Action{Kind: MoveWaiting, Channel: "a", To: "other"}, policy.Policy{"replicas": "3"}, "other stores the messages less safely than topic-1"},
		"drain": {Action{Kind: DrainNode, Nodes: []string{"n2"}}, nil,
			"ephemeral topics and channels are not moved: the node drops their 5 messages when it stops"},
		"forget":    {Action{Kind: ForgetNode, Nodes: []string{"n3"}}, nil, "messages on n3 could not be counted"},
		"tombstone": {Action{Kind: Tombstone, Nodes: []string{"n2"}}, nil, "nothing is lost"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFakeFleet(4, []byte(statsInEveryState))
				f.nodes[2].status, f.nodes[3].hangs = "dead", true
				f.answers = map[string]any{
					"/policy": policyAnswer{Rules: policy.Rules{{Pattern: "topic*", Source: "mesh", Policy: c.policy}}},
					"/disk":   api.Disk{Topics: []api.TopicDisk{{Topic: "topic-1", RetainedMessages: 7}, {Topic: "topic-10", RetainedMessages: 9}}},
				}
				c.act.Topic = "topic-1"
				r, err := f.admin().Preview(WithUser(t.Context(), anAdmin), c.act)
				if err != nil {
					t.Fatal(err)
				}
				if got := strings.Join(append([]string{r.Summary}, r.Plan.Notes...), " | "); got != c.want {
					t.Errorf("got  %s\nwant %s", got, c.want)
				}
				time.Sleep(time.Minute) // for the requests to the node that hangs
				if slices.ContainsFunc(f.nodes, func(n *fakeNode) bool { return n.posts != nil }) {
					t.Error("a node was changed")
				}
			})
		})
	}
}

func TestPreviewWarnsOfMessagesThatAMoveMayHide(t *testing.T) {
	for move, want := range map[string]string{
		`{"remaining":0}`:        "messages of topic-1 are moving to another journal, so some may not be counted",
		`{"obstacle":"no room"}`: "nothing is lost",
	} {
		f := newFakeFleet(2, []byte(`{"topics":[{"topic_name":"topic-1","move":`+move+`,"channels":[{"channel_name":"a"}]}]}`))
		for _, kind := range []Kind{DeleteChannel, EmptyChannel, DropWaiting} {
			r, err := f.patientAdmin().Preview(WithUser(t.Context(), anAdmin), Action{Kind: kind, Topic: "topic-1", Channel: "a"})
			if err != nil || r.Summary != want {
				t.Errorf("%s: got %+v and %v, want %q", kind, r, err, want)
			}
		}
	}
}

func TestFailureHasItsReasonInTheSummary(t *testing.T) {
	f := newFakeFleet(2, []byte(statsInEveryState))
	f.lost = true
	r, err := f.patientAdmin().Do(WithUser(t.Context(), anAdmin), Action{Kind: DeleteTopic, Topic: "topic-1"})
	if err != nil || !strings.Contains(r.Summary, "no quorum") || r.Err() == nil || len(r.Plan.Warnings()) > 0 {
		t.Errorf("got %+v, %v; want the reason, and no loss", r, err)
	}
}

func TestEmptyIDDoesNotStandForAllMessages(t *testing.T) {
	a := newFakeFleet(1, []byte(statsInEveryState)).patientAdmin()
	if _, err := a.Do(WithUser(t.Context(), anAdmin), Action{Kind: DropWaiting, Topic: "topic-1", IDs: []string{""}}); err != errInvalidID {
		t.Errorf("got %v, want %v", err, errInvalidID)
	}
}

func TestNodeThatGivesNoReportIsNamed(t *testing.T) {
	f := newFakeFleet(2, []byte(statsInEveryState))
	act := Action{Kind: EmptyChannel, Topic: "topic-1", Channel: "a", Nodes: []string{"n2"}}
	r, err := f.patientAdmin().Do(WithUser(t.Context(), anAdmin), act)
	if err != nil || r.Account() != "emptied on n2; messages on n2 could not be counted" || f.nodes[1].asked > 0 {
		t.Errorf("got %+v, %v, after %d requests for counters", r, err, f.nodes[1].asked)
	}
}

func TestStockNsqdIsCountedBeforehand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeFleet(2, []byte(statsInEveryState))
		stock := &member{NodeRow: NodeRow{Name: "n2", Address: f.address(1), Stock: true, Status: "alive"}}
		act := Action{Kind: EmptyChannel, Topic: "topic-1", Channel: "a", Nodes: []string{"n2"}}
		p := f.admin().newPlanner(act, memberList{stock})
		p.countBeforehand(t.Context())
		if got := fmt.Sprint(p.actualPlan(t.Context(), NodeResult{}).Warnings()); !strings.Contains(got, "111 messages") {
			t.Errorf("got %s", got)
		}
	})
}

func TestCallsOfOneChangeAddUpAndOtherChangesStayApart(t *testing.T) {
	var list []AuditEntry
	for i, call := range []string{"anna empty-topic", "anna empty-topic", "bert empty-topic", "bert pause-topic", "bert unpause-topic", "bert pause-topic"} {
		who, kind, _ := strings.Cut(call, " ")
		act := Action{Kind: Kind(kind), Topic: "t"}
		list = append(list, AuditEntry{When: time.Unix(int64(i), 0), Who: who, Action: act, Result: Result{Plan: api.Plan{Drops: []api.Drop{{Topic: act.Topic, Channel: act.Channel, State: api.Waiting, Messages: 3}}}}})
	}
	for range 2 { // the answers of nodes are cached
		if got := mergeDuplicates(slices.Clone(list)); len(got) != 5 || got[4].Result.Plan.Drops[0].Messages != 6 {
			t.Errorf("got %+v, want 5 events, the first with 6 messages", got)
		}
	}
}

func TestMovesToDifferentTopicsAreTwoEvents(t *testing.T) {
	move := func(to string) AuditEntry { return AuditEntry{Action: Action{Kind: MoveWaiting, Topic: "t", To: to}} }
	if got := mergeDuplicates([]AuditEntry{move("u"), move("v")}); len(got) != 2 {
		t.Errorf("got %+v", got)
	}
}

func TestCopiesAreBoundedAndAFloodPushesOutOnlyItsOwnKind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, witness := newFakeFleet(1, nil).admin(), newFakeFleet(1, nil).admin()
		a.Share = witness.KeepCopies
		a.Record(AuditEntry{Through: strings.Repeat("x", 1<<20), Action: Action{Kind: DeleteTopic, Topic: "orders"}})
		for i := range audit.MaxEntries + 50 {
			time.Sleep(time.Millisecond)
			a.Record(AuditEntry{Action: Action{Kind: CreateTopic, Topic: fmt.Sprint(i)}})
		}
		for _, batch := range a.Copies() {
			if len(batch) > maxBatchBytes {
				t.Errorf("a batch has %d bytes", len(batch))
			}
			witness.KeepCopies(batch)
			a.KeepCopies(batch)
		}
		got := witness.copies.latest(2 * audit.MaxEntries)
		slices.Reverse(got)
		if len(got) != audit.MaxEntries || got[0].Action.Topic != "orders" || got[1].Action.Topic != "51" || len(a.copies.All()) > 0 {
			t.Errorf("the witness has %d copies, first %+v; the node has %d of its own", len(got), got[:2], len(a.copies.All()))
		}
	})
}

func TestChangeOfAStoppedNodeIsInItsLog(t *testing.T) {
	file := filepath.Join(t.TempDir(), EventFileName)
	openAudit(t, file).add(AuditEntry{Via: "n1", Action: Action{Kind: Stopped}})
	if err := RecordStopped(nil, file, AuditEntry{Action: Action{Kind: DiscardJournal}}); err != nil {
		t.Fatal(err)
	}
	if got := openAudit(t, file).All(); len(got) != 2 || got[1].Via != "n1" || got[1].Action.Kind != DiscardJournal {
		t.Errorf("got %+v", got)
	}
}

func FuzzKeepCopies(f *testing.F) {
	f.Add(encodeLines(AuditEntry{Via: "n2", Result: Result{Plan: api.Plan{Drops: []api.Drop{{Topic: "t", Messages: 3}}}}}))
	f.Fuzz(func(t *testing.T, batch []byte) {
		a := newFakeFleet(1, nil).admin()
		a.KeepCopies(batch)
		once := len(a.copies.All())
		a.KeepCopies(batch)
		if got := len(a.copies.All()); got != once {
			t.Errorf("%d copies became %d", once, got)
		}
		for _, e := range mergeDuplicates(a.copies.All()) {
			_ = e.Result.Account()
		}
	})
}

func TestPreviewSaysWhatHappensToJobs(t *testing.T) {
	const id = "18cb93d71ce69000"
	for name, c := range map[string]struct {
		act          Action
		warns, notes string
	}{
		"send jobs back":   {act: Action{Kind: SendBack, Topic: "jobs_dead"}, warns: "even if it was cancelled"},
		"send others back": {act: Action{Kind: SendBack, Topic: "topic-1"}},
		"move from jobs":   {act: Action{Kind: MoveWaiting, Topic: "jobs", Channel: "a", To: "jobs_dead"}, notes: "no longer reaches"},
		"move to jobs":     {act: Action{Kind: MoveWaiting, Topic: "topic-1", Channel: "a", To: "jobs"}, notes: "replaces no job of jobs"},
		"move a backlog":   {act: Action{Kind: MoveWaiting, Topic: "topic-1", To: "other"}, notes: "a message with a delay loses it"},
		"drop a job":       {act: Action{Kind: DropWaiting, Topic: "jobs", Channel: "a", IDs: []string{id}}, warns: "drops", notes: "a cancel removes it from all"},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newFakeFleet(1, []byte(statsInEveryState))
			f.answers = map[string]any{"/policy": policyAnswer{Rules: policy.Rules{
				{Pattern: "jobs", Source: policy.Mesh, Policy: policy.Policy{"replace": "/id", policy.DeadLetter: "jobs_dead"}},
			}}}
			r, err := f.admin().Preview(WithUser(t.Context(), anAdmin), c.act)
			if err != nil {
				t.Fatal(name, err)
			}
			for _, p := range [][2]string{{strings.Join(r.Plan.Warnings(), "; "), c.warns}, {strings.Join(r.Plan.Notes, "; "), c.notes}} {
				if got, want := p[0], p[1]; !strings.Contains(got, want) || (got == "") != (want == "") {
					t.Errorf("%s: got %q, want %q", name, got, want)
				}
			}
		})
	}
}
