package admin

import (
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// loggedFleet is a fleet whose nodes have logs. It counts the bytes of their answers to /audit.
type loggedFleet struct {
	*fakeFleet
	logs map[string]*Admin // by address
	old  string            // address of a node that ignores the arguments
	sent atomic.Int64
}

func (f *loggedFleet) RoundTrip(req *http.Request) (*http.Response, error) {
	if req.URL.Path != "/audit" {
		return f.fakeFleet.RoundTrip(req)
	}
	args := req.URL.Query()
	if req.URL.Host == f.old {
		args = nil
	}
	body, err := f.logs[req.URL.Host].AuditPartJSON(args)
	f.sent.Add(int64(len(body)))
	return newResponse(200, body), err
}

// newLoggedFleet returns nodes of which all but the first have seen 50 nodes join, and have copies of 50 deletes.
func newLoggedFleet(size int) (*loggedFleet, *Admin) {
	f := &loggedFleet{fakeFleet: newFakeFleet(size, fakeStats(1)), logs: map[string]*Admin{}}
	for i, n := range f.nodes {
		a := f.admin()
		f.logs[f.address(i)] = a
		for k := range 50 * min(i, 1) {
			when, name := time.Unix(int64(60*k), 0), fmt.Sprint("old", k)
			a.events.add(AuditEntry{When: when, Via: n.name, Action: Action{Kind: Joined, Nodes: []string{name}}})
			a.copies.add(AuditEntry{When: when, Via: name, Action: Action{Kind: DeleteTopic, Topic: name}})
		}
	}
	asker := f.logs[f.address(0)]
	asker.http = &http.Client{Transport: f}
	asker.own.nsqd = inProcess(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		req.URL.Host = f.address(0)
		resp, _ := f.RoundTrip(req)
		w.WriteHeader(resp.StatusCode)
		io.Copy(w, resp.Body)
	}))
	return f, asker
}

// merge checks the size of the merged log, and returns the bytes that it took.
func (f *loggedFleet) merge(t *testing.T, a *Admin, entries, events int) (*Audit, int64) {
	t.Helper()
	time.Sleep(2 * auditTTL)
	all, err := a.Audit(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if len(all.Entries) != entries || len(all.Events) != events || len(all.Missing) > 0 {
		t.Fatalf("got %d actions and %d events without %v, want %d and %d", len(all.Entries), len(all.Events), all.Missing, entries, events)
	}
	return all, f.sent.Swap(0)
}

func TestMergedLogCostsWhatIsNew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, a := newLoggedFleet(20)
		last := f.logs[f.address(19)]
		one, _ := last.AuditJSON()
		if _, sent := f.merge(t, a, 50, 50); sent > 3*int64(len(one)) {
			t.Errorf("the first merge takes %d bytes, and the log of one node has %d", sent, len(one))
		}
		lost := Result{Summary: crashSummary + "; about 3 messages are lost"}
		last.audit.add(AuditEntry{When: time.Now(), Via: "n20", Action: Action{Kind: DeleteTopic, Topic: "new"}})
		last.events.add(AuditEntry{When: time.Now(), Via: "n20", Action: Action{Kind: Crashed, Nodes: []string{"n7"}}, Result: lost})
		if _, sent := f.merge(t, a, 51, 51); sent > 5000 {
			t.Errorf("two new entries take %d bytes", sent)
		}
		time.Sleep(2 * mirrorLife)
		if kept := a.mirror.Load(); kept != nil {
			t.Errorf("%d entries are kept without a reader", len(kept.entries))
		}
	})
}

func TestMergedLogIncludesANodeThatSendsAllEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, a := newLoggedFleet(4)
		f.old = f.address(3)
		f.logs[f.old].audit.add(AuditEntry{When: time.Now(), Via: "n4", Action: Action{Kind: DeleteTopic, Topic: "new"}})
		for range 2 {
			all, _ := f.merge(t, a, 51, 50)
			if !slices.ContainsFunc(all.Entries, func(e AuditEntry) bool { return e.Via == "n4" }) {
				t.Error("its action is missing")
			}
		}
	})
}

func TestNothingIsRememberedOfAForgottenNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeFleet(2, fakeStats(1))
		a, gone := f.admin(), f.address(1)
		w := watcher{a: a, known: map[string]memberState{}}
		w.checkMembers(t.Context())
		overview(t, a)
		a.lastKnown.histories[cacheKey{gone, "/history"}] = &storedHistory{}
		f.nodes = f.nodes[:1]
		w.checkMembers(t.Context())
		if _, timed := a.cache.timedOut[gone]; timed || a.RememberedJSON(gone) != nil || len(a.lastKnown.histories) > 0 {
			t.Errorf("kept %v, %v and %v", a.cache.timedOut, a.lastKnown.stats, a.lastKnown.histories)
		}
	})
}
