package raftstore

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// withUncommittedEntry returns a leader, and a closed member whose log ends with an entry that the group has replaced. common is the entry
// before that.
func (c *memberSim) withUncommittedEntry() (leader, stale *memberHost, common raft.Log) {
	all := c.formed(3)
	stale = all[0]
	stale.append("first")
	c.wantEntries([]string{"first"}, all...)
	if err := stale.log.GetLog(stale.Status().Last, &common); err != nil {
		c.t.Fatal(err)
	}
	all[1].close()
	all[2].close()
	if _, err := stale.Append([]byte("uncommitted")); err == nil || stale.Status().Last != common.Index+1 {
		c.t.Fatalf("got %v, want an entry that is only stored", err)
	}
	stale.close()
	all[1].open()
	all[2].open()
	testkit.WaitWithin(c.t, time.Minute, "another one leads", func() bool { return c.leader() != nil })
	c.leader().append("second")
	return c.leader(), stale, common
}

func TestEntryThatWasNotComparedIsNotCommitted(t *testing.T) {
	simulateMembers(t, func(c *memberSim) {
		leader, stale, common := c.withUncommittedEntry()
		stale.full.Store(true) // so that its last entry stays
		stale.open()
		time.Sleep(5 * time.Second)
		send := func(by raft.Transport) {
			q := raft.AppendEntriesRequest{
				RPCHeader: leader.transport.header(), Term: leader.Status().Term,
				PrevLogEntry: common.Index, PrevLogTerm: common.Term, LeaderCommitIndex: leader.raft.CommitIndex(),
			}
			var a raft.AppendEntriesResponse
			if err := by.AppendEntries(raft.ServerID(stale.id), raft.ServerAddress(stale.id), &q, &a); err != nil || !a.Success {
				t.Fatalf("got %+v, %v", a, err)
			}
		}
		send(leader.transport)
		send(leader.transport.NetworkTransport)
		synctest.Wait()
		if got := stale.state.entries(); len(got) != 1 || stale.Status().CaughtUp {
			t.Fatalf("it has applied %q, and caught up = %t", got, stale.Status().CaughtUp)
		}
		stale.full.Store(false)
		c.wantEntries([]string{"first", "second"}, stale)
	})
}

func TestEntriesThatASnapshotHasReplacedAreNeverSentOn(t *testing.T) {
	simulateMembers(t, func(c *memberSim) {
		leader, stale, common := c.withUncommittedEntry()
		if err := errors.Join(leader.Save(), leader.Trim()); err != nil {
			t.Fatal(err)
		}
		stale.open()
		c.wantEntries([]string{"first", "second"}, stale)
		var l raft.Log
		if err := stale.group.disk.GetLog(common.Index+1, &l); err == nil && l.Term == common.Term {
			t.Errorf("raft can still read %q", l.Data)
		}
	})
}

func TestLogBeforeAGapIsRemoved(t *testing.T) {
	d := guardedDisk{LogStore: raft.NewInmemStore(), raft: new(atomic.Pointer[raft.Raft])}
	for _, index := range []uint64{1, 2, 10, 11} {
		if err := d.StoreLog(&raft.Log{Index: index}); err != nil {
			t.Fatal(err)
		}
	}
	if first, _ := d.FirstIndex(); first != 10 {
		t.Errorf("the log begins with entry %d, want 10", first)
	}
}

func TestOnlyTheMainLoopChangesTheTerm(t *testing.T) {
	simulateMembers(t, func(c *memberSim) {
		all := c.formed(3)
		from, busy, term := all[0].transport, all[1], all[0].Status().Term
		beat := func(term uint64) error {
			q := raft.AppendEntriesRequest{RPCHeader: from.header(), Term: term}
			return from.NetworkTransport.AppendEntries(raft.ServerID(busy.id), raft.ServerAddress(busy.id), &q, new(raft.AppendEntriesResponse))
		}
		unread := make(chan raft.RPCResponse) // holds the main loop, as a slow disk does
		busy.transport.pass(raft.RPC{Command: &raft.AppendEntriesRequest{RPCHeader: from.header()}, RespChan: unread})
		if err := errors.Join(beat(term), beat(term), beat(term)); err != nil {
			t.Errorf("heartbeats of its leader wait for the main loop: %v", err)
		}
		if err := beat(term + 1); err == nil || busy.Status().Term != term {
			t.Errorf("got %v and term %d beside the main loop", err, busy.Status().Term)
		}
		<-unread
		testkit.WaitWithin(c.t, time.Second, "it takes the new term", func() bool { return busy.Status().Term > term })
	})
}

func TestFailedMemberSavesNoSnapshot(t *testing.T) {
	simulateMembers(t, func(c *memberSim) {
		one := c.formed(1)[0]
		one.append("applied")
		one.Fail(errors.New("wrong"))
		one.Append([]byte("skipped"))
		if err := one.Save(); err == nil || len(one.log.Snapshots()) > 0 {
			t.Errorf("got %v and the snapshots %v", err, one.log.Snapshots())
		}
	})
}

func TestFailedWriteNeverLeavesAChangeOfMembersHalfReplaced(t *testing.T) {
	simulateMembers(t, func(c *memberSim) {
		all := c.formed(3)
		stale := all[0]
		all[1].close()
		all[2].close()
		if stale.Change(AddSpare, all[1].id+"-spare") == nil || len(stale.Status().Members) != 4 {
			t.Fatalf("got %+v, want a change that is only stored", stale.Status())
		}
		index := stale.Status().Last
		stale.close()
		all[1].open()
		all[2].open()
		testkit.WaitWithin(t, time.Minute, "another one leads", func() bool { return c.leader() != nil })
		stale.full.Store(true)
		stale.open()
		testkit.WaitWithin(t, time.Minute, "raft forgets the change", func() bool { return len(stale.Status().Members) == 3 })
		time.Sleep(memberTimeout)
		var l raft.Log
		if err := stale.log.GetLog(index, &l); err != nil || l.Type == raft.LogConfiguration {
			t.Errorf("its log still has the change (%v)", err)
		}
	})
}
