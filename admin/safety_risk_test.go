package admin

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

func encodeTopics(topics ...api.Topic) []byte {
	b, _ := json.Marshal(api.Stats{Health: "OK", Cursor: "c-1", Topics: topics})
	return b
}

// ordersWith returns a topic whose two channels wait for the same messages.
func ordersWith(depth int64) api.Topic {
	return api.Topic{Name: "orders", Channels: []api.Channel{{Name: "billing", Depth: depth, BackendDepth: depth, Replicated: depth}, {Name: "shipping", Depth: depth, BackendDepth: depth, Replicated: depth}}}
}

// journalsOfThree returns the journals of n1, n2 and n3 as their leaders report them while some are down. n1 takes over.
func journalsOfThree(down ...string) (all api.Journals) {
	nodes := []string{"n1", "n2", "n3"}
	for _, owner := range nodes {
		j := api.Journal{ID: owner, Owner: owner, Replicas: 3, Role: "leader", Leader: owner, AtRisk: len(down) > 0}
		if slices.Contains(down, owner) {
			j.Leader = "n1"
		}
		for _, node := range nodes {
			up := !slices.Contains(down, node)
			j.Members = append(j.Members, api.JournalCopy{Node: node, Voter: true, Alive: up, InStep: up && len(down) < 2})
		}
		if len(down) > 1 {
			j.Role, j.Leader, j.AtRisk, j.Waiting = "follower", "", false, []api.JournalTopic{{Topic: "orders", Messages: 100}}
		}
		all.Journals = append(all.Journals, j)
	}
	return all
}

// replicatedFleet returns three nodes with 100 replicated orders each. n2 also has durable messages, and others in memory and on disk.
func replicatedFleet() *fakeFleet {
	f := newFakeFleet(3, encodeTopics(ordersWith(100)))
	f.known = []string{"clicks", "invoices", "orders"}
	f.nodes[1].stats = encodeTopics(
		api.Topic{Name: "clicks", Volatile: 60, Channels: []api.Channel{{Name: "a", Depth: 45, BackendDepth: 20, InFlight: 5}, {Name: "b", Depth: 30}}},
		api.Topic{Name: "invoices", Depth: 7, BackendDepth: 7}, ordersWith(100))
	f.answers = map[string]any{"/journals": journalsOfThree(), "/policy": policyAnswer{Rules: policy.Rules{
		{Pattern: "orders", Source: policy.Mesh, Policy: policy.Policy{"replicas": "3", "retain": "168h"}},
		{Pattern: "invoices", Source: policy.Mesh, Policy: policy.Policy{"durability": "fsync"}},
	}}}
	return f
}

// laterState returns the state once nothing is cached any more.
func laterState(t *testing.T, a *Admin) *MeshState {
	t.Helper()
	time.Sleep(2 * maxStateAge)
	s, err := a.State(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestMessagesOfMissingNodeCountOnce(t *testing.T) {
	for name, c := range map[string]struct {
		fail func(*fakeNode)
		want Stakes
	}{
		"dead":    {func(n *fakeNode) { n.status = "dead" }, Stakes{Replicated: 100, OnDisk: 27, InMemory: 30}},
		"stopped": {func(n *fakeNode) { n.status = "left" }, Stakes{Replicated: 100, OnDisk: 57}},
		"hung":    {func(n *fakeNode) { n.hangs = true }, Stakes{Replicated: 100, OnDisk: 27, InMemory: 30}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := replicatedFleet()
				a := f.admin()
				if s := laterState(t, a); s.topic("orders").Safety.CopiesText() != "3 of 3" || len(s.Risk().Advice) > 0 {
					t.Errorf("while all is well: %+v, %+v", s.topic("orders").Safety, s.Risk())
				}
				f.set(1, c.fail)
				f.set(0, func(n *fakeNode) {
					n.stats, f.answers["/journals"] = encodeTopics(ordersWith(200)), journalsOfThree("n2")
				})
				var s *MeshState
				for range 3 { // a hung node is first shown with its last answer, then as missing
					s = laterState(t, a)
					if orders, invoices := s.channelsOf("orders")[0].Depth, s.topic("invoices").Depth; orders != 300 || invoices != 7 {
						t.Errorf("got %d orders and %d invoices, want 300 and 7", orders, invoices)
					}
				}
				r := s.Risk()
				if n := r.Nodes[0]; n.Node != "n2" || !n.Down || n.Stakes != c.want {
					t.Errorf("got %+v, want n2 with %+v", n, c.want)
				}
				if got := r.Warnings(); !slices.Equal(got, []string{"one more failure stops the topic orders"}) || s.topic("orders").Safety.CopiesText() != "2 of 3" {
					t.Errorf("got warnings %q and %+v", got, s.topic("orders").Safety)
				}
				if advice := strings.Join(r.Advice, "\n"); !strings.Contains(advice, "Stop no other node") || !strings.Contains(advice, "n2") {
					t.Errorf("the advice is %s", advice)
				}
				time.Sleep(defaultTimeout) // requests to the hung node end
			})
		})
	}
}

