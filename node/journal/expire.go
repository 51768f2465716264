package journal

import "math"

// Unfinished messages expire in the order of their sequence numbers, wherever they wait. Each run knows its times, so only the run with the
// first fresh message is read.

// DropExpired finishes the expired messages that wait in the cursor, deferred ones too, and returns how many. One call
// drops at most passStep of the messages that were read and then returned to the cursor, so more may be left.
func (c *Cursor) DropExpired(expired func(timestamp int64) bool) (dropped int64) {
	c.delivering.Lock()
	defer c.delivering.Unlock()
	t := c.topic
	t.mu.Lock()
	from, returned := c.next, c.returned()
	t.mu.Unlock()
	if oldest := returned.firstDue(1, math.MaxInt64); len(oldest) > 0 {
		from = min(from, oldest[0])
	}
	end := t.firstFresh(from, noNumber, expired)
	if end == from || c.halted.Load() || c.InDoubt() {
		return 0
	}

	defer t.lockToPropose()()
	if c.ended || c.next < from { // a replay has moved it
		return 0
	}
	var gone []change
	returned, now := c.returned(), t.clock().Now()
	for p := range returned.between(from, end) {
		holdsItsKey := c.ordered && p.attempts > 0 && p.due > now // a consumer may still have it
		if !holdsItsKey {
			gone = append(gone, removal(p))
		}
		if len(gone) == passStep {
			break
		}
	}
	end = max(c.next, min(end, t.released+1)) // neither move back, nor pass messages that still wait in the topic
	dropped = int64(len(gone)) + t.count(c.next, end)
	if dropped > 0 {
		c.dropReturned(gone)
		c.next = end
		c.proposeChanges()
	}
	return dropped
}

// DropExpired finishes the expired messages that wait in the topic, and returns how many; none wait in an open topic.
// It releases them to the channels and moves every cursor past them, so they are retained like any finished message.
func (t *Topic) DropExpired(expired func(timestamp int64) bool) (dropped int64) {
	end := t.firstFresh(t.Released()+1, noNumber, expired)
	defer t.lockToPropose()()
	hasOlder := t.count(t.firstUnread(), t.released+1) > 0 // a channel has older unread messages, which its cursor must drop first
	if t.open || end <= t.released+1 || hasOlder {
		return 0
	}
	dropped = t.count(t.released+1, end)
	t.releaseThrough(end - 1)
	for _, c := range t.cursors {
		c.next = t.released + 1
		c.proposeChanges()
	}
	return dropped
}

// firstFresh returns the number of the first message, from a sequence number on, that has not expired or cannot be read.
// It looks at no run beyond end.
func (t *Topic) firstFresh(number, end uint64, expired func(timestamp int64) bool) uint64 {
	_, table := t.view()
	clocks := t.clock().State()
	for r := table.find(number); r != nil && number < end && expired(r.oldest); r = table.find(number) {
		if r.newest != 0 && expired(r.newest) && clocks.ReachedByAll(r.newest) { // 0 is an unknown time
			number = r.end
			continue
		}
		first, batch, _ := t.readSome(number, readMessages) // a delivery meets the same error, and logs it
		if len(batch) == 0 {
			break
		}
		for i := range batch {
			if !expired(batch[i].Timestamp) {
				return first + uint64(i)
			}
		}
		number = first + uint64(len(batch))
	}
	return number
}
