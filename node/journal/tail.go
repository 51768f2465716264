package journal

import "slices"

// A node that publishes into a journal which it has taken over limits only its own messages: those after the End that it found.

// End returns the sequence number that the next message gets.
func (t *Topic) End() uint64 {
	h, _ := t.view()
	return h.last + 1
}

// WaitingFrom counts the messages from sequence number first on that wait in the topic, because it
// has not released them to its channels.
func (t *Topic) WaitingFrom(first uint64) int64 {
	h, _ := t.view()
	return h.countFrom(max(first, h.released+1))
}

// DropFrom drops up to n of the oldest waiting messages with sequence numbers from first on, and returns how many.
func (t *Topic) DropFrom(first uint64, n int64) int64 {
	defer t.lockToPropose()()
	first = max(first, t.released+1)
	n = min(n, t.countFrom(first))
	if n <= 0 {
		return 0
	}
	t.dropSpans([]span{{first, t.after(first, uint64(n)) - 1}})
	return n
}

// WaitingFrom counts the cursor's due messages from a sequence number on. It must not be used on an ordered cursor.
func (c *Cursor) WaitingFrom(first uint64) int64 {
	t := c.topic
	t.mu.Lock()
	defer t.mu.Unlock()
	end := t.released + 1
	if c.ended || first >= end {
		return 0
	}
	unread := max(first, c.next)
	return int64(len(c.dueFrom(first))) + t.count(unread, end) - t.runTable.countDeferred(t.clock(), &t.header, unread, end)
}

// dueFrom returns the due messages from first on that the cursor has passed and will deliver. Topic.mu is held.
func (c *Cursor) dueFrom(first uint64) []pending {
	all := slices.AppendSeq(slices.Clone(c.front), c.redeliver.between(first, noNumber))
	for _, t := range c.requeued.turns {
		if t.many == nil || t.many.last >= first {
			all = t.appendTo(all)
		}
	}
	now := c.topic.clock().Now()
	return slices.DeleteFunc(all, func(p pending) bool { return p.number < first || p.due > now })
}

// DropFrom drops up to n of the oldest due messages with sequence numbers from first on, and returns how many. Earlier
// and deferred messages stay.
func (c *Cursor) DropFrom(first uint64, n int64) int64 {
	c.delivering.Lock()
	defer c.delivering.Unlock()
	if c.halted.Load() || c.WaitingFrom(first) == 0 {
		return 0
	}
	// Unread messages are dropped by advancing the cursor, so those before first are queued for delivery beforehand.
	if err := c.passOver(first, c.keepTurns); err != nil { // the next publish meets the same error
		return 0
	}
	t := c.topic
	defer t.lockToPropose()()
	if c.ended {
		return 0
	}
	var gone []change
	for _, p := range c.dueFrom(first) {
		gone = append(gone, removal(p))
	}
	dropped := min(n, int64(len(gone)))
	if dropped > 0 {
		oldestFirst := lastOfEach(gone)
		c.dropReturned(oldestFirst[:dropped])
	}
	for dropped < n && c.next <= t.released {
		end := min(t.after(c.next, uint64(n-dropped)), t.released+1)
		deferred := c.keepDeferred(end)
		dropped += t.count(c.next, end) - int64(len(deferred))
		c.next = end
	}
	c.proposeChanges()
	return dropped
}
