package model

import (
	"maps"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/node/invariants"
)

// Delete says that a call begins which deletes a channel, or the topic if channel is empty. It returns
// the function to call with the outcome. Each node deletes what it holds when the delete arrives, so
// the messages that a node accepts are not safe until it has the delete.
func (m *Model) Delete(node int, topic, channel string) func(Outcome) {
	t := m.topic(topic)
	del, end := m.begin(node)
	n := t.named(channel)
	// The node asks all others first. One that is down or cut off may have created the name again without anybody learning of it.
	del.mayHaveNoEffect = len(m.up) > 1 && (len(t.deletes)+len(n.deletes) > 0 || t.mayBeUnsaved) && !m.isStable()
	n.deletes = append(n.deletes, del)
	if !del.mayHaveNoEffect {
		t.markDeleted(channel, del)
	}
	m.noteTopicChange(t)
	removed := m.unlessRefused(func() {
		t.forgetChannels(channel)
		t.remove(channel, byDelete)
	})
	told := m.endDeleteOnAllNodes(del, end)
	return func(o Outcome) {
		removed(o)
		told(o)
	}
}

// markDeleted records the delete after which the messages of a channel, or of the topic, must not come.
func (t *topic) markDeleted(channel string, del *change) {
	for _, msg := range t.messages {
		if channel == "" && msg.acknowledged && (msg.deleted == nil || msg.deleted.refused) {
			msg.deleted = del
		} else if d := msg.debts[channel]; d != nil && msg.acknowledged && !msg.mayBeInTopicQueue && (d.deleted == nil || d.deleted.refused) {
			d.deleted = del
		}
	}
}

// hadAt reports whether a node surely had the topic at some time, and no delete has begun since.
func (t *topic) hadAt(node int, at time.Duration) bool {
	for _, c := range t.channels {
		if c.usedOn[node] && c.on[node] <= at {
			return true
		}
	}
	return slices.ContainsFunc(t.messages, func(msg *message) bool {
		return msg.node == node && msg.acknowledged && msg.ended <= at && !t.deletedSince(msg.began)
	})
}

// noteUnsavedTopic records that a node which crashes may have got the topic within the last second. It
// then counts as created at the node's next start, and so survives a delete in between.
func (m *Model) noteUnsavedTopic(t *topic, node int) {
	t.mayBeUnsaved = t.mayBeUnsaved || (m.within(time.Second, t.used) && !t.hadAt(node, m.now()-time.Second))
}

// noteRevival records that a publish which brings a topic to its node may create the channels again
// whose delete has not reached that node.
func (m *Model) noteRevival(msg *message, c *channel) {
	t := msg.topic
	if (m.deletingOn(msg.node, &c.name) || m.deletingOn(msg.node, &t.name)) && !t.hadAt(msg.node, msg.began) {
		c.used = m.now() + 1 // after a delete that begins at this moment
	}
}

// forgetChannels records that no node need have a channel any more, or any channel if the name is empty.
func (t *topic) forgetChannels(channel string) {
	for name, c := range t.channels {
		if channel == "" || channel == name {
			c.forgetNodes()
		}
	}
}

// endDeleteOnAllNodes is like endOnAllNodes. Also while some nodes are down, those that run have a delete when its call returns.
func (m *Model) endDeleteOnAllNodes(del *change, end func(Outcome)) func(Outcome) {
	told, steady := m.endOnAllNodes(del, end), m.faultFreeFor(Settle)
	return func(o Outcome) {
		told(o)
		if o != OK || !steady || m.lastDisruption >= del.began || m.now()-del.began >= answerTime {
			return
		}
		for node, up := range m.up {
			if up {
				del.knownTo[node] = m.now()
			}
		}
	}
}

// nodeByNode is the time within which the deletes of a channel on all its nodes add up to a delete for the mesh.
const nodeByNode = 10 * time.Second

