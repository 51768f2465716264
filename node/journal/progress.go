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

// progress returns a function that describes the cursor as it is now. That takes long, and needs no lock. Topic.mu is held.
func (c *Cursor) progress() func() Progress {
	next, returned, lent := c.next, c.returned(), make([]pending, 0, c.lent.count)
	for l := range c.lent.all() {
		lent = append(lent, l.pending)
	}
	return func() Progress {
		p := Progress{Next: next, Unfinished: make(map[uint64]Unfinished, len(lent)+returned.count)}
		for _, u := range lent {
			p.Unfinished[u.number] = Unfinished{u.attempts, u.due, true}
		}
		for u := range returned.all() {
			p.Unfinished[u.number] = Unfinished{u.attempts, u.dueTime(), false}
		}
		return p
	}
}
