package durable

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

func TestLongDelaysWaitInTheJournalAndEndOnTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const day = 24 * time.Hour
		b := durableBroker(t, t.TempDir(), policy.Limits{Durability: policy.OnDisk, MaxDefer: day})
		topic, c := durableChannel(t, b, "orders", "billing")
		s, begin := subscribe(t, c, 10), time.Now()
		must(t, topic.Put([]message.Message{{Body: "published", Due: begin.Add(2 * time.Hour).UnixNano()}, {Body: "requeued"}}))
		s.Requeue(message.IDs(takeBodies(t, s, 1)), []time.Duration{30 * day}, noFailure(t))
		synctest.Wait()
		if st, lent := b.stats(c), cursorsOf(c)[0].Lent(); st.Depth != 0 || st.Deferred != 2 || lent != 0 {
			t.Errorf("got depth %d, %d deferred messages and %d in memory, want 0, 2 and 0", st.Depth, st.Deferred, lent)
		}
		for _, want := range []struct {
			body     string
			after    time.Duration
			attempts uint16
		}{{"published", 2 * time.Hour, 1}, {"requeued", day, 2}} {
			time.Sleep(time.Until(begin.Add(want.after - time.Second)))
			if early := s.Take(make([]message.Message, 0, 1)); len(early) > 0 || b.stats(c).Depth != 0 {
				t.Fatalf("%s came early", want.body)
			}
			got := takeBodies(t, s, 1)
			if late := time.Since(begin) - want.after; got[0].Body != want.body || got[0].Attempts != want.attempts || late > time.Second {
				t.Errorf("got %+v, %v late, want %+v", got[0], late, want)
			}
			finishAll(t, s, got)
		}
	})
}
