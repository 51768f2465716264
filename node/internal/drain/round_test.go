package drain

import (
	"testing"

	"github.com/nsqmesh/nsqmesh/node/internal/transfer"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

func TestQueuesAtOnceFitIntoTheMemoryBudget(t *testing.T) {
	const mb = 1 << 20
	for _, c := range []struct {
		limit, heap, maxMsgSize int64
		want                    int
	}{
		{maxMsgSize: mb, want: maxAtOnce},
		{limit: 256 * mb, maxMsgSize: mb, want: maxAtOnce},
		{limit: 64 * mb, maxMsgSize: mb, want: 5},
		{limit: 256 * mb, maxMsgSize: 10 * mb, want: 2},
		{limit: 256 * mb, heap: 200 * mb, maxMsgSize: mb, want: 1},
	} {
		broker := queue.New(queue.Options{MemoryLimit: c.limit})
		broker.ObserveHeap(c.heap)
		if got := New(Node{Broker: broker, MaxMsgSize: c.maxMsgSize}, Options{}, nil).atOnce(queue.MoveBytes); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}

func TestMissingTargetHidesNoOtherFailure(t *testing.T) {
	r := newRound()
	for _, err := range []error{transfer.ErrNoTarget, queue.ErrFull, transfer.ErrNoTarget} {
		r.fail(err)
	}
	if r.failed != queue.ErrFull {
		t.Errorf("the round has failed with %v", r.failed)
	}
}
