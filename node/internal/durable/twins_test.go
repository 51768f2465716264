package durable

import (
	"slices"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/testkit"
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
	for _, preview := range []bool{true, false} {
		if moved, _, err := Of(tp).Replay(c, from, preview); err != nil || moved.Again != again {
			t.Fatalf("with preview=%v the replay reports %+v (%v), want %d again", preview, moved, err, again)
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

func TestReplayDeliversMovedMessagesOnce(t *testing.T) {
	all := drained(10)
	namesake := all[9]
	namesake.Body = "another"
	for name, tc := range map[string]struct {
		history, waiting []message.Message
		from             journal.Point
		inFlight         int
		again            int64
		want             []string
	}{
		"some wait":                    {history: all, waiting: all[6:], again: 6, want: numbers(0, 10)},
		"some are in flight":           {history: all, waiting: all[6:], inFlight: 2, again: 8, want: numbers(0, 10)},
		"some are no longer retained":  {history: all[4:], waiting: all[:7], again: 3, want: numbers(0, 10)},
		"some are before the point":    {history: all, waiting: all[2:], from: journal.Point{Time: all[5].Timestamp}, want: numbers(2, 10)},
		"a crash has moved some twice": {history: all, waiting: slices.Concat(all[8:], all[8:]), again: 6, want: numbers(0, 10)},
		"one only shares id and time":  {history: all[9:], waiting: []message.Message{namesake}, again: 1, want: []string{"another", "9"}},
		"a second drain has older ones": {history: slices.Concat(all[5:8], all[:5], all[8:]), waiting: all[4:5], from: journal.Point{Time: all[5].Timestamp},
			again: 5, want: numbers(4, 10)},
		"the history is out of order": {history: slices.Concat(all[9:], all[:1]), waiting: all[:1], again: 1, want: []string{"9", "0"}},
	} {
		t.Run(name, func(t *testing.T) {
			b := durableBroker(t, t.TempDir(), retaining)
			tp, c := durableChannel(t, b, "orders", "billing")
			_, other := durableChannel(t, b, "orders", "audit")
			must(t, Of(tp).AcceptHistory(tc.history))
			must(t, c.Accept(tc.waiting))
			must(t, other.Accept(all[3:]))
			if tc.inFlight > 0 {
				s := subscribe(t, c, tc.inFlight)
				takeBodies(t, s, tc.inFlight)
				s.SetReady(0)
			}
			mustReplay(t, tp, c, tc.from, tc.again)
			if n := b.InFlight(); n > 0 {
				t.Errorf("%d messages are still in flight", n)
			}
			mustDeliverOnly(t, c, tc.want)
			mustDeliverOnly(t, other, numbers(3, 10))
		})
	}
}

func TestHistoryThatIsSentAgainIsKeptOnce(t *testing.T) {
	tp, c := durableChannel(t, durableBroker(t, t.TempDir(), retaining), "orders", "billing")
	all := drained(10)
	for _, batch := range [][]message.Message{all[:6], all[:4], all[4:]} {
		must(t, Of(tp).AcceptHistory(batch))
	}
	mustReplay(t, tp, c, journal.Point{}, 10)
	mustDeliverOnly(t, c, numbers(0, 10))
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
	for name, left := range map[string]int64{"during it": count - 1, "after it": 0} {
		t.Run(name, func(t *testing.T) {
			b := durableBroker(t, t.TempDir(), retaining)
			tp, c := durableChannel(t, b, "orders", "billing")
			putBodies(t, tp, numbers(0, count)...)
			s, _ := consumeBodies(t, c, count/2)
			s.Close()
			b.setPolicy(policy.Limits{Durability: policy.Synced, Retain: time.Hour})
			testkit.Wait(t, "messages to move", func() bool { return b.topicStats(tp).LessSafe <= left })
			_, _, err := Of(tp).Replay(c, journal.Point{}, false)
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
	if _, _, err := Of(tp).Replay(c, journal.Point{}, false); err != errLeaving {
		t.Errorf("got %v, want %v", err, errLeaving)
	}
}

func TestReplayAfterTwoDrainsSkipsOnlyUnseenOlderMessages(t *testing.T) {
	tp, c := durableChannel(t, durableBroker(t, t.TempDir(), retaining), "orders", "billing")
	all := drained(10)
	must(t, Of(tp).AcceptHistory(all[9:]))
	must(t, Of(tp).AcceptHistory(all[:9]))
	mustReplay(t, tp, c, journal.Point{}, 10)
	s := subscribe(t, c, 2)
	takeBodies(t, s, 2)
	s.SetReady(0)

	from := journal.Point{Time: all[8].Timestamp}
	if moved, _, err := Of(tp).PreviewNew(from); err != nil || moved.Again != 2 {
		t.Errorf("a new channel would get %+v (%v), want 2", moved, err)
	}
	for _, preview := range []bool{true, false} {
		if moved, _, err := Of(tp).Replay(c, from, preview); err != nil || moved != (journal.Moved{Again: 2, Skipped: 7}) {
			t.Errorf("with preview=%v the replay reports %+v (%v)", preview, moved, err)
		}
	}
	mustDeliverOnly(t, c, []string{"9", "0", "8"})
}
