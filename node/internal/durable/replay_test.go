package durable

import (
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/field"
	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

func TestReplayWhileConsuming(t *testing.T) {
	dir := t.TempDir()
	limits := policy.Limits{Durability: policy.Synced, Retain: time.Hour}
	b := durableBroker(t, dir, limits)
	tp, c := durableChannel(t, b, "orders", "billing")
	s := subscribe(t, c, 2)
	putBodies(t, tp, "1", "2", "3", "4", "5")
	finishAll(t, s, takeBodies(t, s, 2))
	inHand := takeBodies(t, s, 2) // 3 and 4
	all := bodiesOf(inHand)
	if moved, _, err := Of(tp).Replay(c, journal.Point{ID: inHand[1].ID, Time: inHand[1].ID.Time()}, SkipWaiting); err != nil || moved.Skipped != 0 {
		t.Errorf("moved %+v, %v", moved, err)
	}
	finishAll(t, s, inHand[:1])
	failed := 0
	s.Finish(message.IDs(inHand[1:]), func(int, error) { failed++ })
	if failed != 1 {
		t.Error("a message that will be redelivered could be finished")
	}
	for len(all) < 4 {
		got := takeBodies(t, s, 1)
		all = append(all, bodiesOf(got)...)
		finishAll(t, s, got)
	}
	if !slices.Equal(all, []string{"3", "4", "4", "5"}) {
		t.Errorf("got %q, want [3 4 4 5]", all)
	}

	if moved, _, err := Of(tp).Replay(c, journal.Point{}, Preview); err != nil || moved != (journal.Moved{Again: 5}) || c.Depth() != 0 {
		t.Errorf("the preview says %+v, %v, and the depth is %d", moved, err, c.Depth())
	}
	if _, _, err := Of(tp).Replay(c, journal.Point{}, SkipWaiting); err != nil {
		t.Fatal(err)
	}
	b = durableBroker(t, crashedDataDir(t, b), limits)
	tp, c = durableChannel(t, b, "orders", "billing")
	s = subscribe(t, c, 10)
	got := takeBodies(t, s, 5)
	if !slices.Equal(bodiesOf(got), []string{"1", "2", "3", "4", "5"}) {
		t.Errorf("after a crash came %q, want [1 2 3 4 5]", bodiesOf(got))
	}
	finishAll(t, s, got)
	s.Close()
	if _, idle := tp.Idle(); idle {
		t.Error("a topic that keeps messages is idle")
	}
	read := Reading{Until: journal.Point{End: true}, Most: 3}
	for _, want := range []int{3, 2, 0} {
		pages, err := Of(tp).History(read)
		if err != nil || len(pages) != 1 || len(pages[0].Messages) != want || pages[0].More != (want == 3) {
			t.Fatalf("the history is %+v, %v; want %d messages", pages, err, want)
		}
		read.Places = map[string]uint64{pages[0].Journal: pages[0].Next}
	}
}

func TestHistoryOutlivesAPolicyThatChangedWhileTheNodeWasDown(t *testing.T) {
	for meshRetains, want := range map[time.Duration]int64{time.Hour: 0, 24 * time.Hour: 2} {
		synctest.Test(t, func(t *testing.T) {
			dir, saved := t.TempDir(), policy.Limits{Durability: policy.Synced, Retain: time.Hour}
			b := durableBroker(t, dir, saved)
			tp, c := durableChannel(t, b, "orders", "billing")
			putBodies(t, tp, "1", "2")
			consumeBodies(t, c, 2)
			must(t, b.Close())
			time.Sleep(2 * time.Hour)

			var known atomic.Pointer[policy.Limits] // a node loads its topics before its policies
			b = loadBroker(t, dir, saved, func(o *queue.Options) { o.Policy = func(string) *policy.Limits { return known.Load() } })
			b.SetJoining(true)
			known.Store(&saved)
			b.Enforce()
			time.Sleep(3 * time.Second)
			known.Store(&policy.Limits{Durability: policy.Synced, Retain: meshRetains})
			b.SetJoining(false)
			time.Sleep(3 * time.Second)
			if got := topicOf(t, b, "orders").Retained(); got != want {
				t.Errorf("%d messages are retained under retain=%v, want %d", got, meshRetains, want)
			}
		})
	}
}

func TestPolicySetsStartOfNewChannel(t *testing.T) {
	b := durableBroker(t, t.TempDir(), policy.Limits{Durability: policy.Synced, Retain: time.Hour, NewChannelFrom: "start"})
	tp, c := durableChannel(t, b, "orders", "billing")
	putBodies(t, tp, "1", "2")
	s := subscribe(t, c, 10)
	finishAll(t, s, takeBodies(t, s, 2))
	_, later := durableChannel(t, b, "orders", "report")
	s = subscribe(t, later, 10)
	if got := bodiesOf(takeBodies(t, s, 2)); !slices.Equal(got, []string{"1", "2"}) {
		t.Errorf("a new channel got %q, want [1 2]", got)
	}
	if d := c.Depth(); d != 0 {
		t.Errorf("the other channel has %d, want 0", d)
	}
}

func TestReplayToEndSkipsNonDurableMessages(t *testing.T) {
	b := durableBroker(t, t.TempDir(), policy.Limits{}, func(o *queue.Options) { o.MemQueueSize = 3 })
	tp, c := durableChannel(t, b, "orders", "billing")
	putBodies(t, tp, "1", "2", "3", "4", "5")
	b.setPolicy(policy.Limits{Durability: policy.Synced, Retain: time.Hour})
	putBodies(t, tp, "6", "7")
	for _, mode := range []ReplayMode{Preview, SkipWaiting} {
		if moved, _, err := Of(tp).Replay(c, journal.Point{End: true}, mode); err != nil || moved != (journal.Moved{Skipped: 7}) {
			t.Errorf("preview %v: %+v, %v", mode == Preview, moved, err)
		}
	}
	if d := c.Depth(); d != 0 {
		t.Errorf("%d messages wait, want 0", d)
	}
	putBodies(t, tp, "8")
	s := subscribe(t, c, 10)
	if got := bodiesOf(takeBodies(t, s, 1)); !slices.Equal(got, []string{"8"}) {
		t.Errorf("got %q, want [8]", got)
	}
}

func TestReplayToEndSkipsNonDurableMessagesInTheFirstRoundThatReachesTheNode(t *testing.T) {
	b := durableBroker(t, t.TempDir(), policy.Limits{})
	tp, c := durableChannel(t, b, "orders", "billing")
	putBodies(t, tp, "1", "2")
	b.setPolicy(synced)
	putBodies(t, tp, "3")
	answered := []string{"another node's journal"}
	for round, want := range []int64{3, 0} {
		moved, journals, err := Of(tp).Replay(c, journal.Point{End: true}, Preview, answered...)
		if err != nil || moved.Skipped != want {
			t.Errorf("retry %d skips %d messages, want %d: %v", round+1, moved.Skipped, want, err)
		}
		answered = append(answered, journals...)
	}
}

func TestReplayThatKeepsWaitingMessagesSkipsNone(t *testing.T) {
	b := durableBroker(t, t.TempDir(), policy.Limits{Durability: policy.Synced, Retain: time.Hour})
	tp, c := durableChannel(t, b, "orders", "billing")
	putBodies(t, tp, "1", "2")
	later := journal.Point{Time: time.Now().Add(time.Hour).UnixNano()}
	if _, _, err := Of(tp).Replay(c, later, KeepWaiting); !errors.Is(err, ErrWouldSkip) || c.Depth() != 2 {
		t.Errorf("got %v and a depth of %d, want ErrWouldSkip and 2", err, c.Depth())
	}
	s := subscribe(t, c, 2)
	finishAll(t, s, takeBodies(t, s, 2))
	if moved, _, err := Of(tp).Replay(c, later, KeepWaiting); err != nil || moved != (journal.Moved{}) {
		t.Errorf("with nothing to skip: %+v, %v", moved, err)
	}
	if moved, _, err := Of(tp).Replay(c, journal.Point{}, KeepWaiting); err != nil || moved != (journal.Moved{Again: 2}) {
		t.Errorf("from the start: %+v, %v", moved, err)
	}
}

func TestReplayWithoutRetentionCanOnlySkipToEnd(t *testing.T) {
	b := durableBroker(t, t.TempDir(), synced)
	tp, c := durableChannel(t, b, "orders", "billing")
	putBodies(t, tp, "1", "2")
	if _, _, err := Of(tp).Replay(c, journal.Point{}, SkipWaiting); !errors.Is(err, ErrNotRetained) || c.Depth() != 2 {
		t.Errorf("%v, and the depth is %d", err, c.Depth())
	}
	if moved, _, err := Of(tp).Replay(c, journal.Point{End: true}, SkipWaiting); err != nil || moved.Skipped != 2 || c.Depth() != 0 {
		t.Errorf("%+v, %v, and the depth is %d", moved, err, c.Depth())
	}
}

func TestDeferredMessagesStayDeferredThroughReplays(t *testing.T) {
	byBody, err := field.Parse("body")
	must(t, err)
	for name, key := range map[string]field.Field{"without keys": {}, "with keys": byBody} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				limits := policy.Limits{Durability: policy.OnDisk, Retain: 2 * time.Hour, Key: key}
				b := durableBroker(t, t.TempDir(), limits)
				tp, c := durableChannel(t, b, "orders", "billing")
				putDeferred(t, tp, "later")
				putBodies(t, tp, "1", "2")
				for _, skipped := range []int64{2, 0, 2} {
					moved, _, err := Of(tp).Replay(c, journal.Point{End: skipped > 0}, SkipWaiting)
					if err != nil || moved.Skipped != skipped {
						t.Errorf("skipped %d messages, want %d: %v", moved.Skipped, skipped, err)
					}
					wantCounts(t, b, c, 2-skipped, 1, 3)
					time.Sleep(time.Minute) // the journal forgets what it does not need
				}
				b = durableBroker(t, crashedDataDir(t, b), limits)
				_, c = durableChannel(t, b, "orders", "billing")
				wantCounts(t, b, c, 0, 1, 0)
				time.Sleep(time.Hour)
				if _, got := consumeBodies(t, c, 1); got[0] != "later" {
					t.Errorf("got %q, want the deferred message", got)
				}
			})
		})
	}
}

func TestHistoryDoesNotExpireDuringARestore(t *testing.T) {
	limits := policy.Limits{Durability: policy.OnDisk, Retain: time.Hour, Restoring: true}
	tp := topicOf(t, durableBroker(t, t.TempDir(), limits), "orders")
	must(t, Of(tp).AcceptHistory([]message.Message{{ID: 1, Timestamp: 1, Body: "ancient"}}))
	closed := Of(tp).Expiring(limits)
	limits.Restoring = false
	if open := Of(tp).Expiring(limits); closed != 0 || open != 1 {
		t.Errorf("%d messages expire while the topic is closed, and %d once it is open", closed, open)
	}
}
