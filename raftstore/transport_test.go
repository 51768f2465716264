package raftstore

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

func TestElectionAfterAnotherMemberWasOpenedAgain(t *testing.T) {
	simulateMembers(t, func(c *memberSim) {
		all := c.formed(3)
		all[0].append("0")
		if err := all[0].Transfer(context.Background(), all[1].id); err != nil {
			t.Fatal(err)
		}
		testkit.WaitWithin(c.t, time.Second, "another one leads", all[1].Leads)
		all[2].close()
		all[2].open()
		testkit.WaitWithin(c.t, 5*time.Second, "it is back", func() bool { return all[2].Status().Leader == all[1].id })
		all[0].awaitLogOf(all[1])
		all[1].host.Crash()
		begin := time.Now()
		all[0].Elect()
		testkit.WaitWithin(c.t, 5*time.Second, "the first one leads", all[0].Leads)
		if took := time.Since(begin); took > 100*time.Millisecond {
			t.Errorf("the election took %v", took)
		}
	})
}

// seenBy returns a member as its leader sees it.
func (h *memberHost) seenBy(leader *memberHost) ReplicaStatus {
	all := leader.Status().Members
	return all[slices.IndexFunc(all, func(m ReplicaStatus) bool { return m.Server == h.id })]
}

func TestDistantMemberKeepsUp(t *testing.T) {
	simulateMembers(t, func(c *memberSim) {
		all := c.formed(3)
		all[2].distance.Store(int64(200 * time.Millisecond))
		for range 600 {
			all[0].append("x")
			time.Sleep(5 * time.Millisecond)
		}
		if far := all[2].seenBy(all[0]); far.Behind > 100 || !far.InStep {
			t.Errorf("got %+v, want a member in step that lacks the entries of two round trips", far)
		}
	})
}

func TestMemberCatchesUpOverASlowLink(t *testing.T) {
	simulateMembers(t, func(c *memberSim) {
		all := c.formed(3)
		all[2].close()
		want := slices.Repeat([]string{strings.Repeat("x", 1<<20)}, 8)
		all[0].append(want[0])
		time.Sleep(5 * time.Second) // the leader holds a request back from now on, while it commits more
		all[0].append(want[1:]...)
		all[2].link.Store(256 << 10) // twice a request's time for one entry
		all[2].open()
		for range 25 {
			time.Sleep(time.Second)
			if slow := all[2].seenBy(all[0]); slow.InStep || slow.Lag < 5*time.Second || all[2].Status().CaughtUp {
				t.Fatalf("got %+v and caught up = %t while it lacks entries", slow, all[2].Status().CaughtUp)
			}
		}
		testkit.WaitWithin(c.t, 10*time.Second, "it is in step", func() bool { return all[2].seenBy(all[0]).InStep && all[2].Status().CaughtUp })
		c.wantEntries(want, all[2])
	})
}

func TestShortPauseCostsNoLeadership(t *testing.T) {
	simulateMembers(t, func(c *memberSim) {
		all := c.formed(3)
		term := all[0].Status().Term
		for range 20 {
			all[0].append("x")
			all[0].host.Freeze()
			time.Sleep(600 * time.Millisecond)
			all[0].host.Thaw()
			time.Sleep(1130 * time.Millisecond)
		}
		if !all[0].Confirmed() || all[0].Status().Term != term {
			t.Errorf("got %+v, want the same leader in term %d", all[0].Status(), term)
		}
	})
}

func TestLeaderIsConfirmedOnlyWhileNoOtherCanBeElected(t *testing.T) {
	simulateMembers(t, func(c *memberSim) {
		all := c.formed(3)
		for range 500 {
			if time.Sleep(10 * time.Millisecond); !all[0].Confirmed() {
				c.t.Fatal("a leader at rest is not confirmed")
			}
		}
		if all[1].Confirmed() {
			c.t.Fatal("a follower is confirmed")
		}

		// The followers count their timeout from the last heartbeat, so one of them may lead less than a timeout from now.
		all[0].host.Freeze()
		defer all[0].host.Thaw()
		for frozen := time.Now(); all[0].Confirmed(); time.Sleep(time.Millisecond) {
			if time.Since(frozen) >= memberTimeout {
				c.t.Fatal("the leader is confirmed although no majority has answered it for a timeout")
			}
			if all[1].Status().Leader != all[0].id && all[2].Status().Leader != all[0].id {
				c.t.Fatal("the leader is confirmed although both followers have given it up, and may elect another")
			}
		}
	})
}

func TestEntriesThatComeAgainAfterATrimAreAccepted(t *testing.T) {
	simulateMembers(t, func(c *memberSim) {
		all := c.formed(3)
		want, late := numbers(0, 30), all[2]
		all[0].append(want[:10]...)
		c.wantEntries(want[:10], late)
		late.mute.Store(true) // it gets a request, and the leader never hears that
		late.full.Store(true)
		all[0].append(want[10:20]...)
		late.full.Store(false)
		testkit.WaitWithin(c.t, time.Second, "it applies entries that the leader thinks it lacks", func() bool { return len(late.state.entries()) > 10 })
		if err := errors.Join(late.Save(), late.Trim()); err != nil {
			t.Fatal(err)
		}
		late.mute.Store(false)
		all[0].append(want[20:]...)
		c.wantEntries(want, all...)
	})
}

func TestMemberWithoutRoomTakesNeitherEntriesNorASnapshot(t *testing.T) {
	simulateMembers(t, func(c *memberSim) {
		all := c.formed(3)
		want, small := numbers(0, 30), all[2]
		refuses := func(what string) {
			t.Helper()
			time.Sleep(30 * time.Second)
			if seen := small.seenBy(all[0]); !seen.Refuses || seen.InStep || len(small.state.entries()) > 0 {
				t.Fatalf("%s: got %+v and the entries %q", what, seen, small.state.entries())
			}
		}
		small.full.Store(true)
		all[0].append(want...)
		refuses("entries")
		if err := errors.Join(all[0].Save(), all[0].Trim()); err != nil {
			t.Fatal(err)
		}
		refuses("a snapshot")
		if err := small.Save(); err != nil {
			t.Errorf("its own snapshot: %v", err)
		}
		small.full.Store(false)
		c.wantEntries(want, small)
	})
}
