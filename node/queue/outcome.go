package queue

import (
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue/internal/keyed"
	"github.com/nsqmesh/nsqmesh/node/seeded"
)

// Every delivery ends in endDelivery, which tells whoever stores the message and applies the policy. So a rule for messages that come back
// is written once, for consumers, timeouts, relays and users' actions alike.

// endDelivery applies the outcome and the policy to a message that has left the in-flight table, and answers its source. It
// reports whether the caller must pass the message to requeueAndUnlock. why is nil unless the delivery has failed
// or was postponed. c.mu is held.
func (c *Channel) endDelivery(m *message.Message, outcome Outcome, delay time.Duration, why *Failure) (requeue bool) {
	q := &c.contents
	if why != nil {
		c.intake.retried(int64(delay))
		c.explainToRelay(m, *why)
	}
	if c.answerRelay(m, outcome.WithoutVerdict(), delay) {
		return false
	}
	if seeded.Sometimes(seeded.DropTimedOut, 1) && outcome == TimedOut {
		outcome = Finished
	}
	if outcome == Finished {
		q.answerJournal(m, Finished)
		return false
	}
	wall, now := q.clock()
	switch {
	case c.mayHaveRevoked() && c.dropIfRevoked(m, Finished):
		return false
	case outcome == Returned:
		m.Attempts--
		q.order.Undelivered(m.ID, m.Origin)
		q.quarantine.returned(m.ID)
	case outcome == Postponed:
		m.Attempts--
	case outcome == Rejected:
		c.giveUp(m, why)
		return false
	case c.policy != nil && c.applyPolicy(m, wall, why):
		return false
	}
	m.Due = 0
	if delay > 0 {
		m.Due = now + q.clockDiff + int64(delay)
	}
	if delay > 0 && q.hasKeys() {
		m.Due = message.DelayUntil(m.Due) // marks it as deferred, or a new leader would take it to be in flight
	}
	if delay > c.longestLoadedDelay() && m.Durable() && !q.hasKeys() { // it waits in its journal, not in memory
		q.answerJournal(m, Requeued)
		return false
	}
	if seeded.Sometimes(seeded.ChangeID, 1) {
		m.ID++
	}
	q.answerJournal(m, Kept)
	if why != nil {
		q.detach(m)
	}
	if delay == 0 || (q.mustUnload(int64(delay)) && !m.Durable()) {
		return true
	}
	q.pushDeferred(*m, now)
	return false
}

// longestLoadedDelay returns the delay beyond which a durable message waits in its journal. That finds a message to revoke
// much faster than the channel does.
func (c *Channel) longestLoadedDelay() time.Duration {
	if replaces(c.policy) {
		return time.Duration(shortDelay)
	}
	return keyed.LongDelay
}

// endFlight ends the delivery of the message in a slot, and appends it to requeue if it must be queued again. c.mu is held.
func (c *Channel) endFlight(slot uint32, outcome Outcome, delay time.Duration, requeue []message.Message) []message.Message {
	f := c.contents.inFlight.at(slot)
	m, why := f.message, (*Failure)(nil)
	if outcome.WithoutVerdict() == Requeued || outcome == TimedOut || outcome == Abandoned {
		why = new(c.contents.inFlight.failure(f, outcome))
	}
	c.contents.inFlight.remove(slot)
	if c.endDelivery(&m, outcome, delay, why) {
		requeue = append(requeue, m)
	}
	return requeue
}

// requeueFlight is endFlight for a REQ, with or without a verdict, that asked for a delay some time ago.
func (c *Channel) requeueFlight(slot uint32, outcome Outcome, asked, ago time.Duration,
	requeue []message.Message,
) []message.Message {
	m := &c.contents.inFlight.at(slot).message
	if outcome == Postponed {
		c.counts.postponed += uint64(countIfOwn(m))
		return c.endFlight(slot, outcome, max(c.allowedDelay(m, asked)-ago, 0), requeue)
	}
	c.counts.requeues += uint64(countIfOwn(m))
	return c.fail(slot, outcome, max(c.retryDelay(m, asked)-ago, 0), requeue)
}

// timeOut is endFlight for a message that its consumer has not answered in time.
func (c *Channel) timeOut(slot uint32, requeue []message.Message) []message.Message {
	f := c.contents.inFlight.at(slot)
	c.counts.timeouts += uint64(countIfOwn(&f.message))
	c.contents.quarantine.timedOut(f)
	if !f.abandoned { // otherwise it says nothing about the other consumers of that node
		c.dealer.TimedOut(&f.consumer.taker, time.Duration(f.delivered), time.Duration(c.contents.monotonic()))
	}
	c.explainTimeout(f)
	return c.fail(slot, TimedOut, c.retryDelay(&f.message, 0), requeue)
}

// supersede ends the earlier delivery of a message that a relay has brought again, and reports whether id is free now.
// Otherwise the new copy would be requeued to the relaying node, which counts an attempt each time. c.mu is held.
func (c *Channel) supersede(id message.ID, m *message.Message) bool {
	q := &c.contents
	first, slot := q.inFlight.get(id)
	if first == nil {
		return true
	}
	holder, origin := first.consumer, first.message.Origin
	switch {
	case origin == message.FromRelay && m.Origin == message.FromRelay:
		c.endFlight(slot, Superseded, 0, nil)
	case m.Origin == message.FromRelay && !holder.forDeadLetters && slices.Contains(q.originsWithoutLease(), origin):
		// The first copy is from a journal that this node may no longer lead, and the new one from its next leader.
		q.answerJournal(&first.message, Returned)
		q.inFlight.remove(slot)
	default:
		return false
	}
	holder.capacityChanged()
	return true
}

// countIfOwn returns 1 for a message of this node and 0 for a relayed one, which only its owner counts.
func countIfOwn(m *message.Message) int {
	if m.Origin == message.FromRelay {
		return 0
	}
	return 1
}

// ending ends the flight of the ith message of an answer, and appends the message to requeue if it must be queued again.
type ending func(i int, f *flight, slot uint32, requeue []message.Message) []message.Message

// answer locks the channel, and calls end for each id that is in flight to this consumer, and failed for each other id.
func (s *Subscription) answer(ids []message.ID, failed func(i int, err error), end ending) {
	c := s.channel
	var requeue []message.Message
	c.mu.Lock()
	for i, id := range ids {
		switch f, slot, err := s.delivery(id); {
		case err != nil:
			failed(i, err)
		case c.exiting:
			failed(i, ErrExiting)
		default:
			requeue = end(i, f, slot, requeue)
		}
	}
	s.capacityChanged()
	c.contents.requeueAndUnlock(requeue)
}

// ignoreLate ignores an answer to a message that is no longer in flight, as after its timeout.
func ignoreLate(int, error) {}
