package admin

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/access"
)

// overview returns the overview and how long the call took.
func overview(t *testing.T, a *Admin) (*Overview, time.Duration) {
	t.Helper()
	began := time.Now()
	s, err := a.State(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return s.Overview(), time.Since(began)
}

func TestNodesAreQueriedConcurrently(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeFleet(5, fakeStats(10))
		for i := range 4 {
			f.set(i+1, func(n *fakeNode) { n.slow = 500 * time.Millisecond })
		}
		v, took := overview(t, f.admin())
		if took != 500*time.Millisecond {
			t.Errorf("querying five nodes that each take 500 ms took %v", took)
		}
		if v.Totals.Topics != 11 || v.Totals.Channels != 20 || v.Messages != 5*45 || v.Nodes != 5 || v.Answering != 5 || len(v.Missing) != 0 {
			t.Errorf("the overview is %+v, %+v", v.Totals, v.Missing)
		}
	})
}

func TestHangingNodeCostsFullTimeoutOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeFleet(3, fakeStats(10))
		f.set(2, func(n *fakeNode) { n.hangs = true })
		a := f.admin()
		v, took := overview(t, a)
		if took != defaultTimeout || len(v.Missing) != 1 || v.Missing[0].Node != "n3" || v.Missing[0].Reason != errTimeout.Error() {
			t.Errorf("first request took %v, missing %v", took, v.Missing)
		}
		if len(v.Alerts) == 0 || !v.Alerts[0].Grave || v.Alerts[0].Node != "n3" {
			t.Errorf("the alerts are %v", v.Alerts)
		}
		for range 3 {
			time.Sleep(2 * maxStateAge)
			if v, took := overview(t, a); took != shortTimeout || len(v.Missing) != 1 {
				t.Errorf("second request took %v, missing %v", took, v.Missing)
			}
		}
		f.set(2, func(n *fakeNode) { n.hangs = false })
		time.Sleep(2 * maxStateAge)
		if v, took := overview(t, a); took != 0 || len(v.Missing) != 0 || v.Answering != 3 {
			t.Errorf("after recovery: took %v, missing %v", took, v.Missing)
		}
	})
}

func TestDeadNodeIsNotQueried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeFleet(4, fakeStats(10))
		f.set(1, func(n *fakeNode) { n.status, n.hangs = "dead", true })
		f.set(2, func(n *fakeNode) { n.status, n.hangs = "left", true })
		v, took := overview(t, f.admin())
		if took != 0 || f.askedOf(1)+f.askedOf(2) != 0 {
			t.Errorf("took %v, with %d requests to unreachable nodes", took, f.askedOf(1)+f.askedOf(2))
		}
		if v.Nodes != 3 || len(v.Missing) != 1 || v.Missing[0].Reason != "has been dead for 5 s" {
			t.Errorf("%d nodes, missing %v", v.Nodes, v.Missing)
		}
	})
}

func TestConcurrentViewersShareOneRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeFleet(3, fakeStats(10))
		f.set(1, func(n *fakeNode) { n.slow = 100 * time.Millisecond })
		a := f.admin()
		var viewers sync.WaitGroup
		for range 10 {
			viewers.Go(func() { overview(t, a) })
		}
		viewers.Wait()
		overview(t, a) // served from the cache
		if n := f.askedOf(1); n != 1 {
			t.Errorf("eleven viewers caused %d requests", n)
		}
		time.Sleep(maxStateAge)
		overview(t, a)
		if n := f.askedOf(1); n != 2 {
			t.Errorf("%d requests after a later viewer", n)
		}
	})
}

func TestRefreshesDoNotWaitForNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeFleet(3, fakeStats(10))
		f.set(1, func(n *fakeNode) { n.slow = 800 * time.Millisecond })
		a := f.admin()
		overview(t, a)
		for range 5 {
			time.Sleep(cacheTTL + time.Millisecond)
			v, took := overview(t, a)
			if age := time.Since(v.At); took != 0 || age >= maxStateAge {
				t.Errorf("took %v, state is %v old", took, age)
			}
		}
		a.invalidate(t.Context())
		if v, took := overview(t, a); took == 0 || time.Since(v.At) != 0 {
			t.Errorf("after a change: took %v, state is %v old", took, time.Since(v.At))
		}
	})
}

func TestOnlyListedTopicRebuildsState(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeFleet(2, fakeStats(1))
		a := f.admin()
		overview(t, a)
		f.known = []string{"new"}
		for _, c := range []struct {
			topic string
			known bool
			asked int // requests so far
		}{
			{"topic-deleted", false, 1}, // /lookup still answers for it
			{"new", true, 2},
			{"new", true, 2},
		} {
			d, err := a.Topic(t.Context(), c.topic)
			if _, missing := NotFound(err); (d != nil) != c.known || missing == c.known || f.askedOf(1) != c.asked {
				t.Errorf("%s: got %v, %v after %d requests, want %v after %d", c.topic, d, err, f.askedOf(1), c.known, c.asked)
			}
		}
	})
}

