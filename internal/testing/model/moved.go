package model

import (
	"slices"
	"time"
)

// moved is what is known of a message's copies in other topics: its dead letters, and the results of moves.
type moved struct {
	// leftAt is when the first copy may have been made. rewrittenAt is when the last one may have been
	// made or sent back.
	leftAt, rewrittenAt time.Duration

	// mayBeMovedForAll is set if it may have been moved before any channel had it. One copy then stands
	// for all channels.
	mayBeMovedForAll bool

	// copyIDs holds the message ids of the copies that consumers have got, and copyFINs counts their FINs.
	copyIDs  []string
	copyFINs int
}

// noteLeaving records that a debt may be paid in another topic instead of its own. It may then be
// finished in either place, because it can be sent back.
func (m *Model) noteLeaving(msg *message, d *debt, to *topic) {
	if !msg.mayHaveLeftTopic {
		msg.leftAt = m.now()
	}
	d.mayBeInOtherTopic, d.exact, msg.mayHaveLeftTopic, msg.mayBeElsewhere, msg.topic.hasMovedOut = true, false, true, true, true
	msg.raisedTo = Stop
	m.noteRewrite(msg)
	to.noteArrival(msg)
	if to.movesTo != nil {
		to.movesTo.noteArrival(msg)
	}
}

// noteArrival records that a copy of another topic's message may come to a topic.
func (t *topic) noteArrival(msg *message) {
	if !slices.Contains(t.movedIn, msg) {
		t.movedIn = append(t.movedIn, msg)
	}
}

// noteRewrite records that a message may be stored again now, and so needs another sync.
func (m *Model) noteRewrite(msg *message) { msg.rewrittenAt, msg.synced = m.now(), false }

// paidElsewhere returns for how many channels the FINs in other topics pay. A copy counts once, however
// often it is finished.
func (msg *message) paidElsewhere() int {
	if msg.mayBeMovedForAll && msg.copyFINs > 0 {
		return len(msg.debts)
	}
	return min(msg.copyFINs, max(1, len(msg.copyIDs)))
}

// keepsCopiesOf reports whether a channel surely gets and keeps the copies of a message that reach its topic.
func (m *Model) keepsCopiesOf(c *channel, msg *message) bool {
	mayHaveLackedIt := func(node int) bool { return c.on[node] == 0 || c.on[node] >= msg.leftAt }
	return c.lastRemoval < msg.leftAt && !slices.ContainsFunc(m.Members(), mayHaveLackedIt)
}

// mayHaveMovedLogs reports whether any journal's messages may have changed nodes, which no node reports.
func (m *Model) mayHaveMovedLogs() bool {
	for _, t := range m.topics {
		if t.mayChangeNodes() {
			return true
		}
	}
	return m.hasDrained
}
