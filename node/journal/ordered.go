package journal

import (
	"cmp"
	"slices"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// SetOrdered sets whether the cursor delivers strictly by number, as a channel with keys needs it: messages that came back or were
// unfinished at a start go first, and no deferred one is passed over.
func (c *Cursor) SetOrdered(on bool) {
	c.topic.mu.Lock()
	defer c.topic.mu.Unlock()
	if on != c.ordered {
		c.ordered = on
		c.setReturned(c.returned)
	}
}

// sortReturned puts the messages to deliver again in order. Topic.mu is held.
func (c *Cursor) sortReturned() {
	for _, u := range c.returned {
		u.behind = 0
	}
	slices.SortFunc(c.returned, func(a, b *unfinished) int { return cmp.Compare(a.number, b.number) })
	c.late, c.unsorted = 0, false
}

// Load reads messages again that the channel has. It leaves out those that it does not have any more, and damaged ones.
func (c *Cursor) Load(ids []message.ID) (batch []message.Message, err error) {
	t := c.topic
	t.mu.Lock()
	defer t.mu.Unlock()
	var numbers []uint64
	for _, id := range ids {
		if u := c.delivered[id]; u != nil {
			numbers = append(numbers, u.number)
		}
	}
	slices.Sort(numbers)
	first, run := uint64(0), []message.Message(nil)
	for _, number := range numbers {
		if number >= first+uint64(len(run)) {
			if first, run, err = t.read(number); err != nil {
				return nil, err
			}
		}
		if number >= first && len(run) > 0 {
			batch = append(batch, run[number-first])
		}
	}
	return batch, nil
}