func TestCancelledViewerDoesNotCancelSharedRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeFleet(2, fakeStats(1))
		f.set(1, func(n *fakeNode) { n.slow = time.Second })
		a := f.admin()
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		if _, err := a.State(ctx); err == nil {
			t.Error("a cancelled request got an answer")
		}
		if v, _ := overview(t, a); v.Answering != 2 || f.askedOf(1) != 1 {
			t.Errorf("the next viewer got %d answering nodes, or caused another request", v.Answering)
		}
	})
}

func asUser(t *testing.T, role Role) context.Context {
	return WithUser(t.Context(), User{Principal: access.Principal{Name: "anna", Role: role}})
}

func TestActionsReportResultPerNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeFleet(4, fakeStats(2))
		f.set(1, func(n *fakeNode) { n.hangs = true })
		f.set(2, func(n *fakeNode) { n.status = "dead" })
		f.set(3, func(n *fakeNode) { n.stats = fakeStats(0) })
		a := f.admin()
		r, err := a.Do(asUser(t, Operator), Action{Kind: PauseChannel, Topic: "topic-0001", Channel: "archive"})
		if err != nil {
			t.Fatal(err)
		}
		got := map[string]string{}
		for _, n := range r.Nodes {
			got[n.Node] = n.Text
		}
		if len(got) != 3 || got["n1"] != "paused" || got["n2"] != "did not answer in time; it may still apply this" ||
			!strings.Contains(got["n3"], "dead for 5 s; it will apply this") {
			t.Errorf("results by node: %v", got)
		}
		if r.OK || r.Summary != "paused on 1 of 3 nodes, failed on 2 (n2: did not answer in time; it may still apply this)" {
			t.Errorf("OK %v, summary %q", r.OK, r.Summary)
		}
		if log := a.audit.latest(10); len(log) != 1 || log[0].Who != "anna" || log[0].Result.OK {
			t.Errorf("the log has %+v", log)
		}
	})
}

func TestInvalidActionsAreRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newFakeFleet(2, fakeStats(2)).admin()
		for name, c := range map[string]struct {
			role Role
			act  Action
			err  error
		}{
			"a viewer pauses":            {Viewer, Action{Kind: PauseTopic, Topic: "topic-0001"}, ErrForbidden},
			"an operator deletes":        {Operator, Action{Kind: DeleteTopic, Topic: "topic-0001"}, ErrForbidden},
			"an unknown action":          {AdminRole, Action{Kind: "explode", Topic: "topic-0001"}, errUnknownKind},
			"a bad name":                 {AdminRole, Action{Kind: CreateTopic, Topic: "a b"}, errInvalidTopic},
			"an unexpected channel":      {AdminRole, Action{Kind: PauseTopic, Topic: "t", Channel: "c"}, errInvalidChannel},
			"a missing channel":          {AdminRole, Action{Kind: PauseChannel, Topic: "t"}, errInvalidChannel},
			"a delete on a single node":  {AdminRole, Action{Kind: DeleteTopic, Topic: "t", Nodes: []string{"n1"}}, errInvalidNode},
			"a tombstone without a node": {AdminRole, Action{Kind: Tombstone, Topic: "t"}, errInvalidNode},
			"an unknown node":            {AdminRole, Action{Kind: PauseTopic, Topic: "topic-0001", Nodes: []string{"x"}}, errInvalidNode},
			"an unknown topic":           {AdminRole, Action{Kind: DeleteTopic, Topic: "gone"}, errNothingToDo},
			"base64 that is cut short":   {AdminRole, Action{Kind: Publish, Topic: "t", Body: "aGVsbG8gd29", Base64: true}, errInvalidBody},
			"an empty message":           {AdminRole, Action{Kind: Publish, Topic: "t"}, errInvalidBody},
			"a move to the same topic":   {AdminRole, Action{Kind: Move, Topic: "t", Channel: "c", To: "t"}, errInvalidTopic},
		} {
			if _, err := a.Do(asUser(t, c.role), c.act); !errors.Is(err, c.err) {
				t.Errorf("%s: %v, want %v", name, err, c.err)
			}
		}
		a.ReadOnly = true
		if _, err := a.Do(asUser(t, AdminRole), Action{Kind: PauseTopic, Topic: "topic-0001"}); err != ErrForbidden {
			t.Errorf("pause in read-only mode: %v", err)
		}
	})
}

