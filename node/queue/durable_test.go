package queue

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// durableBroker opens a broker whose topics all have a policy.
func durableBroker(t *testing.T, dir string, limits policy.Limits) *Broker {
	t.Helper()
	o := *testOptions(t)
	o.DataPath, o.Policy = dir, func(topic string) *policy.Limits {
		if topic == "dead" {
			return &policy.Limits{Durability: limits.Durability}
		}
		return &limits
	}
	b := New(o)
	if err := b.Load(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { b.Close() })
	b.Enforce()
	return b
}

// crashedDataDir returns the data directory as a killed process leaves it, without nsqd.dat, which is written with a delay.
func crashedDataDir(t *testing.T, b *Broker) string {
	t.Helper()
	copied := t.TempDir()
	if err := os.CopyFS(copied, os.DirFS(b.options.DataPath)); err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(copied + "/nsqd.dat"); err != nil {
		t.Fatal(err)
	}
	if err := b.Close(); err != nil {
		t.Error(err)
	}
	return copied
}

func durableChannel(t *testing.T, b *Broker, topic, channel string) (*Topic, *Channel) {
	t.Helper()
	tp, err := b.Topic(topic)
	if err != nil {
		t.Fatal(err)
	}
	c, err := tp.Channel(channel)
	if err != nil {
		t.Fatal(err)
	}
	return tp, c
}

