package queue

import (
	"fmt"
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

const tailChannel = "tail000001#ephemeral"

func numbers(from, to int) (bodies []string) {
	for i := from; i < to; i++ {
		bodies = append(bodies, strconv.Itoa(i))
	}
	return bodies
}

// consumeBodies takes and finishes n messages of a channel with a new consumer, which stays.
func consumeBodies(t *testing.T, c *Channel, n int) (*Subscription, []string) {
	t.Helper()
	s, w := subscribe(t, c, n, Terms{})
	got := takeBodies(t, s, w, n)
	finishAll(t, s, got)
	return s, bodiesOf(got)
}

func TestObserverShowsTheBacklogAndLeavesIt(t *testing.T) {
	for name, tc := range map[string]struct {
		limits  policy.Limits
		channel string
	}{
		"tail of a memory topic":               {policy.Limits{}, tailChannel},
		"tail of a durable topic":              {synced, tailChannel},
		"ephemeral channel of a durable topic": {synced, "any#ephemeral"},
	} {
		t.Run(name, func(t *testing.T) {
			b := durableBroker(t, t.TempDir(), tc.limits)
			b.options.MemQueueSize = 1000 // so that a part of the backlog is on disk
			tp := topicOf(t, b, "orders")
			publish(t, tp, numbers(0, 1500)...)
			var publisher sync.WaitGroup
			publisher.Go(func() {
				for i := 1500; i < 1600; i++ {
					if err := tp.Put([]message.Message{{Body: strconv.Itoa(i)}}); err != nil {
						t.Error(err)
					}
				}
			})
			s, got := consumeBodies(t, channelOf(t, tp, tc.channel), 1600)
			publisher.Wait()
			if !slices.Equal(got, numbers(0, 1600)) {
				t.Errorf("the observer got %q, want 0 to 1599", got)
			}
			if _, got := consumeBodies(t, channelOf(t, tp, "billing"), 1600); !slices.Equal(got, numbers(0, 1600)) {
				t.Errorf("the first lasting channel got %q, want 0 to 1599", got)
			}
			if n := s.channel.Depth(); n != 0 {
				t.Errorf("the observer has %d messages a second time", n)
			}
		})
	}
}

func TestEphemeralChannelTakesMessagesOfAMemoryTopic(t *testing.T) {
	tp := topicOf(t, durableBroker(t, t.TempDir(), policy.Limits{}), "orders")
	publish(t, tp, "1", "2")
	consumeBodies(t, channelOf(t, tp, "any#ephemeral"), 2)
	publish(t, tp, "3")
	tp.copiers.Wait()
	if n := tp.depth(); n != 0 {
		t.Errorf("the topic keeps %d messages, want none, as a stock nsqd", n)
	}
}

func TestTailShowsAPausedTopic(t *testing.T) {
	tp, _ := durableChannel(t, durableBroker(t, t.TempDir(), policy.Limits{}), "orders", "billing")
	tp.Pause(true)
	publish(t, tp, "1")
	tail := channelOf(t, tp, tailChannel)
	publish(t, tp, "2")
	if _, got := consumeBodies(t, tail, 2); !slices.Equal(got, []string{"1", "2"}) || tp.depth() != 2 {
		t.Errorf("tail got %q and the topic has %d, want both messages in both", got, tp.depth())
	}
}

func TestTailIsOutsideThePolicy(t *testing.T) {
	b := durableBroker(t, t.TempDir(), policy.Limits{MaxDepth: 2, MaxAttempts: 1, DeadLetter: "dead"})
	tp, billing := durableChannel(t, b, "orders", "billing")
	tail := channelOf(t, tp, tailChannel)
	for i := range 3 { // the third would not fit into the tail's channel
		publish(t, tp, fmt.Sprint(i))
		s, _ := consumeBodies(t, billing, 1)
		s.Close()
	}
	s, w := subscribe(t, tail, 3, Terms{})
	s.Requeue(message.IDs(takeBodies(t, s, w, 1)), []time.Duration{0}, noFailure(t))
	if n := tail.Depth(); n != 3 {
		t.Errorf("the tail's channel has %d messages after a requeue, want 3 and no dead letter", n)
	}
}

func TestTailLeavesAnEphemeralTopicWithMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := loadBroker(t, testOptions(t))
		defer b.Close()
		for name, bodies := range map[string][]string{"empty#ephemeral": nil, "used#ephemeral": {"1"}} {
			tp := topicOf(t, b, name)
			publish(t, tp, bodies...)
			s, _ := subscribe(t, channelOf(t, tp, tailChannel), 0, Terms{})
			s.Close()
		}
		synctest.Wait()
		if got := topicNames(b); !slices.Equal(got, []string{"used#ephemeral"}) {
			t.Errorf("got topics %q, want only the one with a message", got)
		}
	})
}

func TestTailShowsABurstBeyondTheMemoryQueue(t *testing.T) {
	b := durableBroker(t, t.TempDir(), policy.Limits{})
	b.options.MemQueueSize = 10
	tp := topicOf(t, b, "orders")
	tail := channelOf(t, tp, tailChannel)
	publish(t, tp, numbers(0, 8)...)
	publish(t, tp, numbers(8, 600)...)
	if _, got := consumeBodies(t, tail, 600); !slices.Equal(got, numbers(0, 600)) {
		t.Errorf("got %q, want 0 to 599", got)
	}
}

func TestObserverKeepsToAPauseThatAJoiningNodeLearnsOf(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := durableBroker(t, t.TempDir(), synced)
		tp := topicOf(t, b, "orders")
		publish(t, tp, "1", "2")
		b.SetJoining(true)
		s, w := subscribe(t, channelOf(t, tp, "any#ephemeral"), 2, Terms{})
		synctest.Wait()
		tp.Pause(true)
		b.SetJoining(false)
		synctest.Wait()
		if got := s.Take(make([]message.Message, 0, 2)); len(got) > 0 {
			t.Fatalf("the observer got %q from a paused topic", bodiesOf(got))
		}
		tp.Pause(false)
		takeBodies(t, s, w, 2)
	})
}
