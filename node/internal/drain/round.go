package drain

import (
	"errors"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/transfer"
)

// maxAtOnce is the most queues that are sent at the same time. Each batch waits for its target's sync, so
// fewer make a drain slow. With more, a crash repeats more batches.
const maxAtOnce = 8

// round is one attempt to move all queues.
type round struct {
	// began is when the round began. It does not return to a node that has stalled since.
	began time.Time

	// mu guards failed, the first error of the round.
	mu     sync.Mutex
	failed error
}

func newRound() *round { return &round{began: time.Now()} }

// fail notes an error. The drain may ignore ErrNoTarget, so that hides no other.
func (r *round) fail(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.failed == nil || errors.Is(r.failed, transfer.ErrNoTarget) {
		r.failed = err
	}
}

// atOnce returns how many queues may be sent at the same time, so that their batches fit into what is
// free of the memory budget. A batch has up to batchBytes, or a single larger message.
func (d *Drainer) atOnce(batchBytes int64) int {
	memory := d.node.Broker.Memory()
	if memory == nil {
		return maxAtOnce
	}
	const copies = 3 // as it is read, encoded, and written to the connection
	fitting := (memory.Budget - memory.Used) / (copies * max(batchBytes, d.node.MaxMsgSize))
	return int(min(max(fitting, 1), maxAtOnce))
}
