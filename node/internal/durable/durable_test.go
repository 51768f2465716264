package durable

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

func TestDurableMessagesSurviveACrash(t *testing.T) {
	for _, durability := range []policy.Durability{policy.OnDisk, policy.Synced} {
		t.Run(fmt.Sprint(durability), func(t *testing.T) {
			b := durableBroker(t, t.TempDir(), policy.Limits{Durability: durability})
			tp, c := durableChannel(t, b, "orders", "billing")
			s := subscribe(t, c, 5)
			putBodies(t, tp, "finished", "in flight", "requeued", "later", "requeued later", "waiting")
			got := takeBodies(t, s, 5)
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
			s = subscribe(t, c, 100)
			attempts := map[string]uint16{}
			for _, m := range takeBodies(t, s, 4) {
				attempts[m.Body] = m.Attempts
			}
			want := map[string]uint16{"in flight": 2, "requeued": 2, "later": 2, "waiting": 1}
			if fmt.Sprint(attempts) != fmt.Sprint(want) {
				t.Errorf("deliveries %v, want %v", attempts, want)
			}
			if st := b.stats(c); st.Deferred != 2 || st.Depth != 0 {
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
	if st := b.stats(c); st.Depth != 3 || st.Lost.Overflowed != 2 {
		t.Errorf("after drop-oldest: %+v, want Depth 3, Lost.Overflowed 2", st)
	}
	s := subscribe(t, c, 1)
	got := takeBodies(t, s, 1)
	if got[0].Body != "3" {
		t.Errorf("got %q, want 3", got[0].Body)
	}
	s.Requeue([]message.ID{got[0].ID}, []time.Duration{0}, noFailure(t))
	ds := subscribe(t, dead, 1)
	if got := takeBodies(t, ds, 1); got[0].Body != "3" {
		t.Errorf("dead letter %q, want 3", got[0].Body)
	}
	if err := c.Empty(); err != nil {
		t.Fatal(err)
	}
	s.SetReady(0)
	b = durableBroker(t, crashedDataDir(t, b), limits)
	_, c = durableChannel(t, b, "orders", "billing")
	if st := b.stats(c); st.Depth != 0 {
		t.Errorf("an emptied channel has messages again: %+v, want Depth 0", st)
	}
}

func TestDurabilityChangesUnderTraffic(t *testing.T) {
	limits := policy.Limits{}
	b := durableBroker(t, t.TempDir(), limits)
	tp, c := durableChannel(t, b, "orders", "billing")
	var want []string
	for i, d := range []policy.Durability{policy.InMemory, policy.Synced, policy.OnDisk, policy.InMemory} {
		b.setDurability(d)
		for k := range 5 {
			want = append(want, fmt.Sprint(i, k))
			putBodies(t, tp, want[len(want)-1])
		}
	}
	s := subscribe(t, c, 100)
	got := takeBodies(t, s, len(want))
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
	if c.Depth() != 0 || from.topicStats(other).Depth != 0 {
		t.Errorf("%d and %d messages are left", c.Depth(), from.topicStats(other).Depth)
	}
	to = durableBroker(t, crashedDataDir(t, to), limits)
	_, target = durableChannel(t, to, "orders", "billing")
	s := subscribe(t, target, 10)
	if got := bodiesOf(takeBodies(t, s, 3)); !slices.Equal(got, []string{"1", "2", "3"}) {
		t.Errorf("got %q, want [1 2 3]", got)
	}
	if n := to.topicStats(to.FindTopic("waits")).Depth; n != 2 {
		t.Errorf("%d messages wait in the topic, want 2", n)
	}
}

// Together these messages are more than one entry of a journal holds.
func TestManyLargeMessagesMoveToADurableTopic(t *testing.T) {
	bodies := slices.Repeat([]string{strings.Repeat("x", 1<<20)}, 64)
	for name, move := range map[string]func(*testing.T, *testBroker, *queue.Channel){
		"as dead letters": func(t *testing.T, _ *testBroker, c *queue.Channel) {
			s := subscribe(t, c, 64)
			s.Requeue(message.IDs(takeBodies(t, s, 64)), make([]time.Duration, 64), noFailure(t))
		},
		"in flight": func(t *testing.T, _ *testBroker, c *queue.Channel) {
			s := subscribe(t, c, 64)
			takeBodies(t, s, 64)
			if _, err := c.Move(queue.Reclaim{}, "dead"); err != nil {
				t.Error(err)
			}
		},
		"waiting": func(t *testing.T, b *testBroker, c *queue.Channel) {
			if _, err := b.Withdraw(b.FindTopic("orders"), c, queue.Withdrawal{To: "dead"}); err != nil {
				t.Error(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			policies := map[string]*policy.Limits{"orders": {MaxAttempts: 1, DeadLetter: "dead"}, "dead": {Durability: policy.OnDisk}}
			b := durableBroker(t, t.TempDir(), policy.Limits{}, func(o *queue.Options) {
				o.Policy = func(topic string) *policy.Limits { return policies[topic] }
			})
			tp, c := durableChannel(t, b, "orders", "billing")
			_, dead := durableChannel(t, b, "dead", "look")
			putBodies(t, tp, bodies...)
			move(t, b, c)
			consumeBodies(t, dead, 64)
		})
	}
}
