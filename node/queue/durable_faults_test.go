package queue

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

var synced = policy.Limits{Durability: policy.Synced}

// switchDurability returns a function that sets the durability of all topics.
func switchDurability(b *Broker) func(policy.Durability) {
	var now atomic.Int64
	now.Store(int64(policy.Synced))
	b.options.Policy = func(string) *policy.Limits { return &policy.Limits{Durability: policy.Durability(now.Load())} }
	return func(d policy.Durability) {
		now.Store(int64(d))
		b.Enforce()
	}
}

func TestDurableTopicDeliversAfterPause(t *testing.T) {
	b := durableBroker(t, t.TempDir(), synced)
	tp, c := durableChannel(t, b, "orders", "billing")
	_, short := durableChannel(t, b, "orders", "short#ephemeral")
	s, w := subscribe(t, c, 10, Terms{})
	es, ew := subscribe(t, short, 10, Terms{})
	tp.Pause(true)
	putBodies(t, tp, "1", "2")
	if n := short.Depth(); n != 0 {
		t.Errorf("an ephemeral channel of a paused topic has %d messages, want 0", n)
	}
	if some, total, _ := tp.Peek(10); len(some) != 2 || total != 2 {
		t.Errorf("%d of %d messages are shown", len(some), total)
	}
	tp.Pause(false)
	if got := bodiesOf(takeBodies(t, s, w, 2)); !slices.Equal(got, []string{"1", "2"}) {
		t.Errorf("got %q, want [1 2]", got)
	}
	if got := bodiesOf(takeBodies(t, es, ew, 2)); !slices.Equal(got, []string{"1", "2"}) {
		t.Errorf("the ephemeral channel got %q, want [1 2]", got)
	}
}

func TestOrderIsKeptWhenDurabilityIsTurnedOff(t *testing.T) {
	b := durableBroker(t, t.TempDir(), synced)
	setDurability := switchDurability(b)
	tp, c := durableChannel(t, b, "orders", "billing")
	putBodies(t, tp, "1", "2")
	setDurability(policy.InMemory)
	putBodies(t, tp, "3", "4")
	s, w := subscribe(t, c, 10, Terms{})
	if got := bodiesOf(takeBodies(t, s, w, 4)); !slices.Equal(got, []string{"1", "2", "3", "4"}) {
		t.Errorf("got %q, want [1 2 3 4]", got)
	}
}

func TestEmptyTopicLeavesJournalWhenNoLongerDurable(t *testing.T) {
	b := durableBroker(t, t.TempDir(), synced)
	setDurability := switchDurability(b)
	tp, c := durableChannel(t, b, "orders", "billing")
	putBodies(t, tp, "1")
	setDurability(policy.InMemory)
	if len(tp.openedStreams()) != 1 {
		t.Fatal("a journal was left that has a message")
	}
	s, w := subscribe(t, c, 10, Terms{})
	got := takeBodies(t, s, w, 1)
	s.Finish([]message.ID{got[0].ID}, noFailure(t))
	b.Enforce()
	if n := len(b.options.journals.holding("orders")); n != 0 || c.disk.cursors() != nil {
		t.Errorf("%d journals still have the topic", n)
	}
	setDurability(policy.Synced)
	putBodies(t, tp, "2")
	if got := bodiesOf(takeBodies(t, s, w, 1)); !slices.Equal(got, []string{"2"}) {
		t.Errorf("got %q, want [2]", got)
	}
}

func TestDurableChannelIsEmptiedUnderTraffic(t *testing.T) {
	b := durableBroker(t, t.TempDir(), synced)
	tp, c := durableChannel(t, b, "orders", "billing")
	s, w := subscribe(t, c, 1000, Terms{})
	stop := make(chan struct{})
	done := make(chan struct{})
	go func() {
		defer close(done)
		for i := 0; ; i++ {
			select {
			case <-stop:
				return
			default:
				putBodies(t, tp, fmt.Sprint(i))
			}
		}
	}()
	for range 200 {
		s.Take(make([]message.Message, 0, 10))
		if err := c.Empty(); err != nil {
			t.Fatal(err)
		}
	}
	close(stop)
	<-done
	if err := c.Empty(); err != nil {
		t.Fatal(err)
	}
	s.SetReady(0)
	b = durableBroker(t, crashedDataDir(t, b), synced)
	_, c = durableChannel(t, b, "orders", "billing")
	if n := c.Depth(); n != 0 {
		t.Errorf("%d messages are redelivered after the channel was emptied, want 0", n)
	}
	_ = w
}

func TestDeletedChannelsAndTopicsStayDeletedWhilePoliciesChange(t *testing.T) {
	b := durableBroker(t, t.TempDir(), synced)
	setDurability := switchDurability(b)
	stop, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		for d := policy.InMemory; ; d = (d + 1) % 3 {
			select {
			case <-stop:
				return
			default:
				setDurability(d)
			}
		}
	}()
	end := time.Now().Add(time.Second)
	for i := 0; time.Now().Before(end); i++ {
		tp, _ := durableChannel(t, b, "orders", "billing")
		putBodies(t, tp, "x")
		if err := tp.DeleteChannel("billing"); err != nil {
			t.Fatal(err)
		}
		if i%2 == 0 {
			if err := b.DeleteTopic("orders"); err != nil {
				t.Fatal(err)
			}
		}
	}
	if b.FindTopic("orders") != nil {
		if err := b.DeleteTopic("orders"); err != nil {
			t.Fatal(err)
		}
	}
	close(stop)
	<-done
	if all := b.options.journals.topics(nil); len(all) > 0 {
		t.Errorf("journals still have %+v", all)
	}
}

func TestDeletedChannelLeavesNothingInJournal(t *testing.T) {
	b := durableBroker(t, t.TempDir(), synced)
	tp, c := durableChannel(t, b, "orders", "billing")
	if err := c.Accept([]message.Message{{ID: 7, Body: "from another node", Timestamp: 1}}); err != nil {
		t.Fatal(err)
	}
	if err := tp.DeleteChannel("billing"); err != nil {
		t.Fatal(err)
	}
	if _, c = durableChannel(t, b, "orders", "billing"); c.Depth() != 0 || len(b.options.journals.holding(c.ownTopicName())) > 0 {
		t.Errorf("a new channel of that name has %d messages", c.Depth())
	}
}
