package model

import (
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
)

// closeToDelete is how long after its answer a delete may still count as in time on a node.
const closeToDelete = 2 * time.Second

// madeLateLetter judges a node's report that a late delete makes a dead letter of a message in a channel of t, or in t itself.
func (m *Model) madeLateLetter(node int, t *topic, channel string, msg *message) {
	invariants.Sometimes("check: the reason of a late delete's letter")
	mayBeNewer := !msg.acknowledged || msg.mayHaveLeftTopic || msg.mayBeDuplicated
	precedesIt := func(del *change) bool { return mayBeNewer || del.began <= msg.ended+m.skew }
	isOwnDelete := channel != "" && slices.ContainsFunc(t.channel(channel).deletes, precedesIt)
	if !isOwnDelete && !slices.ContainsFunc(t.deletes, precedesIt) {
		m.Broken("dropped", "node %d makes a dead letter of %s in channel %q, which is newer than no delete", node, msg, channel)
	}
	if msg.topic == t && channel != "" {
		msg.debt(channel)
	}
	for name, d := range msg.debts {
		isCopy := msg.topic != t && d.mayBeInOtherTopic
		if isCopy || (msg.topic == t && (channel == "" || name == channel || name == anyChannel)) {
			m.noteLeaving(msg, d, m.topic(DefaultLetters))
		}
	}
	msg.mayBeMovedForAll = msg.mayBeMovedForAll || (msg.topic == t && channel == "")
}

// mayCountAsOlder reports whether a message is published to a queue whose delete may still reach its node, and so close
// to that delete that the node may not take it for newer.
func (l loss) mayCountAsOlder() bool {
	isClose := func(n *name) bool {
		return l.m.deletingOn(l.msg.node, n) && slices.ContainsFunc(n.deletes, func(del *change) bool {
			return !del.answered || l.msg.began <= del.at+closeToDelete+l.m.skew
		})
	}
	t := l.msg.topic
	for name, c := range t.channels {
		if l.dependsOn(name) && isClose(&c.name) {
			return true
		}
	}
	return isClose(&t.name)
}