// DeleteLocally is like Delete with scope=local, which spares the messages of other nodes. While one of
// those keeps a channel, it returns with the node's next message, so that is owed to it too.
func (m *Model) DeleteLocally(node int, topic, channel string) func(Outcome) {
	t := m.topic(topic)
	del, end := m.begin(node)
	n := t.named(channel)
	del.mayHaveNoEffect = true
	n.deletes = append(n.deletes, del)
	n.localDeletes = append(n.localDeletes, localDelete{del, node})
	m.noteTopicChange(t)
	removed := m.unlessRefused(func() {
		livesOn := channel != "" && m.livesOn(t, t.channel(channel), del)
		if livesOn {
			invariants.Sometimes("check: a channel that one node deletes lives on")
			delete(t.channel(channel).usedOn, node)
		} else {
			t.forgetChannels(channel)
		}
		for _, msg := range t.messages {
			if msg.mayBeOn(node) || (!livesOn && n.deletedLocally(msg.node, del.began-nodeByNode)) {
				msg.remove(channel, byDelete)
			}
		}
		t.excuseLetters()
	})
	told := m.endDeleteOnAllNodes(del, end)
	return func(o Outcome) {
		removed(o)
		told(o)
	}
}

// localDelete is a delete on one node.
type localDelete struct {
	*change
	node int
}

// deletedLocally reports whether a node may have deleted a name for itself at some time or later.
func (n *name) deletedLocally(node int, since time.Duration) bool {
	return slices.ContainsFunc(n.localDeletes, func(d localDelete) bool { return d.node == node && (d.at >= since || !d.answered) })
}

// livesOn reports whether a node surely keeps a channel that another deletes for itself, so that it returns there.
func (m *Model) livesOn(t *topic, c *channel, del *change) bool {
	if !m.isStable() || m.lastDisruption >= del.began || m.anyPolicy(t, func(p policy) bool { return p.noRelay }) {
		return false
	}
	for node := range c.usedOn {
		if m.up[node] && c.on[node] > 0 && !c.deletedLocally(node, del.began-nodeByNode) {
			return true
		}
	}
	return false
}

// finalizeKnownChanges ends the deletes that all members have, when a node joins. They cover nothing of that node.
func (m *Model) finalizeKnownChanges() {
	members := slices.Collect(maps.Keys(m.up))
	for _, c := range m.changes {
		c.final = c.final || (c.answered && !slices.ContainsFunc(members, func(node int) bool { return !c.isKnownTo(node) }))
	}
}

// isSpreading reports whether a delete may still reach a node that is up.
func (m *Model) isSpreading(del *change) bool {
	return !del.refused && !del.confirmedByAll && !del.final && !m.isKnownEverywhere(del)
}

// deleting reports whether a delete of a name may still reach a node that is up.
func (m *Model) deleting(n *name) bool { return slices.ContainsFunc(n.deletes, m.isSpreading) }

// deletingOn reports whether a delete of a name may still reach one node.
func (m *Model) deletingOn(node int, n *name) bool {
	return slices.ContainsFunc(n.deletes, func(del *change) bool { return m.isSpreading(del) && !del.isKnownTo(node) })
}

// Deleting reports whether a delete may still reach a consumer's channel.
func (m *Model) Deleting(c Consumer) bool {
	m.advance()
	t := m.topic(c.Topic)
	return m.deletingOn(c.Node, &t.name) || m.deletingOn(c.Node, t.named(c.Channel))
}

func (n *name) deletedSince(at time.Duration) bool {
	return slices.ContainsFunc(n.deletes, func(c *change) bool { return !c.refused && (c.at >= at || !c.answered) })
}

// mayExist reports whether a topic or a channel of it was used, and not surely deleted since. A delete
// misses a new name only if it cannot ask the node that has it.
func (m *Model) mayExist(t *topic, n *name) bool {
	ends := func(del *change) bool {
		covers := del.at-n.used > Settle || (del.confirmedByAll && del.began >= n.used)
		return covers && !del.mayHaveNoEffect && m.isKnownEverywhere(del)
	}
	return n.used > 0 && !slices.ContainsFunc(n.deletes, ends) && !slices.ContainsFunc(t.deletes, ends)
}

func (m *Model) surelyDeleted(c *change) bool {
	return c != nil && m.isKnownEverywhere(c) && m.faultFreeFor(Settle) && m.now()-c.at >= Settle
}
