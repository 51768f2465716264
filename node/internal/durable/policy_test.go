package durable

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

func TestDurableTopicDeliversAfterPause(t *testing.T) {
	b := durableBroker(t, t.TempDir(), synced)
	tp, c := durableChannel(t, b, "orders", "billing")
	_, short := durableChannel(t, b, "orders", "short#ephemeral")
	s := subscribe(t, c, 10)
	es := subscribe(t, short, 10)
	tp.Pause(true)
	putBodies(t, tp, "1", "2")
	if n := short.Depth(); n != 0 {
		t.Errorf("an ephemeral channel of a paused topic has %d messages, want 0", n)
	}
	if some, total, _ := tp.Peek(10); len(some) != 2 || total != 2 {
		t.Errorf("%d of %d messages are shown", len(some), total)
	}
	tp.Pause(false)
	if got := bodiesOf(takeBodies(t, s, 2)); !slices.Equal(got, []string{"1", "2"}) {
		t.Errorf("got %q, want [1 2]", got)
	}
	if got := bodiesOf(takeBodies(t, es, 2)); !slices.Equal(got, []string{"1", "2"}) {
		t.Errorf("the ephemeral channel got %q, want [1 2]", got)
	}
}

func TestOrderIsKeptWhenDurabilityIsTurnedOff(t *testing.T) {
	b := durableBroker(t, t.TempDir(), synced)
	tp, c := durableChannel(t, b, "orders", "billing")
	putBodies(t, tp, "1", "2")
	b.setDurability(policy.InMemory)
	putBodies(t, tp, "3", "4")
	s := subscribe(t, c, 10)
	if got := bodiesOf(takeBodies(t, s, 4)); !slices.Equal(got, []string{"1", "2", "3", "4"}) {
		t.Errorf("got %q, want [1 2 3 4]", got)
	}
}

func TestEmptyTopicLeavesJournalWhenNoLongerDurable(t *testing.T) {
	b := durableBroker(t, t.TempDir(), synced)
	tp, c := durableChannel(t, b, "orders", "billing")
	putBodies(t, tp, "1")
	b.setDurability(policy.InMemory)
	if len(Of(tp).streams()) != 1 {
		t.Fatal("a journal was left that has a message")
	}
	s := subscribe(t, c, 10)
	got := takeBodies(t, s, 1)
	s.Finish([]message.ID{got[0].ID}, noFailure(t))
	b.Enforce()
	if n := len(b.js.holding(journal.Name{Topic: "orders"})); n != 0 || cursorsOf(c) != nil {
		t.Errorf("%d journals still have the topic", n)
	}
	b.setDurability(policy.Synced)
	putBodies(t, tp, "2")
	if got := bodiesOf(takeBodies(t, s, 1)); !slices.Equal(got, []string{"2"}) {
		t.Errorf("got %q, want [2]", got)
	}
}

func TestDurableChannelIsEmptiedUnderTraffic(t *testing.T) {
	b := durableBroker(t, t.TempDir(), synced)
	tp, c := durableChannel(t, b, "orders", "billing")
	s := subscribe(t, c, 1000)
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
}

func TestDeletedChannelsAndTopicsStayDeletedWhilePoliciesChange(t *testing.T) {
	b := durableBroker(t, t.TempDir(), synced)
	stop, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		for d := policy.InMemory; ; d = (d + 1) % 3 {
			select {
			case <-stop:
				return
			default:
				b.setDurability(d)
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
	for name, j := range b.js.opened() {
		if all := j.Topics(); len(all) > 0 || len(j.users) > 0 {
			t.Errorf("journal %s still has %d topics and %d users", name, len(all), len(j.users))
		}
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
	if _, c = durableChannel(t, b, "orders", "billing"); c.Depth() != 0 || len(b.js.holding(ownName(c))) > 0 {
		t.Errorf("a new channel of that name has %d messages", c.Depth())
	}
}
