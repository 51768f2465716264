package policies

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/gossip"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/internal/testmesh"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

// hold takes the lock of the pattern t, and keeps it until the test ends.
func (n testNode) hold(t *testing.T) {
	t.Helper()
	unlock, err := n.locks.lock(t.Context(), "t")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(unlock)
}

func TestKeepersAreTheFirstLiveNodesAndSidecarsOnlyAtLast(t *testing.T) {
	testmesh.Run(t, "as nodes die", func(t *testing.T, m *testmesh.Mesh) {
		sidecar := registry.Node{Sidecar: true}
		first, second, third, asking := addNode(m, sidecar), addNode(m, permanent), addNode(m, permanent), addNode(m, sidecar)
		for _, want := range [][]testNode{{second, third}, {third}, {first, asking}, {asking}} {
			got := asking.locks.keepers()
			if !slices.EqualFunc(got, want, func(m peers.Member, n testNode) bool { return m.ID == n.ID }) {
				t.Errorf("the keepers are %v, want %d from %s on", got, len(want), want[0].Name)
			}
			want[0].SetStatus(gossip.Dead)
		}
	})
}

func TestChangeWaitsForALockOnlyAsLongAsItMust(t *testing.T) {
	for name, c := range map[string]struct {
		ofKeeper, ofHolder testmesh.Hook
		least, most        time.Duration
	}{
		"the holder does not finish": {least: maxHold, most: maxHold},
		"the holder falls silent":    {ofHolder: testmesh.Silent, least: lockPatience, most: lockPatience},
		"the keeper falls silent":    {ofKeeper: testmesh.Slow(testmesh.CatchUp, time.Hour), least: lockPatience, most: lockPatience},
		"the keeper is silent":       {ofKeeper: testmesh.Silent, most: lockPatience},
	} {
		testmesh.Run(t, name, func(t *testing.T, m *testmesh.Mesh) {
			keeper, next, holder := addNode(m, permanent), addNode(m, permanent), addNode(m, permanent)
			t.Cleanup(holder.locks.lockAt(t.Context(), holder.locks.keepers()[0], lockNumber("t"))) // as a node of release 1.2 does
			keeper.Before(c.ofKeeper)
			holder.Before(c.ofHolder)
			began := time.Now()
			next.hold(t)
			if took := time.Since(began); took < c.least || took > c.most {
				t.Errorf("it has waited for %v", took)
			}
		})
	}
}

func TestChangeThatNeverGetsItsLockFails(t *testing.T) {
	testmesh.Run(t, "at the keeper and elsewhere", func(t *testing.T, m *testmesh.Mesh) {
		keeper, other := addNode(m, permanent), addNode(m, permanent)
		for _, held := range keeper.locks.held {
			held <- struct{}{}
		}
		for _, n := range []testNode{keeper, other} {
			began := time.Now()
			if _, err := n.Change(t.Context(), adding("max-depth")); !errors.Is(err, peers.ErrNoQuorum) || time.Since(began) > maxLockWait {
				t.Errorf("%s: got %v after %v", n.Name, err, time.Since(began))
			}
			n.wantSettings(t, 0)
		}
	})
}

func TestNextHolderHasTheChangeOfTheLast(t *testing.T) {
	testmesh.Run(t, "although that is slow to come", func(t *testing.T, m *testmesh.Mesh) {
		_, last, next := addNode(m, permanent), addNode(m, permanent), addNode(m, permanent)
		last.Before(testmesh.Slow(testmesh.CatchUp, time.Second))
		last.add(t, "max-depth")
		next.hold(t)
		next.wantSettings(t, 1)
	})
	testmesh.Run(t, "without a keeper", func(t *testing.T, m *testmesh.Mesh) {
		keeper, last, next := addNode(m, permanent), addNode(m, permanent), addNode(m, permanent)
		keeper.Before(testmesh.Silent)
		last.add(t, "max-depth")
		next.add(t, "max-attempts")
		next.wantSettings(t, 2)
	})
}

func TestChangesAtTheSameTimeLastBesideASilentKeeper(t *testing.T) {
	for name, hasCatalog := range map[string]bool{"by gossip": false, "by raft": true} {
		testmesh.Run(t, name, func(t *testing.T, m *testmesh.Mesh) {
			m.HasCatalog = hasCatalog
			addNode(m, permanent).Before(testmesh.Silent)
			nodes := map[string]testNode{}
			for _, setting := range []string{"max-depth", "max-attempts", "max-in-flight"} {
				nodes[setting] = addNode(m, permanent)
				nodes[setting].Before(testmesh.Slow(LossCall.Name, 10*time.Millisecond)) // so that the changes overlap
			}
			var changes sync.WaitGroup
			for setting, n := range nodes {
				changes.Go(func() { n.add(t, setting) })
			}
			changes.Wait()
			m.Gossip()
			nodes["max-depth"].wantSettings(t, len(nodes))
		})
	}
}

func TestSlowChangeUndoesNoOther(t *testing.T) {
	for name, isOvertaken := range map[string]bool{"alone": false, "overtaken": true} {
		testmesh.Run(t, name, func(t *testing.T, m *testmesh.Mesh) {
			other, slow := addNode(m, permanent), addNode(m, permanent)
			other.Before(testmesh.Slow(LossCall.Name, lockPatience))
			if isOvertaken { // as if the keepers had freed the lock
				time.AfterFunc(time.Second, func() { other.Registry.Policies.Set("t", adding("max-attempts").Set.Encode()) })
			}
			if _, err := slow.Change(t.Context(), adding("max-depth")); errors.Is(err, peers.ErrNoQuorum) != isOvertaken {
				t.Errorf("got %v", err)
			}
			m.Gossip()
			slow.policies.Apply()
			if got := slow.policies.Rules().Of("t"); (got["max-attempts"] != "") != isOvertaken || len(got) != 1 {
				t.Errorf("the policy is %v", got)
			}
		})
	}
}

func TestCancelledChangeLeavesNoLockBehind(t *testing.T) {
	testmesh.Run(t, "at the keeper", func(t *testing.T, m *testmesh.Mesh) {
		n, began := addNode(m, permanent), time.Now()
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		for range 30 { // it takes a free lock by chance
			n.locks.lock(ctx, "t")
		}
		if n.hold(t); time.Since(began) > 0 {
			t.Errorf("the next change has waited for %v", time.Since(began))
		}
	})
}
