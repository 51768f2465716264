package journal

import (
	"math"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// SetOrdered sets whether the cursor delivers strictly by sequence number, as a channel with keys needs it: messages that came back or were
// unfinished at a start go first, and no deferred one is passed over. It rewinds a cursor that is or was ordered.
func (c *Cursor) SetOrdered(on bool) {
	c.topic.mu.Lock()
	defer c.topic.mu.Unlock()
	if on || c.ordered {
		c.rewind()
	}
	c.ordered = on
}

// rewind merges all messages that await another delivery into c.redeliver, which yields them by sequence number.
// Topic.mu is held.
func (c *Cursor) rewind() {
	c.redeliver = c.returned()
	c.front, c.requeued, c.parked, c.aside = nil, requeued{}, pendingSet{}, pendingSet{}
}

// endAside makes the messages that the channel has given back with SetAside deliverable again.
func (c *Cursor) endAside() {
	c.topic.mu.Lock()
	defer c.topic.mu.Unlock()
	if c.aside.count > 0 {
		c.rewind()
	}
}

// Load reads lent messages from the journal again. It leaves out those that are damaged or no longer lent.
func (c *Cursor) Load(ids []message.ID) (batch []message.Message, err error) {
	var list []pending
	c.topic.mu.Lock()
	for _, id := range ids {
		if l := c.lent.get(id); l != nil {
			list = append(list, pending{number: l.number})
		}
	}
	c.topic.mu.Unlock()
	var set pendingSet
	set.add(list)
	p := picker{topic: c.topic, deliveryOrder: &deliveryOrder{redeliver: set}}
	batch, _, err = p.next(len(list), math.MaxInt)
	return batch, err
}
