package queue

import (
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

func TestLossesCountMessagesWhereverTheyAre(t *testing.T) {
	for name, now := range map[string]policy.Limits{"memory": {}, "retained": {Durability: policy.OnDisk, Retain: 24 * time.Hour}} {
		t.Run(name, func(t *testing.T) {
			b := durableBroker(t, t.TempDir(), now)
			b.options.MemQueueSize = 5
			tp, c := durableChannel(t, b, "orders", "billing")
			batch := make([]message.Message, 20) // 12 of them are old
			for i := range batch[:12] {
				batch[i].Timestamp = time.Now().Add(-2 * time.Hour).UnixNano()
			}
			if err := tp.Put(batch); err != nil {
				t.Fatal(err)
			}
			s, w := subscribe(t, c, 5, Terms{})
			got := takeBodies(t, s, w, 5)
			s.SetReady(0)
			finishAll(t, s, got[:2])
			channelOf(t, tp, tailChannel)

			next := policy.Limits{MessageTTL: time.Hour, MaxDepth: 11, DropOldest: true, MaxAttempts: 1}
			want := Losses{Unfinished: 18, Expired: 10, Overflowed: 4, Exhausted: 3}
			l := c.Losses(t.Context(), now, next)
			if l != want {
				t.Errorf("got %+v, want %+v", l, want)
			}
			if l := c.Losses(t.Context(), now, now); l != (Losses{Unfinished: 18}) {
				t.Errorf("without a change got %+v, want no loss", l)
			}
		})
	}
}
