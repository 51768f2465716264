package transfer

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/gossip"
	"github.com/nsqmesh/nsqmesh/node/internal/testmesh"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

// Probes also fail if a backlog fills its own link, so the last resort gets the whole timeout.
func TestBacklogLeavesASilentNodeOnlyForAnother(t *testing.T) {
	for name, c := range map[string]struct {
		other                                       registry.Node
		stalledBefore, otherStalled, dead, onlySlow bool
		leaves                                      bool
	}{
		"another":                {leaves: true},
		"a sidecar":              {other: sidecar},
		"one that drains":        {other: registry.Node{Draining: true}},
		"one that has stalled":   {otherStalled: true},
		"at the second try":      {stalledBefore: true},
		"dead at the second try": {stalledBefore: true, dead: true, leaves: true},
		"its probes are slow":    {onlySlow: true},
	} {
		inMesh(t, name, func(t *testing.T, m *testMesh) {
			stalls, to, other := m.add(permanent).Stalls, m.add(permanent), m.add(c.other)
			to.Before(testmesh.Silent)
			if c.onlySlow {
				to.Before(testmesh.Slow(testmesh.CatchUp, targetTimeout))
			}
			if c.stalledBefore {
				stalls.giveUp(to.ID)
			}
			if c.otherStalled {
				stalls.giveUp(other.ID)
			}
			if c.dead {
				to.SetStatus(gossip.Dead)
			}
			began := time.Now()
			ctx, stop := stalls.Watch(t.Context(), to.ID, began)
			defer stop()
			<-ctx.Done()
			if took := time.Since(began); (took < backlogTimeout) != c.leaves || took > backlogTimeout {
				t.Errorf("it gave up after %v", took)
			}
		})
	}
}

func TestStallConcernsOnlyItsNode(t *testing.T) {
	inMesh(t, "beside one that is slow", func(t *testing.T, m *testMesh) {
		stalls, stalled, slow, third := m.add(permanent).Stalls, m.add(permanent), m.add(permanent), m.add(permanent)
		ctx, stop := stalls.Watch(t.Context(), slow.ID, time.Now())
		stalls.giveUp(stalled.ID)
		time.Sleep(backlogTimeout - time.Second)
		m.Check(ctx.Err())
		stop()
		if synctest.Wait(); !stalls.stalledAt(slow.ID).IsZero() || len(stalls.waits) > 0 {
			t.Error("a request that was answered in time has left a trace")
		}
		if stalls.giveUp(third.ID); stalls.stalledAt(stalled.ID).IsZero() {
			t.Error("one stall has erased another")
		}
	})
}
