package journal

import (
	"strings"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// A channel with keys may set messages aside in its ordered cursor, where they take a few bytes. The cursor counts, scans and drops them like
// any others, but delivers none until it is rewound: the channel asks for them by sequence number.

// SetAside takes messages back from an ordered channel to save memory, and holds them until the channel asks for them
// by sequence number. It returns those numbers, with 0 for a message that the channel did not have from this cursor.
func (c *Cursor) SetAside(batch []message.Message) []uint64 {
	numbers, list := make([]uint64, len(batch)), make([]pending, 0, len(batch))
	c.topic.mu.Lock()
	defer c.topic.mu.Unlock()
	for i := range batch {
		p, had := c.endLoan(&batch[i])
		if had {
			numbers[i], list = p.number, append(list, p)
		}
	}
	c.aside.add(list)
	return numbers
}

// Aside counts the messages that the channel has given back with SetAside to save memory.
func (c *Cursor) Aside() int {
	c.topic.mu.Lock()
	defer c.topic.mu.Unlock()
	return c.aside.count
}

// DueAside counts the due messages among those that the channel has given back with SetAside, and
// returns the sequence numbers of the first n.
func (c *Cursor) DueAside(n int) (count int64, first []uint64) {
	c.topic.mu.Lock()
	defer c.topic.mu.Unlock()
	now := c.topic.clock().Now()
	return int64(c.aside.count) - c.aside.countAfter(now), c.aside.firstDue(n, now)
}

// ReadAside reads set-aside messages by sequence number, up to about maxBytes. A damaged or missing one has the id 0.
func (c *Cursor) ReadAside(numbers []uint64, maxBytes int) (batch []message.Message, _ error) {
	stored := picker{topic: c.topic}
	for _, number := range numbers {
		c.topic.mu.Lock()
		p, _ := c.aside.get(number)
		c.topic.mu.Unlock()
		m, _, err := stored.message(p)
		if err != nil {
			return nil, err
		}
		m.Body = strings.Clone(m.Body) // or the body would keep its whole read buffer alive
		batch = append(batch, m)
		maxBytes -= len(m.Body)
		if maxBytes <= 0 {
			break
		}
	}
	return batch, nil
}

// LendAside hands a batch from ReadAside back to the channel, which had set it aside to save memory. It returns the
// batch without damaged and duplicate messages. If any message cannot be handed over, it changes nothing and returns
// false.
func (c *Cursor) LendAside(numbers []uint64, batch []message.Message) ([]message.Message, bool) {
	c.topic.mu.Lock()
	defer c.topic.mu.Unlock()
	removals, timestampOf := make([]change, len(batch)), make(map[message.ID]int64, len(batch))
	for i, m := range batch {
		if sameID := c.lent.get(m.ID); sameID != nil {
			timestampOf[m.ID] = sameID.published
		}
		p, found := c.aside.get(numbers[i])
		other, taken := timestampOf[m.ID]
		idCollides := taken && other != m.Timestamp // a FIN or REQ names only the id, and could not tell the two apart
		if !found || c.halted.Load() || idCollides {
			return nil, false
		}
		removals[i], timestampOf[m.ID] = removal(p), m.Timestamp
	}
	r := reading{Cursor: c}
	for i, m := range batch {
		if m.ID == 0 || c.lent.get(m.ID) != nil { // it is damaged, or was stored twice
			c.recordChange(removals[i])
		} else {
			r.lend(m, loan{pending: removals[i].pending, id: m.ID, published: m.Timestamp})
		}
	}
	c.aside.update(lastOfEach(removals))
	return r.batch, true
}
