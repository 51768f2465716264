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
	stores := c.byRank()
	for _, s := range stores {
		if _, lends := s.Store.(Lender); lends {
			_, _ = s.Take(0) // reads nothing, but waits for a batch that is on its way to the lanes
		}
	}
	ls, flights := c.recallLanes(below(want, stores))
	for len(flights) > 0 {
		batch := message.Front(flights, MoveMessages, MoveBytes)
		stored, err := c.storeSafer(batch)
		if !stored {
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

// recallLanes returns all waiting messages to their stores. It marks those of some stores that are in flight as raised, and returns them.
func (c *Channel) recallLanes(lessSafe []store) (ls *lanes, flights []message.Message) {
	c.mu.Lock()
	defer c.unlockAndDispatch()
	if c.lanes == nil {
		return nil, nil
	}
	c.dropRaised()
	c.tellAll(c.takeWaiting((*message.Message).Durable), Returned)
	for i := range c.inFlight.slots {
		f := &c.inFlight.slots[i]
		m := &f.message
		if f.consumer != nil && m.Durable() && !c.lanes.isRaised(m) && slices.ContainsFunc(lessSafe, func(s store) bool { return s.origin == m.Origin }) {
			c.lanes.raised[identityOf(m)] = &raisedFlight{origin: m.Origin, attempts: m.Attempts, due: m.Due}
			flights = append(flights, *m)
		}
	}
	return c.lanes, flights
}

// dropRaised removes the originals that have come back. Their copies get their attempts and delays. c.mu is held.
func (c *Channel) dropRaised() {
	for _, m := range c.takeWaiting(c.lanes.isRaised) {
		c.tell(&m, Finished)
		c.lanes.raised[identityOf(&m)] = &raisedFlight{attempts: m.Attempts, due: m.Due}
	}
}

// replaceRaised lets a message that was just read take the place of its original, if it is such a copy. It reports whether the message is
// then in flight or finished, and so must not enter its lane. c.mu is held.
func (c *Channel) replaceRaised(m *message.Message) (done bool) {
	ls := c.lanes
	r := ls.raised[identityOf(m)]
	if r == nil || r.origin == m.Origin || !c.storeOf(m.Origin).Standing().Beside {
		return false
	}
	defer delete(ls.raised, identityOf(m))
	if r.finished {
		c.tell(m, Finished)
		return true
	}
	if f, _ := c.inFlight.get(c.inFlight.idFor(m)); f != nil && f.message.Origin == r.origin {
		c.tell(&f.message, Finished)
		f.message.Origin = m.Origin
		ls.placeInFlight(&f.message)
		c.tell(&f.message, Kept)
		return true
	}
	if r.origin != message.FromTopic { // the original still waits
		c.dropRaised()
		r = ls.raised[identityOf(m)]
	}
	m.Attempts, m.Due = r.attempts, r.due
	c.tell(m, Kept)
	return false
}

// hasLessSafeOfItsOwn reports whether less safe messages wait in a store of this channel alone. It would read those before the ones that
// have been moved, which are older.
func (c *Channel) hasLessSafeOfItsOwn(want policy.Safety) bool {
	return slices.ContainsFunc(below(want, c.byRank()), func(s store) bool {
		n := s.Count()
		return s.Standing().Beside && n.Waiting+n.Deferred > 0
	})
}
