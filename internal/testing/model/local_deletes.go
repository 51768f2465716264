package model

import (
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
)

// nodeByNode is the time within which the deletes of a channel on all its nodes add up to a delete for the mesh.
const nodeByNode = 10 * time.Second

// localDelete is a delete on one node.
type localDelete struct {
	*change
	node int
}

// DeleteLocally is like Delete with scope=local, which spares the messages of other nodes. While one of
// those keeps a channel, it returns with the node's next message, so that is owed to it too.
// seenElsewhere holds the bodies that a search has just found on other nodes only, and may be nil.
func (m *Model) DeleteLocally(node int, topic, channel string, seenElsewhere map[string]bool) func(Outcome) {
	t := m.topic(topic)
	del, end := m.begin(node)
	for _, c := range t.channels {
		m.noteHolders(t, c)
	}
	n := t.named(channel)
	del.mayHaveNoEffect = true
	n.deletes = append(n.deletes, del)
	n.localDeletes = append(n.localDeletes, localDelete{del, node})
	m.noteTopicChange(t)
	removed := m.unlessRefused(func() {
		e := event{kind: deletedLocally, node: node, channel: channel}
		isUndisturbed := m.isStable() && m.lastDisruption < del.began
		if isUndisturbed && t.policy.age(m) >= Settle { // no message has changed nodes since the search
			e.seenElsewhere = seenElsewhere
		}
		deleters := n.localDeleters(del.began - nodeByNode)
		mayComeBack := channel != "" && isUndisturbed && !m.anyPolicy(t, func(p policy) bool { return p.noRelay })
		for _, c := range t.channelsOf(channel) {
			keepers := slices.DeleteFunc(m.Members(), func(other int) bool { return !c.usedOn[other] || slices.Contains(deleters, other) })
			if len(keepers) == 0 {
				e.deletedOnAll = deleters
			}
			if mayComeBack && len(keepers) > 0 {
				invariants.Sometimes("check: a channel that one node deletes lives on")
				delete(c.usedOn, node)
			} else {
				c.forgetNodes(keepers...)
			}
		}
		m.removeFrom(t, e)
	})
	ended := m.endDeleteOnAllNodes(del, end)
	return func(o Outcome) {
		removed(o)
		ended(o)
	}
}

// localDeleters returns the nodes that may have deleted a name for themselves at some time or later.
func (n *name) localDeleters(since time.Duration) (nodes []int) {
	for _, d := range n.localDeletes {
		if d.at >= since || !d.answered {
			nodes = append(nodes, d.node)
		}
	}
	return nodes
}

func (n *name) isLocalDelete(del *change) bool {
	return slices.ContainsFunc(n.localDeletes, func(d localDelete) bool { return d.change == del })
}
