package queue

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue/internal/delivery"
)

// afterCrash returns a channel whose messages 1 and 2 are suspects, and two consumers that are busy with 3, and 4 and 5.
func afterCrash(t *testing.T) (c *Channel, first, second *Subscription) {
	c = testChannel(t, testOptions(t))
	c.policy = &policy.Limits{MaxAttempts: 2, RequeueOnDisconnect: true}
	put(t, c, numbered(1, 5))
	var all [3]*Subscription
	for i, ready := range []int{2, 1, 2} {
		all[i], _ = subscribe(t, c, ready, Terms{})
		take(all[i])
	}
	all[0].Close()
	all[1].SetReady(10)
	all[2].SetReady(10)
	wantIDs(t, append(take(all[1]), take(all[2])...)) // each is granted suspects, and leaves them to the quarantine
	time.Sleep(time.Second)
	return c, all[1], all[2]
}

func TestSuspectsGoAloneWhileOtherConsumersGoOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, first, second := afterCrash(t)
		put(t, c, numbered(6, 2))
		wantIDs(t, take(first))
		wantIDs(t, take(second), 6, 7)
		put(t, c, numbered(8, 1))
		first.Finish([]message.ID{3}, noFailure(t))
		for _, id := range []message.ID{1, 2, 8} {
			wantIDs(t, append(take(first), take(first)...), id)
			first.Finish([]message.ID{id}, noFailure(t))
		}
		if c.contents.quarantine != nil {
			t.Error("the quarantine has outlived its suspects")
		}
	})
}

func TestSuspectsWaitLikeOtherMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, first, _ := afterCrash(t)
		if some, total, _ := c.Peek(Waiting, 10); len(some) != 2 || total != 2 {
			t.Errorf("%d of %d waiting messages are listed, want 2", len(some), total)
		}
		put(t, c, numbered(9, 1))
		c.trim(2)
		if some, _, _ := c.Peek(Waiting, 10); len(some) != 2 || some[0].ID != 2 {
			t.Errorf("drop-oldest has left %+v, want 2 and 9", some)
		}
		if err := c.Empty(); err != nil {
			t.Fatal(err)
		}
		put(t, c, numbered(6, 1))
		wantIDs(t, take(first), 6)
	})
}

func TestRequeuedMessagesAreNoSuspects(t *testing.T) {
	c := testChannel(t, testOptions(t))
	c.policy = &policy.Limits{MaxAttempts: 2}
	put(t, c, numbered(1, 2))
	s, _ := subscribe(t, c, 2, Terms{})
	s.Requeue(message.IDs(take(s)), make([]time.Duration, 2), noFailure(t))
	wantIDs(t, take(s), 1, 2)
}

func TestHungConsumerCostsOnlyOneSuspect(t *testing.T) {
	for name, remote := range map[string]struct{ hung, healthy bool }{
		"both here": {}, "healthy one away": {healthy: true}, "both away": {true, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := testChannel(t, testOptions(t))
				c.policy = &policy.Limits{MaxAttempts: 2, RequeueOnDisconnect: true}
				put(t, c, numbered(1, 3))
				crashed, _ := subscribe(t, c, 3, Terms{})
				take(crashed)
				crashed.Close()
				hung, _ := subscribe(t, c, 1, Terms{Remote: remote.hung, MsgTimeout: time.Minute})
				healthy, _ := subscribe(t, c, 1, Terms{Remote: remote.healthy})
				time.Sleep(time.Second)
				wantIDs(t, append(take(hung), take(hung)...), 1)
				time.Sleep(time.Minute + time.Second)
				wantIDs(t, take(hung))
				if unserved, _ := c.Unserved(); unserved != remote.healthy {
					t.Errorf("offered to other nodes: %v", unserved)
				}
				wantIDs(t, take(healthy), 2)
				healthy.Finish([]message.ID{2}, noFailure(t))

				healthy.Close() // the only consumer that is left gets another chance
				time.Sleep(time.Minute)
				wantIDs(t, take(hung), 3)
			})
		})
	}
}

func TestRelayedSuspectThatWaitsGoesToTheNextLeader(t *testing.T) {
	c, f := withSource(t, testOptions(t))
	s, _ := subscribe(t, c, 2, Terms{MsgTimeout: time.Hour})
	batch := numbered(1, 2)
	c.RememberRelayed()
	c.Isolate(2)
	f.inlet.Deliver(batch)
	wantIDs(t, take(s), 1)
	if got := c.Claims([]Delivery{delivery.Of(&batch[1])}); len(got) != 1 || got[0].Outcome != Returned {
		t.Errorf("got %+v, want a claim that keeps the next leader from giving it up", got)
	}
	s.Finish([]message.ID{1}, noFailure(t))
	wantIDs(t, take(s))
}

func TestSuspectLosesItsLastAttemptOnlyAlone(t *testing.T) {
	for name, fail := range map[string]func(*Subscription){
		"crash":   (*Subscription).Close,
		"timeout": func(s *Subscription) { s.SetReady(0) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := testChannel(t, testOptions(t))
				c.policy = &policy.Limits{MaxAttempts: 2}
				put(t, c, numbered(1, 7))
				// work starts a consumer that expects the groups, and finishes all but the last.
				work := func(groups ...[]message.ID) *Subscription {
					time.Sleep(2 * time.Minute)
					s, _ := subscribe(t, c, 10, Terms{MsgTimeout: time.Minute})
					var held []message.ID
					for _, group := range groups {
						s.Finish(held, noFailure(t))
						wantIDs(t, append(take(s), take(s)...), group...)
						held = group
					}
					return s
				}
				work([]message.ID{1, 2, 3, 4, 5, 6, 7}).Close()
				fail(work([]message.ID{1}, []message.ID{2, 3}, []message.ID{4, 5, 6, 7}))
				fail(work([]message.ID{4}, []message.ID{5}))
				work([]message.ID{6}, []message.ID{7}, nil)
			})
		})
	}
}
