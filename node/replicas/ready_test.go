package replicas

import (
	"os"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/internal/testing/testdisk"
)

// replace starts an empty node with a new id under an old name.
func (w *testMesh) replace(name, id string) *host {
	w.change(func() { w.names = map[string]string{id: name} })
	return w.boot(id)
}

// discard restarts a node without its replicas.
func (w *testMesh) discard(name string) *host {
	w.kill(name)
	if err := os.RemoveAll(filepath.Join(w.nodes[name].dir, replicasDir)); err != nil {
		w.t.Fatal(err)
	}
	return w.boot(name)
}

func TestEmptyNodeIsReadyOnceItVotes(t *testing.T) {
	const forever = time.Minute
	for name, c := range map[string]struct {
		start   func(*testMesh) *host
		unready time.Duration // although its copies never end
	}{
		"under its old name": {func(w *testMesh) *host { w.kill("c"); return w.replace("c", "d") }, forever},
		"after a discard":    {func(w *testMesh) *host { return w.discard("c") }, forever},
		"after it was forgotten": {func(w *testMesh) *host {
			w.kill("c")
			w.forget("c")
			wait(5 * time.Second)
			return w.replace("c", "d")
		}, forever},
		"if only one node remembers its seat": {func(w *testMesh) *host {
			w.kill("c")
			w.forget("c")
			wait(5 * time.Second)
			w.kill("b")
			w.boot("b")
			wait(5 * time.Second)
			return w.replace("c", "d")
		}, forever},
		"without an invitation": {func(w *testMesh) *host {
			w.refuseInvitations.Store(true)
			w.kill("c")
			return w.replace("c", "d")
		}, invitationDelay},
		"without a majority":     {func(w *testMesh) *host { w.kill("b"); w.kill("c"); return w.replace("c", "d") }, leaderDelay},
		"added":                  {func(w *testMesh) *host { return w.boot("d") }, 0},
		"added beside an outage": {func(w *testMesh) *host { w.kill("c"); return w.boot("d") }, 0},
		"added for a lost one":   {func(w *testMesh) *host { w.kill("c"); w.forget("c"); return w.boot("d") }, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newTestMesh(t, 3, "a", "b", "c")
				wait(10 * time.Second)
				w.change(func() { w.slow = map[string]bool{"c": true, "d": true} })
				h := c.start(w)
				began := time.Now()
				for h.replicas.CatchingUp() && time.Since(began) < forever {
					wait(100 * time.Millisecond)
				}
				if got := time.Since(began).Round(time.Second); got != c.unready {
					t.Errorf("it was not ready for %v, want %v", got, c.unready)
				}
				w.change(func() { w.slow = nil })
				if wait(2 * tick); h.replicas.CatchingUp() {
					t.Error("it is not ready although its copies have ended")
				}
			})
		})
	}
}

func TestJournalFromTheFutureGetsItsReplicasBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestMesh(t, 3, "a", "b", "c")
		wait(10 * time.Second)
		id := w.journalOf("a")
		w.kill("a")
		if err := w.nodes["a"].replicas.group(id).saveMembership(func(s *membership) { s.Since += 8 * 3600 }); err != nil {
			t.Fatal(err)
		}
		w.boot("a")
		wait(10 * time.Second)
		w.discard("c")
		wait(20 * time.Second)
		w.wantHolders(id, "a", "b", "c")
	})
}

func TestStartIsAwaitedUntilTheNodeKnowsWhetherItHasReplicas(t *testing.T) {
	for name, c := range map[string]struct {
		hasReplica bool
		listErr    error
	}{"a new node": {}, "a replica that is slow to open": {hasReplica: true}, "a failing disk": {listErr: testdisk.Err}} {
		synctest.Test(t, func(t *testing.T) {
			w := newTestMesh(t, 3, "a")
			w.kill("a")
			a := w.nodes["a"]
			o := a.replicas.o
			o.DataPath, o.Wanted = t.TempDir(), func() []int { return nil }
			o.Announce = func(string) { time.Sleep(time.Second) }
			r := New(o)
			if c.hasReplica {
				a.disk.MakeDir(r.dirOf(newID()).dir)
			}
			a.disk.Before(func(op testdisk.Op, _ string) error {
				if op == testdisk.Open {
					sleep.For(t.Context(), time.Hour)
				}
				return c.listErr
			})
			var running sync.WaitGroup
			t.Cleanup(running.Wait)
			running.Go(func() { r.Run(t.Context()) })
			began := time.Now()
			r.AwaitStart()
			isNew := !c.hasReplica && c.listErr == nil
			if counted := len(r.Uncounted()) == 0; counted != isNew || time.Since(began) > time.Minute {
				t.Errorf("%s: after %v all is counted: %t", name, time.Since(began), counted)
			}
		})
	}
}
