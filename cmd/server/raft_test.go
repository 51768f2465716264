package server

import (
	"errors"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/simnet"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
	"github.com/nsqmesh/nsqmesh/node"
	"github.com/nsqmesh/nsqmesh/node/registry"
	"github.com/nsqmesh/nsqmesh/raftstore"
)

func TestRecoveryLeavesWrongDirectoryUntouched(t *testing.T) {
	dir := t.TempDir()
	if _, err := RecoverRaft(dir); !errors.Is(err, raftstore.ErrNothingToRecover) {
		t.Errorf("got %v, want ErrNothingToRecover", err)
	}
	if files, err := os.ReadDir(dir); err != nil || len(files) > 0 {
		t.Errorf("the directory has %v, %v, want it empty", files, err)
	}
}

func asCandidate(o *Options) { o.RaftExpect = 1 }

// createInCatalog commits the channel t/c without gossiping it, as earlier releases did.
func (n virtualNode) createInCatalog() {
	n.t.Helper()
	_, err := n.raft.Apply(n.t.Context(), n.registry.Intents.Proposal(registry.Intent{Kind: registry.Create, Topic: "t", Channel: "c"}))
	noError(n.t, err)
	time.Sleep(time.Second)
}

func TestDeleteThatTheCatalogLacksEndsOnlyOnceTheCatalogIsCurrent(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, m virtualMesh) {
		voter, n := m.start(1, asCandidate), m.start(2)
		voter.createInCatalog()
		stray := registry.Intent{Kind: registry.Delete, Topic: "t", Channel: "c"}
		voter.registry.Intents.Catalog().Apply(voter.registry.Intents.Proposal(stray)) // the log lacks it, as after a restore of the disk
		voter.registry.Intents.Echo(stray)
		time.Sleep(time.Second)
		voter.registry.Intents.EchoOfDelete("t", "c")()
		time.Sleep(time.Second)

		m.net.Split([]*simnet.Host{voter.host}, []*simnet.Host{n.host})
		time.Sleep(30 * time.Second)
		if n.registry.Lookups.Known("t", "c") {
			t.Fatal("the channel is back while the catalog may still get its delete")
		}
		m.net.Heal()
		if !testkit.Poll(5*time.Minute, time.Second, func() bool { return n.registry.Lookups.Known("t", "c") }) {
			t.Error("the delete stays in force")
		}
	})
}

func TestChannelsOfTheCatalogOutliveItsGroup(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, m virtualMesh) {
		n, voter := m.start(1), m.start(2, asCandidate)
		voter.createInCatalog()
		noError(t, catalogGroup{Store: n.raft, registry: n.registry}.Release(t.Context(), true))
		voter.stop()
		if !m.start(3).registry.Lookups.Known("t", "c") {
			t.Error("a new node lacks the channel")
		}
	})
}

func TestCatalogIsNotTurnedOffIfItsLogCannotBeWritten(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, m virtualMesh) {
		n := m.start(1, asCandidate)
		if err := n.writeCatalog(func() error { return syscall.EIO }); !errors.Is(err, syscall.EIO) {
			t.Errorf("a failed write returns %v", err)
		}
		n.disk.refusesCatalog.Store(true)
		if err := (catalogGroup{Store: n.raft, registry: n.registry}).Release(t.Context(), true); !errors.Is(err, node.ErrNoQuorum) {
			t.Errorf("got %v, want ErrNoQuorum", err)
		}
	})
}

func TestDrainedNodeHasGivenTheOnlyVoteToASpare(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, m virtualMesh) {
		voter, spare := m.start(1, asCandidate), m.start(2, asCandidate)
		voter.mustPost("/drain?stay=true", "")
		time.Sleep(time.Minute)
		m.net.Split([]*simnet.Host{voter.host}, []*simnet.Host{spare.host})
		spare.createInCatalog()
	})
}
