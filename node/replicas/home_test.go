package replicas

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestHomeIsOfferedOnlyInAJournalThatHasItsVoters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestMesh(t, 3)
		w.refuseInvitations.Store(true)
		w.boot("a")
		w.boot("b")
		w.add(asSidecar, "s")
		wait(2 * tick)
		ask := func(node string) (string, error) { return w.nodes["a"].replicas.OwnJournal(t.Context(), node, 3) }
		if _, err := ask("b"); !errors.Is(err, ErrForming) {
			t.Errorf("with one voter, got %v", err)
		}
		w.refuseInvitations.Store(false)
		w.boot("c")
		wait(10 * time.Second)
		for _, node := range []string{"a", "b"} {
			id, err := ask(node)
			if err != nil || id != w.journalOf(node) || !Owns(w.nodes[node].node.Note, id) || Owns(w.nodes["c"].node.Note, id) {
				t.Errorf("%s offers %q (%v), and owns %s", node, id, err, w.journalOf(node))
			}
			if !w.nodes["c"].replicas.Holds(id, "orders") || w.nodes["s"].replicas.Holds(id, "orders") {
				t.Error("Holds does not go by the replicas")
			}
		}
		if id, err := ask("s"); err == nil {
			t.Errorf("a sidecar offers %q", id)
		}
	})
}
