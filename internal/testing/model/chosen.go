package model

import "slices"

// The functions of this file are like those of operate.go, for calls that choose messages by id. They
// take the bodies of those messages, and leave all promises for the others in force.

func (m *Model) messagesOf(bodies []string) (all []*message) {
	for _, body := range bodies {
		if msg := m.messages[body]; msg != nil {
			all = append(all, msg)
		}
	}
	return all
}

// publishedTo is like messagesOf without the messages that have come from other topics.
func (m *Model) publishedTo(t *topic, bodies []string) []*message {
	return slices.DeleteFunc(m.messagesOf(bodies), func(msg *message) bool { return msg.topic != t })
}

// DropChosen drops messages on every node, whether they wait, are deferred or are in flight.
func (m *Model) DropChosen(topic, channel string, bodies []string) func(Outcome) {
	t := m.topic(topic)
	confirm := m.expectGone(t, channel, m.publishedTo(t, bodies))
	end := m.during(func() {
		m.takeBack(topic, channel, m.messagesOf(bodies))
		for _, msg := range m.messagesOf(bodies) {
			if msg.topic == t {
				m.remove(msg, event{kind: droppedByID, channel: channel})
			} else {
				m.noteRemoval(t, channel)
				m.forgive(msg, event{kind: removedElsewhere, movedTo: t})
			}
		}
	})
	return func(o Outcome) {
		end(o)
		confirm(o)
	}
}

// MoveChosen moves messages to another topic. If that is full, they are still owed where they were.
func (m *Model) MoveChosen(topic, channel, to string, bodies []string) func(Outcome) {
	return m.during(func() {
		m.takeBack(topic, channel, m.messagesOf(bodies))
		m.move(m.publishedTo(m.topic(topic), bodies), channel, m.topic(to))
	})
}

// Release ends the delays and deliveries of messages. That excuses none.
func (m *Model) Release(topic, channel string, bodies []string) func(Outcome) {
	return m.during(func() {
		m.takeBack(topic, channel, m.messagesOf(bodies))
		for _, msg := range m.publishedTo(m.topic(topic), bodies) {
			msg.mayBeReleased = true
			if d := msg.debts[channel]; d != nil {
				d.exact = false
			}
		}
	})
}

// hasNotFailed reports whether only an operator can have ended the last attempt of a message: its
// consumer is connected, has not answered, and has time left. max-attempts must not drop it then.
func (m *Model) hasNotFailed(msg *message, channel string) bool {
	d := msg.debts[channel]
	if d == nil || d.rejected || d.deliveries != msg.sends[channel] {
		return false
	}
	t := d.delivery
	mayMeetOldAnswer := d.deliveries > 1 && m.within(transit, t.seen) // an answer names only the message
	isUnanswered := t.held && !t.late && !mayMeetOldAnswer && m.now() < t.sent+m.timeout
	isUndisturbed := m.isStable() && max(m.lastDisruption, msg.topic.lastChange) < t.sent && m.isStoredOnce(msg)
	return isUnanswered && isUndisturbed && m.isStillConnected(msg, t)
}
