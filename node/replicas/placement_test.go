package replicas

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// newZonedMesh starts nodes whose zone is the first letter of their name.
func newZonedMesh(t *testing.T, names ...string) *testMesh {
	w := newTestMesh(t, 3)
	for _, name := range names {
		w.nodes[name] = &host{w: w, dir: t.TempDir(), node: Node{Zone: name[:1]}, replicas: New(Options{})}
	}
	for _, name := range names {
		w.boot(name)
	}
	return w
}

// spread returns how many replicas each node has, and how many journals have two in one zone.
func (w *testMesh) spread() (replicas map[string]int, crowded int) {
	replicas = map[string]int{}
	for id := range w.leaders() {
		zones := map[byte]bool{}
		for _, m := range w.members(id) {
			zones[m[0]] = true
			replicas[m]++
		}
		if len(zones) < 3 {
			crowded++
		}
	}
	return replicas, crowded
}

// watchMoves lets time pass, and fails if a journal lacks a voter or two journals move at once.
func (w *testMesh) watchMoves(d time.Duration) {
	w.t.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); wait(20 * time.Millisecond) {
		moving := 0
		for id := range w.leaders() {
			if m := w.members(id); len(m) < 3 {
				w.t.Fatalf("%s is on %v during a move", id, m)
			}
			w.mu.Lock()
			moving += len(w.rafts[id].members) - 3
			w.mu.Unlock()
		}
		if moving > 1 {
			w.t.Fatalf("%d replicas move at once", moving)
		}
	}
}

func TestCopiesReturnToAZoneThatWasAway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newZonedMesh(t, "a1", "a2", "b1", "c1")
		wait(time.Minute)
		w.kill("c1")
		wait(11 * time.Minute)
		if _, crowded := w.spread(); crowded != 3 || !strings.Contains(w.warnings("a1"), "2 of its replicas are in zone a") {
			t.Fatalf("without zone c, %d journals are crowded and a1 warns of %q; want 3 and zone a", crowded, w.warnings("a1"))
		}
		w.boot("c1")
		w.watchMoves(10 * time.Second)
		wait(time.Minute)
		if replicas, crowded := w.spread(); crowded != 0 || w.warnings("a1") != "" {
			t.Errorf("got %d crowded journals with replicas %v, and the warnings %q; want none", crowded, replicas, w.warnings("a1"))
		}
	})
}

func TestRefusedMoveIsTriedAgainSoon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newZonedMesh(t, "a1", "a2", "b1", "c1")
		wait(time.Minute)
		w.kill("c1")
		wait(11 * time.Minute)
		w.refuseInvitations.Store(true)
		w.boot("c1")
		wait(10 * time.Second)
		if _, crowded := w.spread(); crowded == 0 {
			t.Fatal("no invitation was refused")
		}
		w.refuseInvitations.Store(false)
		w.watchMoves(maxMoveBackoff / 2)
		if replicas, crowded := w.spread(); crowded != 0 {
			t.Errorf("got %d crowded journals with replicas %v, want none", crowded, replicas)
		}
	})
}

func TestCopiesSpreadToNewNodesOneAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestMesh(t, 3, "a", "b", "c")
		wait(time.Minute)
		for _, name := range []string{"d", "e", "f", "g"} { // at the same moment, so that all invite the same nodes
			w.boot(name)
		}
		wait(4 * time.Second)
		w.watchMoves(time.Minute)
		replicas, _ := w.spread()
		if all := slices.Collect(maps.Values(replicas)); len(all) != 7 || slices.Max(all)-slices.Min(all) > 1 {
			t.Errorf("got replicas %v, want as many on each node", replicas)
		}
		before := fmt.Sprint(w.notes())
		if wait(10 * time.Minute); fmt.Sprint(w.notes()) != before {
			t.Error("replicas keep moving")
		}
	})
}

func (w *testMesh) notes() map[string]string {
	all := map[string]string{}
	for _, n := range w.list() {
		all[n.ID] = n.Note
	}
	return all
}

func TestSpareIsRemovedWhenItsMemberReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestMesh(t, 3, "a", "b", "c")
		wait(time.Minute)
		id := w.journalOf("a")
		w.kill("c")
		w.change(func() { w.slow = map[string]bool{"d": true} })
		w.boot("d")
		wait(11 * time.Minute)
		w.boot("c")
		wait(time.Minute)
		w.change(func() { w.slow = nil })
		wait(time.Minute)
		if n := len(w.nodes["a"].replicas.group(id).currentState().member.Status().Members); n != 3 {
			t.Errorf("got %d members, want 3", n)
		}
	})
}

func TestJournalsThatBeginTogetherSpreadTheirCopiesWithoutMoves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestMesh(t, 3, strings.Split("abcdefghijklmnop", "")...)
		wait(inviteDelay + 3*tick) // before any replica may move
		replicas, _ := w.spread()
		if all := slices.Collect(maps.Values(replicas)); slices.Min(all) < 2 || slices.Max(all) > 4 {
			t.Errorf("got replicas %v, want about three on each node", replicas)
		}
	})
}
