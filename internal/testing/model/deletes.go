package model

import (
	"maps"
	"slices"
	"time"
)

// Delete says that a call begins which deletes a channel, or the topic if channel is empty. It returns
// the function to call with the outcome. Each node deletes what it holds when the delete arrives, so
// the messages that a node accepts are not safe until it has the delete.
func (m *Model) Delete(node int, topic, channel string) func(Outcome) {
	t := m.topic(topic)
	del, end := m.begin(node)
	n := t.named(channel)
	// The node asks all others first. One that is down or cut off may have created the name again without anybody learning of it.
	del.mayHaveNoEffect = len(m.up) > 1 && (len(t.deletes)+len(n.deletes) > 0 || len(t.ageUnknownOn) > 0) && !m.isStable()
	n.deletes = append(n.deletes, del)
	if !del.mayHaveNoEffect {
		t.markDeleted(channel, del)
	}
	m.noteTopicChange(t)
	removed := m.unlessRefused(func() {
		for _, c := range t.channelsOf(channel) {
			c.forgetNodes()
		}
		m.removeFrom(t, event{kind: deleted, channel: channel})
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

// allowSurvival lets a channel outlive those of its deletes that are still unanswered, because a move has just stamped
// its cursor as new. The known issues of the manual describe that.
func (t *topic) allowSurvival(channel string) {
	for _, del := range t.channel(channel).deletes {
		if del.answered {
			continue
		}
		del.mayHaveNoEffect = true
		for _, msg := range t.messages {
			if d := msg.debts[channel]; d != nil && d.deleted == del {
				d.deleted = nil
			}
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
	if m.within(time.Second, t.used) && !t.hadAt(node, m.now()-time.Second) {
		t.ageUnknownOn = append(t.ageUnknownOn, node)
	}
}

// noteUnannouncedTopic records the nodes that have got the topic within the second before a split. The
// other side may not know its age there, and a delete spares what it cannot tell to be older.
func (m *Model) noteUnannouncedTopic(t *topic) {
	for _, node := range m.Members() {
		if t.hadAt(node, m.now()) && !t.hadAt(node, m.now()-time.Second) {
			t.ageUnknownOn = append(t.ageUnknownOn, node)
		}
	}
}

// noteKnownAges records that such nodes are back, or gone for good.
func (m *Model) noteKnownAges(t *topic) {
	t.ageUnknownOn = slices.DeleteFunc(t.ageUnknownOn, func(node int) bool {
		up, isMember := m.up[node]
		return (up || !isMember) && m.faultFreeFor(Settle)
	})
}

// noteRevival records that a call which brings a topic to its node may create the channels again whose
// delete has not reached that node. began is when the call began.
func (m *Model) noteRevival(t *topic, c *channel, node int, began time.Duration) {
	if (m.deletingOn(node, &c.name) || m.deletingOn(node, &t.name)) && !t.hadAt(node, began) {
		c.used = m.now() + 1 // after a delete that begins at this moment
	}
}

// noteRevivalAtStart records a known issue of two nodes that start together. One has missed the delete of a
// replicated topic that exists again. The other then gets that topic for its replicas, with the first one's old
// channels, because the catalog does not tell it that the delete is recent.
func (m *Model) noteRevivalAtStart(t *topic) {
	if !m.hasCatalog || !m.anyPolicy(t, func(p policy) bool { return p.replicas > 1 }) {
		return
	}
	starting := slices.DeleteFunc(m.Members(), func(node int) bool { return !m.up[node] || !m.within(time.Second, m.nodeFaultEnded[node]) })
	for _, del := range t.deletes {
		hasMissedIt := func(node int) bool { return !del.isKnownTo(node) }
		if t.used < del.at || !slices.ContainsFunc(starting, del.isKnownTo) || !slices.ContainsFunc(starting, hasMissedIt) {
			continue
		}
		for _, c := range t.channels {
			if c.used > 0 {
				c.used = m.now()
			}
		}
	}
}

// channelsOf returns the channel of a name, or all channels if the name is empty.
func (t *topic) channelsOf(name string) []*channel {
	if name != "" {
		return []*channel{t.channel(name)}
	}
	return slices.Collect(maps.Values(t.channels))
}

// endDeleteOnAllNodes is like endOnAllNodes. Also while some nodes are down, those that run have a delete when its call returns.
func (m *Model) endDeleteOnAllNodes(del *change, end func(Outcome)) func(Outcome) {
	told, steady := m.endOnAllNodes(del, end), m.faultFreeFor(Settle)
	connected := m.Connected()
	return func(o Outcome) {
		told(o)
		del.heardByAll = o == OK && connected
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

// deletingOn reports whether a delete of a name may still reach one node. A local delete can do so only
// before its answer, as the last one of a channel.
func (m *Model) deletingOn(node int, n *name) bool {
	return slices.ContainsFunc(n.deletes, func(del *change) bool {
		hasIt := del.isKnownTo(node) || (del.heardByAll && m.lastOutage < del.began) || m.isRepeatedByLeader(del)
		return m.isSpreading(del) && !hasIt && !(del.answered && n.isLocalDelete(del))
	})
}

// isRepeatedByLeader reports whether the leader of a catalog group has had the time to pass a delete on to a node
// that has missed it, even if that node's disk keeps its catalog from catching up.
func (m *Model) isRepeatedByLeader(del *change) bool {
	if !m.hasCatalog || len(del.knownTo) == 0 || m.within(Settle, del.at) || !m.Connected() {
		return false
	}
	hasBadDisk := func(node int) bool { return m.within(Settle, m.badDisk[node].ended) }
	sound := slices.DeleteFunc(m.Members(), hasBadDisk)
	return len(sound) >= len(m.up)-1 && len(m.up)-m.nonVoters >= 3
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
