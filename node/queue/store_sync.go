package queue

import (
	"errors"

	"github.com/nsqmesh/nsqmesh/node/internal/optional"
)

// A disk queue and a journal with durability=disk sync a little later, so a power cut costs only new
// messages. But a moved message may be old, and its original synced long ago. So whatever stores
// copies syncs them before it returns, and thus before their originals go.

// syncCopies syncs n messages that the topic has just stored in sink or, if that is nil, in its queues.
func (t *Topic) syncCopies(sink Stream, n int, originals Replaced) error {
	if s, ok := sink.(optional.CopySyncer[Replaced]); ok {
		return s.SyncCopies(n, originals)
	}
	err := t.queue.disk.syncCopies() // first, because messages move from there to the channels
	for _, c := range t.route.Load().consuming {
		err = errors.Join(err, c.contents.disk.syncCopies())
	}
	return err
}

// syncCopies syncs the queue unless it is empty: a failing disk must not refuse copies that are in memory.
func (d *diskQueue) syncCopies() error {
	if d.Available() == 0 {
		return nil
	}
	return d.Flush()
}
