package queue

import (
	"container/heap"
	"slices"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// Releaser is a Store that can end the delays of its messages where they are.
type Releaser interface {
	// Release makes up to n wanted messages due, and returns how many. Nothing may be delivered meanwhile.
	Release(wants func(*message.Message) bool, n int) (int, error)
}

// Release makes the messages with some ids wait for a consumer, if they are deferred or in flight, and returns how many. They keep their
// ids, their attempts and their turn within a key.
func (c *Channel) Release(ids []message.ID) (n int, err error) {
	if len(ids) == 0 {
		return 0, nil
	}
	named := idSet(ids)
	sel := selection{states: isDeferred, wants: func(m *message.Message) bool { return named[m.ID] }}
	err = c.WhileFrozen(func() error {
		c.trims.shut()
		defer c.trims.open(c.trimToPolicy)
		backlogs := c.backlogs(sel)
		for _, b := range backlogs {
			b.awaitDelivery()
		}
		n = c.Reclaim(Reclaim{IDs: ids}) // first, because a consumer may requeue one with a delay meanwhile
		n += c.releaseLoaded(sel.wants)
		c.expire()
		for _, b := range backlogs {
			if n >= len(named) || b.count(isDeferred) == 0 {
				continue
			}
			more, err := c.releaseStored(b, c.inBacklogs(sel), len(named)-n)
			n += more
			if err != nil {
				return err
			}
		}
		return nil
	})
	return n, err
}

func (c *Channel) releaseLoaded(wants filter) (n int) {
	c.mu.Lock()
	defer c.unlockAndDispatch()
	wall, now := c.clock()
	for i := range c.deferred.heap {
		if m := &c.deferred.heap[i]; wants(m) {
			c.tellReleased(*m)
			m.Due = now
			n++
		}
	}
	heap.Init(&c.deferred.heap)
	if c.lanes == nil {
		return n
	}
	for _, l := range c.lanes.byKey {
		for i := range l.parked {
			if m := &l.parked[i]; m.Due > wall && wants(m) {
				c.tellReleased(*m)
				c.lanes.notDue.remove(m.Due)
				m.Due = 0
				n++
			}
		}
	}
	return n
}

// tellReleased stores the end of a delay. The time is not 0, which the next leader would take for a message in flight. c.mu is held.
func (c *Channel) tellReleased(m message.Message) {
	m.Due = message.DelayUntil(1)
	c.tell(&m, Kept)
}

// releaseStored moves the messages of a disk queue to memory, as a delivery does.
func (c *Channel) releaseStored(b backlog, wants filter, most int) (int, error) {
	if r, releases := b.Backlog.(Releaser); releases {
		return r.Release(wants, most)
	}
	m := move{selection: selection{limit: most}, send: func(batch []message.Message) error {
		batch = slices.Clone(batch)
		for i := range batch {
			batch[i].Due = 0
		}
		c.mu.Lock()
		defer c.unlockAndDispatch()
		if c.exiting {
			return ErrExiting
		}
		c.load(batch, b.origin)
		return nil
	}}
	err := m.drain(b, wants)
	return m.done, err
}
