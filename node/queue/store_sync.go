package queue

import (
	"errors"

	"github.com/nsqmesh/nsqmesh/node/internal/parallel"
)

// A disk queue and a journal with durability=disk sync a little later, so a power cut costs only new
// messages. But a moved message may be old, and its original synced long ago. So whatever stores
// copies syncs them before it returns, and thus before their originals go. A topic's
// backlog would be slow that way, so its disk queue keeps the originals until it has synced the channels.

// syncCopies syncs n messages that the topic has just stored in sink or, if that is nil, in its queues.
func (t *Topic) syncCopies(sink Stream, n int, originals Replaced) error {
	if sink != nil {
		return sink.SyncCopies(n, originals)
	}
	err := t.queue.disk.syncCopies() // first, because messages move from there to the channels
	return errors.Join(err, t.syncChannels())
}

// syncingChannels is how many channels a topic syncs at a time. With fewer, its publishers wait for several syncs
// in a row. The channels' own timers would sync them all at once anyway.
const syncingChannels = 256

// syncChannels syncs the disk queues of the channels. It takes no lock but theirs.
func (t *Topic) syncChannels() error {
	var queues []*diskQueue
	for _, c := range t.route.Load().consuming {
		if c.contents.disk.Available() > 0 {
			queues = append(queues, c.contents.disk)
		}
	}
	return errors.Join(parallel.Map(queues, syncingChannels, (*diskQueue).syncCopies)...)
}

// syncCopies syncs the queue unless it is empty: a failing disk must not refuse copies that are in memory.
func (d *diskQueue) syncCopies() error {
	if d.Available() == 0 {
		return nil
	}
	return d.Flush()
}
