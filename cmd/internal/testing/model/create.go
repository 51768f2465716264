package model

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/node/invariants"
)

// Create, Subscribe and Declare say that a call begins which creates a channel and its topic, and return the function to call with the outcome.

// Create creates them on one node.
func (m *Model) Create(node int, topic, channel string) func(Outcome) {
	return m.create(node, topic, channel, func() { m.topic(topic).channel(channel).usedOn[node] = true })
}

// Subscribe is like Create, and the other nodes follow as far as the relay is on.
func (m *Model) Subscribe(node int, topic, channel string) func(Outcome) {
	return m.create(node, topic, channel, func() {
		t := m.topic(topic)
		t.channel(channel).usedOn[node] = true
		if !m.anyPolicy(t, func(p policy) bool { return p.noRelay }) {
			m.spreadFrom(t.channel(channel), node)
		}
	})
}

// Declare creates them on a lookup port. In a stable mesh all nodes have the channel when the call returns.
func (m *Model) Declare(node int, topic, channel string) func(Outcome) {
	began, stable := m.now(), m.isStable()
	return m.create(node, topic, channel, func() {
		c := m.topic(topic).channel(channel)
		m.spreadFrom(c, node)
		if stable && m.lastDisruption < began && m.now()-began < answerTime {
			invariants.Sometimes("check: a channel is on all nodes when its create returns")
			for other := range m.up {
				c.on[other] = cmp.Or(c.on[other], m.now())
			}
		}
	})
}

// create calls then if a lasting channel is surely on the node in the end.
func (m *Model) create(node int, topic, channel string, then func()) func(Outcome) {
	m.advance()
	t := m.topic(topic)
	c := t.channel(channel)
	m.noteUse(t, channel)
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
		for node := range c.spreading.knownTo {
			if m.up[node] && c.on[node] == 0 {
				invariants.Sometimes("check: a node gets a channel that it has missed")
				c.on[node] = m.now()
			}
		}
	}
}

// forgetNodes records that no node need have the channel any more.
func (c *channel) forgetNodes() {
	clear(c.on)
	clear(c.usedOn)
	c.spreading = nil
}
