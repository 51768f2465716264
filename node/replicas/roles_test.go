package replicas

import (
	"testing"
	"time"
)

const (
	notListed = -2
	follows   = -1
)

// role returns for how many milliseconds a node says that it has led a journal, or else follows or notListed.
func (w *testMesh) role(name, id, topic string, isReplicated bool) int64 {
	for _, r := range w.nodes[name].replicas.Roles(topic, isReplicated) {
		switch {
		case r.Journal != id:
		case r.LeadsForMs == nil:
			return follows
		default:
			return *r.LeadsForMs
		}
	}
	return notListed
}

func TestAFollowerListsTheJournalsThatMayHaveMessages(t *testing.T) {
	if len(New(Options{}).Roles("orders", true)) == 0 || len(New(Options{}).Roles("plain", false)) > 0 {
		t.Error("a node that has not read its disk must speak up for replicated topics, and only for those")
	}
	withBacklog(t, func(t *testing.T, w *testMesh, id string) {
		want := func(id, topic string, isReplicated bool, want int64) {
			t.Helper()
			if got := w.role("b", id, topic, isReplicated); got != want {
				t.Errorf("for the topic %q, b has the role %d, want %d", topic, got, want)
			}
		}
		want(id, "", false, follows)
		want(id, "orders", false, follows) // as after replicas was unset
		want(id, "other", true, notListed)
		want(w.journalOf("c"), "", false, notListed)

		m := w.nodes["b"].replicas.group(id).currentState().member.(*fakeMember)
		w.change(func() { w.rafts[id].depose(); m.applied = false })
		want(id, "other", true, follows)
		want(id, "plain", false, notListed)
	})
}

func TestANewLeaderCountsItsTimeAgain(t *testing.T) {
	withBacklog(t, func(t *testing.T, w *testMesh, id string) {
		began := time.Now()
		wait(time.Second)
		if !w.nodes["a"].replicas.HasLedSince(id, began) || w.role("a", id, "orders", true) <= 1000 {
			t.Fatal("the owner does not say that it has led all the time")
		}
		w.elect(id, "b")
		wait(tick / 2)
		if ms := w.role("b", id, "orders", true); ms <= 0 || ms > (tick/2).Milliseconds() {
			t.Errorf("the new leader has led for %d ms", ms)
		}
		wait(time.Minute)
		if w.leaders()[id] != "a" || w.nodes["a"].replicas.HasLedSince(id, began) || w.nodes["b"].replicas.HasLedSince(id, began) {
			t.Errorf("%s leads, and a node says that it has done so all the time", w.leaders()[id])
		}
	})
}

// A paused journal can be read, but a retry or a drop finds nothing in it.
func TestAPauseBeforeATransferIsABreakOnlyForChanges(t *testing.T) {
	withBacklog(t, func(t *testing.T, w *testMesh, id string) {
		b := w.nodes["b"]
		w.change(func() { b.busy, w.failTransfers = true, true })
		w.elect(id, "b")
		wait(tick / 2)
		began := time.Now()
		awaitPause := func(want bool) {
			for paused := !want; paused != want; w.change(func() { paused = b.paused[id] }) {
				if wait(tick / 10); time.Since(began) > time.Minute {
					t.Fatalf("the pause does not become %v", want)
				}
			}
		}
		awaitPause(true)
		if ms := w.role("b", id, "orders", true); ms != 0 || !b.replicas.HasLedSince(id, began) {
			t.Errorf("during the pause it has led for %d ms, or not for reads", ms)
		}
		awaitPause(false)
		if ms := w.role("b", id, "orders", true); ms <= 0 || ms > tick.Milliseconds() {
			t.Errorf("after the pause it has led for %d ms", ms)
		}
	})
}
