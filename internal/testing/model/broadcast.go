package model

import (
	"regexp"
	"slices"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
)

// A broadcast is a topic whose policies ask for no journal, and whose channels on a node are all ephemeral. It stores
// no new message, and gives up a waiting one when a listener has finished it.

var tailName = regexp.MustCompile(`^tail\d{6}#ephemeral$`)

// isListener reports whether a channel can make its topic a broadcast.
func isListener(channel string) bool { return ephemeral(channel) && !tailName.MatchString(channel) }

// policyAllowsBroadcast reports whether a node that may have a message may see no reason in the policies to store it.
func (m *Model) policyAllowsBroadcast(msg *message) bool {
	policies := m.policiesOn(msg.topic, msg.node)
	if msg.mayBeElsewhere {
		policies = m.policies(msg.topic)
	}
	return slices.ContainsFunc(policies, policy.mayBroadcast) && !m.takesDeadLetters(msg.topic)
}

// takesDeadLetters reports whether all nodes know a topic as the dead-letter topic of another.
func (m *Model) takesDeadLetters(t *topic) bool {
	for _, source := range m.topics {
		if p, isOnly := m.onlyPolicy(source); isOnly && m.topics[p.deadLetter] == t {
			return true
		}
	}
	return false
}

// mayHaveListener reports whether a node may have an ephemeral channel of a topic, other than a tail's. On other nodes
// than its consumer's, such a channel outlasts that consumer for a while.
func (m *Model) mayHaveListener(t *topic) bool {
	lingers := Recovery
	if len(m.up) == 1 {
		lingers = transit
	}
	for name, c := range t.channels {
		mayLinger := m.within(lingers, c.used) || (c.used > 0 && !m.faultFreeFor(lingers))
		if isListener(name) && (len(c.consumers) > 0 || mayLinger) {
			return true
		}
	}
	return false
}

// noteBroadcast records that a node may pass a message on now without storing it.
func (m *Model) noteBroadcast(msg *message) {
	isPaused := loss{m: m, msg: msg}.isKeptFromChannels()
	if isPaused || !m.mayHaveListener(msg.topic) || !m.policyAllowsBroadcast(msg) {
		return
	}
	for channel := range msg.debts {
		if channel != anyChannel && (loss{event{kind: published}, m, msg, channel}).excuse() == nil {
			return // its node has this ordinary channel
		}
	}
	invariants.Sometimes("check: a broadcast need not store a message")
	msg.mayBeBroadcast = true
}

// leavesWhenHeard reports whether the FIN of a channel may take a waiting message out of a broadcast.
func (m *Model) leavesWhenHeard(msg *message, channel string) bool {
	if !isListener(channel) || !m.policyAllowsBroadcast(msg) {
		return false
	}
	for name, c := range msg.topic.channels {
		if !ephemeral(name) && m.isOnAllNodes(c) && !m.deleting(&c.name) {
			return false
		}
	}
	if msg.owes(anyChannel) {
		invariants.Sometimes("check: a listener finishes a waiting message of a broadcast")
	}
	return true
}
