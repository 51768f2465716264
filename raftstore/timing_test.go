package raftstore

import (
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/files"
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
	for _, times := range [][]time.Duration{{slow, quick, quick}, {quick, slow, slow}} {
		simulateMembers(t, func(c *memberSim) {
			all := c.withSyncTimes(times...)
			if each := all[0].timeOf(numbers(1, 21)) / 20; each < slow || each > slow+quick/2 {
				t.Errorf("an entry takes %v with syncs of %v", each, times)
			}
			c.wantEntries(numbers(0, 21), all...)
		})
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
