package model

import (
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
)

// Evict says that an operator disconnects a consumer. Its node knows that first, so another consumer may get its
// messages before it has seen its connection end.
func (m *Model) Evict(c Consumer) (ended func()) {
	ch := m.topic(c.Topic).channel(c.Channel)
	ch.evicting = append(ch.evicting, c.Node)
	return func() {
		i := slices.Index(ch.evicting, c.Node)
		ch.evicting = slices.Delete(ch.evicting, i, i+1)
	}
}

// evicted reports whether an operator may be disconnecting the consumer that has a delivery.
func (msg *message) evicted(t delivery) bool {
	return t.delivered && slices.Contains(msg.topic.channel(t.holder.Channel).evicting, t.holder.Node)
}

// mayRequeue reports whether requeue-on-disconnect may have ended a delivery before its timeout.
func (m *Model) mayRequeue(msg *message, t delivery) bool {
	return msg.topic.everHadPolicy(func(p policy) bool { return p.requeues }) && !m.isStillConnected(msg, t)
}

// checkRequeued checks that requeue-on-disconnect has left nothing in flight in a channel without consumers.
func (m *Model) checkRequeued(t *topic, topic, channel string, got Counts) {
	p, sure := m.onlyPolicy(t)
	c := t.channel(channel)
	keepsLetters := t.hasMovedOut && t.everHadPolicy(func(p policy) bool { return p.deadLetter != "" }) // which count as in flight
	hasLongRequeued := sure && p.requeues && t.policy.age(m) >= m.timeout+Settle
	mayHaveConsumer := len(c.consumers) > 0 || m.within(transit, c.lastConsumerLeft)
	if !hasLongRequeued || keepsLetters || mayHaveConsumer || !m.isStable() || !m.faultFreeFor(Recovery) {
		return
	}
	invariants.Sometimes("check: requeue-on-disconnect")
	if got.InFlight > 0 {
		m.Broken("depth", "%s/%s has %d messages in flight, although its consumers are gone", topic, channel, got.InFlight)
	}
}

// noteSuspects marks the messages that the last consumer of a channel has left on their last attempt but one.
func (m *Model) noteSuspects(c Consumer) {
	t := m.topic(c.Topic)
	p, sure := m.onlyPolicy(t)
	if !sure || len(t.channel(c.Channel).consumers) > 0 {
		return
	}
	for _, msg := range t.messages {
		d := msg.debts[c.Channel]
		if d != nil && d.exact && d.state == inFlight && m.now()+transit < d.notBefore && d.attempts+1 == p.maxAttempts {
			d.delivery.abandoned = m.now()
		}
	}
}

// noteSuspectInGroup records whether a sole consumer has another message when it gets such a suspect.
func (m *Model) noteSuspectInGroup(c Consumer, msg *message, d *debt) {
	d.sendInGroup = 0
	t := msg.topic
	ch := t.channel(c.Channel)
	if !m.undisturbedSince(t, d.delivery.abandoned) || len(ch.consumers) != 1 || ephemeral(c.Channel) {
		return
	}
	for _, other := range t.messages {
		if o := other.debts[c.Channel]; o != nil && o.delivery.seen > ch.lastConsumerLeft && m.holds(other, o, o.delivery) {
			invariants.Sometimes("check: a suspect that is not alone keeps its last attempt")
			d.sendInGroup = msg.sends[c.Channel]
		}
	}
}

// keepsLastAttempt reports whether a message was last sent as a suspect that was not alone, and has had no answer.
func (m *Model) keepsLastAttempt(msg *message, channel string) bool {
	d := msg.debts[channel]
	if d == nil || d.sendInGroup != msg.sends[channel] || !d.delivery.held {
		return false
	}
	return m.undisturbedSince(msg.topic, d.delivery.seen) && m.hasKeptPolicy(msg)
}

// undisturbedSince reports whether nothing has happened since a time that makes a node forget a topic's suspects.
func (m *Model) undisturbedSince(t *topic, since time.Duration) bool {
	return since > max(m.lastDisruption, t.lastChange, m.lastOperatorCall) && m.isStable() && len(m.operatorCalls) == 0
}
