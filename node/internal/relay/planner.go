package relay

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/dirty"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// planner keeps each channel that has local consumers subscribed at the chosen source nodes of its
// topic. Every change, here or on another node, marks the channels that it concerns as due, and
// update visits only those. Only Run uses it.
type planner struct {
	relay *Relay

	// start creates, registers and runs the upstream to a node.
	start func(node string, distance int) *upstream

	announcer announcer

	// due has the topics and channels that the next update visits.
	due dirty.Set

	// topics has a plan for each topic that has local consumers, or is on so many nodes that its
	// channels are announced (isWide). All other topics cost nothing.
	topics map[string]*topicPlan

	// pending has the channels for which time alone can change from which nodes they pull, so that
	// they must be polled.
	pending map[*channelPlan]bool

	// peers is the last result of Options.Peers: the distance to each other node that relays.
	peers map[string]int

	// notes is the last result of Board.Notes. It is nil while no wide topic needs them.
	notes map[string]Note

	// needHelp has the name hashes of the channels for which some node announces that it needs more
	// consumers.
	needHelp map[uint32]bool

	// version is the Board.Version at which the notes were read.
	version uint64
}

type topicPlan struct {
	// nodes lists the other nodes that have the topic and relay it, sorted.
	nodes []string

	// channels has a plan for each channel with local consumers, by name. If the topic is on many
	// nodes (isWide), it has all channels, because all are announced.
	channels map[string]*channelPlan
}

// channelPlan holds the subscriptions of one channel. Without consumers it has no source and no choice.
type channelPlan struct {
	name channelName

	// channel tells a channel that was deleted and created again from the one that is subscribed.
	channel *queue.Channel

	// source pulls other nodes' messages for the channel. It is nil without local consumers.
	source *source

	// choice decides at which nodes the channel subscribes. It is nil without local consumers.
	choice *choice

	// nodes lists the source nodes at which the channel is subscribed, sorted.
	nodes []string
}

// isWide reports whether a topic is on so many nodes that consumers subscribe only at some of them (see choice.go).
func isWide(otherNodes []string) bool { return 1+len(otherNodes) > maxNarrowNodes }

// follow takes note of changes in the mesh, and marks the topics whose subscriptions the next update must revisit.
func (p *planner) follow(c Changes) {
	if c.Peers || c.All {
		p.peers = p.relay.o.Peers()
		p.relay.noteDeaths()
	}
	if c.All {
		for name, t := range p.topics {
			t.nodes = p.sourceNodesOf(name)
		}
		for _, t := range p.relay.o.Broker.Topics() {
			p.due.Add(t.Name(), "")
		}
	}
	for _, topic := range c.Policies {
		p.updateSourceNodes(topic)
		p.due.Add(topic, "")
	}
	for _, topic := range c.Topics {
		if p.updateSourceNodes(topic) {
			p.due.Add(topic, "")
		}
	}
}

// updateSourceNodes stores the nodes with a topic in its plan, and reports whether they have changed. A topic without a plan
// counts only if it is now on so many nodes that this one must announce its channels.
func (p *planner) updateSourceNodes(topic string) (changed bool) {
	t := p.topics[topic]
	if t == nil {
		return p.relay.o.Broker.FindTopic(topic) != nil && isWide(p.sourceNodesOf(topic))
	}
	old := t.nodes
	t.nodes = p.sourceNodesOf(topic)
	return !slices.Equal(old, t.nodes)
}

// sourceNodesOf returns the other nodes that have a topic and relay it, sorted.
func (p *planner) sourceNodesOf(topic string) (nodes []string) {
	if !p.relay.o.Allowed(topic) {
		return nil
	}
	all := p.relay.o.Owners(topic)
	nodes = make([]string, 0, len(all))
	for _, node := range all {
		if _, relays := p.peers[node]; relays {
			nodes = append(nodes, node)
		}
	}
	slices.Sort(nodes)
	return nodes
}

// poll updates what this node announces about its channels, reads what the others announce, and marks the channels that
// must choose again from which nodes they pull.
func (p *planner) poll() {
	p.announcer.poll()
	if p.notes != nil {
		p.readNotes()
	}
	for c := range p.pending {
		if c.choice.poll(c.channel.Load) {
			p.due.Add(c.name.topic, c.name.channel)
		}
	}
}

// readNotes fetches what the other nodes announce, and marks the channels for the next update whose entries have changed.
func (p *planner) readNotes() {
	board, old := p.relay.o.Board, p.notes
	version := board.Version()
	if old != nil && version == p.version {
		return
	}
	p.version, p.notes = version, board.Notes()
	p.needHelp = channelsNeedingHelp(p.notes)
	hashes, all := changedFlags(old, p.notes)
	for c, one := range p.announcer.channels {
		if one.consumed && (all || hashes[one.hash]) {
			p.due.Add(c.Topic(), c.Name())
		}
	}
}

// update renews the subscriptions of the channels that were marked as changed, and then this node's announcement.
func (p *planner) update() {
	for topic, channels := range p.due.Take() {
		p.updateTopic(topic, channels)
	}
	p.announcer.announce()
	if len(p.announcer.channels) == 0 {
		p.notes = nil // without announced channels nothing polls, so the notes would go stale
	}
}

