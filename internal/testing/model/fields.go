package model

import (
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
)

// refuses reports whether require-fields refuses a batch.
func (p policy) refuses(b *batch) bool {
	return p.requiresFields && ((p.window > 0 && b.lacksID) || (p.key == "/key" && b.lacksKey) || (p.hasJobIDs() && b.lacksJob))
}

// mayLackFields reports whether a batch may be refused for a missing field.
func (m *Model) mayLackFields(b *batch) bool {
	return slices.ContainsFunc(m.policies(b.topic), func(p policy) bool { return p.refuses(b) })
}

// checkRequired checks the answer to a batch against require-fields.
func (m *Model) checkRequired(b *batch, o Outcome) {
	if p, one := m.onlyPolicy(b.topic); one && p.refuses(b) && m.isStable() && b.topic.policy.age(m) > m.now()-b.began+Settle {
		invariants.Sometimes("check: require-fields")
		if o == OK {
			m.Broken("limit", "node %d took a body without a field that is required", b.node)
		}
	}
}

// Told records whether an OK has named a message as left out. It comes before the end of the publish, and only from publishers that can
// be told.
func (m *Model) Told(body string, leftOut bool) {
	msg := m.messages[body]
	if !leftOut {
		if msg.mayBeSkipped() && (msg.era == nil || msg.era != msg.topic.era()) { // a node without the policy does not ask
			return
		}
		msg.knownStored = true // twins have other bodies, so not even a repeated forwarding hides them
		return
	}
	invariants.Sometimes("check: a publisher is told what is left out")
	msg.leftOut = true
	if len(msg.twins()) == 0 && !msg.mayBeSkipped() {
		m.Broken("duplicate", "%s is said to be left out, but no other message has its id", msg)
	}
	m.checkLeftOut(msg)
}

// checkLeftOut checks that a message which is stored was not said to be left out. With a lost answer between nodes, and an id that is
// forgotten before the next try, both may be true.
func (m *Model) checkLeftOut(msg *message) {
	if msg.leftOut && msg.knownStored && !msg.mayBeDuplicated {
		m.Broken("duplicate", "%s was delivered, and is said to be left out", msg)
	}
}

// mayHaveEvictedID reports whether dedupe-max-ids may have pushed out the id of one twin, by the messages stored until some time.
func (e *era) mayHaveEvictedID(a, b *message, until time.Duration) bool {
	if e.maxIDs == 0 {
		return false
	}
	between := 0
	for _, other := range a.topic.messages {
		earlier := other.era == e && other.decidedBy > 0 && other.decidedBy < min(a.began, b.began)
		switch {
		case other.mayHaveLeftTopic: // it may be stored again any number of times
			return true
		case other != a && other != b && !other.refused && !earlier && other.began <= until:
			between++
		}
	}
	return between >= e.maxIDs
}

// unorderIfIDEvicted takes a message out of the order of its key if a node may have forwarded it again after its id was pushed out.
func (m *Model) unorderIfIDEvicted(msg *message) {
	until := m.now()
	if msg.okBefore > 0 && msg.answered {
		until = msg.ended
	}
	if e := msg.era; e != nil && msg.mayBeDuplicated && msg.fields.ID != "" && e.mayHaveEvictedID(msg, msg, until) {
		e.lanes[msg.key] = slices.DeleteFunc(e.lanes[msg.key], func(other *message) bool { return other == msg })
		msg.era = nil
	}
}
