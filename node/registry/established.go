package registry

import (
	"slices"
	"time"
)

// seenStep is the unit of statement.seen, which thus lasts for 13 years.
const seenStep = 100 * time.Millisecond

// seenAt returns the value of statement.seen for an entry that arrives now. It rounds up, so that
// no entry looks older than it is.
func seenAt(now instant) uint32 { return uint32(now/seenStep) + 1 }

// IsEstablished reports whether a channel gets every message that is published from now on, at any node.
//
// A live node that has the topic must have the channel too. One that lacks the topic gets all known channels with it.
// But it may have just created the topic, or not know the channel yet. So this node must have known the channel for
// age, in which gossip settles both. A channel that is created again after a delete counts as new. An ephemeral one is
// never established, because other nodes have it only while they relay its messages.
func (r *Registry) IsEstablished(topic, channel string, age time.Duration) bool {
	if !nonEphemeral(topic, channel) {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	s := r.index.state(topic)
	for stmt := range s.holders("") {
		if d := stmt.from.doc; stmt.from.nsqd == nodeItself && d != r.own && d.alive && s.lacks(d, channel) {
			return false
		}
	}
	now, deleted := r.index.clock.now(), s.deletes.latest(channel)
	isOld := func(stmt statement) bool {
		namesIt := stmt.kind == kindChannel || stmt.kind == kindCreate
		return namesIt && !stmt.stamp.Less(deleted) && now-instant(stmt.seen)*seenStep >= age
	}
	return slices.ContainsFunc(s.name(channel).statements, isOld) && !r.lacksDocuments()
}

// lacksDocuments reports whether the document of some member has not arrived. r.mu is held.
func (r *Registry) lacksDocuments() bool {
	if r.members == nil {
		return false
	}
	for id := range r.members.Names() {
		if r.docs.all[id] == nil {
			return true
		}
	}
	return false
}