func TestMessagesWithoutQuorumAreNotCalledSafe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := replicatedFleet()
		a := f.admin()
		laterState(t, a)
		for i := range 2 {
			f.set(i+1, func(n *fakeNode) { n.status, f.answers["/journals"] = "dead", journalsOfThree("n2", "n3") })
		}
		r := laterState(t, a).Risk()
		if fmt.Sprint(r.Stopped) != "[{orders 300}]" || r.Nodes[0].Replicated+r.Nodes[1].Replicated > 0 {
			t.Errorf("got %+v, want 300 orders that wait for a quorum, and none that are safe", r)
		}
		if text := r.Nodes[0].Summary(); !strings.Contains(text, "100 waiting for a quorum") {
			t.Errorf("the node is described as: %s", text)
		}
	})
}

func TestDamagedCopiesOnLiveNodesStopATopic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := replicatedFleet()
		f.set(0, func(*fakeNode) { f.answers["/journals"] = journalsOfThree("n2", "n3") })
		if r := laterState(t, f.admin()).Risk(); len(r.Stopped) != 1 || !strings.Contains(strings.Join(r.Advice, " "), "nsqmesh journal recover") {
			t.Errorf("got %+v, want a stopped topic and the command that recovers it", r)
		}
	})
}

func TestNewNodeAsksOthersWhatDeadNodeHad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := replicatedFleet()
		witness := f.admin()
		go witness.Run(t.Context())
		time.Sleep(memberInterval + time.Second)
		f.set(1, func(n *fakeNode) { n.status = "dead" })
		if n := laterState(t, f.admin()).Risk().Nodes[0]; n.SeenMs != -1 || !strings.Contains(n.Summary(), "no node remembers") {
			t.Errorf("without a witness: %+v", n)
		}
		f.set(2, func(*fakeNode) { f.answers["/remembered"] = witness.RememberedJSON(f.address(1)) })
		const want = "100 safe on other nodes, 27 waiting on its disk, 30 lost from memory"
		if got := laterState(t, f.admin()).Risk().Nodes[0].Summary(); !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

func TestRegisteredNodeReportsItsOwnStakes(t *testing.T) {
	stats := statsAnswer{Stats: api.Stats{Cursor: "1"}}
	durable := api.Topic{Name: "orders", Channels: []api.Channel{{InFlight: 3}}}
	if got := stats.exposureOf(&member{NodeRow: NodeRow{Stock: true}}, &durable); got != (Stakes{OnDisk: 3}) {
		t.Errorf("got %+v, want all on disk", got)
	}
}

