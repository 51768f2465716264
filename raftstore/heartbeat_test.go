package raftstore

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

func TestIdleHeartbeatsShareTicksAndComeInTime(t *testing.T) {
	simulateMembers(t, func(c *memberSim) {
		all := c.formed(3)
		time.Sleep(memberTimeout)
		const timeouts = 30
		leader, atTicks := all[0], map[time.Time]bool{}
		for range 100 * timeouts {
			time.Sleep(memberTimeout / 100)
			sent := leader.transport.progress(raft.ServerID(all[1].id), leader.raft.CurrentTerm()).acceptedAt
			if age := time.Since(sent); age > memberTimeout/2 {
				t.Fatalf("a follower has had no request for %v", age)
			}
			if sent.Equal(sent.Truncate(memberTimeout / 5)) {
				atTicks[sent] = true
			}
		}
		if len(atTicks) < timeouts {
			t.Errorf("%d requests left at a tick in %d timeouts", len(atTicks), timeouts)
		}
	})
}

func TestIdleLeaderOutlastsAStallOfItsFollower(t *testing.T) {
	simulateMembers(t, func(c *memberSim) {
		all := c.formed(2)
		leader, follower := all[0], all[1]
		for i := range 100 {
			if i%2 == 0 {
				leader.append("more")
			}
			time.Sleep(time.Duration(i) * memberTimeout / 37) // so that stalls begin at any time between two requests
			follower.host.Freeze()
			time.Sleep(3 * memberTimeout / 4)
			if !leader.Leads() {
				t.Fatalf("the leader has stepped down in stall %d", i)
			}
			follower.host.Thaw()
			time.Sleep(memberTimeout)
		}
	})
}

func TestIdleFollowerGetsNoRequestJustAfterAnother(t *testing.T) {
	simulateMembers(t, func(c *memberSim) {
		all := c.formed(2)
		time.Sleep(3 * memberTimeout)
		leader, follower := all[0], raft.ServerID(all[1].id)
		var last time.Time
		for range 3000 {
			time.Sleep(memberTimeout / 100)
			p := leader.transport.progress(follower, leader.raft.CurrentTerm())
			const overlap = memberTimeout / 20 // a request may leave before the answer to the last has come
			if gap := p.acceptedAt.Sub(last); gap > overlap && gap < leader.o.heartbeatEvery {
				t.Fatalf("a request followed another after %v", gap)
			}
			if lag := p.lag(leader.raft.LastIndex() + 1); lag >= maxLag*memberTimeout {
				t.Fatalf("the next entry would put the follower out of step, with a lag of %v", lag)
			}
			last = p.acceptedAt
		}
	})
}

func TestIdleFollowerLearnsTheCommitIndexInTime(t *testing.T) {
	for name, tc := range map[string]struct {
		change func(leader, follower *memberHost)
		within time.Duration
	}{
		"after an entry":    {func(leader, _ *memberHost) { leader.append("more") }, memberTimeout},
		"after its restart": {func(_, follower *memberHost) { follower.close(); follower.open() }, 5 * memberTimeout / 2},
	} {
		t.Run(name, func(t *testing.T) {
			simulateMembers(t, func(c *memberSim) {
				all := c.formed(3)
				leader, follower := all[0], all[1]
				for range 20 { // raft's timers are random
					time.Sleep(3 * memberTimeout)
					tc.change(leader, follower)
					time.Sleep(tc.within + memberTimeout/5)
					if got, want := follower.raft.CommitIndex(), leader.raft.CommitIndex(); got != want {
						t.Fatalf("the follower's commit index is %d, want %d", got, want)
					}
				}
			})
		})
	}
}

func TestHeldHeartbeatIsDroppedWhenNoLongerNeeded(t *testing.T) {
	for name, meanwhile := range map[string]func(leader, follower *memberHost) error{
		"the leader closes":     func(leader, _ *memberHost) error { leader.close(); return nil },
		"the leader steps down": func(leader, follower *memberHost) error { return leader.Transfer(leader.ctx, follower.id) },
		"entries flow": func(leader, _ *memberHost) error {
			for range 10 {
				leader.append("more")
				time.Sleep(memberTimeout / 10)
			}
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulateMembers(t, func(c *memberSim) {
				all := c.formed(2)
				leader, follower := all[0], all[1]
				time.Sleep(sleep.ToTick(memberTimeout / 5))
				leader.append("first")
				time.Sleep(leader.o.heartbeatEvery) // a heartbeat is needed now, and due at the next tick
				transport, term := leader.transport, leader.raft.CurrentTerm()
				needed := make(chan bool, 1)
				go func() { needed <- transport.awaitHeartbeat(raft.ServerID(follower.id), term) }()
				synctest.Wait()
				if len(needed) > 0 {
					t.Fatal("a heartbeat between two ticks was not held back")
				}
				if err := meanwhile(leader, follower); err != nil {
					t.Fatal(err)
				}
				if <-needed {
					t.Error("the heartbeat is sent")
				}
			})
		})
	}
}
