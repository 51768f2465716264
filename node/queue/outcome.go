package queue

import (
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/seeded"
)

// Every delivery ends in endDelivery, which tells whoever stores the message and applies the policy. So a rule for messages that come back
// is written once, for consumers, timeouts, relays and users' actions alike.

// longDelay is the delay beyond which a durable message waits in its store. If it holds a key, only its body does.
const longDelay = time.Minute

// endDelivery ends the delivery of a message that is not in flight, or no longer. It reports whether the caller must append the message to
// the queue again, by unlockWith. c.mu is held.
func (c *Channel) endDelivery(m *message.Message, outcome Outcome, delay time.Duration) (back bool) {
	if c.answerSource(m, outcome, delay) {
		return false
	}
	if seeded.Sometimes(seeded.DropTimedOut, 1) && outcome == TimedOut {
		outcome = Finished
	}
	if outcome == Finished {
		c.tell(m, Finished)
		return false
	}
	wall, now := c.clock()
	if outcome == Returned {
		m.Attempts--
	} else if c.policy != nil && c.applyPolicy(m, wall, outcome) {
		return false
	}
	if m.Due = 0; delay > 0 {
		m.Due = wall + int64(delay)
	}
	due := now + int64(delay)
	if delay > 0 && c.lanes != nil {
		m.Due = message.DelayUntil(m.Due)
		due = m.Due - c.clockDiff
	}
	if delay > longDelay && m.Durable() && c.lanes == nil {
		c.tell(m, Requeued)
		return false
	}
	if seeded.Sometimes(seeded.ChangeID, 1) {
		m.ID++
	}
	c.tell(m, Kept)
	if delay > 0 {
		m.Due = due
		c.pushDeferred(*m, now)
		c.arm(now, c.deferred.earliest())
	}
	return delay == 0
}

// endFlight ends the delivery of the message in a slot, and appends it to back if it must be queued again. c.mu is held.
func (c *Channel) endFlight(slot uint32, outcome Outcome, delay time.Duration, back []message.Message) []message.Message {
	m := c.inFlight.slots[slot].message
	c.inFlight.remove(slot)
	if c.endDelivery(&m, outcome, delay) {
		back = append(back, m)
	}
	return back
}

// timeOut is endFlight for a message that its consumer has not answered in time.
func (c *Channel) timeOut(slot uint32, back []message.Message) []message.Message {
	m := &c.inFlight.slots[slot].message
	c.counts.timeouts += uint64(own(m))
	return c.endFlight(slot, TimedOut, c.retryDelay(m, 0), back)
}

// supersede ends the earlier delivery of a message that has come again, if its source has moved on, and reports whether id is free. A relayed
// copy must not wait for that delivery: its node has counted an attempt, and would count another for each try. c.mu is held.
func (c *Channel) supersede(id message.ID, m *message.Message) bool {
	first, slot := c.inFlight.get(id)
	if first == nil {
		return true
	}
	holder, origin := first.consumer, first.message.Origin
	switch {
	case origin == message.FromRelay && (m.Origin == message.FromRelay || holder.closed):
		c.endFlight(slot, Superseded, 0, nil)
	case m.Origin == message.FromRelay && holder != c.dead && slices.Contains(c.inDoubt(), origin): // from the journal's next leader
		c.tell(&first.message, Returned)
		c.inFlight.remove(slot)
	default:
		return false
	}
	holder.roomChanged()
	return true
}

// own returns 1 for a message of this node and 0 for a relayed one, which only its owner counts.
func own(m *message.Message) int {
	if m.Origin == message.FromRelay {
		return 0
	}
	return 1
}

// endFlights is like endFlight, for those of some messages that are in flight to any consumer.
func (c *Channel) endFlights(ids []message.ID, outcome Outcome) (back []message.Message) {
	for _, id := range ids {
		if f, slot := c.inFlight.get(id); f != nil {
			consumer := f.consumer
			back = c.endFlight(slot, outcome, 0, back)
			consumer.roomChanged()
		}
	}
	return back
}
