package raftstore

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

const slowSync = 2 * time.Second

// commits reports whether some member leads, and has committed an entry.
func (c *memberSim) commits() bool {
	l := c.leader()
	return l != nil && l.takeOver() == nil
}

func (h *memberHost) crash() {
	h.host.Crash()
	h.close()
}

func TestMajorityWithSlowDisksElectsALeader(t *testing.T) {
	for _, test := range []struct {
		syncs []time.Duration
		dead  int
	}{
		{[]time.Duration{0, 0, slowSync / 4}, 1},
		{[]time.Duration{0, 0, slowSync}, 1},
		{[]time.Duration{0, slowSync, 0}, 1},
		{[]time.Duration{0, slowSync, slowSync}, 1},
		{[]time.Duration{0, 0, 0, 0, slowSync}, 2},
		{[]time.Duration{0, 0, slowSync, slowSync, slowSync}, 2},
		{[]time.Duration{0, slowSync, slowSync, slowSync, slowSync}, 1},
	} {
		t.Run(fmt.Sprint(test.syncs), func(t *testing.T) {
			simulateMembers(t, func(c *memberSim) {
				all := c.withSyncTimes(test.syncs...)
				for _, h := range all[:test.dead] {
					h.crash()
				}
				testkit.WaitWithin(c.t, 100*slices.Max(test.syncs), "a new leader commits", c.commits)
				c.leader().append(numbers(1, 5)...)
				if got := c.leader().raft.ReloadableConfig().ElectionTimeout; got != memberTimeout {
					t.Errorf("the next election gets %v, want the usual %v", got, memberTimeout)
				}
			})
		})
	}
}

func TestCatalogWithSlowDisksElectsALeader(t *testing.T) {
	for slow := 1; slow <= 2; slow++ {
		simulate(t, 1, func(s *sim) {
			for i := range 3 {
				s.start(i, 3)
			}
			s.formed(3, 0)
			s.waitAgreed()
			s.leader().crash()
			for _, n := range s.running()[:slow] {
				n.disk.writeTime.Store(int64(2 * slowSync)) // bbolt syncs twice
			}
			s.within(100*slowSync, "a new leader commits", func() bool {
				l := s.leader()
				return l != nil && l.Status().CommitIndex == l.Status().LastIndex && l.group.Load().Confirmed()
			})
			for _, n := range s.running() {
				n.disk.writeTime.Store(0)
			}
			time.Sleep(2 * slowSync) // raft never answers a request that waits for a write while it stops
		})
	}
}

func TestSnapshotOfADeadLeaderDoesNotBlockElections(t *testing.T) {
	simulateMembers(t, func(c *memberSim) {
		all := c.formed(3)
		leader, other, late := all[0], all[1], all[2]
		late.close()
		for i := range 4 {
			leader.append(numbers(10*i, 10*i+10)...)
			if err := leader.Save(); err != nil {
				t.Fatal(err)
			}
		}
		leader.append("40") // so only the other follower can win
		late.delay = 5 * memberTimeout
		late.open()
		testkit.WaitWithin(c.t, time.Minute, "the snapshot is fetched", func() bool {
			late.state.mu.Lock()
			defer late.state.mu.Unlock()
			return late.state.fetched > 0
		})
		leader.crash()
		other.close()
		testkit.WaitWithin(c.t, time.Minute, "a candidate installs it", func() bool { return len(late.state.entries()) == 40 })
		other.open()
		testkit.WaitWithin(c.t, time.Minute, "a new leader commits", c.commits)
	})
}

func TestOneStallDoesNotLengthenElections(t *testing.T) {
	const sync, stall, syncsPerVote = 10 * time.Millisecond, 5 * time.Second, 4
	for synced := range time.Duration(syncsPerVote) {
		simulateMembers(t, func(c *memberSim) {
			all := c.withSyncTimes(sync, sync, sync)
			all[0].crash()
			for _, h := range all[1:] {
				h.Elect() // so they split the vote
			}
			time.Sleep(synced*sync + sync/2)
			for _, h := range all[1:] {
				h.stallEnd.Store(time.Now().Add(stall).UnixNano())
			}
			time.Sleep(stall)
			testkit.WaitWithin(c.t, 10*memberTimeout, "a new leader commits", c.commits)
		})
	}
}

