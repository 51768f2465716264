package queue

import (
	"container/heap"
	"slices"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// Release makes the deferred and in-flight messages among ids ready for delivery now, and returns how many. They keep
// their ids, their attempts and their turn within a key.
func (c *Channel) Release(ids []message.ID) (n int, err error) {
	q := &c.contents
	if len(ids) == 0 {
		return 0, nil
	}
	named := idSet(ids)
	sel := selection{states: isDeferred, wants: func(m *message.Message) bool { return named[m.ID] }}
	err = c.WhileFrozen(func() error {
		q.trims.shut() // max-depth and message-ttl must drop nothing meanwhile
		defer q.trims.open()
		backlogs := q.backlogs(sel)
		for _, b := range backlogs {
			b.awaitDelivery()
		}
		n = c.Reclaim(Reclaim{IDs: ids}) // first, because a consumer may requeue one with a delay meanwhile
		n += q.releaseLoaded(sel.wants)
		c.onAlarm() // queues the messages that have just become due
		for _, b := range backlogs {
			if n >= len(named) || b.count(isDeferred) == 0 {
				continue
			}
			more, err := c.releaseStored(b, q.backlogFilter(sel), len(named)-n)
			n += more
			if err != nil {
				return err
			}
		}
		return nil
	})
	return n, err
}

// releaseLoaded makes the wanted deferred messages in memory due now, and returns how many those are.
func (q *contents) releaseLoaded(wants filter) (n int) {
	q.mu.Lock()
	defer q.unlockAndWake()
	_, now := q.clock()
	for i := range q.deferred.heap {
		if m := &q.deferred.heap[i]; wants(m) {
			q.recordRelease(*m)
			m.Due = now
			n++
		}
	}
	heap.Init(&q.deferred.heap)
	for _, m := range q.order.Release(wants) {
		q.recordRelease(m)
		n++
	}
	return n
}

// recordRelease records in the journal that a delay has ended. Due is set to the earliest time, because the next leader
// would take 0 for a message in flight. q.mu is held.
func (q *contents) recordRelease(m message.Message) {
	m.Due = message.DelayUntil(1)
	q.answerJournal(&m, Kept)
}

// releaseStored ends up to limit delays in a backlog. A journal does that in place; a disk queue's messages move to memory.
func (c *Channel) releaseStored(b backlog, wants filter, limit int) (int, error) {
	if j := b.store.journal(); j != nil {
		return j.Release(wants, limit)
	}
	m := move{selection: selection{limit: limit}, send: func(batch []message.Message) error {
		batch = slices.Clone(batch)
		for i := range batch {
			batch[i].Due = 0
		}
		c.mu.Lock()
		defer c.unlockAndDispatch()
		if c.exiting {
			return ErrExiting
		}
		c.load(batch, b.store.origin)
		return nil
	}}
	err := m.moveBacklog(b, wants)
	return m.done, err
}
