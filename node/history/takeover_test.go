package history

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// replicatedQueues is a topic with a channel and one without, which have the same counters.
type replicatedQueues struct{ held, received int64 }

func (q *replicatedQueues) Moved(queue.Marks) ([]api.Topic, []string) {
	return []api.Topic{
		{Name: "a", MessageCount: q.received, Channels: []api.Channel{{Name: "c", Depth: q.held, Replicated: q.held, MessageCount: q.received}}},
		{Name: "b", MessageCount: q.received, Depth: q.held, Replicated: q.held},
	}, nil
}

func TestTakeoversAndStallsAreRecorded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := new(replicatedQueues)
		k := New(Options{Queues: q})
		sample := func(after time.Duration, held, received int64) {
			time.Sleep(after)
			q.held, q.received = held, received
			k.sample()
		}
		sample(0, 5, 5)
		sample(step, 96, 6)
		sample(2*step, 96, 6)
		sample(step, 0, 6)
		for _, s := range k.Read([]string{"a", "a:c", "b"}, false, 0).Series {
			held, taken := s.Replicated[hourSteps-5:], s.TakenOver[hourSteps-5:]
			if !slices.Equal(held, []int64{5, 96, -1, -1, 0}) || !slices.Equal(taken, []int64{0, 90, -1, -1, 0}) {
				t.Errorf("%s: replicated %v, taken over %v", s.Of, held, taken)
			}
		}
	})
}
