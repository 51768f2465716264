package journal

import (
	"iter"
	"math"
	"slices"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// deliveryOrder is a copy of the order in which a cursor delivers its messages. Parked ones come last.
type deliveryOrder struct {
	header

	// These are copies of the cursor's sets of the same names, which take uses up.
	aside     pendingSet
	front     []pending
	redeliver pendingSet
	requeued  requeued

	// next and end delimit the unread messages, without end.
	next, end uint64

	parked pendingSet
}

// deliveryOrder returns a snapshot of the cursor's queues, through which a scan can walk without moving the cursor.
func (c *Cursor) deliveryOrder() *deliveryOrder {
	c.topic.mu.Lock()
	defer c.topic.mu.Unlock()
	return c.queues()
}

// queues returns a copy of the cursor's queues, through which a scan can walk without moving the
// cursor. Topic.mu is held.
func (c *Cursor) queues() *deliveryOrder {
	t := c.topic
	return &deliveryOrder{
		header: t.header, aside: c.aside.clone(), front: slices.Clone(c.front), redeliver: c.redeliver.clone(), requeued: c.requeued.clone(),
		next: c.next, end: t.released + 1, parked: c.parked.clone(),
	}
}

// deliveryOrder returns a snapshot of which messages wait in the topic.
func (t *Topic) deliveryOrder() *deliveryOrder {
	h, _ := t.view()
	return &deliveryOrder{header: h, next: h.released + 1, end: h.last + 1}
}

// take removes and returns the next few messages. It returns nil when none are left.
func (l *deliveryOrder) take() (list []pending) {
	next, undroppedEnd := l.nextUndropped(l.next)
	switch {
	case l.aside.count > 0:
		list = l.aside.takeFirst()
	case len(l.front) > 0:
		list, l.front = l.front, nil
	case l.redeliver.count > 0:
		list = l.redeliver.takeFirst()
	case l.requeued.hasBefore(next):
		list = l.requeued.takeBefore(next)
	case next < l.end:
		l.next = min(l.end, undroppedEnd, next+readMessages)
		if l.requeued.count > 0 {
			l.next = min(l.next, l.requeued.turns[0].behind+1) // stop where the first requeued message has its turn
		}
		list = consecutive(next, l.next)
	case l.parked.count > 0:
		list = l.parked.takeFirst()
	}
	return list
}

// Scan is like Topic.Scan, for the messages that the cursor has now, in the order of delivery. Parked ones come last.
func (c *Cursor) Scan() func() ([]message.Message, error) { return c.topic.scan(c.deliveryOrder()) }

// scan returns a function that reads the listed messages batch by batch, and returns none at the end.
func (t *Topic) scan(listed *deliveryOrder) func() ([]message.Message, error) {
	p := picker{topic: t, deliveryOrder: listed}
	return func() ([]message.Message, error) {
		batch, _, err := p.next(readMessages, readBytes)
		return batch, err
	}
}

// ScanDeferred is like Scan for the n deferred messages that are due first. It reads no others. With math.MaxInt it
// reads all in the order of the log, which is much faster.
func (c *Cursor) ScanDeferred(n int) func() ([]message.Message, error) {
	if n == math.MaxInt {
		return c.topic.scan(c.deferredOrder())
	}
	var soonest []pending
	for p := range c.eachDeferred {
		if at, _ := slices.BinarySearchFunc(soonest, p, byDue); at < n {
			soonest = slices.Insert(soonest[:min(len(soonest), n-1)], at, p)
		}
	}
	return c.topic.scan(&deliveryOrder{front: soonest})
}

// deferredOrder returns a snapshot of the deferred messages, by sequence number.
func (c *Cursor) deferredOrder() *deliveryOrder {
	var set pendingSet
	set.add(slices.Collect(c.eachDeferred))
	return &deliveryOrder{redeliver: set}
}

// eachDeferred yields the messages that are deferred in the cursor now.
func (c *Cursor) eachDeferred(yield func(pending) bool) {
	t := c.topic
	t.mu.Lock()
	aside, front, redeliver, parked := c.aside.clone(), slices.Clone(c.front), c.redeliver.clone(), c.parked.clone()
	unread := t.runTable.deferredIn(t.clock(), t.header, c.next, t.released+1)
	t.mu.Unlock()
	now := t.clock().Now()
	for _, some := range []iter.Seq[pending]{aside.all(), slices.Values(front), redeliver.all(), parked.all(), unread} {
		for p := range some {
			if p.due > now && !yield(p) {
				return
			}
		}
	}
}
