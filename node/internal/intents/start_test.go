package intents

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/testdisk"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/internal/testmesh"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// restartAfterChanges returns a node that has lost one change of each kind, and five others that have them.
func restartAfterChanges(t *testing.T, m *testmesh.Mesh) (restarted testNode, others []testNode) {
	n := addNode(m)
	for range 5 {
		others = append(others, addNode(m))
	}
	n.Channel("t", "c")
	for _, change := range changes {
		m.Check(change.make(t.Context(), n))
	}
	m.Gossip()
	n.LoseRegistry()
	return withIntents(n.Node), others
}

func TestStartGetsBackTheChangesThatItHadNotSaved(t *testing.T) {
	for _, linked := range []bool{true, false} {
		testmesh.Run(t, fmt.Sprint("linked=", linked), func(t *testing.T, m *testmesh.Mesh) {
			n, others := restartAfterChanges(t, m)
			for _, other := range others {
				other.Unlinked = !linked
			}
			want := others[0].Registry.Intents.IntentsOf("t")
			n.Advertise()
			if got := n.Registry.Intents.IntentsOf("t"); len(got) < len(changes) || !slices.Equal(got, want) {
				t.Errorf("the node knows %+v, want %+v", got, want)
			}
		})
	}
}

func TestStartTellsAllLinkedNodesAndWaitsOnceForAHungOne(t *testing.T) {
	testmesh.Run(t, "a successor hangs", func(t *testing.T, m *testmesh.Mesh) {
		n, others := restartAfterChanges(t, m)
		first := n.Registry.Intents.Successors()[0]
		hung := slices.IndexFunc(others, func(other testNode) bool { return other.ID == first })
		others[hung].Before(testmesh.Silent)
		began := time.Now()
		n.Advertise()
		if took := time.Since(began); took != peers.ChangeOptions.Timeout || !n.Registry.Intents.Paused("t", "") {
			t.Errorf("after %v, the node knows %+v", took, n.Registry.Intents.IntentsOf("t"))
		}
		for _, other := range slices.Delete(others, hung, hung+1) {
			if !slices.ContainsFunc(other.Peers.Others(), func(m peers.Member) bool { return m.ID == n.ID && m.Generation == 2 }) {
				t.Errorf("%s still has the document of the last run", other.Name)
			}
		}
	})
}

func TestCreatedTopicIsSavedAtOnce(t *testing.T) {
	testmesh.Run(t, "no journal has it yet", func(t *testing.T, m *testmesh.Mesh) {
		n := addNode(m)
		n.Limits.Durability = policy.Synced
		go func() { _ = n.Broker.Run(t.Context()) }()
		var isSaved atomic.Bool
		n.Disk.Before(func(op testdisk.Op, name string) error {
			if op == testdisk.Rename && strings.HasPrefix(name, "nsqd.dat") {
				isSaved.Store(true)
			}
			return nil
		})
		m.Check(n.CreateTopic("t"))
		if synctest.Wait(); !isSaved.Load() {
			t.Error("nsqd.dat was not written")
		}
	})
}
