package queue

import (
	"cmp"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/spool"
)

// diskQueue is the Store for the messages that memory does not hold. An ephemeral queue has a nil one, which is always empty.
type diskQueue struct {
	*spool.Queue
	ofChannel bool // in a topic, deferred messages wait like all others

	// tookDelays is set once deferred messages have had to wait here for lack of memory. From then on they are not read before they
	// are due, unless they are ahead of one that is.
	tookDelays atomic.Bool
}

func (d *diskQueue) hidesDeferred() bool { return d != nil && d.tookDelays.Load() }

func (d *diskQueue) Available() int64 {
	if d.hidesDeferred() {
		return d.Count().Waiting
	}
	return d.stored()
}

// stored counts the messages, due or not.
func (d *diskQueue) stored() int64 {
	if d == nil {
		return 0
	}
	return d.Depth()
}

// Count counts deferred messages apart. A channel has such messages on disk after a restart, and while memory is short.
func (d *diskQueue) Count() (n Counts) {
	if d != nil && d.ofChannel {
		n.Deferred = d.Deferred()
	}
	n.Waiting = max(d.stored()-n.Deferred, 0)
	return n
}

func (d *diskQueue) Flush() error {
	if d == nil {
		return nil
	}
	return d.Queue.Flush()
}

// ScanDeferred scans all messages, because a disk queue does not keep the deferred ones apart.
func (d *diskQueue) ScanDeferred(int) Scanner { return d.Scan() }

// Answer is never called: a message that has left the disk queue belongs to the channel.
func (d *diskQueue) Answer([]Answer) {}

// InDoubt is false, because no other node can take a disk queue over.
func (d *diskQueue) InDoubt() bool { return false }

// Standing is zero: a disk queue is this node's own, and not durable.
func (d *diskQueue) Standing() Standing { return Standing{} }
func (d *diskQueue) Scan() Scanner      { return d.Queue.Scan() }

func (d *diskQueue) Take(n int) ([]message.Message, error) { return d.Queue.Take(nil, n) }

// Oldest returns copies of up to n messages from the front. The result's Remove appends the messages in keep to the
// queue before it removes the batch, so that a crash loses none.
func (d *diskQueue) Oldest(n int) (Front, error) {
	if d.Depth() == 0 { // looking would open its files
		return Front{}, nil
	}
	batch, remove, err := d.Peek(n, MoveBytes)
	return Front{Messages: batch, Remove: func(keep []message.Message) error {
		if len(keep) > 0 {
			if err := d.Put(keep); err != nil {
				return err
			}
		}
		return remove()
	}}, err
}

// RecentHealth is like Health, but forgets the error of a disk queue after ten seconds. It is for readiness: a node that is not ready gets
// no publishes, so no later write would clear the error.
func (b *Broker) RecentHealth() error {
	return cmp.Or(b.health.ErrWithin(10*time.Second), b.options.Journals.Err())
}