// updateTopic updates the subscriptions of a topic's changed channels. With nil it updates all of them.
func (p *planner) updateTopic(name string, changed dirty.Channels) {
	t, local := p.topics[name], p.relay.o.Broker.FindTopic(name)
	switch {
	case t == nil && local == nil:
		return
	case t == nil:
		t = &topicPlan{nodes: p.sourceNodesOf(name), channels: map[string]*channelPlan{}}
		p.topics[name] = t
		if isWide(t.nodes) { // on a topic with many nodes, all channels are announced
			changed = nil
		}
	}
	if changed == nil {
		changed = t.allNames(local)
	}
	ring := sync.OnceValue(func() ring { return p.ringOf(t.nodes) }) // only channels with consumers need it
	for _, channel := range slices.Sorted(maps.Keys(changed)) {
		var c *queue.Channel
		if local != nil {
			c = local.FindChannel(channel)
		}
		p.updateChannel(t, channelName{name, channel}, c, ring)
	}
	if len(t.channels) == 0 {
		delete(p.topics, name)
	}
}

// allNames returns the channels of the plan, and those of the topic, which is nil if it is gone.
func (t *topicPlan) allNames(local *queue.Topic) dirty.Channels {
	all := dirty.Channels{}
	for name := range t.channels {
		all[name] = struct{}{}
	}
	if local != nil {
		for _, c := range local.Channels() {
			all[c.Name()] = struct{}{}
		}
	}
	return all
}

// updateChannel subscribes a channel at other nodes while it has consumers. It announces the channel while its topic is
// wide: on so many nodes that each subscribes only at some. channel is nil if it was deleted.
func (p *planner) updateChannel(t *topicPlan, name channelName, channel *queue.Channel, ring func() ring) {
	var consumers queue.LocalConsumers
	if channel != nil {
		consumers = channel.LocalConsumers()
	}
	consumed, wide := consumers.Relayed > 0, channel != nil && isWide(t.nodes)
	c := t.channels[name.channel]
	if c == nil {
		c = &channelPlan{name: name, channel: channel}
	}
	if !consumed || c.channel != channel {
		p.unsubscribe(c)
	}
	if !wide || c.channel != channel {
		p.announcer.remove(c.channel)
	}
	if !consumed && !wide {
		delete(t.channels, name.channel)
		return
	}
	t.channels[name.channel], c.channel = c, channel
	if wide {
		p.announcer.set(channel, len(t.nodes), consumed)
	}
	if consumed {
		p.subscribe(c, ring(), consumers)
	}
}

// subscribe chooses from which source nodes, the other nodes with the topic, a channel gets messages
// for its consumers. It subscribes there, and unsubscribes elsewhere. A choice that can change with
// time is kept for polling.
func (p *planner) subscribe(c *channelPlan, nodes ring, consumers queue.LocalConsumers) {
	r := p.relay
	if c.choice == nil {
		c.source = r.sourceOf(c.name, c.channel)
		c.choice = &choice{self: r.o.Node, hash: c.name.hash(), began: time.Now(), usage: func(node string) (uint64, bool) {
			return r.traffic.received(c.name, node), c.source.has(r.upstreams[node]) // only Run changes upstreams
		}}
	}
	p.leaveAllBut(c, c.choice.choose(nodes, p.peers))
	for _, node := range c.nodes {
		u := r.upstreams[node]
		if u == nil {
			u = p.start(node, p.peers[node])
		}
		u.subscribe(subscription{name: c.name, source: c.source, timeout: consumers.Timeout + answerTime, consumers: consumers.Count})
	}
	if c.choice.pending() {
		p.pending[c] = true
	} else {
		delete(p.pending, c)
	}
}

// ringOf returns the other nodes with a topic, from which a channel chooses where to subscribe. If
// they are too many to subscribe at each, the result includes what they announce.
func (p *planner) ringOf(nodes []string) ring {
	if !isWide(nodes) {
		return narrowRing(nodes)
	}
	if r := wideRing(nodes, p.notes, p.needHelp); len(r.withoutNote) == 0 {
		return r
	}
	p.readNotes() // choose picks every source node without a note, so check first whether those have arrived
	return wideRing(nodes, p.notes, p.needHelp)
}

func (p *planner) unsubscribe(c *channelPlan) {
	p.leaveAllBut(c, nil)
	c.source, c.choice = nil, nil
	delete(p.pending, c)
}

// leaveAllBut ends a channel's subscriptions at the nodes that are not in chosen, which is sorted,
// and stores chosen in c.nodes. It makes no new subscriptions.
func (p *planner) leaveAllBut(c *channelPlan, chosen []string) {
	for _, node := range c.nodes {
		_, stays := slices.BinarySearch(chosen, node)
		if u := p.relay.upstreams[node]; !stays && u != nil {
			u.unsubscribe(c.name)
		}
	}
	c.nodes = chosen
}

// consumes reports whether a channel had consumers at the last update.
func (p *planner) consumes(name channelName) bool {
	t := p.topics[name.topic]
	return t != nil && t.channels[name.channel] != nil && t.channels[name.channel].choice != nil
}
