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
	return m.create(node, topic, channel, func() { m.topic(topic).channel(channel).askedAt[node] = true })
}

// Subscribe is like Create, and the other nodes follow as far as the relay is on.
func (m *Model) Subscribe(node int, topic, channel string) func(Outcome) {
	return m.create(node, topic, channel, func() {
		t := m.topic(topic)
		t.channel(channel).askedAt[node] = true
		if !m.anyPolicy(t, func(p policy) bool { return p.noRelay }) {
			m.want(t.channel(channel), node)
		}
	})
}

// Declare creates them on a lookup port. In a calm mesh all nodes have the channel when the call returns.
func (m *Model) Declare(node int, topic, channel string) func(Outcome) {
	began, calm := m.now(), m.calm()
	return m.create(node, topic, channel, func() {
		c := m.topic(topic).channel(channel)
		m.want(c, node)
		if calm && m.troubled < began && m.now()-began < answerTime {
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
	m.use(t, channel)
	safe := !m.Deleting(Consumer{node, topic, channel})
	earlierDeletes := len(t.deletes) + len(c.deletes)
	return func(o Outcome) {
		m.advance()
		m.use(t, channel)
		if o == OK && safe && m.up[node] && !ephemeral(channel) && len(t.deletes)+len(c.deletes) == earlierDeletes {
			c.on[node] = cmp.Or(c.on[node], m.now())
			then()
		}
	}
}

// want records that a node passes a channel on to the others.
func (m *Model) want(c *channel, node int) {
	c.offeredBy = nil
	if c.wanted == nil || len(c.wanted.knownTo) == 0 {
		c.wanted = &change{at: m.now(), knownTo: map[int]time.Duration{node: m.now()}}
		m.changes = append(m.changes, c.wanted)
	}
}

// offerChannels records that a new node begins its topics with the channels that all others have.
func (m *Model) offerChannels() {
	for _, t := range m.topics {
		for _, c := range t.channels {
			for node, since := range c.on {
				if m.sure(c) && m.up[node] && m.now()-since >= Settle && (c.wanted == nil || len(c.wanted.knownTo) == 0) {
					m.want(c, node)
					c.offeredBy = slices.Collect(maps.Keys(c.on))
				}
			}
		}
	}
}

// spreadChannels gives the nodes the channels that they have learnt of.
func (m *Model) spreadChannels(t *topic) {
	for _, c := range t.channels {
		if c.wanted == nil || !m.steadyFor(Settle) {
			continue
		}
		for node := range c.wanted.knownTo {
			if m.up[node] && c.on[node] == 0 {
				invariants.Sometimes("check: a node gets a channel that it has missed")
				c.on[node] = m.now()
			}
		}
	}
}

// mayVanish records that no node need have the channel any more.
func (c *channel) mayVanish() {
	clear(c.on)
	clear(c.askedAt)
	c.wanted = nil
}
