package replicas

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/raftstore"
)

// stillCatchingUp is a member that has not had all of its leader's entries yet.
type stillCatchingUp struct{ Member }

func (m stillCatchingUp) Status() raftstore.MemberStatus {
	s := m.Member.Status()
	s.CaughtUp = false
	return s
}

func TestReplicaThatCatchesUpCutsNoHistory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestMesh(t, 3)
		w.real = newRealGroups()
		defer w.endRealGroups()
		for _, name := range []string{"a", "b", "c"} {
			w.boot(name)
		}
		wait(20 * time.Second)
		for _, h := range w.nodes {
			_, j := h.target()
			topic := j.Topic(journal.Name{Topic: "orders"})
			topic.Retain(journal.Retention{Bytes: 1000})
			err := h.publish()
			topic.Pass()
			if err := errors.Join(err, j.Sync()); err != nil {
				t.Fatal(err)
			}
		}
		wait(5 * time.Second)
		r, oneByte := w.nodes["a"].replicas, func(string, journal.Retention) int64 { return 1 }
		if cuts := r.Excess(oneByte); len(cuts) != 3 {
			t.Errorf("got the cuts %v, want one for each journal", cuts)
		}
		for _, g := range r.all() {
			g.update(func(s *state) { s.member = stillCatchingUp{s.member} })
		}
		if cuts := r.Excess(oneByte); len(cuts) != 1 {
			t.Errorf("got the cuts %v, want only that of the journal which the node leads", cuts)
		}
	})
}
