package queue

import (
	"math"
	"slices"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// Release makes the deferred and in-flight messages among ids ready for delivery now, and returns
// how many. They keep their ids, their attempts and their turn within a key.
func (c *Channel) Release(ids []message.ID) (n int, err error) {
	return c.releaseByID(Reclaim{IDs: ids})
}

// ReleaseOwn is like Release, but leaves relayed messages alone; see Reclaim.OnlyOwn.
func (c *Channel) ReleaseOwn(ids []message.ID) (n int, err error) {
	return c.releaseByID(Reclaim{IDs: ids, OnlyOwn: true})
}

func (c *Channel) releaseByID(r Reclaim) (n int, err error) {
	if len(r.IDs) == 0 {
		return 0, nil
	}
	named := idSet(r.IDs)
	return c.release(selection{states: isDeferred, wants: func(m *message.Message) bool { return named[m.ID] }, limit: len(named)}, r)
}

// Retry is like Release for all messages that wait for a retry. Those that were never delivered keep
// their delays.
func (c *Channel) Retry() (n int, err error) { return c.release(c.contents.retries(), Reclaim{}) }

// CountRetries returns how many messages Retry would release now.
func (c *Channel) CountRetries() (n int, err error) {
	q := &c.contents
	sel := q.retries()
	q.releaseLoaded(func(m *message.Message) bool { // it releases none, but sees each as Retry does
		if sel.wants(m) {
			n++
		}
		return false
	})
	for _, b := range q.backlogs(sel) {
		if b.count(isDeferred) == 0 {
			continue
		}
		more, err := b.countDeferred(q.backlogFilter(sel))
		n += more
		if err != nil {
			return n, err
		}
	}
	return n, nil
}

func (b backlog) countDeferred(wants filter) (int, error) {
	if d, isDisk := b.Backlog.(*diskQueue); isDisk {
		return d.countDeferred(wants)
	}
	return countWanted(b.store.ScanDeferred(math.MaxInt), wants, math.MaxInt)
}

// retries selects the deferred messages that a consumer has had. After a failover, a channel with
// keys also defers the messages that consumers may still have. Those stay, or two consumers could
// work on one key.
func (q *contents) retries() selection {
	q.mu.Lock()
	hasKeys := q.hasKeys()
	q.mu.Unlock()
	return selection{states: isDeferred, wants: func(m *message.Message) bool {
		if hasKeys && message.MayBeInFlight(m.Attempts, m.Due) {
			return false
		}
		return m.Attempts > 0
	}}
}

// release ends the selected delays, takes inFlight.IDs back from their consumers, and
// returns how many those were.
func (c *Channel) release(sel selection, inFlight Reclaim) (n int, err error) {
	q := &c.contents
	err = c.WhileFrozen(func() error {
		q.trims.shut() // max-depth and message-ttl must drop nothing meanwhile
		defer q.trims.open()
		if q.disk != nil {
			defer q.disk.ForgetTaken()
		}
		backlogs := q.backlogs(sel)
		for _, b := range backlogs {
			b.awaitDelivery()
		}
		if len(inFlight.IDs) > 0 { // first, because a consumer may requeue one with a delay meanwhile
			n = c.Reclaim(inFlight)
		}
		n += q.releaseLoaded(sel.wants)
		c.onTimer() // queues the messages that have just become due
		for _, b := range backlogs {
			if n >= sel.maxMessages() || b.count(isDeferred) == 0 {
				continue
			}
			more, err := c.releaseStored(b, q.backlogFilter(sel), sel.maxMessages()-n)
			n += more
			if err != nil {
				return err
			}
		}
		return nil
	})
	return n, err
}

// releaseLoaded makes the wanted deferred messages in memory due now, and returns how many those
// are. wants gets their due times on the wall clock.
func (q *contents) releaseLoaded(wants filter) (n int) {
	q.mu.Lock()
	defer q.unlockAndWake()
	_, now := q.clock()
	var m message.Message
	for i := range q.deferred.Len() {
		m = *q.deferred.At(i)
		m.Due += q.clockDiff
		if wants(&m) {
			q.recordRelease(m)
			q.deferred.At(i).Due = now
			n++
		}
	}
	q.deferred.Reorder()
	for _, m := range q.order.Release(wants) {
		q.recordRelease(m)
		n++
	}
	return n
}

// recordRelease records in the journal that a delay has ended. Due is set to the earliest time,
// because the next leader would take 0 for a message in flight. q.mu is held.
func (q *contents) recordRelease(m message.Message) {
	m.Due = message.DelayUntil(1)
	q.answerJournal(&m, Kept)
}

// releaseStored ends up to limit delays in a backlog. A journal does that in place; a disk queue
// appends them.
func (c *Channel) releaseStored(b backlog, wants filter, limit int) (int, error) {
	if j := b.store.journal; j != nil {
		return j.Release(wants, limit)
	}
	m := move{selection: selection{states: isDeferred, limit: limit}, send: func(batch []message.Message) error {
		batch = slices.Clone(batch)
		for i := range batch {
			batch[i].Due = 0
		}
		return c.contents.disk.Put(batch)
	}}
	err := m.moveBacklog(b, wants)
	return m.done, err
}
