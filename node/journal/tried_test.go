package journal

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
)

func TestLentMessageCountsUntilItHasArrived(t *testing.T) {
	topic, consumer := orders(t, openOn(t, newDisk(1), Options{}))
	c := consumer.cursor
	publish(t, topic, "a")
	taken, err := c.Take(1)
	must(t, err)
	taken[0].Attempts = 1
	c.Return(taken)
	tried, err := c.ScanTried()()
	must(t, err)
	c.Lend(tried, func(lent []message.Message) {
		if n := c.Count().Waiting; len(lent) != 1 || n != 1 {
			t.Errorf("%d messages are on their way and %d count, want 1 and 1", len(lent), n)
		}
	})
	if n := c.Count().Waiting; n != 0 {
		t.Errorf("%d messages count after their arrival", n)
	}
}

func TestHeldMessageIsStillTriedAfterItsDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		topic, consumer := orders(t, openOn(t, newDisk(1), Options{}))
		c := consumer.cursor
		publish(t, topic, "a")
		taken, err := c.Take(1)
		must(t, err)
		taken[0].Attempts, taken[0].Due = 1, message.HeldUntil(time.Now().Add(time.Minute).UnixNano(), 7)
		c.Return(taken)
		time.Sleep(2 * time.Minute) // a start may take any time between the opening of a journal and the recovery
		if !c.HasUnfinished() {
			t.Error("the cursor denies that it has a message that was delivered before")
		}
		tried, err := c.ScanTried()()
		must(t, err)
		c.Lend(tried, func(lent []message.Message) {
			if len(lent) != 1 {
				t.Errorf("%d messages are lent, want 1", len(lent))
			}
		})
		if n := c.Count(); n.Waiting+n.Deferred != 0 {
			t.Errorf("the cursor still counts %+v", n)
		}
	})
}
