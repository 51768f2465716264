package queue

import (
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// NewWithJournals is like New, for a broker whose topics can be durable.
var NewWithJournals func(Options) *Broker

var synced = policy.Limits{Durability: policy.Synced}

// durableBroker opens a broker whose topics all have a policy.
func durableBroker(t *testing.T, dir string, limits policy.Limits) *Broker {
	t.Helper()
	o := *testOptions(t)
	o.DataPath = dir
	return brokerWithJournals(t, o, limits)
}

func brokerWithJournals(t *testing.T, o Options, limits policy.Limits) *Broker {
	t.Helper()
	o.Policy = func(string) *policy.Limits { return &limits }
	b := NewWithJournals(o)
	if err := b.Load(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { b.Close() })
	return b
}

func durableChannel(t *testing.T, b *Broker, topic, channel string) (*Topic, *Channel) {
	t.Helper()
	tp := topicOf(t, b, topic)
	return tp, channelOf(t, tp, channel)
}

func finishAll(t *testing.T, s *Subscription, got []message.Message) {
	t.Helper()
	s.Finish(message.IDs(got), noFailure(t))
}

// takeBodies waits until the consumer has got n messages.
func takeBodies(t *testing.T, s *Subscription, w *waker, n int) (got []message.Message) {
	t.Helper()
	for end := time.Now().Add(time.Minute); len(got) < n; {
		got = append(got, s.Take(make([]message.Message, 0, n-len(got)))...)
		if len(got) < n {
			select {
			case <-w.woken:
			case <-time.After(10 * time.Millisecond):
			}
		}
		if time.Now().After(end) {
			t.Fatalf("got %d of %d messages", len(got), n)
		}
	}
	return got
}
