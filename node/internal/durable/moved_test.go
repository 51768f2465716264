package durable

import (
	"slices"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

var retaining = policy.Limits{Durability: policy.OnDisk, Retain: time.Hour}

// drained returns n messages of another node, which were published a millisecond apart.
func drained(n int) []message.Message {
	batch, began := numbered(n), time.Now().Add(-time.Minute).UnixNano()
	for i := range batch {
		batch[i].Timestamp = began + int64(i)*int64(time.Millisecond)
	}
	return batch
}

// mustReplay previews a replay and makes it. Both must count these messages as delivered again.
func mustReplay(t *testing.T, tp *queue.Topic, c *queue.Channel, from journal.Point, again int64) {
	t.Helper()
	for _, mode := range []ReplayMode{Preview, SkipWaiting} {
		if moved, _, err := Of(tp).Replay(c, from, mode); err != nil || moved.Again != again {
			t.Fatalf("with preview=%v the replay reports %+v (%v), want %d again", mode == Preview, moved, err, again)
		}
	}
}

func mustDeliverOnly(t *testing.T, c *queue.Channel, want []string) {
	t.Helper()
	if c.Depth() != int64(len(want)) {
		t.Fatalf("%d messages wait in %s, want %d", c.Depth(), c.Name(), len(want))
	}
	if _, got := consumeBodies(t, c, len(want)); !slices.Equal(got, want) {
		t.Errorf("%s delivers %q, want %q", c.Name(), got, want)
	}
}

func TestHistoryThatComesDuringAReplayIsNotDelivered(t *testing.T) {
	tp, c := durableChannel(t, durableBroker(t, t.TempDir(), retaining), "orders", "billing")
	all := drained(10)
	must(t, Of(tp).AcceptHistory(all[:5]))
	mustReplay(t, tp, c, journal.Point{}, 5)
	must(t, Of(tp).AcceptHistory(all[5:]))
	mustDeliverOnly(t, c, numbers(0, 5))
}

func TestReplayAroundARaiseDeliversEachMessageOnce(t *testing.T) {
	const count = 4 * queue.MoveMessages
	for name, left := range map[string]int64{"during it": count, "after it": 0} {
		t.Run(name, func(t *testing.T) {
			b := durableBroker(t, t.TempDir(), retaining)
			tp, c := durableChannel(t, b, "orders", "billing")
			putBodies(t, tp, numbers(0, count)...)
			s, _ := consumeBodies(t, c, count/2)
			s.Close()
			b.setPolicy(policy.Limits{Durability: policy.Synced, Retain: time.Hour})
			testkit.Wait(t, "messages to move", func() bool { return b.topicStats(tp).LessSafe <= left })
			_, _, err := Of(tp).Replay(c, journal.Point{}, SkipWaiting)
			must(t, err)
			awaitSafe(t, b, tp)
			if c.Depth() != count {
				t.Fatalf("%d messages wait, want %d", c.Depth(), count)
			}
			_, got := consumeBodies(t, c, count)
			slices.Sort(got)
			if n := len(slices.Compact(got)); n != count {
				t.Errorf("%d different messages came, want %d", n, count)
			}
		})
	}
}

func TestNodeThatMovesItsMessagesAwayAsksToReplayAgain(t *testing.T) {
	b := durableBroker(t, t.TempDir(), retaining)
	tp, c := durableChannel(t, b, "orders", "billing")
	b.Suspend(true)
	if _, _, err := Of(tp).Replay(c, journal.Point{}, SkipWaiting); err != errLeaving {
		t.Errorf("got %v, want %v", err, errLeaving)
	}
}