func putBodies(t *testing.T, tp *Topic, bodies ...string) {
	t.Helper()
	batch := make([]message.Message, len(bodies))
	for i := range batch {
		batch[i].Body = bodies[i]
	}
	if err := tp.Put(batch); err != nil {
		t.Fatal(err)
	}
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

func TestDurableMessagesSurviveACrash(t *testing.T) {
	for _, durability := range []policy.Durability{policy.OnDisk, policy.Synced} {
		t.Run(fmt.Sprint(durability), func(t *testing.T) {
			b := durableBroker(t, t.TempDir(), policy.Limits{Durability: durability})
			tp, c := durableChannel(t, b, "orders", "billing")
			s, w := subscribe(t, c, 5, Terms{})
			putBodies(t, tp, "finished", "in flight", "requeued", "later", "requeued later", "waiting")
			got := takeBodies(t, s, w, 5)
			s.Finish([]message.ID{got[0].ID}, noFailure(t))
			s.Requeue([]message.ID{got[2].ID}, []time.Duration{0}, noFailure(t))
			s.Requeue([]message.ID{got[4].ID}, []time.Duration{time.Hour}, noFailure(t))
			batch := []message.Message{{Body: "deferred", Due: time.Now().Add(time.Hour).UnixNano()}}
			if err := tp.Put(batch); err != nil {
				t.Fatal(err)
			}
			b = durableBroker(t, crashedDataDir(t, b), policy.Limits{Durability: durability})
			if b.FindTopic("orders") == nil {
				t.Fatal("the topic is lost")
			}
			_, c = durableChannel(t, b, "orders", "billing")
			s, w = subscribe(t, c, 100, Terms{})
			attempts := map[string]uint16{}
			for _, m := range takeBodies(t, s, w, 4) {
				attempts[m.Body] = m.Attempts
			}
			want := map[string]uint16{"in flight": 2, "requeued": 2, "later": 2, "waiting": 1}
			if fmt.Sprint(attempts) != fmt.Sprint(want) {
				t.Errorf("deliveries %v, want %v", attempts, want)
			}
			if st := c.stats(); st.Deferred != 2 || st.Depth != 0 {
				t.Errorf("deferred messages are lost: %+v, want Deferred 2, Depth 0", st)
			}
		})
	}
}

func TestDurableTopicAppliesItsPolicy(t *testing.T) {
	limits := policy.Limits{Durability: policy.Synced, MaxAttempts: 1, DeadLetter: "dead", MaxDepth: 3, DropOldest: true}
	b := durableBroker(t, t.TempDir(), limits)
	tp, c := durableChannel(t, b, "orders", "billing")
	_, dead := durableChannel(t, b, "dead", "all")
	putBodies(t, tp, "1", "2", "3", "4", "5")
	if st := c.stats(); st.Depth != 3 || st.Lost.Overflowed != 2 {
		t.Errorf("after drop-oldest: %+v, want Depth 3, Lost.Overflowed 2", st)
	}
	s, w := subscribe(t, c, 1, Terms{})
	got := takeBodies(t, s, w, 1)
	if got[0].Body != "3" {
		t.Errorf("got %q, want 3", got[0].Body)
	}
	s.Requeue([]message.ID{got[0].ID}, []time.Duration{0}, noFailure(t))
	ds, dw := subscribe(t, dead, 1, Terms{})
	if got := takeBodies(t, ds, dw, 1); got[0].Body != "3" {
		t.Errorf("dead letter %q, want 3", got[0].Body)
	}
	if err := c.Empty(); err != nil {
		t.Fatal(err)
	}
	s.SetReady(0)
	b = durableBroker(t, crashedDataDir(t, b), limits)
	_, c = durableChannel(t, b, "orders", "billing")
	if st := c.stats(); st.Depth != 0 {
		t.Errorf("an emptied channel has messages again: %+v, want Depth 0", st)
	}
}

func TestDurabilityChangesUnderTraffic(t *testing.T) {
	limits := policy.Limits{}
	b := durableBroker(t, t.TempDir(), limits)
	tp, c := durableChannel(t, b, "orders", "billing")
	var want []string
	for i, d := range []policy.Durability{policy.InMemory, policy.Synced, policy.OnDisk, policy.InMemory} {
		b.options.Policy = func(string) *policy.Limits { return &policy.Limits{Durability: d} }
		b.Enforce()
		for k := range 5 {
			want = append(want, fmt.Sprint(i, k))
			putBodies(t, tp, want[len(want)-1])
		}
	}
	s, w := subscribe(t, c, 100, Terms{})
	got := takeBodies(t, s, w, len(want))
	sorted := slices.Sorted(slices.Values(bodiesOf(got)))
	if !slices.Equal(sorted, want) {
		t.Errorf("got %q, want %q", sorted, want)
	}
}

func TestDurableTopicIsTransferred(t *testing.T) {
	limits := policy.Limits{Durability: policy.Synced}
	from, to := durableBroker(t, t.TempDir(), limits), durableBroker(t, t.TempDir(), limits)
	tp, c := durableChannel(t, from, "orders", "billing")
	putBodies(t, tp, "1", "2", "3")
	other, err := from.Topic("waits")
	if err != nil {
		t.Fatal(err)
	}
	putBodies(t, other, "4", "5")
	from.Suspend(true)
	_, target := durableChannel(t, to, "orders", "billing")
	if n, err := c.Transfer(target.Accept, false); n != 3 || err != nil {
		t.Fatal(n, err)
	}
	targetTopic, err := to.Topic("waits")
	if err != nil {
		t.Fatal(err)
	}
	if n, err := other.Transfer(targetTopic.Accept); n != 2 || err != nil {
		t.Fatal(n, err)
	}
	if c.Depth() != 0 || other.depth() != 0 {
		t.Errorf("%d and %d messages are left", c.Depth(), other.depth())
	}
	to = durableBroker(t, crashedDataDir(t, to), limits)
	_, target = durableChannel(t, to, "orders", "billing")
	s, w := subscribe(t, target, 10, Terms{})
	if got := bodiesOf(takeBodies(t, s, w, 3)); !slices.Equal(got, []string{"1", "2", "3"}) {
		t.Errorf("got %q, want [1 2 3]", got)
	}
	if n := to.FindTopic("waits").depth(); n != 2 {
		t.Errorf("%d messages wait in the topic, want 2", n)
	}
}

// Together these messages are more than one entry of a journal holds.
func TestManyLargeMessagesMoveToADurableTopic(t *testing.T) {
	bodies := slices.Repeat([]string{strings.Repeat("x", 1<<20)}, 64)
	for name, move := range map[string]func(*testing.T, *Broker, *Channel){
		"as dead letters": func(t *testing.T, _ *Broker, c *Channel) {
			s, w := subscribe(t, c, 64, Terms{})
			s.Requeue(message.IDs(takeBodies(t, s, w, 64)), make([]time.Duration, 64), noFailure(t))
		},
		"in flight": func(t *testing.T, b *Broker, c *Channel) {
			s, w := subscribe(t, c, 64, Terms{})
			takeBodies(t, s, w, 64)
			if _, err := c.Move(Reclaim{}, topicOf(t, b, "dead")); err != nil {
				t.Error(err)
			}
		},
		"waiting": func(t *testing.T, b *Broker, c *Channel) {
			if _, err := b.Withdraw(b.FindTopic("orders"), c, Withdrawal{To: topicOf(t, b, "dead")}); err != nil {
				t.Error(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			o := testOptions(t)
			o.MemQueueBytes = 0
			b := brokerWithPolicies(t, o, map[string]*policy.Limits{"orders": {MaxAttempts: 1, DeadLetter: "dead"}, "dead": {Durability: policy.OnDisk}})
			tp, c := durableChannel(t, b, "orders", "billing")
			_, dead := durableChannel(t, b, "dead", "look")
			putBodies(t, tp, bodies...)
			move(t, b, c)
			consumeBodies(t, dead, 64)
		})
	}
}
