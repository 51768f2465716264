package queue

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// namedConsumer is a consumer with a name.
type namedConsumer string

func (namedConsumer) Wake()            {}
func (namedConsumer) Close()           {}
func (n namedConsumer) String() string { return string(n) }

// channelInAllStates makes a channel with two messages waiting, two in flight to "one", one to "two", and one deferred.
func channelInAllStates(t *testing.T) (*Topic, *Channel, *Subscription) {
	t.Helper()
	b := New(Options{DataPath: t.TempDir(), MemQueueSize: 100, MsgTimeout: time.Minute, MaxMsgTimeout: time.Hour, MaxReqTimeout: time.Hour})
	topic, err := b.Topic("t")
	if err != nil {
		t.Fatal(err)
	}
	c, err := topic.Channel("c")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = b.Close() })
	put := func(body string, due int64) {
		if err := topic.Put([]message.Message{{Body: body, Due: due}}); err != nil {
			t.Fatal(err)
		}
	}
	take := func(who namedConsumer, n int) *Subscription {
		s, err := c.Subscribe(who, Terms{})
		if err != nil {
			t.Fatal(err)
		}
		s.SetReady(n)
		s.Take(make([]message.Message, 0, n))
		return s
	}
	put("a", 0)
	put("b", 0)
	one := take("one", 2)
	put("c", 0)
	take("two", 1)
	put("d", 0)
	put("e", 0)
	put("f", time.Now().Add(time.Minute).UnixNano())
	return topic, c, one
}

func formatPeeked(some []Peeked) (all string) {
	for _, p := range some {
		all += p.Body
		if p.Consumer != "" {
			all += "(" + p.Consumer + ")"
		}
	}
	return all
}

func TestPeekRemovesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, c, _ := channelInAllStates(t)
		for range 2 {
			for state, want := range map[string]string{Waiting: "de", InFlight: "a(one)b(one)c(two)", Deferred: "f"} {
				some, total, onDisk := c.Peek(state, 10)
				if got := formatPeeked(some); got != want || total != int64(len(some)) || onDisk != 0 {
					t.Errorf("state %s shows %s, %d in all, %d on disk; want %s", state, got, total, onDisk, want)
				}
			}
		}
		if some, total, _ := c.Peek(Waiting, 1); formatPeeked(some) != "d" || total != 2 {
			t.Errorf("a look at one message shows %s of %d", formatPeeked(some), total)
		}
	})
}

func TestReclaim(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, c, one := channelInAllStates(t)
		inFlight, _, _ := c.Peek(InFlight, 10)
		if n := c.Reclaim(Reclaim{IDs: []message.ID{inFlight[1].ID, inFlight[1].ID, 7}}); n != 1 {
			t.Errorf("%d messages were reclaimed by the id of one, want 1", n)
		}
		if n := c.Reclaim(Reclaim{Consumer: "two"}); n != 1 {
			t.Errorf("%d messages were reclaimed of a consumer with one, want 1", n)
		}
		if n := c.Reclaim(Reclaim{}); n != 1 {
			t.Errorf("%d messages were reclaimed of the one left, want 1", n)
		}
		if some, _, _ := c.Peek(Waiting, 10); formatPeeked(some) != "debca" {
			t.Errorf("%s wait after all, want debca", formatPeeked(some))
		}
		refused := 0
		one.Finish([]message.ID{inFlight[1].ID}, func(int, error) { refused++ })
		if s := c.stats(); refused != 1 || s.RequeueCount != 3 || s.InFlight != 0 {
			t.Errorf("%d late answers refused, %d requeues, %d in flight", refused, s.RequeueCount, s.InFlight)
		}
	})
}

func TestMove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		topic, c, _ := channelInAllStates(t)
		other := loadBroker(t, testOptions(t))
		to := topicOf(t, other, "other")
		c.options.Republish = other.Republish
		n, err := c.Move(Reclaim{Consumer: "one"}, "other")
		if n != 2 || err != nil {
			t.Fatalf("moved %d: %v", n, err)
		}
		if some, total, _ := to.Peek(10); formatPeeked(some) != "ab" || total != 2 {
			t.Errorf("%s came to the other topic", formatPeeked(some))
		}
		if s := topic.stats("").Channels[0]; s.InFlight != 1 || s.Depth != 2 {
			t.Errorf("%d in flight and %d waiting stayed, want 1 and 2", s.InFlight, s.Depth)
		}
	})
}

// BenchmarkPeekDeferred measures how long ten of a million deferred messages keep the channel locked.
func BenchmarkPeekDeferred(b *testing.B) {
	c := testChannel(b, testOptions(b))
	batch := make([]message.Message, 1_000_000)
	due := time.Now().Add(time.Hour).UnixNano()
	for i := range batch {
		batch[i] = message.Message{ID: message.ID(i + 1), Due: due + int64(i*7919%1000003)}
	}
	put(b, c, batch)
	for b.Loop() {
		c.Peek(Deferred, 10)
	}
}
