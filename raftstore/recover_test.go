package raftstore

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

func TestLostMajorityIsRecoveredFromOneServer(t *testing.T) {
	simulate(t, 11, func(s *sim) {
		for i := range 3 {
			s.start(i, 3)
		}
		outside := s.start(3, 0)
		s.formed(3, 0)
		outside.must(1, "create", "kept")
		s.waitAgreed()
		before := outside.replica.position()
		time.Sleep(time.Minute) // all have written their caches
		for i := range 3 {
			s.nodes[i].crash()
		}
		n := s.nodes[0]
		d, server, err := n.disk.open(n.dir, &gate{})
		if err != nil {
			t.Fatal(err)
		}
		got, err := recoverDisk(d, server, newLedger(s.truth))
		if err != nil {
			t.Fatal(err)
		}
		if got.Generation != 2 || got.Cluster != before.Cluster {
			t.Errorf("recovered %+v of %+v", got, before)
		}
		_ = os.Remove(filepath.Join(n.dir, "cache"))
		s.start(0, 3)
		s.nodes[1].disk = newSimDisk() // its cache stays
		s.start(1, 3)
		s.within(20*time.Second, "one server commits alone", func() bool {
			_, err := outside.do(2, "create", "new")
			return err == nil
		})
		s.formed(2, 0)
		if !outside.ledger.has("kept") || !outside.ledger.has("new") {
			t.Error("a follower lacks something after the recovery")
		}
		s.waitAgreed()

		// The third comes back with its old directory, learns of the recovery, and retires.
		old := s.start(2, 3)
		s.within(20*time.Second, "the old server has retired and follows", func() bool {
			return old.Status().Retired != "" && old.ledger.has("new")
		})
		s.waitAgreed()
	})
}

func TestRecoverNeedsAGroup(t *testing.T) {
	if _, err := Recover(t.TempDir(), "", newLedger(newTruth(t))); !errors.Is(err, ErrNothingToRecover) {
		t.Errorf("recover an empty directory: got %v, want ErrNothingToRecover", err)
	}
}

func TestRecoveredIndexDoesNotExceedTheLog(t *testing.T) {
	d, server, err := newSimDisk().open(t.TempDir(), &gate{})
	if err != nil {
		t.Fatal(err)
	}
	c := raft.DefaultConfig()
	c.LocalID, c.Logger = raft.ServerID(server), hclog.NewNullLogger()
	addr, transport := raft.NewInmemTransport(raft.ServerAddress(server))
	alone := raft.Configuration{Servers: []raft.Server{{ID: c.LocalID, Address: addr}}}
	if err := raft.BootstrapCluster(c, d.logs, d.stable, d.snaps, transport, alone); err != nil {
		t.Fatal(err)
	}
	ahead, err := newReplica(newLedger(newTruth(t)))
	if err != nil {
		t.Fatal(err)
	}
	ahead.adoptIdentity(identity{Cluster: "c", Generation: 1})
	ahead.apply(9, encodeSwitch(entryOff)) // which the leader said is committed; the log here ends at 1
	sink, err := d.snaps.Create(1, 1, 1, alone, 1, transport)
	if err != nil {
		t.Fatal(err)
	}
	snapshot, _ := fsm{replica: ahead}.Snapshot()
	if err := snapshot.Persist(sink); err != nil {
		t.Fatal(err)
	}
	time.Sleep(2 * time.Millisecond) // raft names snapshots of the same entry by the millisecond
	got, err := recoverDisk(d, server, newLedger(newTruth(t)))
	if err != nil || got.Index != 1 || got.Generation != 2 {
		t.Errorf("recovered %+v, %v", got, err)
	}
}
