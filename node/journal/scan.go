package journal

import (
	"iter"
	"slices"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// Scan is like Topic.Scan, for the messages that the cursor has now, in the order of delivery. Parked ones come last.
func (c *Cursor) Scan() func() ([]message.Message, error) {
	t := c.topic
	t.mu.Lock()
	defer t.mu.Unlock()
	part, then := t.scanPending(nil, c.aside.clone()), t.scanPending(slices.Clone(c.front), c.ripe.clone())
	next, last, back, parked := c.next, t.released, c.requeued.clone(), c.parked.clone()
	return func() ([]message.Message, error) {
		for {
			switch batch, err := part(); {
			case err != nil || len(batch) > 0:
				return batch, err
			case then != nil:
				part, then = then, nil
			case back.hasBefore(next):
				part = t.scanPending(back.takeBefore(next), pendingSet{})
			case back.count > 0:
				behind := back.turns[0].behind
				part, next = t.scan(next, min(behind, last)), behind+1
			case next <= last:
				part, next = t.scan(next, last), last+1
			case parked.count > 0:
				part, parked = t.scanPending(nil, parked), pendingSet{}
			default:
				return nil, nil
			}
		}
	}
}

// ScanDeferred is like Scan for the n deferred messages that are due first. It reads no others.
func (c *Cursor) ScanDeferred(n int) func() ([]message.Message, error) {
	t := c.topic
	t.mu.Lock()
	aside, front, ripe, parked := c.aside.clone(), slices.Clone(c.front), c.ripe.clone(), c.parked.clone()
	unread := t.shelf.deferredIn(t.clock(), t.header, c.next, t.released+1)
	t.mu.Unlock()
	var soonest []pending
	now := c.topic.clock().Now()
	for _, some := range []iter.Seq[pending]{aside.all(), slices.Values(front), ripe.all(), parked.all(), unread} {
		for p := range some {
			if at, _ := slices.BinarySearchFunc(soonest, p, byDue); at < n && p.due > now {
				soonest = slices.Insert(soonest[:min(len(soonest), n-1)], at, p)
			}
		}
	}
	return t.scanPending(soonest, pendingSet{})
}

// scanPending is like scan for the messages of a list, and then those of a set.
func (t *Topic) scanPending(list []pending, set pendingSet) func() ([]message.Message, error) {
	return func() (batch []message.Message, err error) {
		var first uint64
		var read []message.Message
		for len(batch) < readMessages && len(list)+set.count > 0 {
			if len(list) == 0 {
				list = set.takeFirst()
			}
			p := list[0]
			if p.number-first >= uint64(len(read)) {
				if len(batch) > 0 {
					break
				}
				if first, read, err = t.read(p.number); err != nil {
					return nil, err
				}
			}
			if list = list[1:]; p.number-first < uint64(len(read)) {
				batch = append(batch, read[p.number-first])
				p.applyTo(&batch[len(batch)-1])
			}
		}
		return batch, nil
	}
}