func TestListsAreSearchedSortedAndPaged(t *testing.T) {
	a := newFakeFleet(2, fakeStats(300)).patientAdmin()
	h := a.Handler(http.NotFoundHandler())
	for target, want := range map[string]string{
		"topics?per_page=2":                         "known-only,topic-0000 of 301",
		"topics?per_page=2&page=151":                "topic-0299 of 301",
		"topics?search=TOPIC-001&per_page=3&page=2": "topic-0013,topic-0014,topic-0015 of 10",
		"topics?regexp=-00[34]7$":                   "topic-0037,topic-0047 of 2",
		"topics?sort=-messages&per_page=2":          "topic-0299,topic-0298 of 301",
		"channels?search=0007/m":                    "metrics of 1",
		"nodes?sort=-name":                          "n2,n1 of 2",
		"topics?page=999":                           " of 301",
		"topics?regexp=(":                           "400",
		"topics?sort=colour":                        "400",
		"topics?per_page=9999":                      "400",
		"topics?page=0":                             "400",
		"history?span=week":                         "400",
		"topics/topic-0001/channels/nope":           "404",
		"nodes/nope":                                "404",
		"topics/topic-0001/channels/metrics/messages?state=lost": "400",
		"nothing": "404",
	} {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest("GET", "/api/v1/"+target, nil))
		if got := listed(t, w); got != want {
			t.Errorf("%s lists %s, want %s", target, got, want)
		}
	}
}

func TestEventsReportChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeFleet(2, fakeStats(3))
		a := f.admin()
		req := httptest.NewRequest("GET", "/api/v1/events?of=topic-0001&of=topic-0002:metrics", nil)
		follow := &eventStream{a: a, wants: map[string]bool{"topic-0001": true, "topic-0002:metrics": true}, sent: map[string]string{}}
		first := string(follow.next(req.Context()))
		for _, part := range []string{"event: change\ndata: {", `"totals":{`, `"name":"topic-0001"`, `"topic":"topic-0002"`} {
			if !strings.Contains(first, part) {
				t.Errorf("the first event lacks %s: %s", part, first)
			}
		}
		if strings.Contains(first, "topic-0000") {
			t.Error("the event includes rows that were not requested")
		}
		time.Sleep(10 * time.Second)
		follow.next(req.Context()) // rates are known now
		time.Sleep(10 * time.Second)
		if again := follow.next(req.Context()); again != nil {
			t.Errorf("event without a change: %s", again)
		}
		f.set(1, func(n *fakeNode) { n.status = "dead" })
		time.Sleep(10 * time.Second)
		if gone := string(follow.next(req.Context())); !strings.Contains(gone, `"missing":[{"node":"n2"`) {
			t.Errorf("event for a dead node: %s", gone)
		}
	})
}

func TestTopicNamesDoNotCollideWithEventParts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeFleet(1, fakeStats(1))
		f.known = []string{"missing", "totals"}
		follow := &eventStream{a: f.admin(), wants: map[string]bool{"*": true}, sent: map[string]string{}}
		req := httptest.NewRequest("GET", "/api/v1/events?of=*", nil)
		for range 3 { // until rates are known
			follow.next(req.Context())
			time.Sleep(10 * time.Second)
		}
		if again := follow.next(req.Context()); again != nil {
			t.Errorf("event without a change: %s", again)
		}
	})
}

func TestStreamsEndWithTheNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newFakeFleet(1, fakeStats(1)).admin()
		w := httptest.NewRecorder()
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			a.Handler(http.NotFoundHandler()).ServeHTTP(w, httptest.NewRequest("GET", "/api/v1/events", nil))
		}()
		time.Sleep(time.Second)
		a.End()
		<-ended
		if !strings.HasPrefix(w.Body.String(), "event: change\n") || w.Header().Get("Content-Type") != "text/event-stream" || w.Code != http.StatusOK {
			t.Errorf("the stream was %d %s", w.Code, w.Body)
		}
	})
}

// TestFiveThousandTopics runs three nodes with 5,000 topics of two channels each. Response times are logged but not checked,
// because they depend on the machine's load.
func TestFiveThousandTopics(t *testing.T) {
	h := newFakeFleet(3, fakeStats(5000)).patientAdmin().Handler(http.NotFoundHandler())
	for _, target := range []string{"overview", "topics?sort=-depth&per_page=50", "topics/topic-4321", "channels?search=432"} {
		began := time.Now()
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest("GET", "/api/v1/"+target, nil))
		if w.Code != 200 {
			t.Fatalf("%s is %d %s", target, w.Code, w.Body)
		}
		t.Logf("%s: %v", target, time.Since(began))
	}
}

func BenchmarkOverview(b *testing.B) {
	a := newFakeFleet(3, fakeStats(5000)).admin()
	for b.Loop() {
		a.invalidate(b.Context())
		if _, err := a.State(b.Context()); err != nil {
			b.Fatal(err)
		}
	}
}

func TestChannelsThatNoNodeHasYetAreCounted(t *testing.T) {
	f := newFakeFleet(2, fakeStats(1))
	f.channels = []string{"a", "b", "c"}
	s, err := f.patientAdmin().State(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if all, unused := s.Totals.Channels, s.topic("known-only").Channels; all != 5 || unused != 3 {
		t.Errorf("got %d channels, %d of the unused topic; want 5 and 3", all, unused)
	}
}
