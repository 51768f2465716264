package queue

import (
	"math"

	"github.com/nsqmesh/nsqmesh/node/internal/spool"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// diskQueue is the Store for the messages that memory does not hold. An ephemeral queue has a nil
// one, which is always empty.
type diskQueue struct {
	*spool.Queue

	// ofChannel is false in a topic, where deferred messages count as waiting.
	ofChannel bool

	// claimedBlocks is the queue's part of the room for a stop. contents.mu guards it.
	claimedBlocks int32
}

// Available returns how many messages can be read from the queue, or 0 if d is nil. That includes
// deferred messages which a stop has written into the queue, but not those that are stored apart
// until they are due.
func (d *diskQueue) Available() int64 {
	if d == nil {
		return 0
	}
	return d.Depth()
}

// stored counts the messages, due or not.
func (d *diskQueue) stored() int64 {
	n := d.Count()
	return n.Waiting + n.Deferred
}

// Deferred counts the messages that are not due: those that a stop has written into the queue, and
// those that are stored apart from it.
func (d *diskQueue) Deferred() int64 { return d.Delays().Count() + d.Queue.Deferred() }

// Count counts deferred messages apart. A channel has such messages on disk after a restart, and
// while memory is short.
func (d *diskQueue) Count() Counts {
	if d == nil {
		return Counts{}
	}
	beside := d.Delays().Count() // first, because messages move from there to the queue
	n := withoutDelays{d}.Count()
	n.Deferred += beside
	return n
}

// withoutDelays is a disk queue without the messages that wait beside it, which Oldest does not reach.
type withoutDelays struct{ *diskQueue }

func (d withoutDelays) Scan() Scanner { return d.Queue.Scan() }

func (d withoutDelays) Count() (n Counts) {
	if d.ofChannel {
		n.Deferred = d.Queue.Deferred()
	}
	n.Waiting = max(d.Depth()-n.Deferred, 0)
	return n
}

func (d *diskQueue) Flush() error {
	if d == nil {
		return nil
	}
	return d.Queue.Flush()
}

func (d *diskQueue) ReclaimIfEmpty() bool { return d != nil && d.Queue.ReclaimIfEmpty() }

func (d *diskQueue) Scan() Scanner {
	return scanInTurn([]Scanner{d.Queue.Scan(), d.Delays().Select(everyMessage, math.MaxInt).Scan})
}

// ScanDeferred returns a scanner for the n soonest of the deferred messages that are stored apart
// from the queue. If the queue itself has deferred messages too, all its messages follow, so the
// caller must filter them.
func (d *diskQueue) ScanDeferred(n int) Scanner {
	beside := d.Delays().Select(func(m *message.Message) bool { return m.Due != 0 }, math.MaxInt)
	beside.KeepSoonest(n)
	if d.Queue.Deferred() == 0 {
		return beside.Scan
	}
	return scanInTurn([]Scanner{beside.Scan, d.Queue.Scan()})
}

// countDeferred counts the wanted deferred messages. It reads only those that a stop has left in the queue.
func (d *diskQueue) countDeferred(wants filter) (n int, err error) {
	if d.Queue.Deferred() > 0 {
		n, err = countWanted(d.Queue.Scan(), wants, math.MaxInt)
	}
	return n + d.Delays().Select(wants, math.MaxInt).Len(), err
}

// pickDelays selects up to limit wanted messages among the deferred ones that are stored apart
// from the queue. The returned function reads the next n of them, which stay until Front.Remove.
func (d *diskQueue) pickDelays(wants filter, limit int) func(int) (Front, error) {
	picked := d.Delays().Select(wants.Passes, limit)
	return func(n int) (Front, error) {
		batch, remove, err := picked.Peek(n, MoveBytes)
		return Front{Messages: batch, Remove: func([]message.Message) error { return remove() }}, err
	}
}

// Answer is never called: a message that has left the disk queue belongs to the channel.
func (d *diskQueue) Answer([]Answer) {}

// InDoubt is false, because no other node can take a disk queue over.
func (d *diskQueue) InDoubt() bool { return false }

// Standing is zero: a disk queue is this node's own, and not durable.
func (d *diskQueue) Standing() Standing { return Standing{} }

func (d *diskQueue) Take(n int) ([]message.Message, error) { return d.Queue.Take(nil, n) }

// Oldest returns copies of up to n messages from the front. The result's Remove appends the messages
// in keep to the queue before it removes the batch, so that a crash loses none.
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
			if err := d.syncCopies(); err != nil {
				return err
			}
		}
		if err := remove(); err != nil || !hasDueTimes(keep) {
			return err
		}
		return d.Flush() // or a crash would leave two copies with one due time
	}}, err
}

// Pick returns nil, because only the front of a disk queue can be removed.
func (*diskQueue) Pick(message.ID, func(*message.Message) bool) func(int) (Front, error) { return nil }

// A disk queue has only this node's messages, and gives them away when it delivers them.

func (*diskQueue) Added() int64                       { return 0 }
func (*diskQueue) DropAdded(int64) int64              { return 0 }
func (*diskQueue) RetryBytes() int64                  { return 0 }
func (*diskQueue) HasRevoked() bool                   { return false }
func (*diskQueue) Revoked(message.ID) message.Revoked { return message.NotRevoked }
