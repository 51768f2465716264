package model

import "slices"

// HeldUp checks that a message which is not due holds up only its own key, and only if that is strictly ordered. The caller says that the
// channel's consumers have had room and time for all other messages.
func (m *Model) HeldUp(topic, channel string) {
	m.advance()
	t := m.topic(topic)
	ch := t.channel(channel)
	isOpen := func(msg *message) bool {
		p, _ := m.channelPolicyFor(ch, msg)
		return msg.debts[channel] != nil && msg.debts[channel].state != finished && !p.leavesOut(msg)
	}
	isDelayed := func(msg *message) bool {
		return isOpen(msg) && m.now() < max(msg.ended+msg.delay, msg.debts[channel].notBefore)+Settle
	}
	for _, msg := range t.messages {
		if !msg.owes(channel) || !msg.acknowledged || msg.mayBeRemoved() || !isOpen(msg) || isDelayed(msg) || msg.era == nil {
			continue
		}
		holds := func(other *message) bool { return isDelayed(other) && !msg.precedes(other) }
		if msg.era.key == "" || m.keyInFlight(ch, msg) > 1 || !slices.ContainsFunc(msg.era.lanes[msg.key], holds) {
			m.Broken("progress", "%s/%s holds %s back, although it is due and need not wait for its key", topic, channel, msg)
			return
		}
	}
}
