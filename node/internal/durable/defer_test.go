package durable

import (
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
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

func TestLongDelaysOfKeysWaitWithoutTheirBodies(t *testing.T) {
	withKeys(t, byLetter, func(t *testing.T, b *testBroker, tp *queue.Topic, c *queue.Channel) {
		const keys, size = 50, 1 << 20
		heap := func() int64 {
			time.Sleep(10 * time.Second) // for the journal's cache
			runtime.GC()
			var m runtime.MemStats
			runtime.ReadMemStats(&m)
			return int64(m.HeapAlloc)
		}
		s, before := subscribe(t, c, 1), heap()
		for key := range byte(keys) {
			must(t, tp.Put([]message.Message{{Body: strings.Repeat(string(rune('A'+key)), size), Due: time.Now().Add(time.Hour).UnixNano()}}))
		}
		wantNow(t, s)
		if grown, st := heap()-before, b.stats(c); grown > keys*size/4 || st.Deferred != keys || st.Keys.Keys != keys {
			t.Errorf("the heap has grown by %d MB and the channel is %+v, want %d deferred messages in much less than as many MB", grown>>20, st, keys)
		}
	})
}

func TestOperatorsActionsReachDeferredMessagesWithoutBodies(t *testing.T) {
	for name, tc := range map[string]struct {
		act  func(*testing.T, *testBroker, *queue.Topic, *queue.Channel)
		want []string
	}{
		"none": {func(*testing.T, *testBroker, *queue.Topic, *queue.Channel) {}, []string{"a1", "a2", "b1"}},
		"peek": {func(t *testing.T, _ *testBroker, _ *queue.Topic, c *queue.Channel) {
			if some, total, _ := c.Peek(queue.Deferred, 10); total != 2 || len(some) != 2 || some[0].Body != "a1" || some[1].Body != "b1" {
				t.Errorf("got %+v of %d, want a1 and b1", some, total)
			}
		}, []string{"a1", "a2", "b1"}},
		"remove the key": {func(t *testing.T, b *testBroker, _ *queue.Topic, _ *queue.Channel) {
			b.setPolicy(limitsOf(t, "durability=disk"))
		}, []string{"a2", "a1", "b1"}},
		"raise the durability": {func(t *testing.T, b *testBroker, tp *queue.Topic, _ *queue.Channel) {
			b.setPolicy(limitsOf(t, byLetter+"durability=fsync"))
			awaitSafe(t, b, tp)
		}, []string{"a1", "a2", "b1"}},
		"drain": {func(t *testing.T, b *testBroker, _ *queue.Topic, c *queue.Channel) {
			b.Suspend(true)
			var sent []string
			_, err := c.Transfer(func(batch []message.Message) error { sent = append(sent, bodiesOf(batch)...); return nil }, true)
			if want := []string{"a1", "b1", "a2"}; err != nil || !slices.Equal(sent, want) {
				t.Errorf("got %q (%v), want %q", sent, err, want)
			}
			b.Suspend(false)
		}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			withKeys(t, byLetter, func(t *testing.T, b *testBroker, tp *queue.Topic, c *queue.Channel) {
				s := subscribe(t, c, 1)
				must(t, tp.Put([]message.Message{{Body: "a1"}, {Body: "a2"}, {Body: "b1", Due: time.Now().Add(time.Hour).UnixNano()}}))
				s.Requeue(message.IDs(wantNow(t, s, "a1")), []time.Duration{30 * time.Minute}, noFailure(t))
				wantNow(t, s)
				tc.act(t, b, tp, c)
				var all []string
				for range 7 {
					for got := takeNow(s); len(got) > 0; got = takeNow(s) {
						all = append(all, bodiesOf(got)...)
						finishAll(t, s, got)
					}
					time.Sleep(10*time.Minute + time.Second)
				}
				if !slices.Equal(all, tc.want) {
					t.Errorf("got %q, want %q", all, tc.want)
				}
			})
		})
	}
}
