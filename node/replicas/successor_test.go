package replicas

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/diskspeed"
)

const usual, quick, slow, recovering = diskspeed.Usual, diskspeed.Quick, diskspeed.Slow, diskspeed.Recovering

func (w *testMesh) setSpeeds(a, b, c diskspeed.Speed) {
	w.change(func() { w.nodes["a"].node.Speed, w.nodes["b"].node.Speed, w.nodes["c"].node.Speed = a, b, c })
}

func TestLeadershipLeavesASlowDiskUntilItIsWell(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestMesh(t, 3, "a", "b", "c")
		wait(10 * time.Second)
		id := w.journalOf("a")
		for _, step := range []struct {
			a, b, c    diskspeed.Speed
			ownerLeads bool
		}{
			{slow, slow, slow, true},
			{slow, quick, slow, true},
			{slow, quick, usual, true},
			{recovering, quick, quick, true},
			{slow, quick, quick, false},
			{recovering, usual, usual, false},
			{usual, usual, usual, true},
		} {
			w.setSpeeds(step.a, step.b, step.c)
			wait(2 * gossipDelay)
			if got := w.leaders()[id]; (got == "a") != step.ownerLeads {
				t.Fatalf("%s leads, want %+v", got, step)
			}
		}
	})
}

func TestSlowDiskTakesOverOnlyIfItMust(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestMesh(t, 3, "a", "b", "c")
		wait(10 * time.Second)
		id := w.journalOf("a")
		w.setSpeeds(slow, quick, quick)
		wait(2 * tick)
		owner := w.nodes["a"].replicas.group(id)
		for _, last := range []bool{false, true} {
			leader := w.leaders()[id]
			if !owner.declinesLeadership(leader) {
				t.Errorf("the slow owner accepts the leadership of %s, which stays", leader)
			}
			w.change(func() { w.nodes[leader].node.Draining, w.nodes[leader].node.Stopping = true, true })
			wait(2 * tick)
			if got := w.leaders()[id]; (got == "a") != last || owner.declinesLeadership(leader) {
				t.Errorf("%s follows %s, want the slow owner only after both others", got, leader)
			}
		}
	})
}

func TestSlowDiskLeavesAFailoverToOthers(t *testing.T) {
	for want, speeds := range map[string][2]diskspeed.Speed{"b": {usual, slow}, "c": {slow, usual}} {
		synctest.Test(t, func(t *testing.T) {
			w := newTestMesh(t, 3, "a", "b", "c")
			wait(10 * time.Second)
			id := w.journalOf("a")
			w.setSpeeds(usual, speeds[0], speeds[1])
			w.kill("a")
			wait(2 * electionTime)
			if got := w.leaders()[id]; got != want {
				t.Errorf("%q leads, want %s", got, want)
			}
		})
	}
}

func TestOwnerOfAnEvenlySlowMeshGetsItsJournalBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestMesh(t, 3, "a", "b", "c")
		wait(10 * time.Second)
		id := w.journalOf("a")
		for _, step := range []struct {
			b, c       diskspeed.Speed
			lasts      time.Duration
			ownerLeads bool
		}{
			{quick, quick, 2 * tick, false},
			{slow, slow, 20 * time.Second, false},
			{slow, usual, time.Minute, false},
			{slow, slow, time.Minute, true},
		} {
			w.setSpeeds(slow, step.b, step.c)
			wait(step.lasts)
			if got := w.leaders()[id]; (got == "a") != step.ownerLeads {
				t.Fatalf("%s leads, want %+v", got, step)
			}
		}
		if w.nodes["a"].replicas.group(id).declinesLeadership("b") {
			t.Error("the owner declines the leadership of a node that is slow too")
		}
	})
}
