package model

import (
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
)

// expiredUnread handles an expiry without a name. It excuses the messages that are old enough, so a younger one that
// has gone counts as lost.
func (m *Model) expiredUnread(node int, t *topic, channel string) {
	for _, msg := range t.messages {
		mayBeThere := msg.mayBeOn(node) || t.mayChangeNodes()
		if mayBeThere && m.anyPolicy(t, func(p policy) bool { return m.allows(p, node, msg, channel, invariants.Expired) }) {
			retained := msg.retained // message-ttl leaves the history alone
			m.dropByPolicy(node, msg, channel, invariants.Expired)
			msg.retained = retained
		}
	}
}

// checkExpired checks that a channel without consumers, and its topic, hold nothing once all messages have expired.
func (m *Model) checkExpired(t *topic, topic, channel string, got Counts) {
	p, sure := m.onlyPolicy(t)
	lag := p.ttl/10 + Settle
	if !sure || p.ttl == 0 || !m.isStable() || t.policy.age(m) < lag || m.within(lag, t.lastChange) || len(t.movedIn) > 0 {
		return
	}
	mayBeThere := func(msg *message) bool {
		mayBeYoung := !msg.answered || msg.mayHaveLeftTopic || m.now()-msg.ended < p.ttl+2*m.skew+lag
		mayBeInFlight := m.within(m.timeout+lag, t.channel(channel).lastConsumerLeft)
		mayBeRequeuedInKey := p.key != "" && !m.unsent(msg, channel) && got.Deferred > 0
		return mayBeYoung || mayBeInFlight || mayBeRequeuedInKey
	}
	if len(t.messages) == 0 || slices.ContainsFunc(t.messages, mayBeThere) {
		return
	}
	invariants.Sometimes("check: expired messages go without a consumer")
	if got.Waiting+got.Deferred+got.InTopic > 0 {
		m.Broken("depth", "%s/%s shows %+v, although all its messages have expired", topic, channel, got)
	}
}

// deletesUnused judges a node's decision to delete a channel for channel-idle-delete, and then treats it as any delete.
func (m *Model) deletesUnused(node int, topic, channel string) {
	invariants.Sometimes("check: the reason of an idle channel's delete")
	t := m.topic(topic)
	c := t.channel(channel)
	switch {
	case !m.anyPolicy(t, func(p policy) bool { return p.channelIdle > 0 && !c.isServed(m, p.channelIdle) }):
		m.Broken("dropped", "node %d deletes %s/%s, which was not idle for as long as a policy says", node, topic, channel)
	case m.surePause(t, &t.name) != nil || m.surePause(t, &c.name) != nil:
		m.Broken("dropped", "node %d deletes %s/%s, which is paused", node, topic, channel)
	}
	for other, up := range m.up {
		if !up && m.faultFreeFor(Settle) {
			m.Broken("dropped", "node %d deletes %s/%s while node %d is down", node, topic, channel, other)
		}
	}
	m.Delete(node, topic, channel)(Unknown)
}

// isServed reports whether a channel has surely had a consumer within some time. Around a fault, a client may take
// itself for connected when no node does.
func (c *channel) isServed(m *Model, within time.Duration) bool {
	connected := len(c.consumers) > 0 && !m.within(transit, c.used)
	return m.faultFreeFor(within) && (connected || m.within(within-transit, c.lastConsumerLeft))
}
