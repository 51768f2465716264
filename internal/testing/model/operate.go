package model

import (
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
)

// The functions of this file say that an operator's calls begin, and return the function to call with their outcome. Where one takes a
// channel, an empty one means the topic.

// during applies an effect that may come at any time between the beginning and the end of a call. The effect
// precedes whatever the model is told next, unless that is the call's refusal.
func (m *Model) during(effect func()) func(Outcome) {
	end := m.unlessRefused(effect)
	m.pendingEffect = &effect
	return func(o Outcome) {
		if o == Refused && m.pendingEffect == &effect {
			m.pendingEffect = nil
			end(Refused)
			return
		}
		end(Unknown)
	}
}

// unlessRefused is like during for a call that never excuses anything if it is refused. Until its end, only a check that needs the effect applies it.
func (m *Model) unlessRefused(effect func()) func(Outcome) {
	m.advance()
	m.operatorCalls = append(m.operatorCalls, &effect)
	return func(o Outcome) {
		m.advance()
		if o != Refused {
			effect()
		}
		m.operatorCalls, m.lastOperatorCall = slices.DeleteFunc(m.operatorCalls, func(e *func()) bool { return e == &effect }), m.now()
	}
}

// outOfOperatorsReach reports whether a debt is still in its channel, whatever the calls under way have done by now. They may have reached
// a message that was published after they began.
func (m *Model) outOfOperatorsReach(msg *message, d *debt) bool {
	m.applyCallsUnderWay()
	return d.isOwed() && !msg.mayHaveLeftTopic
}

// applyCallsUnderWay applies the effects of the operators' calls that have not ended yet.
func (m *Model) applyCallsUnderWay() {
	for _, effect := range m.operatorCalls {
		(*effect)()
	}
}

// Drop drops waiting messages. In a channel, those that are deferred or in flight stay.
func (m *Model) Drop(topic, channel string) func(Outcome) {
	if channel == "" {
		return m.Remove(topic, channel)
	}
	return m.during(func() { m.removeFrom(m.topic(topic), event{kind: waitingDropped, channel: channel}) })
}

// Remove may drop any message of a channel, or those that wait in the topic itself.
func (m *Model) Remove(topic, channel string) func(Outcome) {
	t := m.topic(topic)
	return m.during(func() {
		m.removeFrom(t, event{kind: emptied, channel: channel})
		if channel == "" && slices.ContainsFunc(t.messages, (*message).isOwed) {
			invariants.Sometimes("check: emptying a topic spares its channels")
		}
	})
}

// Empty empties a channel on every node. It is as if the messages had been finished.
func (m *Model) Empty(topic, channel string) func(Outcome) {
	t := m.topic(topic)
	confirm, removed := m.expectGone(t, channel, t.messages), m.Remove(topic, channel)
	return func(o Outcome) {
		removed(o)
		confirm(o)
		if o != Refused {
			m.takeBack(topic, channel, t.messages)
		}
	}
}

// expectGone precedes a call that drops messages of a channel. It returns the function to call with the outcome,
// after which those that the call has surely reached must not come.
func (m *Model) expectGone(t *topic, channel string, messages []*message) func(Outcome) {
	m.advance()
	var surelyGone []*debt
	for _, msg := range messages {
		if d := msg.debts[channel]; d != nil && d.exact && msg.acknowledged && len(t.channel(channel).consumers) == 0 {
			surelyGone = append(surelyGone, d)
		}
	}
	recovered, began := m.hasRecovered(), m.now()
	return func(o Outcome) {
		for _, d := range surelyGone {
			if o == OK && recovered && max(m.lastDisruption, t.lastChange) < began {
				d.exact = true
				m.finish(d)
			}
		}
	}
}

// Disturb takes messages of a topic back from their consumers. That loses none.
func (m *Model) Disturb(topic string) func(Outcome) {
	return m.during(func() {
		takeBackHeld(m.topic(topic).messages, anyChannel)
		m.disturb(m.topic(topic))
	})
}

// Move moves messages to another topic. They are as safe as that topic's then.
func (m *Model) Move(topic, channel, to string) func(Outcome) {
	return m.during(func() { m.move(m.topic(topic).messages, channel, m.topic(to)) })
}

