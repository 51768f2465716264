package queue

import (
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue/internal/keyed"
)

// bodies makes a batch with rising ids.
func bodies(first message.ID, texts ...string) []message.Message {
	batch := make([]message.Message, len(texts))
	for i, text := range texts {
		batch[i] = message.Message{ID: first + message.ID(i), Body: text}
	}
	return batch
}

func TestMemoryQueueRespectsItsLimits(t *testing.T) {
	for name, c := range map[string]struct {
		size, bytes int64
		held, batch []string
		want        int
	}{
		"all of a batch with room to spare":      {size: 5, batch: []string{"a", "b"}, want: 2},
		"up to the number of messages":           {size: 3, held: []string{"x"}, batch: []string{"a", "b", "c"}, want: 2},
		"nothing once full":                      {size: 1, held: []string{"x"}, batch: []string{"a"}, want: 0},
		"nothing beyond full":                    {size: 1, held: []string{"x", "y", "z"}, batch: []string{"a"}, want: 0},
		"nothing with no memory":                 {size: 0, batch: []string{"a"}, want: 0},
		"up to the number of bytes":              {size: 9, bytes: 5, held: []string{"xx"}, batch: []string{"aa", "b", "c"}, want: 2},
		"not a small message past a large one":   {size: 9, bytes: 5, batch: []string{"aaaaaa", "b"}, want: 0},
		"whichever of the bounds is hit first":   {size: 1, bytes: 5, batch: []string{"a", "b"}, want: 1},
		"all of an empty batch, which is no one": {size: 1, batch: nil, want: 0},
	} {
		t.Run(name, func(t *testing.T) {
			q := contents{common: common{options: &Options{MemQueueSize: c.size, MemQueueBytes: c.bytes}}, order: keyed.FIFO{}}
			q.memory.Push(bodies(1, c.held...), nil)
			if got := len(c.batch) - len(q.put(bodies(9, c.batch...), nil, maySplit)); got != c.want {
				t.Errorf("%d fit, want %d", got, c.want)
			}
		})
	}
}

// TestSlowChannelDelaysNoOther: the other channels get each message at once, however many a channel without consumers
// has on disk, and that one loses nothing.
func TestSlowChannelDelaysNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := testOptions(t)
		o.MemQueueSize = 730
		topic := testTopic(t, o)
		var subs []*Subscription
		for i := range 3 {
			s, _ := subscribe(t, channelOf(t, topic, fmt.Sprint("fast", i)), 1000, Terms{})
			subs = append(subs, s)
		}
		slow := channelOf(t, topic, "slow")
		const rounds, size = 30, 100
		for range rounds {
			if err := topic.Put(numbered(0, size)); err != nil {
				t.Fatal(err)
			}
			for _, s := range subs {
				got := take(s)
				if len(got) != size {
					t.Fatalf("a fast channel got %d of %d messages", len(got), size)
				}
				s.Finish(message.IDs(got), noFailure(t))
			}
		}
		got := drain(t, slow)
		if len(got) != rounds*size {
			t.Fatalf("the slow channel got %d of %d messages", len(got), rounds*size)
		}
		for i, m := range numbered(0, size) {
			for round := range rounds {
				if got[round*size+i] != m.Body {
					t.Fatalf("the slow channel got message %d of batch %d in another place", i, round)
				}
			}
		}
	})
}

// TestFanOutAllocatesNothing checks that publishing to many channels does not allocate per batch.
func TestFanOutAllocatesNothing(t *testing.T) {
	if raceDetector {
		t.Skip("the race detector makes pools drop what they hold")
	}
	topic := testTopic(t, testOptions(t))
	var subs []*Subscription
	for i := range 8 {
		s, _ := subscribe(t, channelOf(t, topic, fmt.Sprint(i)), 1000, Terms{})
		subs = append(subs, s)
	}
	for _, size := range []int{1, benchBatch} {
		batch, into, ids := numbered(1, size), make([]message.Message, 0, size), make([]message.ID, size)
		round := func() {
			if err := topic.Put(batch); err != nil {
				t.Fatal(err)
			}
			for _, s := range subs {
				for i, m := range s.Take(into) {
					ids[i] = m.ID
				}
				s.Finish(ids, unexpected(t))
			}
		}
		round()
		if n := testing.AllocsPerRun(200, round); n > 0 {
			t.Errorf("%v allocations for a batch of %d", n, size)
		}
	}
}

func TestNothingOverflowsWhileThatIsRefused(t *testing.T) {
	var refuses atomic.Bool
	errUnrecorded := errors.New("the queue is not recorded")
	inScene(t, "", func(t *testing.T, s *scene) {
		refuses.Store(true)
		sub, ids := s.run(Terms{}, "a")
		s.fill("b") // memory still takes messages
		wantError(t, s.topic().Put(bodies(0, "refused")), errUnrecorded)
		requeueNow(t, sub, ids)
		if n := s.channel().contents.disk.Available(); n > 0 {
			t.Errorf("%d messages are on disk", n)
		}
		refuses.Store(false)
		s.fill("c")
		sub.Close()
		s.wantLeft("a", "b", "c")
	}, func(o *Options) {
		o.MemQueueSize = 1
		o.Overflowing = func(topic, channel string) error {
			if refuses.Load() && topic == "t" && channel == "c" {
				return errUnrecorded
			}
			return nil
		}
	})
}
