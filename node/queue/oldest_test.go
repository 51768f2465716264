package queue

import (
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/node/policy"
)

func TestOldestWaitingMessageIsKnownWhereverItIsStored(t *testing.T) {
	for name, limits := range map[string]policy.Limits{"memory": {}, "durable": {Durability: policy.Synced}} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			b := durableBroker(t, dir, limits)
			tp, c := durableChannel(t, b, "orders", "billing")
			if got := c.stats().Oldest; got != 0 {
				t.Errorf("an empty channel has a message of %d", got)
			}
			before := time.Now().UnixNano()
			publish(t, tp, "first")
			after := time.Now().UnixNano()
			publish(t, tp, "second")
			first := c.stats().Oldest
			if first < before || first > after {
				t.Errorf("got %d, want a time from %d to %d", first, before, after)
			}
			if err := b.Close(); err != nil {
				t.Fatal(err)
			}
			_, c = durableChannel(t, durableBroker(t, dir, limits), "orders", "billing")
			if got := c.stats().Oldest; got != first {
				t.Errorf("got %d after a restart, want %d", got, first)
			}
		})
	}
}
