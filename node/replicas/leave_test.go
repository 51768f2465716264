package replicas

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// grow adds entries to the logs that some nodes have of a journal.
func (w *testMesh) grow(id string, names ...string) {
	for _, name := range names {
		server := w.nodes[name].replicas.group(id).membership().Server
		w.change(func() { w.rafts[id].disks[server] += 10 })
	}
}

func TestDrainNamesTheReplicaThatLacksTheMessages(t *testing.T) {
	for want, impair := range map[string]func(w *testMesh, id string){
		"the replica on c is catching up":  func(w *testMesh, id string) { w.grow(id, "a", "b") },
		"the replica on b is catching up":  func(w *testMesh, id string) { w.grow(id, "c") }, // the draining node lags too
		"the replica on c is gone":         func(w *testMesh, _ string) { w.discard("c") },
		"the replica on c does not answer": func(w *testMesh, _ string) { w.kill("c") },
		"c is on a node that is stopping":  func(w *testMesh, _ string) { w.change(func() { w.nodes["c"].node.Draining = true }) },
		"the replica on c is closed": func(w *testMesh, id string) {
			m := w.nodes["c"].replicas.group(id).currentState().member
			w.change(w.rafts[id].depose) // or the leader would replace it
			m.Fail(errSetBack)
		},
		"on c is catching up": func(w *testMesh, id string) { // the draining node only looks empty
			w.change(func() { w.messages[id] = 0 })
			w.grow(id, "b")
		},
		"a replica on another node": func(w *testMesh, _ string) { w.kill("c"); w.forget("c") },
	} {
		t.Run(want, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newTestMesh(t, 3, "a", "b", "c")
				wait(10 * time.Second)
				id := w.journalOf("b")
				w.change(func() { w.messages[id] = 1 })
				impair(w, id)
				wait(tick)
				if got := fmt.Sprint(w.nodes["a"].replicas.Obstacles(t.Context())); !strings.Contains(got, want) {
					t.Errorf("got the obstacles %s", got)
				}
			})
		})
	}
}

func TestDrainEndsBesideAReplicaThatAlwaysTrailsALittle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestMesh(t, 3, "a", "b", "c")
		wait(10 * time.Second)
		id := w.journalOf("b")
		w.change(func() { w.messages[id] = 1 })
		w.grow(id, "a", "b")
		time.AfterFunc(leaveLag/2, func() { w.grow(id, "a", "b", "c") })
		if err := errors.Join(w.nodes["a"].replicas.Obstacles(t.Context())...); err != nil {
			t.Error(err)
		}
	})
}

func TestLeaderDoesNotCountADiscardedReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestMesh(t, 3, "a", "b", "c")
		wait(10 * time.Second)
		w.change(func() { w.nodes["c"].node.Note = noteVersion }) // raft has yet to miss it
		a := w.nodes["a"].replicas
		if j := a.group(w.journalOf("a")).status(a.namedNodes()); !j.AtRisk || fmt.Sprint(j.Warnings) != "[the replica on c is gone]" {
			t.Errorf("got %+v", j)
		}
	})
}

func TestAdviceNamesTheNewestLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestMesh(t, 5, "a", "b", "c", "d", "e")
		wait(10 * time.Second)
		id := w.journalOf("a")
		w.grow(id, "e")
		for _, name := range []string{"c", "b", "a"} {
			w.kill(name)
		}
		w.change(w.rafts[id].depose)
		advice := func(name string) string {
			r := w.nodes[name].replicas
			return fmt.Sprint(r.group(id).status(r.namedNodes()).Warnings)
		}
		if got := advice("d"); strings.Contains(got, "on d, which") {
			t.Errorf("before any comparison, d says %s", got)
		}
		wait(2 * tick)
		for _, name := range []string{"d", "e"} {
			if got := advice(name); !strings.Contains(got, "run on e, which has the newest log: nsqmesh journal recover --data-path=DIR "+id) {
				t.Errorf("%s says %s", name, got)
			}
		}
	})
}

func TestLongerLogOfAnEarlierTermIsOlder(t *testing.T) {
	if got := (logs{"a": {Last: 9, LastTerm: 2}, "b": {Last: 7, LastTerm: 3}}).newest(); got != "b" {
		t.Errorf("got %s, want b", got)
	}
}

func TestDrainOfAnEmptyJournalWaitsForItsLearner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestMesh(t, 3, "a", "b")
		wait(10 * time.Second)
		w.change(func() { w.slow = map[string]bool{"c": true} })
		w.boot("c")
		wait(5 * time.Second)
		if got := fmt.Sprint(w.nodes["a"].replicas.Obstacles(t.Context())); !strings.Contains(got, "the replica on c has no vote yet") {
			t.Errorf("got the obstacles %s", got)
		}
	})
}