func TestStakesOfMixedTopics(t *testing.T) {
	for name, c := range map[string]struct {
		node  NodeRow
		topic api.Topic
		want  Stakes
	}{
		"a raised policy":                 {NodeRow{Name: "n1"}, api.Topic{Name: "orders", LessSafe: 4, Channels: []api.Channel{{Depth: 10, BackendDepth: 10, Replicated: 6}}}, Stakes{6, 4, 0}},
		"a lowered one":                   {NodeRow{Name: "n1"}, api.Topic{Name: "clicks", Volatile: 4, Channels: []api.Channel{{Depth: 10, BackendDepth: 6, Replicated: 6}}}, Stakes{6, 0, 4}},
		"a stock nsqd":                    {NodeRow{Name: "old", Stock: true}, api.Topic{Name: "orders", Depth: 9, BackendDepth: 2}, Stakes{0, 2, 7}},
		"a tail":                          {NodeRow{Name: "n1"}, api.Topic{Name: "clicks", Volatile: 5, Channels: []api.Channel{{Name: "tail123456#ephemeral", Depth: 5}}}, Stakes{}},
		"an ephemeral topic after a stop": {NodeRow{Name: "n1", Status: "left"}, api.Topic{Name: "e#ephemeral", Volatile: 5, Depth: 5}, Stakes{0, 0, 5}},
	} {
		if got := new(statsAnswer).exposureOf(&member{NodeRow: c.node}, &c.topic); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

func TestSafetyNamesNodesThatDoNotKeepThePolicy(t *testing.T) {
	s := &Safeties{rulesKnown: true, journalsKnown: true, journals: journalsOfThree().Journals, otherRules: map[string]policy.Rules{"stock": nil},
		index: policy.NewIndex(policy.Rules{{Pattern: "orders", Policy: policy.Policy{"replicas": "3", "retain": "168h", "retain-bytes": "50GB", "dead-letter-topic": "failed"}}})}
	if got := s.of("orders", []string{"n1", "stock"}); !slices.Equal(got.WeakerOn, []string{"stock"}) || got.Retention() != "7d, 50GB" {
		t.Errorf("orders: %+v", got)
	}
	if got := s.of("failed", nil); got.CopiesText() != "3 of 3" || len(got.Warnings()) > 0 {
		t.Errorf("their dead letters: %+v", got)
	}
	if got := s.of("clicks", []string{"stock"}); got.Durability != "memory" || len(got.Warnings()) > 0 {
		t.Errorf("clicks: %+v", got)
	}
}

func TestDrainWarnsOfMissingCopies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := replicatedFleet()
		if got := laterState(t, f.admin()).DrainWarnings("n2"); len(got) != 1 || !strings.HasPrefix(got[0], "only 2 of 3 replicas of the topic orders remain") {
			t.Errorf("with three nodes: %q", got)
		}
		f.set(0, func(*fakeNode) {
			f.nodes = append(f.nodes, &fakeNode{name: "n4", status: "alive", stats: encodeTopics()})
		})
		if got := laterState(t, f.admin()).DrainWarnings("n2"); len(got) > 0 {
			t.Errorf("with four nodes: %q", got)
		}
	})
}

func TestAdviceDependsOnHowANodeWent(t *testing.T) {
	for _, c := range []struct {
		status      string
		inMemory    int64
		says, omits string
	}{
		{"alive", 1, "Look at the load", "Start n2"},
		{"dead", 1, "Publish the lost messages again", "Look at the load"},
		{"unknown", 1, "Publish the lost messages again", "Look at the load"},
		{"dead", 0, "Start n2", "Publish"},
		{"left", 1, "lost with ephemeral queues", "Publish"},
	} {
		stakes := Stakes{InMemory: c.inMemory}
		n := NodeRisk{Node: "n2", Down: true, Status: c.status, Stakes: stakes, Topics: []TopicStakes{{Topic: "t", Stakes: stakes}}}
		r := Risk{Nodes: []NodeRisk{n}}
		if got := fmt.Sprint(n.Summary(), r.advise()); !strings.Contains(got, c.says) || strings.Contains(got, c.omits) {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

// A recovery may lose messages that a start of the missing nodes would bring back.
func TestRecoveryOfAJournalIsAdvisedOnlyIfNoStartHelps(t *testing.T) {
	down, stopped := []NodeRisk{{Node: "n2", Down: true}}, []api.JournalTopic{{Topic: "orders"}}
	for name, c := range map[string]struct {
		risk  Risk
		cause string
		times int
	}{
		"a topic waits for a node": {Risk{Nodes: down, Stopped: stopped}, api.StoreNoQuorum, 0},
		"no topic waits":           {Risk{Nodes: down}, api.StoreNoQuorum, 1},
		"all nodes are up":         {Risk{Stopped: stopped}, api.StoreNoQuorum, 1},
		"an election":              {Risk{}, api.StoreInElection, 0},
	} {
		c.risk.Uncounted = slices.Repeat([]api.UncountedStore{{Cause: c.cause, Journal: "j"}}, 2)
		if got := fmt.Sprint(c.risk.advise()); strings.Count(got, "Journal j has no quorum") != c.times {
			t.Errorf("%s: got %s", name, got)
		}
	}
}

func TestOnlyNodesWithTheDefaultAreShownAsDurable(t *testing.T) {
	for _, c := range []struct {
		hasDefaults bool
		want        string
	}{{true, "partly fsync [old]"}, {false, "memory []"}} {
		s := &Safeties{rulesKnown: true, index: policy.NewIndex(nil), hasDefaults: c.hasDefaults, withoutDefaults: map[string]bool{"old": true}}
		if got := s.of("orders", []string{"new", "old"}); fmt.Sprint(got.Label(), " ", got.WeakerOn) != c.want {
			t.Errorf("got %+v, want %s", got, c.want)
		}
	}
}
