package journal

import (
	"slices"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// ReadUnfinished returns the message with a sequence number, or nil unless the topic or some channel has yet to finish
// it. A replaced or cancelled message counts as finished, even while a consumer still has it. The message was
// unfinished at some moment of the call. Unlike Outstanding, the call copies no queue of a cursor.
func (t *Topic) ReadUnfinished(number uint64) (*message.Message, error) {
	t.mu.Lock()
	h, table, unfinished := t.header, t.runTable, t.isUnfinished(number)
	t.mu.Unlock()
	if !unfinished {
		return nil, nil
	}
	// The earlier header still has a message that is replaced during the read, so a busy id cannot starve its readers.
	first, batch, _, err := h.readRuns(table, readHint{number, 1}, t.load)
	if len(batch) == 0 || first != number {
		return nil, err
	}
	return new(batch[0]), nil
}

// InDoubt reports whether another node may lead the journal by now, and may have later messages.
func (j *Journal) InDoubt() bool { return j.leaseExpired() }

// isUnfinished reports whether the topic or some channel still needs a stored message. t.mu is held.
func (t *Topic) isUnfinished(number uint64) bool {
	if t.removed || number > t.last {
		return false
	}
	if number >= t.firstUnread() && t.count(number, number+1) > 0 {
		return true
	}
	for _, c := range t.cursors {
		if c.holds(number) {
			return true
		}
	}
	return false
}

// holds reports whether a message before the cursor's position is unfinished, and not revoked. Topic.mu is held.
func (c *Cursor) holds(number uint64) bool {
	for _, set := range []*pendingSet{&c.parked, &c.redeliver, &c.aside} {
		if _, found := set.get(number); found {
			return true
		}
	}
	for l := range c.lent.all() {
		if l.number == number {
			return !l.revoked
		}
	}
	return slices.ContainsFunc(c.front, func(p pending) bool { return p.number == number }) || c.requeued.has(number)
}

// has reports whether a message is in the queue.
func (q *requeued) has(number uint64) bool {
	for i := range q.turns {
		t := &q.turns[i]
		if first, last := t.numbers(); first <= number && number <= last && (t.many == nil || t.many.seek(number).number == number) {
			return true
		}
	}
	return false
}
