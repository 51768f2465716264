package queue

import (
	"slices"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// A channel with keys must reach its new journal in order. So before each batch it returns all that it has read ahead to its stores, which
// hand it out again in the order of publishing.
//
// A message in flight is the oldest of its key, and so cannot wait until it comes back. It is copied first, and stays with its consumer.
// When the channel reads the copy, that takes the original's place.

// raisedFlight is a message that was copied while it was in flight.
type raisedFlight struct {
	origin   message.Origin // of the original
	attempts uint16
	due      int64
	finished bool
}

// isRaised reports whether a message is such an original. A nil lanes has none.
func (ls *lanes) isRaised(m *message.Message) bool {
	return ls != nil && ls.raised[identityOf(m)] != nil && ls.raised[identityOf(m)].origin == m.Origin
}

// prepareKeysToRaise empties the lanes and copies the less safe messages in flight. The channel is frozen.
func (c *Channel) prepareKeysToRaise(want policy.Safety) error {
	for _, b := range c.backlogs(everything) {
		b.awaitDelivery()
	}
	ls, flights := c.recallLanes(want)
	for len(flights) > 0 {
		batch := message.Front(flights, MoveMessages, MoveBytes)
		if err := c.storeSafer(batch); err != nil {
			c.mu.Lock()
			for _, m := range flights {
				delete(ls.raised, identityOf(&m))
			}
			c.mu.Unlock()
			return err
		}
		flights = flights[len(batch):]
	}
	return nil
}

// recallLanes returns all waiting messages to their stores. It marks the less safe ones in flight as raised, and returns them.
func (c *Channel) recallLanes(want policy.Safety) (ls *lanes, flights []message.Message) {
	c.mu.Lock()
	defer c.unlockAndDispatch()
	if c.lanes == nil {
		return nil, nil
	}
	c.dropRaised()
	c.tellAll(c.take(selection{states: notInFlight, spares: onlyInMemory}), Returned)
	flights = c.list(selection{states: isInFlight, from: below(want), wants: (*message.Message).Durable, spares: c.lanes.isRaised})
	for _, m := range flights {
		c.lanes.raised[identityOf(&m)] = &raisedFlight{origin: m.Origin, attempts: m.Attempts, due: m.Due}
	}
	return c.lanes, flights
}

// dropRaised removes the originals that have come back. Their copies get their attempts and delays. q.mu is held.
func (q *contents) dropRaised() {
	for _, m := range q.take(selection{states: notInFlight, wants: q.lanes.isRaised}) {
		q.tell(&m, Finished)
		q.lanes.raised[identityOf(&m)] = &raisedFlight{attempts: m.Attempts, due: m.Due}
	}
}

// ForgetRaised ends the wait for the copies of some messages, because a replay has dropped those.
func (c *Channel) ForgetRaised(batch []message.Message) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.lanes == nil {
		return
	}
	for i := range batch {
		delete(c.lanes.raised, identityOf(&batch[i]))
	}
}

// replaceRaised lets a message that was just read take the place of its original, if it is such a copy. It reports whether the message is
// then in flight or finished, and so must not enter its lane. q.mu is held.
func (q *contents) replaceRaised(m *message.Message) (done bool) {
	ls := q.lanes
	r := ls.raised[identityOf(m)]
	if r == nil || r.origin == m.Origin || !q.storeOf(m.Origin).Standing().Beside {
		return false
	}
	defer delete(ls.raised, identityOf(m))
	if r.finished {
		q.tell(m, Finished)
		return true
	}
	if f, _ := q.inFlight.get(q.inFlight.idFor(m)); f != nil && f.message.Origin == r.origin {
		q.tell(&f.message, Finished)
		f.message.Origin = m.Origin
		ls.placeInFlight(&f.message)
		q.tell(&f.message, Kept)
		return true
	}
	if r.origin != message.FromTopic { // the original still waits
		q.dropRaised()
		r = ls.raised[identityOf(m)]
	}
	m.Attempts, m.Due = r.attempts, r.due
	q.tell(m, Kept)
	return false
}

// hasLessSafeOfItsOwn reports whether less safe messages wait in a store of this channel alone. It would read those before the ones that
// have been moved, which are older.
func (q *contents) hasLessSafeOfItsOwn(want policy.Safety) bool {
	lessSafe := q.backlogs(selection{states: anyState, from: below(want)})
	return slices.ContainsFunc(lessSafe, func(b backlog) bool { return b.Standing().Beside && b.count(anyState) > 0 })
}