func TestVoteTimeFollowsASlowDiskButNoStall(t *testing.T) {
	for writes, want := range map[voteWrites]time.Duration{
		{slowSync, 0, 0}:                0,
		{0, 0, slowSync}:                0,
		{slowSync, 0, slowSync}:         3 * slowSync, // as in a journal
		{slowSync, slowSync, time.Hour}: 3 * slowSync,
		{time.Hour, 0, time.Hour}:       diskPatience,
	} {
		var w voteWrites
		for _, took := range writes {
			w.add(took)
		}
		if got := w.voteTime(); got != want {
			t.Errorf("after writes of %v a vote takes %v, want %v", writes, got, want)
		}
	}
}

func TestLongElectionEndsSoonAfterAPartition(t *testing.T) {
	simulateMembers(t, func(c *memberSim) {
		all := c.withSyncTimes(0, 0, 0)
		all[2].close()
		all[0].append("1") // so that only one member can win
		all[0].crash()
		time.Sleep(5 * memberTimeout)
		all[1].pace.allowFor(diskPatience)
		time.Sleep(5 * memberTimeout)
		all[2].open()
		testkit.WaitWithin(c.t, 5*memberTimeout, "a new leader commits", c.commits)
	})
}

func TestNewLeaderKeepsAFollowerThatStillStoresItsVote(t *testing.T) {
	simulateMembers(t, func(c *memberSim) {
		all := c.withSyncTimes(10*time.Millisecond, 0, slowSync)
		all[0].append("1") // which the slow follower is still writing
		if err := all[0].Transfer(c.t.Context(), all[1].id); err != nil {
			c.t.Fatal(err)
		}
		term := c.newLeader(all[0]).Status().Term
		all[0].crash()
		time.Sleep(10 * slowSync)
		if got := all[1].Status().Term; !all[1].Leads() || got != term {
			t.Errorf("the term is %d, want the leader of term %d to stay", got, term)
		}
	})
}

func TestLeaderWaitsForAFollowerWithASlowDisk(t *testing.T) {
	simulateMembers(t, func(c *memberSim) {
		const sync = 2 * slowSync
		all := c.withSyncTimes(0, 0, sync)
		for _, entry := range numbers(1, 60) {
			all[0].append(entry)
			time.Sleep(time.Second)
		}
		all[1].crash()
		if took := all[0].timeOf([]string{"60"}); took > 2*sync {
			t.Errorf("an entry takes %v without the quick follower, want two syncs of %v at most", took, sync)
		}
	})
}

func TestMemberDeclinesALeadership(t *testing.T) {
	simulateMembers(t, func(c *memberSim) {
		c.all["m1"].declines = func(from string) bool { return from == "m0" }
		all := c.withSyncTimes(0, 0, 0)
		if err := all[0].Transfer(c.t.Context(), "m1"); err == nil || !all[0].Leads() {
			t.Errorf("got %v, want a failed transfer and the same leader", err)
		}
	})
}

func TestCatalogLeavesASlowDiskOnlyForAQuickMajority(t *testing.T) {
	simulate(t, 1, func(s *sim) {
		for i := range 3 {
			s.start(i, 3)
		}
		s.formed(3, 0)
		slow := s.leader()
		slow.slowDisk.Store(true)
		for i, n := range slices.DeleteFunc(s.running(), func(n *simNode) bool { return n == slow }) {
			n.quickDisk.Store(true)
			time.Sleep(5 * time.Second)
			if moved, want := s.leader() != slow, i == 1; moved != want {
				t.Errorf("with %d quick disks the leadership has moved: %t, want %t", i+1, moved, want)
			}
		}
	})
}
