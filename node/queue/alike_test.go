package queue

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// forEachStorage runs a test with limits for a topic in memory, in a local journal and in a replicated one, where it must behave alike.
func forEachStorage(t *testing.T, limits policy.Limits, test func(*testing.T, *Broker)) {
	for name, storage := range map[string]policy.Limits{"memory": {}, "disk": {Durability: policy.OnDisk}, "replicas": {Replicas: 3}} {
		t.Run(name, func(t *testing.T) {
			limits := limits
			limits.Durability, limits.Replicas = storage.Durability, storage.Replicas
			b := durableBroker(t, t.TempDir(), limits)
			if limits.Replicas > 1 {
				leader := (&fakeGroup{}).follow(t, b)
				leader.lead(t, b, true)
				t.Cleanup(func() { _ = leader.replica.Close() })
			}
			test(t, b)
		})
	}
}

func putDeferred(t *testing.T, tp *Topic, bodies ...string) {
	t.Helper()
	for _, body := range bodies {
		if err := tp.Put([]message.Message{{Body: body, Due: time.Now().Add(time.Hour).UnixNano()}}); err != nil {
			t.Fatal(err)
		}
	}
}

func wantCounts(t *testing.T, c *Channel, depth, deferred, received int64) {
	t.Helper()
	if s := c.stats(); s.Depth != depth || s.Deferred != deferred || s.MessageCount != received {
		t.Errorf("got depth %d, %d deferred and %d received, want %d, %d and %d", s.Depth, s.Deferred, s.MessageCount, depth, deferred, received)
	}
}

// requeueFirst takes n messages one by one, requeues those with one body and finishes the others. It returns the bodies.
func requeueFirst(t *testing.T, c *Channel, bad string, n int) (order []string) {
	t.Helper()
	s, w := subscribe(t, c, 1, Terms{})
	for range n {
		got := takeBodies(t, s, w, 1)
		if order = append(order, got[0].Body); got[0].Body == bad {
			s.Requeue(message.IDs(got), []time.Duration{0}, noFailure(t))
		} else {
			finishAll(t, s, got)
		}
	}
	return order
}

func TestRequeuedMessageGoesToTheEnd(t *testing.T) {
	forEachStorage(t, policy.Limits{}, func(t *testing.T, b *Broker) {
		tp, c := durableChannel(t, b, "orders", "billing")
		putBodies(t, tp, "bad", "1", "2", "3", "4")
		if got, want := requeueFirst(t, c, "bad", 6), []string{"bad", "1", "2", "3", "4", "bad"}; !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

func TestMessageThatComesBackBlocksNoOtherJournal(t *testing.T) {
	b := durableBroker(t, t.TempDir(), synced)
	setDurability := switchDurability(b)
	tp, c := durableChannel(t, b, "orders", "billing")
	putBodies(t, tp, "bad")
	setDurability(policy.OnDisk)
	putBodies(t, tp, "1", "2", "3")
	if got := requeueFirst(t, c, "bad", 12); !slices.Contains(got, "3") {
		t.Errorf("got %q, want the other messages among them", got)
	}
}

func TestDeferredMessagesDoNotCountForMaxDepth(t *testing.T) {
	for name, dropOldest := range map[string]bool{"refuse": false, "drop-oldest": true} {
		t.Run(name, func(t *testing.T) {
			forEachStorage(t, policy.Limits{MaxDepth: 2, DropOldest: dropOldest}, func(t *testing.T, b *Broker) {
				tp, c := durableChannel(t, b, "orders", "billing")
				putDeferred(t, tp, "a", "b", "c")
				putBodies(t, tp, "1", "2")
				wantCounts(t, c, 2, 3, 5)
				if some, total, _ := c.Peek(Deferred, 10); len(some) != 3 || total != 3 {
					t.Errorf("%d of %d deferred messages are shown, want 3", len(some), total)
				}
				want := []string{"2", "3"}
				if err := tp.Put([]message.Message{{Body: "3"}}); errors.Is(err, ErrFull) != !dropOldest {
					t.Errorf("a third waiting message got %v", err)
				} else if err != nil {
					want = []string{"1", "2"}
				}
				if _, got := consumeBodies(t, c, 2); !slices.Equal(got, want) || c.stats().Deferred != 3 {
					t.Errorf("got %q and %d deferred, want %q and 3", got, c.stats().Deferred, want)
				}
			})
		})
	}
}

func TestDeferredMessagesStayDeferredAfterARestart(t *testing.T) {
	b := durableBroker(t, t.TempDir(), synced)
	tp, c := durableChannel(t, b, "orders", "billing")
	putDeferred(t, tp, "read")
	putBodies(t, tp, "in flight")
	s, w := subscribe(t, c, 1, Terms{})
	takeBodies(t, s, w, 1)
	putDeferred(t, tp, "unread")
	_, c = durableChannel(t, durableBroker(t, crashedDataDir(t, b), synced), "orders", "billing")
	wantCounts(t, c, 1, 2, 0)
}

func TestChannelCountsMessagesWhenItGetsThem(t *testing.T) {
	forEachStorage(t, policy.Limits{}, func(t *testing.T, b *Broker) {
		tp := topicOf(t, b, "orders")
		putBodies(t, tp, "1", "2", "3")
		c := channelOf(t, tp, "billing")
		tp.copiers.Wait()
		tp.Pause(true)
		putBodies(t, tp, "4", "5")
		wantCounts(t, c, 3, 0, 3)
		tp.Pause(false)
		tp.copiers.Wait()
		wantCounts(t, c, 5, 0, 5)
	})
}

func TestDropOldestLimitsATopicThatIsPaused(t *testing.T) {
	forEachStorage(t, policy.Limits{MaxDepth: 3, DropOldest: true}, func(t *testing.T, b *Broker) {
		tp, c := durableChannel(t, b, "orders", "billing")
		putBodies(t, tp, "0", "1")
		tp.Pause(true)
		for _, body := range numbers(2, 9) {
			putBodies(t, tp, body)
		}
		if s := tp.stats(""); s.Depth != 3 || s.Lost.Overflowed != 4 {
			t.Errorf("the topic has %d messages and dropped %d, want 3 and 4", s.Depth, s.Lost.Overflowed)
		}
		tp.Pause(false)
		tp.copiers.Wait()
		if _, got := consumeBodies(t, c, 3); !slices.Equal(got, numbers(6, 9)) || c.Depth() != 0 {
			t.Errorf("got %q and %d more, want the last three", got, c.Depth())
		}
	})
}
