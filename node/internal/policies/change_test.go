package policies

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/gossip"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/internal/testing/testdisk"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/internal/testmesh"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

type testNode struct {
	*testmesh.Node
	*Changer
}

// addNode starts a node. The first permanent one keeps the locks.
func addNode(m *testmesh.Mesh, about registry.Node, edits ...func(*queue.Options)) testNode {
	n := m.Add(about, edits...)
	store := NewStore(Options{Broker: n.Broker, Journals: n.Journals, Registry: n.Registry, Catalog: &n.Catalog, Log: testmesh.Log}, nil)
	store.Apply()
	changer := NewChanger(store, n.Peers, nil, nil)
	n.Serve()
	return testNode{n, changer}
}

var permanent = registry.Node{}

// adding returns a change that adds one setting to the policy of t.
func adding(setting string) policy.Change {
	return policy.Change{Verb: policy.Merge, Pattern: "t", Set: policy.Policy{setting: "5"}}
}

func (n testNode) add(t *testing.T, setting string) {
	t.Helper()
	if _, err := n.Change(t.Context(), adding(setting)); err != nil {
		t.Error(err)
	} else if n.policies.Rules().Of("t")[setting] == "" {
		t.Errorf("%s is confirmed, but not in force", setting)
	}
}

func (n testNode) wantSettings(t *testing.T, count int) {
	t.Helper()
	n.policies.Apply()
	if got := n.policies.Rules().Of("t"); len(got) != count {
		t.Errorf("%s has the policy %v, want %d settings", n.Name, got, count)
	}
}

func TestChangesAtTheSameTimeAllLast(t *testing.T) {
	for name, hasCatalog := range map[string]bool{"by gossip": false, "by raft": true} {
		testmesh.Run(t, name, func(t *testing.T, m *testmesh.Mesh) {
			m.HasCatalog = hasCatalog
			nodes := map[string]testNode{}
			for _, setting := range []string{"max-depth", "max-attempts", "max-in-flight"} {
				nodes[setting] = addNode(m, permanent)
				nodes[setting].Before(func(ctx context.Context, _ string) error { // so that the changes overlap
					sleep.For(ctx, 10*time.Millisecond)
					return nil
				})
			}
			var changes sync.WaitGroup
			began := time.Now()
			for setting, n := range nodes {
				changes.Go(func() { n.add(t, setting) })
			}
			if changes.Wait(); time.Since(began) >= lockPatience {
				t.Errorf("the changes took %v", time.Since(began))
			}
			m.Gossip()
			nodes["max-depth"].wantSettings(t, len(nodes))
		})
	}
}

func TestChangeThatIsNotStoredFails(t *testing.T) {
	for name, c := range map[string]struct {
		change         policy.Change
		stuck, refuses bool
		want           error
	}{
		"an unknown verb":     {change: policy.Change{Pattern: "t", Set: adding("max-depth").Set}, want: policy.ErrInvalid},
		"too few nodes":       {change: adding("replicas"), want: policy.ErrInvalid},
		"a catalog that lags": {change: adding("max-depth"), stuck: true, want: peers.ErrNoQuorum},
		"no commit":           {change: adding("max-depth"), refuses: true, want: peers.ErrNoQuorum},
	} {
		testmesh.Run(t, name, func(t *testing.T, m *testmesh.Mesh) {
			m.HasCatalog = true
			n := addNode(m, permanent)
			n.add(t, "max-attempts")
			n.Catalog.Stuck, n.Catalog.Refuses = c.stuck, c.refuses
			if _, err := n.Preview(t.Context(), c.change); !c.refuses && !errors.Is(err, c.want) {
				t.Errorf("the preview: %v", err)
			}
			if _, err := n.Change(t.Context(), c.change); !errors.Is(err, c.want) {
				t.Errorf("the change: %v", err)
			}
			n.wantSettings(t, 1)
		})
	}
	testmesh.Run(t, "a failing disk", func(t *testing.T, m *testmesh.Mesh) {
		n := addNode(m, permanent)
		n.Disk.Fail(testdisk.Write, "*")
		if _, err := n.Change(t.Context(), adding("max-depth")); !errors.Is(err, testdisk.Err) {
			t.Errorf("got %v", err)
		}
	})
}

func TestStalledDiskHoldsUpNoPolicyChangeOfOtherNodes(t *testing.T) {
	testmesh.Run(t, "while it saves the change", func(t *testing.T, m *testmesh.Mesh) {
		stalled, healthy := addNode(m, permanent), addNode(m, permanent)
		resume := make(chan struct{})
		stalled.Disk.Before(func(testdisk.Op, string) error {
			<-resume
			return nil
		})
		wantOvertaken(t, stalled, healthy, 2, func() { close(resume) })
	})
	testmesh.Run(t, "while it applies an earlier one", func(t *testing.T, m *testmesh.Mesh) {
		stalled, healthy := addNode(m, permanent), addNode(m, permanent)
		stalled.policies.mu.Lock()
		wantOvertaken(t, stalled, healthy, 1, stalled.policies.mu.Unlock)
	})
}

// wantOvertaken checks that a healthy node's change does not wait for a stalled one's, and how many settings it leaves.
func wantOvertaken(t *testing.T, stalled, healthy testNode, settings int, resume func()) {
	t.Helper()
	answered := make(chan struct{}, 1)
	go func() {
		stalled.add(t, "max-depth")
		answered <- struct{}{}
	}()
	synctest.Wait()
	began := time.Now()
	if healthy.add(t, "max-attempts"); time.Since(began) > 0 {
		t.Errorf("the change has waited for %v", time.Since(began))
	}
	healthy.wantSettings(t, settings)
	if len(answered) > 0 {
		t.Error("a change was answered before it was on disk")
	}
	resume()
	<-answered
}

func TestStartingNodeLearnsThePolicyBeforeItChangesIt(t *testing.T) {
	testmesh.Run(t, "from a node that it has yet to meet", func(t *testing.T, m *testmesh.Mesh) {
		synced := make(chan struct{})
		other, starting := addNode(m, permanent), addNode(m, permanent, func(o *queue.Options) { o.Synced = synced })
		other.add(t, "max-depth")
		other.SetStatus(gossip.Dead)
		time.AfterFunc(time.Second, func() {
			other.SetStatus(gossip.Alive)
			close(synced)
		})
		starting.add(t, "max-attempts")
		starting.wantSettings(t, 2)
	})
}