func (m *Model) move(messages []*message, channel string, target *topic) {
	target.used = m.now()
	takeBackHeld(messages, channel)
	for _, msg := range messages {
		for name, d := range msg.debts {
			if name != channel && name != anyChannel && (channel != "" || !msg.mayBeInTopicQueue) {
				continue
			}
			m.noteLeaving(msg, d, target)
			for _, p := range m.policies(target) {
				msg.survives = min(msg.survives, p.survives)
			}
		}
		if channel == "" && msg.mayBeInTopicQueue {
			msg.retained, msg.mayBeMovedForAll = 0, true
		}
	}
}

// SendBack returns the dead letters of a topic to their channels, which it creates again if they were deleted.
func (m *Model) SendBack(topic string) {
	for _, msg := range m.topic(topic).movedIn {
		m.noteRewrite(msg)
		for channel, d := range msg.debts {
			if d.mayBeInOtherTopic && channel != anyChannel {
				m.noteUse(msg.topic, channel)
			}
		}
	}
}

// MoveLetters says that the letters in DefaultLetters begin to move to another topic. So may those that are made until the
// caller calls the result.
func (m *Model) MoveLetters(to string) (over func()) {
	letters := m.topic(DefaultLetters)
	letters.movesTo = m.topic(to)
	for _, msg := range letters.movedIn {
		m.noteRewrite(msg)
		letters.movesTo.noteArrival(msg)
	}
	return func() { letters.movesTo = nil }
}

// Drain says that a drain of a node begins. It returns the function to call when that is over.
func (m *Model) Drain(node int) (over func()) {
	m.setNodeFault(node, "drain", true)
	m.mayTransfer(node)
	return func() {
		m.setNodeFault(node, "drain", false)
		m.mayTransfer(node)
	}
}

// mayTransfer records that the messages of a node may go to another one, which stores them by the policy that is in force there.
func (m *Model) mayTransfer(node int) {
	m.hasDrained = true
	for _, t := range m.topics {
		policies := m.policies(t)
		for _, msg := range t.messages {
			if !msg.mayBeOn(node) {
				continue
			}
			msg.mayBeElsewhere, msg.synced = true, false
			msg.markInexact()
			for _, p := range policies {
				msg.survives = min(msg.survives, p.survives)
			}
			msg.mayBeDuplicated = msg.mayBeDuplicated || msg.survives <= Stop // a log moves exactly once, and a batch may be repeated
		}
	}
}

// Start is the age of the oldest retained message, for Replay.
const Start = forever

// Replay makes a channel continue with the messages of an age, 0 for the end. The outcome is OK if every node has moved the channel.
// Deferred messages and younger ones that wait stay, whatever is retained.
func (m *Model) Replay(topic, channel string, age time.Duration) func(Outcome) {
	t, began := m.topic(topic), m.now()
	moved := m.during(func() {
		m.noteUse(t, channel)
		for _, msg := range t.messages {
			msg.allowAgain(channel)
			m.remove(msg, event{kind: replayed, channel: channel, age: age})
		}
	})
	idle := len(t.channel(channel).consumers) == 0
	deliveries := map[*message]int{}
	for _, msg := range t.messages {
		deliveries[msg] = msg.debt(channel).deliveries
	}
	t.channel(channel).replaying++
	return func(o Outcome) {
		moved(o)
		t.channel(channel).replaying--
		t.channel(channel).replayed = m.now()
		if o != OK || !idle || !m.isStable() || m.deleting(&t.channel(channel).name) {
			return
		}
		for _, msg := range t.messages {
			isReplayed := m.inHistory(msg) && msg.ended < began && m.now()-msg.began+m.skew < age
			// Before the call has returned, drop-oldest may act, and a new consumer may get the message.
			if d := msg.debts[channel]; isReplayed && d.dropped < began && d.deliveries == deliveries[msg] {
				invariants.Sometimes("check: a replay delivers the history")
				*d = debt{promised: true, revived: began}
			}
		}
	}
}

// allowAgain lets a channel deliver a message once more, as if it were new.
func (msg *message) allowAgain(channel string) {
	d := msg.debt(channel)
	d.forbidden, d.deleted, d.exact, d.confirmed, d.delivery, d.heldBy = "", nil, false, 0, delivery{}, nil
}

// noOperatorSince reports whether no operator's call has been under way after some time.
func (m *Model) noOperatorSince(at time.Duration) bool {
	return len(m.operatorCalls) == 0 && m.lastOperatorCall <= at
}
