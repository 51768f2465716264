package replicas

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestPublishesNeedAMajorityWithRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestMesh(t, 3, "a", "b", "c")
		wait(time.Minute)
		id := w.journalOf("a")
		check := func(when string, publishes, cStores bool) {
			t.Helper()
			wait(2 * tick)
			target, _ := w.nodes["a"].target() // it may also lead the journal of a full node
			if stores := w.nodes["c"].replicas.group(id).mayStore(1); (target != "") != publishes || stores != cStores {
				t.Errorf("%s: a takes publishes: %t, c takes entries: %t", when, target != "", stores)
			}
		}
		w.nodes["c"].used.Store(testDisk - testReserve + 1)
		check("c at its reserve", true, true)
		w.nodes["b"].used.Store(testDisk - testReserve + 1)
		check("b as well, which leaves room for small topics", true, true)
		if !(OtherDisks{w.nodes["a"].replicas.group(id)}).AreMostLow() {
			t.Error("a takes large topics too")
		}
		w.nodes["b"].used.Store(0)
		w.nodes["c"].used.Store(testDisk - testReserve/2)
		check("c at half of it", true, false)
		w.nodes["b"].used.Store(testDisk - testReserve/2)
		check("b as well, so that finishes need them", false, true)
		w.nodes["b"].used.Store(0)
		check("b has room again", true, false)
	})
}

func TestFullCopyIsGivenUpAndReturnsWhenThereIsRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestMesh(t, 3)
		w.real = newRealGroups()
		a, _, c := w.boot("a"), w.boot("b"), w.boot("c")
		wait(10 * time.Second)
		id := w.journalOf("a")
		c.used.Store(testDisk - testReserve/4)
		wait(2 * tick)
		if err := a.publish(); err != nil {
			t.Fatal(err)
		}
		wait(15 * time.Second)
		if c.replicas.group(id) != nil || w.status("a").Missing != 1 {
			t.Fatalf("got %+v, want no replica on c", w.status("a"))
		}
		c.used.Store(0)
		wait(5 * time.Second)
		if j := w.status("a"); !slices.ContainsFunc(j.Members, func(m Copy) bool { return m.Node == "c" && m.InStep }) {
			t.Errorf("got %+v, want a new replica on c", j)
		}
		w.endRealGroups()
	})
}

func TestFullLeaderHandsOverAndHistoryMakesRoomForAMajority(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestMesh(t, 3, "a", "b", "c")
		wait(time.Minute)
		id := w.journalOf("a")
		const step = testReserve / 64
		for _, c := range []struct {
			node        string
			lacks, want int64
		}{{"a", 9 * step, 0}, {"b", 2 * step, 2 * step}, {"c", 5*step - 1, 5 * step}} {
			w.nodes[c.node].used.Store(testDisk - testReserve + c.lacks)
			wait(3 * tick)
			leader := w.leaders()[id]
			if got := (OtherDisks{w.nodes[leader].replicas.group(id)}).Lacking(); got != c.want || leader == "a" {
				t.Errorf("after %s has filled, %s leads and history has to free %d bytes, want %d", c.node, leader, got, c.want)
			}
		}
		w.nodes["a"].used.Store(0)
		wait(2 * gossipDelay)
		if got := w.leaders()[id]; got != "a" {
			t.Errorf("%s leads, want the owner again", got)
		}
	})
}
