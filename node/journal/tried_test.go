package journal

import (
	"testing"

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
