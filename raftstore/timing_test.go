package raftstore

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// slowDisk counts the syncs of a host, and gives them its syncTime.
type slowDisk struct {
	files.System
	of *memberHost
}

func (d slowDisk) Open(path string, flags int) (files.Handle, error) {
	f, err := d.System.Open(path, flags)
	if err != nil {
		return nil, err
	}
	return slowFile{f, d.of}, nil
}

type slowFile struct {
	files.Handle
	of *memberHost
}

func (f slowFile) Sync() error {
	f.of.syncs.Add(1)
	time.Sleep(time.Duration(f.of.syncTime.Load()))
	time.Sleep(time.Until(time.Unix(0, f.of.stallEnd.Load())))
	return f.Handle.Sync()
}

// withSyncTimes forms a group that has the entry "0", and whose first member leads.
func (c *memberSim) withSyncTimes(times ...time.Duration) []*memberHost {
	c.onDisks(1)
	all := c.formed(len(times))
	all[0].append("0")
	c.wantEntries(numbers(0, 1), all...)
	testkit.Wait(c.t, "the followers have answered all requests", func() bool {
		e := &all[0].transport.express
		e.mu.Lock()
		defer e.mu.Unlock()
		return len(e.idle) == len(all)-1
	})
	for i, h := range all {
		h.syncTime.Store(int64(times[i]))
		h.syncs.Store(0)
	}
	return all
}

func (h *memberHost) timeOf(entries []string) time.Duration {
	begin := time.Now()
	h.append(entries...)
	return time.Since(begin)
}

func TestEntryWaitsForTheSlowerOfTwoSyncs(t *testing.T) {
	const quick, slow = 30 * time.Millisecond, 50 * time.Millisecond
	large := slices.Repeat([]string{strings.Repeat("x", maxInlineBytes)}, 5)
	for _, times := range [][]time.Duration{{slow, quick, quick}, {quick, slow, slow}} {
		simulateMembers(t, func(c *memberSim) {
			all := c.withSyncTimes(times...)
			if each := all[0].timeOf(numbers(1, 21)) / 20; each < slow || each > slow+quick/2 {
				t.Errorf("an entry takes %v with syncs of %v", each, times)
			}
			var took []time.Duration // some begin a new file, which needs more syncs
			for _, entry := range large {
				took = append(took, all[0].timeOf([]string{entry}))
			}
			if least := slices.Min(took); least < slow || least > slow+quick/2 {
				t.Errorf("a large entry takes %v with syncs of %v", least, times)
			}
			c.wantEntries(append(numbers(0, 21), large...), all...)
		})
	}
}

func TestLargeEntryDoesNotWaitForASlowLink(t *testing.T) {
	simulateMembers(t, func(c *memberSim) {
		const size = 16 * maxInlineBytes
		all := c.withSyncTimes(0, 0, 0)
		all[2].link.Store(size)
		if took := all[0].timeOf([]string{strings.Repeat("x", size)}); took >= time.Second/2 {
			t.Errorf("the entry has taken %v, although a majority has a quick link", took)
		}
	})
}

// The leader reads the answer to an early request only after its own sync. The follower's timeout has begun before that.
func TestLeaseCountsFromWhenAnEarlyRequestLeft(t *testing.T) {
	simulateMembers(t, func(c *memberSim) {
		all := c.withSyncTimes(0, 0, 0)
		leader, id := all[0].transport, raft.ServerID(all[1].id)
		term, last := all[0].Status().Term, all[0].Status().Last
		entry := &raft.Log{Index: last + 1, Term: term, Type: raft.LogNoop}
		leader.sendEarly(all[0].raft, entry)
		time.Sleep(time.Nanosecond) // too short for a heartbeat
		read := time.Now()
		req := &raft.AppendEntriesRequest{Term: term, PrevLogEntry: last, PrevLogTerm: term, Entries: []*raft.Log{entry}}
		if err := leader.AppendEntries(id, raft.ServerAddress(id), req, new(raft.AppendEntriesResponse)); err != nil {
			t.Fatal(err)
		}
		if p := leader.progress(id, term); p.matched != entry.Index || !p.acceptedAt.Before(read) {
			t.Errorf("the follower has entry %d of %d, and counts as asked %v ago", p.matched, entry.Index, time.Since(p.acceptedAt))
		}
	})
}

// A leader that has failed to write an entry may be elected again, and give its index to another entry.
func TestEarlyRequestAnswersOnlyForItsOwnEntry(t *testing.T) {
	request := func(term, previous uint64, entries int) *raft.AppendEntriesRequest {
		return &raft.AppendEntriesRequest{Term: term, PrevLogEntry: previous, Entries: make([]*raft.Log, entries)}
	}
	e := express{early: map[raft.ServerAddress]*earlyRequest{"a": {req: request(2, 7, 1)}}}
	for _, other := range []*raft.AppendEntriesRequest{request(3, 7, 1), request(2, 8, 1), request(2, 7, 0)} {
		if e.takeEarly("a", other) != nil {
			t.Fatalf("it answers %+v", other)
		}
	}
	if own := request(2, 7, 1); e.takeEarly("a", own) == nil || e.takeEarly("a", own) != nil {
		t.Error("it must answer its own request, once")
	}
}

func TestFollowerRestsUntilItIsNeeded(t *testing.T) {
	simulateMembers(t, func(c *memberSim) {
		const sync = batchDelay / 30
		all := c.withSyncTimes(sync, sync, 2*sync)
		time.Sleep(2 * batchDelay) // the quicker follower may be resting after the first entry, and would go on so
		usual := all[0].timeOf(numbers(1, 101))
		if syncs := all[2].syncs.Load(); syncs > 50 {
			t.Errorf("the slower follower has synced %d times for 100 entries", syncs)
		}
		all[1].host.Crash()
		if took := all[0].timeOf(numbers(101, 201)); took > 2*usual+batchDelay {
			t.Errorf("100 entries take %v without the quicker follower, and %v with it", took, usual)
		}
		c.wantEntries(numbers(0, 201), all[0], all[2])
	})
}

func TestEntryThatTheLeaderFailsToWriteDividesNobody(t *testing.T) {
	for range 10 { // any of them may lead next
		simulateMembers(t, func(c *memberSim) {
			all := c.withSyncTimes(10*time.Millisecond, 0, 0)
			all[2].full.Store(true)
			all[0].disk.Unsynced.Store(1)
			last := all[1].Status().Last
			if _, err := all[0].Append([]byte("in doubt")); err == nil || all[1].Status().Last != last+1 {
				t.Fatalf("got %v, want an entry that only one follower has", err)
			}
			if _, err := all[0].Append([]byte("same index")); err == nil {
				t.Error("the leader goes on in its term")
			}
			all[2].full.Store(false)
			leader := c.newLeader(nil)
			leader.append("next")
			c.wantEntries(leader.state.entries(), all...)
		})
	}
}
