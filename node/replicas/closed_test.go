package replicas

import (
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// withBacklog runs a test on three nodes. Only the journal with the given id has messages.
func withBacklog(t *testing.T, test func(t *testing.T, w *testMesh, id string)) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestMesh(t, 3, "a", "b", "c")
		wait(time.Minute)
		id := w.journalOf("a")
		w.change(func() { w.messages[id] = 5 })
		w.wantUncounted("b")
		test(t, w, id)
	})
}

func (w *testMesh) wantUncounted(name string, causes ...string) {
	w.t.Helper()
	got := w.nodes[name].replicas.Uncounted().Of("orders", "")
	if !slices.EqualFunc(got, causes, func(s api.UncountedStore, cause string) bool { return s.Cause == cause }) {
		w.t.Fatalf("%s cannot count %#v, want the causes %q", name, got, causes)
	}
}

// hideMembership stops a node, and puts directories in place of the membership files of a replica.
func (w *testMesh) hideMembership(name, id string) (mend func()) {
	w.kill(name)
	file := w.nodes[name].replicas.dirOf(id).file()
	paths := []string{file.Path, file.CopyPath}
	for _, path := range paths {
		if os.Rename(path, path+".away") != nil || os.Mkdir(path, 0o700) != nil {
			w.t.Fatal("failed to hide", path)
		}
	}
	return func() {
		for _, path := range paths {
			if os.Remove(path) != nil || os.Rename(path+".away", path) != nil {
				w.t.Fatal("failed to mend", path)
			}
		}
	}
}

func TestUnreadableReplicasAreListedUntilTheyOpen(t *testing.T) {
	withBacklog(t, func(t *testing.T, w *testMesh, id string) {
		mends := []func(){w.hideMembership("a", id), w.hideMembership("b", id), w.hideMembership("c", id)}
		w.boot("a")
		w.boot("c")
		b := w.boot("b")
		wait(time.Minute)
		w.wantUncounted("b", api.StoreClosed)
		if all := b.replicas.Status(); !slices.ContainsFunc(all, func(j Journal) bool { return j.ID == id && j.Role == RoleClosed && j.Unread }) {
			t.Errorf("the status lacks the closed replica: %+v", all)
		}
		if !MayHaveCopy(b.node.Note, id) {
			t.Error("the journal looks gone, so its topics would get other homes")
		}
		if b.replicas.CatchingUp() {
			t.Error("the node is not ready")
		}
		for _, mend := range mends {
			mend()
		}
		wait(time.Minute)
		if w.wantUncounted("b"); w.leaders()[id] == "" {
			t.Error("the journal has no leader")
		}
	})
}

func TestALeaderCountsForAClosedReplica(t *testing.T) {
	withBacklog(t, func(_ *testing.T, w *testMesh, id string) {
		w.hideMembership("b", id)
		w.boot("b")
		wait(time.Minute)
		w.wantUncounted("b")
	})
}

func TestAJournalWithoutQuorumIsUncountedIfItHasMessages(t *testing.T) {
	withBacklog(t, func(t *testing.T, w *testMesh, id string) {
		w.kill("c")
		w.kill("a")
		w.change(w.rafts[id].depose)
		wait(time.Minute)
		w.wantUncounted("b", api.StoreNoQuorum)
		if got := w.nodes["b"].replicas.Uncounted().Of("other", ""); len(got) > 0 {
			t.Errorf("another topic is incomplete too: %v", got)
		}
	})
}

func TestJournalsAreUncountedUntilANodeDeliversThem(t *testing.T) {
	if len(New(Options{}).Uncounted()) == 0 {
		t.Error("a node that has not read its disk claims to count all")
	}
	withBacklog(t, func(_ *testing.T, w *testMesh, id string) {
		w.change(w.rafts[id].depose)
		wait(0)
		w.wantUncounted("b", api.StoreInElection)

		w.change(func() { w.messages[id] = 0 })
		w.wantUncounted("b")
		m := w.nodes["b"].replicas.group(id).currentState().member.(*fakeMember)
		w.change(func() { m.applied = false }) // so it only looks empty
		w.wantUncounted("b", api.StoreInElection)
	})
}

func TestJournalThatABrokerRefusesIsDeliveredLater(t *testing.T) {
	withBacklog(t, func(t *testing.T, w *testMesh, id string) {
		b := w.nodes["b"]
		w.change(func() { b.refusesJournals = true })
		w.elect(id, "b")
		wait(tick / 2)
		if b.replicas.group(id).currentState().delivering {
			t.Error("the journal counts as delivered")
		}
		w.change(func() { b.refusesJournals = false })
		wait(retryOpen + 5*tick)
		if w.wantHolders(id, "a", "b", "c"); w.leaders()[id] == "" {
			t.Error("nobody delivers the journal")
		}
	})
}
