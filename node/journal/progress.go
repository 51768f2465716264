package journal

// Progress says which of a topic's messages a cursor has not finished.
type Progress struct {
	Next       uint64                // number of the first message that it has never delivered
	Unfinished map[uint64]Unfinished // the earlier ones, by number
}

// Unfinished is the state of a message that a cursor has delivered.
type Unfinished struct {
	Attempts uint16
	Due      int64
	Lent     bool // the channel has it; otherwise it waits to be delivered again
}

// Progress returns a copy of the cursor's state.
func (c *Cursor) Progress() Progress {
	c.topic.mu.Lock()
	defer c.topic.mu.Unlock()
	return c.progress()
}

// progress is Progress for a caller that holds Topic.mu.
func (c *Cursor) progress() Progress {
	returned := c.returned()
	p := Progress{Next: c.next, Unfinished: make(map[uint64]Unfinished, len(c.lent)+returned.count)}
	for _, l := range c.lent {
		p.Unfinished[l.number] = Unfinished{l.attempts, l.due, true}
	}
	for u := range returned.all() {
		p.Unfinished[u.number] = Unfinished{u.attempts, u.due, false}
	}
	return p
}
