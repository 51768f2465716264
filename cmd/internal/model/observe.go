package model

import (
	"fmt"
	"slices"
)

// Counts are the numbers of a channel in /stats, summed over all nodes.
type Counts struct {
	Waiting, InFlight, Deferred int
	InTopic                     int // the depth of its topic
}

// Depth says that a reading of /stats begins. It returns the function to call with the counts of each channel. They have to include every
// debt, and are known exactly while all debts are.
func (m *Model) Depth() func(topic, channel string, got Counts) {
	began := m.now()
	return func(topic, channel string, got Counts) {
		m.advance()
		if t := m.topic(topic); t.used < began {
			m.checkDepth(t, topic, channel, got)
		}
	}
}

func (m *Model) checkDepth(t *topic, topic, channel string, got Counts) {
	c := t.channel(channel)
	if !m.calm() || !m.steadyFor(Recovery) || len(c.consumers) > 0 {
		return
	}
	var want Counts
	owed, exact := 0, len(t.letters) == 0
	for _, msg := range t.messages {
		d := msg.debts[channel]
		if d == nil || d.barred != "" && !msg.movable {
			continue
		}
		if d.must && !d.away && msg.acknowledged {
			owed++
		}
		switch {
		case !d.exact || !msg.acknowledged || d.state != waiting || msg.delay > 0 && (m.now()-d.notBefore).Abs() < transit:
			exact = false
		case m.now() < d.notBefore:
			want.Deferred++
		default:
			want.Waiting++
		}
	}
	if exact && (got.Waiting != want.Waiting || got.Deferred != want.Deferred || got.InFlight != 0) {
		m.Broken("depth", "%s/%s shows %+v instead of %+v", topic, channel, got, want)
	} else if got.Waiting+got.InFlight+got.Deferred+got.InTopic < owed {
		m.Broken("depth", "%s/%s shows %+v, and has at least %d messages", topic, channel, got, owed)
	}
}

// inHistory reports whether a topic's history has to hold a message.
func (m *Model) inHistory(msg *message) bool {
	return msg.acknowledged && m.now()+transit < msg.began+msg.retained
}

// History says that a reading of a topic's whole history begins. It returns the function to call with the bodies, if no node was missing.
func (m *Model) History(topic string) func(bodies []string) {
	m.advance()
	t, began := m.topic(topic), m.now()
	return func(bodies []string) {
		m.advance()
		for _, body := range bodies {
			if msg := m.messages[body]; msg == nil || msg.topic != t && !slices.Contains(t.letters, msg) {
				m.Broken("invented", "the history of %s has %.20q, which nobody published there", topic, body)
			} else if msg.topic == t && !msg.movable && m.surelyDeleted(msg.deleted) {
				m.Broken("deleted", "the history of %s has %s, which was deleted", topic, msg)
			}
		}
		for _, msg := range t.messages {
			if m.inHistory(msg) && msg.ended < began && m.calm() && m.steadyFor(Recovery) && !slices.Contains(bodies, msg.body) {
				m.Broken("history", "the history of %s lacks %s, which node %d took at %v", topic, msg, msg.node, msg.ended)
				return
			}
		}
	}
}

// Owed returns the debts that must still be paid, in words. When the faults are over and consumers have had their time, they are lost.
func (m *Model) Owed() (all []string) {
	m.advance()
	for _, name := range m.Topics() {
		for _, msg := range m.topics[name].messages {
			letters := msg.letters
			for channel, d := range msg.debts {
				switch {
				case !d.must || !msg.stored:
				case d.away && letters > 0, channel == anyChannel && msg.letters > 0:
					letters--
				default:
					all = append(all, fmt.Sprintf("%s in %s/%s, which node %d took at %v", msg, name, channel, msg.node, msg.ended))
				}
			}
		}
	}
	return all
}
