package durable

import (
	"errors"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
	"github.com/nsqmesh/nsqmesh/node/internal/field"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// forEachStorage runs a test with limits for a topic in memory, in a local journal and in a replicated one, where it must behave alike.
func forEachStorage(t *testing.T, limits policy.Limits, test func(*testing.T, *testBroker)) {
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

func awaitRelease(t *testing.T, b *testBroker, tp *queue.Topic) {
	t.Helper()
	testkit.Wait(t, "the channels to get the topic's messages", func() bool { return b.topicStats(tp).Depth == 0 })
}

func putDeferred(t *testing.T, tp *queue.Topic, bodies ...string) {
	t.Helper()
	for _, body := range bodies {
		if err := tp.Put([]message.Message{{Body: body, Due: time.Now().Add(time.Hour).UnixNano()}}); err != nil {
			t.Fatal(err)
		}
	}
}

func wantCounts(t *testing.T, b *testBroker, c *queue.Channel, depth, deferred, received int64) {
	t.Helper()
	if s := b.stats(c); s.Depth != depth || s.Deferred != deferred || s.MessageCount != received {
		t.Errorf("got depth %d, %d deferred and %d received, want %d, %d and %d", s.Depth, s.Deferred, s.MessageCount, depth, deferred, received)
	}
}

// requeueFirst takes n messages one by one, requeues those with one body and finishes the others. It returns the bodies.
func requeueFirst(t *testing.T, c *queue.Channel, bad string, n int) (order []string) {
	t.Helper()
	s := subscribe(t, c, 1)
	for range n {
		got := takeBodies(t, s, 1)
		if order = append(order, got[0].Body); got[0].Body == bad {
			s.Requeue(message.IDs(got), []time.Duration{0}, noFailure(t))
		} else {
			finishAll(t, s, got)
		}
	}
	return order
}

func TestRequeuedMessageGoesToTheEnd(t *testing.T) {
	forEachStorage(t, policy.Limits{}, func(t *testing.T, b *testBroker) {
		tp, c := durableChannel(t, b, "orders", "billing")
		putBodies(t, tp, "bad", "1", "2", "3", "4")
		if got, want := requeueFirst(t, c, "bad", 6), []string{"bad", "1", "2", "3", "4", "bad"}; !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

func TestMessageThatComesBackBlocksNoOtherJournal(t *testing.T) {
	b := durableBroker(t, t.TempDir(), synced)
	tp, c := durableChannel(t, b, "orders", "billing")
	putBodies(t, tp, "bad")
	b.setDurability(policy.OnDisk)
	putBodies(t, tp, "1", "2", "3")
	if got := requeueFirst(t, c, "bad", 12); !slices.Contains(got, "3") {
		t.Errorf("got %q, want the other messages among them", got)
	}
}

func TestDeferredMessagesDoNotCountForMaxDepth(t *testing.T) {
	for name, dropOldest := range map[string]bool{"refuse": false, "drop-oldest": true} {
		t.Run(name, func(t *testing.T) {
			forEachStorage(t, policy.Limits{MaxDepth: 2, DropOldest: dropOldest}, func(t *testing.T, b *testBroker) {
				tp, c := durableChannel(t, b, "orders", "billing")
				putDeferred(t, tp, "a", "b", "c")
				putBodies(t, tp, "1", "2")
				wantCounts(t, b, c, 2, 3, 5)
				if some, total, _ := c.Peek(queue.Deferred, 10); len(some) != 3 || total != 3 {
					t.Errorf("%d of %d deferred messages are shown, want 3", len(some), total)
				}
				want := []string{"2", "3"}
				if err := tp.Put([]message.Message{{Body: "3"}}); errors.Is(err, queue.ErrFull) != !dropOldest {
					t.Errorf("a third waiting message got %v", err)
				} else if err != nil {
					want = []string{"1", "2"}
				}
				if _, got := consumeBodies(t, c, 2); !slices.Equal(got, want) || b.stats(c).Deferred != 3 {
					t.Errorf("got %q and %d deferred, want %q and 3", got, b.stats(c).Deferred, want)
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
	s := subscribe(t, c, 1)
	takeBodies(t, s, 1)
	putDeferred(t, tp, "unread")
	b = durableBroker(t, crashedDataDir(t, b), synced)
	_, c = durableChannel(t, b, "orders", "billing")
	wantCounts(t, b, c, 1, 2, 0)
}

func TestChannelCountsMessagesWhenItGetsThem(t *testing.T) {
	forEachStorage(t, policy.Limits{}, func(t *testing.T, b *testBroker) {
		tp := topicOf(t, b, "orders")
		putBodies(t, tp, "1", "2", "3")
		_, c := durableChannel(t, b, "orders", "billing")
		awaitRelease(t, b, tp)
		tp.Pause(true)
		putBodies(t, tp, "4", "5")
		wantCounts(t, b, c, 3, 0, 3)
		tp.Pause(false)
		awaitRelease(t, b, tp)
		wantCounts(t, b, c, 5, 0, 5)
	})
}

func TestDropOldestLimitsATopicThatIsPaused(t *testing.T) {
	forEachStorage(t, policy.Limits{MaxDepth: 3, DropOldest: true}, func(t *testing.T, b *testBroker) {
		tp, c := durableChannel(t, b, "orders", "billing")
		putBodies(t, tp, "0", "1")
		tp.Pause(true)
		for _, body := range numbers(2, 9) {
			putBodies(t, tp, body)
		}
		if s := b.topicStats(tp); s.Depth != 3 || s.Lost.Overflowed != 4 {
			t.Errorf("the topic has %d messages and dropped %d, want 3 and 4", s.Depth, s.Lost.Overflowed)
		}
		tp.Pause(false)
		testkit.Wait(t, "the channel to be trimmed", func() bool { return b.stats(c).Lost.Overflowed == 2 })
		if _, got := consumeBodies(t, c, 3); !slices.Equal(got, numbers(6, 9)) || c.Depth() != 0 {
			t.Errorf("got %q and %d more, want the last three", got, c.Depth())
		}
	})
}

func TestMessagesAreWithdrawnByIDWhereverTheyWait(t *testing.T) {
	for name, channel := range map[string]string{"in a channel": "billing", "in the topic": ""} {
		t.Run(name, func(t *testing.T) {
			forEachStorage(t, policy.Limits{}, func(t *testing.T, b *testBroker) {
				tp := topicOf(t, b, "orders")
				var c *queue.Channel
				if channel != "" {
					_, c = durableChannel(t, b, "orders", channel)
				}
				batch := numbered(2500)
				must(t, tp.Put(batch))
				w := queue.Withdrawal{IDs: []message.ID{batch[3].ID, batch[1700].ID, 7}, To: "picked"}
				if n, err := b.Withdraw(tp, c, w); n != 2 || err != nil {
					t.Fatalf("withdrew %d messages, want 2: %v", n, err)
				}
				for topic, want := range map[string][]string{
					"picked": {"3", "1700"},
					"orders": slices.Concat(numbers(0, 3), numbers(4, 1700), numbers(1701, 2500)),
				} {
					_, c := durableChannel(t, b, topic, "billing")
					_, got := consumeBodies(t, c, len(want))
					if !slices.Equal(got, want) || c.Depth() != 0 {
						t.Errorf("topic %s has %q and %d more, want %q", topic, got, c.Depth(), want)
					}
				}
			})
		})
	}
}

func TestEmptyingATopicIsCounted(t *testing.T) {
	forEachStorage(t, policy.Limits{}, func(t *testing.T, b *testBroker) {
		tp := topicOf(t, b, "orders")
		putBodies(t, tp, "1", "2")
		must(t, tp.Empty())
		if s := b.topicStats(tp); s.Depth != 0 || s.Lost.Emptied != 2 {
			t.Errorf("%d messages wait and %d count as emptied, want 0 and 2", s.Depth, s.Lost.Emptied)
		}
	})
}

// A drain can bring a channel a message whose id it has in another place. Each of the two must be finished by its own answer.
func TestTwoMessagesWithOneIDAreFinishedSeparately(t *testing.T) {
	b := durableBroker(t, t.TempDir(), synced)
	tp, c := durableChannel(t, b, "orders", "billing")
	must(t, tp.Accept(numbered(1)))
	must(t, c.Accept(numbered(1)))
	s := subscribe(t, c, 2)
	got := takeBodies(t, s, 1)
	testkit.Wait(t, "the second one to be held back", func() bool { s.Take(make([]message.Message, 0, 1)); return b.stats(c).Deferred == 1 })
	finishAll(t, s, got)
	must(t, b.Close())
	b = durableBroker(t, b.js.dir, synced)
	if _, c = durableChannel(t, b, "orders", "billing"); b.stats(c).Deferred != 1 {
		t.Errorf("got %+v, want the message that was held back", b.stats(c))
	}
}

func TestMovingATopicsQueueSparesMessagesOnTheirWayToChannels(t *testing.T) {
	forEachStorage(t, policy.Limits{}, func(t *testing.T, b *testBroker) {
		tp, c := durableChannel(t, b, "orders", "billing")
		const count = 200
		published := make(chan error, 1)
		go func() {
			var err error
			for i := 0; i < count && err == nil; i++ {
				err = tp.Put(numbered(1))
			}
			published <- err
		}()
		moved := 0
		for ; len(published) == 0; runtime.Gosched() {
			n, err := b.Withdraw(tp, nil, queue.Withdrawal{To: "dead"})
			must(t, err)
			moved += n
		}
		if must(t, <-published); moved > 0 || c.Depth() != count {
			t.Errorf("%d messages were moved and the channel has %d, want 0 and %d", moved, c.Depth(), count)
		}
	})
}

func TestMovingATopicsQueueSparesABacklogThatItsFirstChannelIsGetting(t *testing.T) {
	forEachStorage(t, policy.Limits{}, func(t *testing.T, b *testBroker) {
		const count = 5000
		tp := topicOf(t, b, "orders")
		must(t, tp.Put(numbered(count)))
		_, c := durableChannel(t, b, "orders", "billing")
		moved, err := b.Withdraw(tp, nil, queue.Withdrawal{To: "dead"})
		must(t, err)
		awaitRelease(t, b, tp)
		if moved > 0 || c.Depth() != count {
			t.Errorf("%d messages were moved and the channel has %d, want 0 and %d", moved, c.Depth(), count)
		}
	})
}

func TestMessagesThatKeepFailingAfterLongDelaysBlockNoOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := durableBroker(t, t.TempDir(), onDisk)
		tp, c := durableChannel(t, b, "orders", "billing")
		want := []string{"bad 1", "bad 2", "bad 3", "good", "bad 1"}
		putBodies(t, tp, want[:4]...)
		s := subscribe(t, c, 1)
		for _, body := range want {
			got := takeBodies(t, s, 1)
			if got[0].Body != body {
				t.Fatalf("got %q, want %q", got[0].Body, body)
			}
			time.Sleep(50 * time.Second)
			s.Requeue(message.IDs(got), []time.Duration{90 * time.Second}, noFailure(t))
		}
	})
}

func TestLetterThatIsSentBackGoesToTheEnd(t *testing.T) {
	forEachStorage(t, policy.Limits{MaxDepth: 3, DropOldest: true}, func(t *testing.T, b *testBroker) {
		tp, c := durableChannel(t, b, "orders", "billing")
		putBodies(t, tp, "oldest", "older")
		must(t, b.Republish(queue.Again{Topic: "orders", Channel: "billing", Messages: []message.Message{{Body: "letter"}}}))
		putBodies(t, tp, "newer")
		if got, want := requeueFirst(t, c, "", 3), []string{"older", "letter", "newer"}; !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

func TestDeferredMessagesDoNotCountForMaxDepthAfterARestart(t *testing.T) {
	limits := policy.Limits{MaxDepth: 3, DropOldest: true}
	b := durableBroker(t, t.TempDir(), limits)
	tp, _ := durableChannel(t, b, "orders", "billing")
	putBodies(t, tp, "1", "2")
	putDeferred(t, tp, "a", "b", "c")
	must(t, b.Close())
	b = durableBroker(t, b.js.dir, limits)
	tp, c := durableChannel(t, b, "orders", "billing")
	putBodies(t, tp, "3")
	wantCounts(t, b, c, 3, 3, 1)
	if n, err := c.SkipVolatile(false); n != 3 || err != nil {
		t.Errorf("skipped %d messages, want the 3 that wait: %v", n, err)
	}
	wantCounts(t, b, c, 0, 3, 1)
}

func TestDeferredMessagesArePeekedBehindABacklog(t *testing.T) {
	forEachStorage(t, policy.Limits{}, func(t *testing.T, b *testBroker) {
		tp, c := durableChannel(t, b, "orders", "billing")
		putBodies(t, tp, slices.Repeat([]string{strings.Repeat("x", 1<<20)}, 6)...)
		for _, delay := range []time.Duration{3 * time.Hour, 2 * time.Hour, time.Hour} {
			must(t, tp.Put([]message.Message{{Body: delay.String(), Due: time.Now().Add(delay).UnixNano()}}))
		}
		if got, total, _ := c.Peek(queue.Deferred, 2); total != 3 || len(got) != 2 || got[0].Body != "1h0m0s" || got[1].Body != "2h0m0s" {
			t.Errorf("got %+v of %d, want the two of three that are due first", got, total)
		}
	})
}

func TestTopicWithKeysKeepsItsOrderWhenOneMessageIsDropped(t *testing.T) {
	const backlog, later = 12_000, 300
	key, err := field.Parse("topic")
	must(t, err)
	b := durableBroker(t, t.TempDir(), policy.Limits{Durability: policy.OnDisk, Key: key})
	tp, all := topicOf(t, b, "orders"), numbered(backlog+later)
	must(t, tp.Put(all[:backlog]))
	published := make(chan error)
	go func() {
		var err error
		for i := backlog; i < len(all) && err == nil; i++ {
			err = tp.Put(all[i : i+1])
		}
		published <- err
	}()
	n, err := b.Withdraw(tp, nil, queue.Withdrawal{IDs: []message.ID{all[2].ID}})
	must(t, errors.Join(err, <-published))
	left, _, _ := tp.Peek(len(all))
	if want := slices.Delete(all, 2, 3); n != 1 || !slices.EqualFunc(left, want, func(a queue.Peeked, b message.Message) bool { return a.ID == b.ID }) {
		t.Errorf("dropped %d messages and left %d, want 1, and %d in the order of publishing", n, len(left), len(want))
	}
}

func TestNewestMessageOfATopicIsFoundByItsID(t *testing.T) {
	forEachStorage(t, policy.Limits{}, func(t *testing.T, b *testBroker) {
		tp, batch := topicOf(t, b, "orders"), numbered(2)
		must(t, tp.Put(batch))
		if n, err := b.Withdraw(tp, nil, queue.Withdrawal{IDs: []message.ID{batch[1].ID}}); n != 1 || err != nil {
			t.Errorf("withdrew %d messages: %v", n, err)
		}
	})
}
