package model

import (
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/node/invariants"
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
func (msg *message) evicted(t turn) bool {
	return t.delivered && slices.Contains(msg.topic.channel(t.holder.Channel).evicting, t.holder.Node)
}

// mayRequeue reports whether requeue-on-disconnect may have ended a delivery before its timeout.
func (m *Model) mayRequeue(msg *message, t turn) bool {
	return msg.topic.ever(func(p policy) bool { return p.requeues }) && !m.inTouch(msg, t)
}

// checkRequeued checks that requeue-on-disconnect has left nothing in flight in a channel without consumers.
func (m *Model) checkRequeued(t *topic, topic, channel string, got Counts) {
	p, sure := m.onlyPolicy(t)
	c := t.channel(channel)
	keepsLetters := t.ever(func(p policy) bool { return p.deadLetter != "" }) // which count as in flight
	if !sure || !p.requeues || keepsLetters || len(c.consumers) > 0 || m.within(transit, c.served) || !m.calm() ||
		!m.steadyFor(Recovery) || t.policy.age(m) < m.timeout+Settle {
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
			d.turn.abandoned = m.now()
		}
	}
}

// checkAlone checks that a sole consumer has no other message when it gets such a one.
func (m *Model) checkAlone(c Consumer, msg *message, d *debt) {
	t := msg.topic
	ch := t.channel(c.Channel)
	if d.turn.abandoned <= max(m.troubled, t.shaken, m.operated) || !m.calm() || len(ch.consumers) != 1 || ephemeral(c.Channel) {
		return
	}
	if m.isolationIsSlow(t, c.Channel) {
		return
	}
	invariants.Sometimes("check: the last attempt after a crash is made alone")
	for _, other := range t.messages {
		if o := other.debts[c.Channel]; o != nil && o.turn.seen > ch.served && m.holds(other, o, o.turn) {
			m.Broken("flight", "%s/%s delivered %s for the last time to a consumer that has %s", c.Topic, c.Channel, msg, other)
		}
	}
}

// isolationIsSlow notes that a channel's sole consumer gets a suspect. It reports whether that consumer has taken a tenth of a second or
// more between two of them. The node then tries whether it answers in batches, and no longer promises to deliver each alone.
func (m *Model) isolationIsSlow(t *topic, channel string) bool {
	ch := t.channel(channel)
	if ch.lastTrial > ch.served && m.now()-ch.lastTrial >= 100*time.Millisecond {
		ch.slowTrial = m.now()
	}
	ch.lastTrial = m.now()
	return ch.slowTrial > ch.served
}
