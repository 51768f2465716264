package model

import (
	"slices"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
)

// Counts are the numbers of a channel in /stats, summed over all nodes.
type Counts struct {
	Waiting, InFlight, Deferred int
	InTopic                     int // the depth of its topic
	Moving                      int // nodes that are moving the topic's messages to another journal
}

// Depth says that a reading of /stats begins. It returns the function to call with the counts of each channel. They have to include every
// debt, and are known exactly while all debts are.
func (m *Model) Depth() func(topic, channel string, got Counts) {
	began := m.now()
	return func(topic, channel string, got Counts) {
		m.advance()
		if t := m.topic(topic); t.used < began {
			m.checkRequeued(t, topic, channel, got)
			m.checkDepth(t, topic, channel, got)
		}
	}
}

func (m *Model) checkDepth(t *topic, topic, channel string, got Counts) {
	c := t.channel(channel)
	if !m.hasRecovered() || len(c.consumers) > 0 {
		return
	}
	m.checkExpired(t, topic, channel, got)
	var want Counts
	owed, exact := 0, len(t.movedIn) == 0 && !c.delaysRetries()
	for _, msg := range t.messages {
		d := msg.debts[channel]
		if d == nil || (d.forbidden != "" && !msg.mayHaveLeftTopic) {
			continue
		}
		if d.isOwed() && !d.mayBeInOtherTopic && msg.acknowledged && !msg.mayBeRemoved() {
			owed++
		}
		switch {
		case !d.exact || !msg.acknowledged || d.state != waiting || (msg.delay > 0 && (m.now()-d.notBefore).Abs() < transit):
			exact = false
		case m.now() < d.notBefore:
			want.Deferred++
		default:
			want.Waiting++
		}
	}
	if exact && owed > 0 {
		invariants.Sometimes("check: the exact depth")
	}
	if exact && (got.Waiting != want.Waiting || got.Deferred != want.Deferred || got.InFlight != 0) {
		m.Broken("depth", "%s/%s shows %+v instead of %+v", topic, channel, got, want)
	} else if got.Waiting+got.InFlight+got.Deferred+got.InTopic < owed && got.Moving == 0 { // at its commit, a move hides both copies
		m.Broken("depth", "%s/%s shows %+v, and has at least %d messages", topic, channel, got, owed)
	}
}

// inHistory reports whether a topic's history has to hold a message.
func (m *Model) inHistory(msg *message) bool {
	removedAtOnce := slices.ContainsFunc(msg.removers, func(r *removal) bool { return r.began <= msg.ended })
	removedInTopic := msg.mayBeRemoved() && (msg.mayWaitInTopic() || (msg.mayAwaitChannels && removedAtOnce))
	return msg.acknowledged && !removedInTopic && m.now()+transit < msg.began+msg.retained
}

// History says that a reading of a topic's whole history begins. It returns the function to call with the bodies, if no node was missing.
func (m *Model) History(topic string) func(bodies []string) {
	m.advance()
	t, began := m.topic(topic), m.now()
	return func(bodies []string) {
		m.advance()
		has := map[string]bool{}
		for _, body := range bodies {
			has[body] = true
			if msg := m.messages[body]; msg == nil || (msg.topic != t && !slices.Contains(t.movedIn, msg)) {
				m.Broken("invented", "the history of %s has %.20q, which nobody published there", topic, body)
			} else if msg.topic == t && !msg.mayHaveLeftTopic && m.surelyDeleted(msg.deleted) {
				m.Broken("deleted", "the history of %s has %s, which was deleted", topic, msg)
			}
		}
		for _, msg := range t.messages {
			if !m.inHistory(msg) || msg.ended+transit >= began || !m.hasRecovered() { // the reader asks the nodes that it knows to have the topic
				continue
			}
			invariants.Sometimes("check: the history has a message")
			if !has[msg.body] {
				m.Broken("history", "the history of %s lacks %s, which node %d took at %v", topic, msg, msg.node, msg.ended)
				return
			}
		}
	}
}

// Needed returns the names of the replicated messages that a channel has yet to read.
func (m *Model) Needed() (names []string) {
	for _, msg := range m.messages {
		for channel, d := range msg.debts {
			if d.isOwed() && msg.acknowledged && msg.survives == Wipe && m.unsent(msg, channel) && !msg.mayBeRemoved() {
				names = append(names, msg.String())
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// Published reports whether a call has tried to publish a body.
func (m *Model) Published(body string) bool { return m.messages[body] != nil }

// Tally counts what became of the acknowledged messages of a channel.
type Tally struct {
	Acknowledged, Delivered int
	Redeliveries            int
	Owed                    int // they must still be finished
	Excused                 int // they were never delivered, and need not be
	ExcusedDeferred         int // of these, those that were published with a delay
}

// Tally returns the counts of a channel so far.
func (m *Model) Tally(topic, channel string) (n Tally) {
	for _, msg := range m.topic(topic).messages {
		d := msg.debts[channel]
		if d == nil || !msg.acknowledged {
			continue
		}
		n.Acknowledged++
		if d.isOwed() {
			n.Owed++
		}
		if d.deliveries > 0 {
			n.Delivered, n.Redeliveries = n.Delivered+1, n.Redeliveries+d.deliveries-1
		} else if !d.isOwed() {
			n.Excused, n.ExcusedDeferred = n.Excused+1, n.ExcusedDeferred+min(1, int(msg.delay))
		}
	}
	return n
}
