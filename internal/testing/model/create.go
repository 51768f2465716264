package model

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
)

// Create, Subscribe and Declare say that a call begins which creates a channel and its topic, and return the function to call with the outcome.

// Create creates them on one node.
func (m *Model) Create(node int, topic, channel string) func(Outcome) {
	return m.createByRequest(node, topic, channel, func() { m.topic(topic).channel(channel).usedOn[node] = true })
}

// Subscribe is like Create, and the other nodes follow as far as the relay is on.
func (m *Model) Subscribe(node int, topic, channel string) func(Outcome) {
	return m.create(node, topic, channel, func() {
		t := m.topic(topic)
		t.channel(channel).usedOn[node] = true
		if !m.anyPolicy(t, func(p policy) bool { return p.noRelay }) {
			t.channel(channel).subscribedOn[node] = true
			m.spreadFrom(t.channel(channel), node)
		}
	})
}

// Declare creates them on a lookup port. In a stable mesh all nodes have the channel when the call returns.
func (m *Model) Declare(node int, topic, channel string) func(Outcome) {
	began, stable := m.now(), m.isStable()
	return m.createByRequest(node, topic, channel, func() {
		c := m.topic(topic).channel(channel)
		c.declared = true
		m.spreadFrom(c, node)
		if stable && m.lastDisruption < began && m.now()-began < answerTime {
			invariants.Sometimes("check: a channel is on all nodes when its create returns")
			for other := range m.up {
				c.on[other] = cmp.Or(c.on[other], m.now())
			}
		}
	})
}

// createByRequest is like create for a call that no consumer makes, and whose outcome is told exactly once.
func (m *Model) createByRequest(node int, topic, channel string, then func()) func(Outcome) {
	end, c := m.create(node, topic, channel, then), m.topic(topic).channel(channel)
	c.openCreates++
	return func(o Outcome) {
		c.openCreates--
		end(o)
	}
}

// create calls then if a lasting channel is surely on the node in the end.
func (m *Model) create(node int, topic, channel string, then func()) func(Outcome) {
	m.advance()
	t := m.topic(topic)
	c := t.channel(channel)
	m.noteUse(t, channel)
	m.noteCreationUnderSkew(t, channel)
	for _, sibling := range t.channels {
		if m.mayExist(t, &sibling.name) {
			m.noteRevival(t, sibling, node, m.now())
		}
	}
	safe := !m.Deleting(Consumer{node, topic, channel})
	earlierDeletes := len(t.deletes) + len(c.deletes)
	return func(o Outcome) {
		m.advance()
		m.noteUse(t, channel)
		if o == OK && safe && m.up[node] && !ephemeral(channel) && len(t.deletes)+len(c.deletes) == earlierDeletes {
			c.on[node] = cmp.Or(c.on[node], m.now())
			then()
		}
	}
}

// spreadFrom records that a node passes a channel on to the others.
func (m *Model) spreadFrom(c *channel, node int) {
	c.offeredBy = nil
	if c.spreading == nil || len(c.spreading.knownTo) == 0 {
		c.spreading = &change{at: m.now(), knownTo: map[int]time.Duration{node: m.now()}}
		m.changes = append(m.changes, c.spreading)
	}
}

// offerChannels records that a new node begins its topics with the channels that all others have.
func (m *Model) offerChannels() {
	for _, t := range m.topics {
		for _, c := range t.channels {
			for node, since := range c.on {
				if m.isOnAllNodes(c) && m.up[node] && m.now()-since >= Settle && (c.spreading == nil || len(c.spreading.knownTo) == 0) {
					m.spreadFrom(c, node)
					c.offeredBy = slices.Collect(maps.Keys(c.on))
				}
			}
		}
	}
}

// spreadChannels gives the nodes the channels that they have learnt of.
func (m *Model) spreadChannels(t *topic) {
	for _, c := range t.channels {
		if c.spreading == nil || !m.faultFreeFor(Settle) {
			continue
		}
		for node := range c.subscribedOn {
			c.subscriptionMayBeUnknown = c.subscriptionMayBeUnknown && !m.up[node]
		}
		for node := range c.spreading.knownTo {
			if m.up[node] && c.on[node] == 0 {
				invariants.Sometimes("check: a node gets a channel that it has missed")
				c.on[node] = m.now()
			}
		}
	}
}

// noteForgottenSubscriptions records which channels may spread no further. Only the nodes of a channel's
// consumers save that it must, so the others forget it when all that know are down.
func (m *Model) noteForgottenSubscriptions() {
	for _, t := range m.topics {
		for _, c := range t.channels {
			if c.spreading == nil || c.declared || len(c.subscribedOn) == 0 {
				continue
			}
			if !slices.ContainsFunc(m.Members(), func(node int) bool { return m.up[node] && c.spreading.isKnownTo(node) }) {
				m.noteHolders(t, c)
				c.subscriptionMayBeUnknown = true
			}
		}
	}
}

// noteHolders adds to c.usedOn the nodes that have learnt of a channel while they had its topic.
func (m *Model) noteHolders(t *topic, c *channel) {
	for node := range c.on {
		if !c.subscriptionMayBeUnknown && len(c.localDeletes) == 0 && t.hadAt(node, m.now()) {
			c.usedOn[node] = true
		}
	}
}

// forgetNodes records that no node need have the channel any more, except some that keep it.
func (c *channel) forgetNodes(keepers ...int) {
	maps.DeleteFunc(c.on, func(node int, _ time.Duration) bool { return !slices.Contains(keepers, node) })
	maps.DeleteFunc(c.usedOn, func(node int, _ bool) bool { return !slices.Contains(keepers, node) })
	clear(c.subscribedOn)
	c.spreading, c.declared, c.subscriptionMayBeUnknown = nil, false, false
}
