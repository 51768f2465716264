package model

import (
	"fmt"
	"iter"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
)

// eventKind says what has happened that may cost messages.
type eventKind int

const (
	published        eventKind = iota // a node may store the message now
	ephemeralOpened                   // its topic has an ephemeral channel
	crashed                           // a node has ended other than cleanly
	stopped                           // a node begins a clean stop without room for its memory
	deleted                           // a queue is deleted in the whole mesh
	deletedLocally                    // a queue is deleted on one node
	emptied                           // an operator may have dropped any message of a queue
	waitingDropped                    // an operator drops the waiting messages of a channel
	droppedByID                       // an operator drops this very message
	replayed                          // a channel is moved to another time
	removedElsewhere                  // one of these has befallen a topic to which the message may have moved
	reported                          // a node says that it has dropped the message
	runEnds                           // consumers have had their time
)

// event is something that may cost messages. Only the fields that concern its kind are set.
type event struct {
	kind eventKind

	// node is the node that has crashed, stops, has deleted for itself, or reports.
	node int

	// channel is the channel that the event is about, or "" for the topic.
	channel string

	// movedTo is the other topic in which messages are removed.
	movedTo *topic

	blow Blow
	deed invariants.Deed

	// memory is the bytes that a stop has to write, and lacking the part for which the disk has no room.
	memory, lacking int64

	// age is that of the messages with which a replay goes on.
	age time.Duration

	// seenElsewhere holds the bodies that only other nodes had just before a local delete.
	seenElsewhere map[string]bool

	// deletedOnAll holds the nodes that have just deleted a channel for themselves, if this delete may be
	// the last of them.
	deletedOnAll []int
}

// loss is the question whether an event may cost one channel a message.
type loss struct {
	event
	m   *Model
	msg *message

	// owedTo is the channel of the debt, or anyChannel.
	owedTo string
}

// excuse returns the first row that allows the loss, or nil.
func (l loss) excuse() *excuse {
	for _, e := range excuses {
		if e.on == l.kind && e.applies(l) {
			return e
		}
	}
	return nil
}

// forgive ends the debts of a message that an event excuses, and reports whether any row has applied.
// Nothing else sets debt.excuse.
func (m *Model) forgive(msg *message, e event) (applied bool) {
	found := map[string]*excuse{}
	for channel := range msg.debts { // all first, because a condition may read the message's other debts
		if row := (loss{e, m, msg, channel}).excuse(); row != nil {
			found[channel] = row
		}
	}
	for channel, row := range found {
		d := msg.debts[channel]
		if d.isOwed() {
			d.excuse = row
			wasStoredThere := e.kind != published && e.kind != ephemeralOpened && (channel != anyChannel || len(msg.debts) == 1)
			msg.mayBeDropped = msg.mayBeDropped || wasStoredThere
		}
		d.exact = false
		delete(msg.trimmable, channel)
		delete(msg.trimmable, "")
	}
	return len(found) > 0
}

// remove is like forgive. A message that leaves the topic itself need not stay in its history either.
func (m *Model) remove(msg *message, e event) {
	if m.forgive(msg, e) && e.channel == "" {
		msg.retained = 0
	}
}

// removeFrom applies an event to the messages of a topic, and to those that may have moved there.
func (m *Model) removeFrom(t *topic, e event) {
	for _, msg := range t.messages {
		m.remove(msg, e)
	}
	m.forgiveMovedIn(t, e.channel)
}

// forgiveMovedIn records that a channel, or the whole topic, may lose the messages of other topics.
func (m *Model) forgiveMovedIn(t *topic, channel string) {
	m.noteRemoval(t, channel)
	for _, msg := range t.movedIn {
		m.forgive(msg, event{kind: removedElsewhere, movedTo: t})
	}
}

func (m *Model) noteRemoval(t *topic, channel string) {
	for name, c := range t.channels {
		if channel == "" || channel == name {
			c.lastRemoval = m.now()
		}
	}
}

// unpaid yields each channel that was promised a message and has not finished it, with its excuse or nil.
// A FIN in a topic to which the message has moved pays for one channel, and first for one without an excuse.
func (m *Model) unpaid(msg *message) iter.Seq2[string, *excuse] {
	return func(yield func(string, *excuse) bool) {
		var owed, excused []string
		rows := map[string]*excuse{}
		for channel, d := range msg.debts {
			if !d.promised || d.paid || (channel == anyChannel && d.mayBeInOtherTopic && msg.copyFINs > 0) {
				continue
			}
			if rows[channel] = d.excuse; d.excuse == nil {
				rows[channel] = loss{event{kind: runEnds}, m, msg, channel}.excuse()
			}
			if rows[channel] == nil {
				owed = append(owed, channel)
			} else {
				excused = append(excused, channel)
			}
		}
		spareFINs := msg.paidElsewhere()
		for _, channel := range append(owed, excused...) {
			if msg.debts[channel].mayBeInOtherTopic && spareFINs > 0 {
				spareFINs--
			} else if !yield(channel, rows[channel]) {
				return
			}
		}
	}
}

// Owed returns the debts that must still be paid, in words. When the faults are over and consumers have
// had their time, they are lost.
func (m *Model) Owed() (all []string) {
	m.advance()
	for _, name := range m.Topics() {
		if n := m.topics[name].overTrimmed(); n > 0 {
			all = append(all, fmt.Sprintf("%d more in %s than drop-oldest has reported", n, name))
		}
		for _, msg := range m.topics[name].messages {
			for channel, row := range m.unpaid(msg) {
				if row == nil {
					all = append(all, fmt.Sprintf("%s in %s/%s, which node %d took at %v", msg, name, channel, msg.node, msg.ended))
				}
			}
		}
	}
	return append(all, m.missingTicks()...)
}
