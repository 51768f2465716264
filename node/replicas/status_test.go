package replicas

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// status returns a node's view of its own journal.
func (w *testMesh) status(name string) Journal {
	r := w.nodes[name].replicas
	return r.group(w.journalOf(name)).status(r.nodes())
}

func (w *testMesh) warnings(name string) string { return strings.Join(w.status(name).Warnings, "; ") }

func TestOnlyCopiesThatHelpCount(t *testing.T) {
	for want, harm := range map[string]func(w *testMesh){
		"does not answer":              func(w *testMesh) { w.kill("c") },
		"is catching up":               func(w *testMesh) { w.change(func() { w.slow = map[string]bool{"c": true} }) },
		"is on a disk that is nearly":  func(w *testMesh) { w.nodes["c"].used.Store(testDisk - testReserve + 1) },
		"is on a node that is leaving": func(w *testMesh) { w.change(func() { w.nodes["c"].node.Draining = true }) },
		"cannot be written": func(w *testMesh) {
			members := w.rafts[w.journalOf("a")].members
			w.change(func() {
				for i := range members {
					members[i].Refuses = NodeOf(members[i].Server) == "c"
				}
			})
		},
	} {
		t.Run(want, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newTestMesh(t, 3, "a", "b", "c")
				if wait(tick / 2); w.warnings("a") == "" {
					t.Error("a journal with one replica has no warning")
				}
				wait(time.Minute)
				if j := w.status("a"); len(j.Warnings) > 0 || j.Missing > 0 || j.AtRisk {
					t.Fatalf("got %+v while all is well", j)
				}
				harm(w)
				wait(2 * tick)
				if j := w.status("a"); !strings.Contains(w.warnings("a"), "the replica on c "+want) || j.Missing != 1 || !j.AtRisk || !j.Majority {
					t.Errorf("got %+v, want a journal at risk that lacks the replica on c", j)
				}
			})
		})
	}
}

func TestTwoZonesAreNoReasonToWarn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newZonedMesh(t, "a1", "a2", "b1")
		if wait(time.Minute); w.warnings("a1") != "" {
			t.Errorf("got %q, although no placement survives the loss of either zone", w.warnings("a1"))
		}
	})
}

func TestMessagesWithoutMajorityAreShownAsWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestMesh(t, 3, "a", "b", "c")
		wait(time.Minute)
		id := w.journalOf("a")
		w.change(func() { w.messages[id] = 7 })
		if got := w.status("a").Waiting; got != nil {
			t.Errorf("got %v waiting while they are in a depth", got)
		}
		w.kill("b")
		w.kill("c")
		if got := w.status("a").Waiting["orders"]; got != 7 {
			t.Errorf("got %d waiting messages, want 7", got)
		}
	})
}

func TestDamagedCopiesMakeNoMajority(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestMesh(t, 3, "a", "b", "c")
		wait(time.Minute)
		id := w.journalOf("a")
		for _, name := range []string{"b", "c"} {
			if err := w.nodes[name].replicas.group(id).saveMembership(func(s *membership) { s.Damaged = true }); err != nil {
				t.Fatal(err)
			}
			w.kill(name)
		}
		w.change(func() { w.rafts[id].depose() })
		w.boot("b")
		w.boot("c")
		wait(time.Minute)
		if got := w.warnings("a"); w.status("a").Majority || !strings.Contains(got, "1 of 3 replicas") || !strings.Contains(got, "journal recover --data-path=DIR "+id) {
			t.Errorf("got %q, want no majority and the command that recovers it", got)
		}
		r := w.nodes["b"].replicas
		if got := strings.Join(r.group(id).status(r.nodes()).Warnings, "; "); !strings.Contains(got, "is damaged") {
			t.Errorf("a damaged replica says %q after a restart", got)
		}
	})
}

func TestNodeIsReadyOnceItsCopiesHaveCaughtUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestMesh(t, 3, "a", "b", "c")
		after := func(d time.Duration, want bool, when string) {
			t.Helper()
			if wait(d); w.nodes["c"].replicas.CatchingUp() != want {
				t.Errorf("%s: got catching up = %t", when, !want)
			}
		}
		slow := func(is bool) { w.change(func() { w.slow = map[string]bool{"c": is} }) }
		after(0, false, "a new node")
		wait(time.Minute)
		w.kill("c")
		wait(time.Second)
		slow(true)
		w.boot("c")
		after(time.Minute, true, "behind after a restart")
		slow(false)
		wait(2 * tick)
		slow(true)
		after(time.Minute, false, "behind again later")
		for _, name := range []string{"a", "b", "c"} {
			w.kill(name)
		}
		w.change(func() {
			for _, r := range w.rafts {
				r.leader = ""
			}
		})
		w.boot("c")
		after(3*time.Second, false, "the first of three that starts")
	})
}
