package model

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
)

// name holds what topics and channels have in common.
type name struct {
	// used is when a call that may create it last began or ended, or 0.
	used time.Duration

	// deletes holds all its deletes, and localDeletes those of them that had scope=local.
	deletes      []*change
	localDeletes []localDelete

	paused setting[bool]
}

type topic struct {
	name
	channels map[string]*channel

	// messages holds those that were published to it, in the order of their calls.
	messages []*message

	// movedIn holds the messages of other topics that may have come here, as dead letters or by a move.
	movedIn []*message

	// movesTo is where an operator is moving those messages just now, or nil.
	movesTo *topic

	// hasMovedOut is set once some of its own messages may have gone to another topic.
	hasMovedOut bool

	// policy is the policy of the mesh, and config that in the config file of each node, or of EveryNode.
	policy setting[*Settings]
	config map[int]Settings

	// general holds the settings that it has unless one of those names them.
	general Settings

	// parsed caches the results of effective for the present config files. allPolicies holds all that it
	// has ever returned.
	parsed      map[policyKey]policy
	allPolicies []policy

	// formerPolicies holds those under which its home may still store messages.
	formerPolicies []policy

	// lastChange is when something last began that takes a while to reach its queues on all nodes.
	lastChange time.Duration

	// lastHomeChange is when a policy last began that names a home or changes the replicas, or 0.
	lastHomeChange time.Duration

	// trimmed counts the messages that drop-oldest has dropped unread, by channel.
	trimmed map[string]int

	eras []*era

	// ageUnknownOn holds the nodes that may have crashed before they saved the topic's age, or were cut off
	// before they announced it, until they are back.
	ageUnknownOn []int

	// homeMayBeLost is set once a node has lost its disk.
	homeMayBeLost bool

	// ids and jobs hold its messages by those fields of their bodies, and removals the calls about each job.
	ids, jobs map[string][]*message

	// interrupted holds the jobs and bodies that any call has asked to interrupt.
	interrupted map[string]bool
	removals    map[string][]*removal
}

type channel struct {
	name

	// on holds since when each node surely has the channel, or will as soon as it has the topic.
	on map[int]time.Duration

	// usedOn holds those of them that surely have the topic too, as after a client has created it there.
	usedOn map[int]bool

	// openCreates counts the calls of Create and Declare without an outcome. Each may take effect after a later delete.
	openCreates int

	// spreading adds each node that learns of it to on. It is nil if the channel does not spread.
	spreading *change

	// declared is set if it spreads because it was created at a lookup port. subscribedOn holds the nodes
	// whose consumers make it spread.
	declared     bool
	subscribedOn map[int]bool

	// subscriptionMayBeUnknown is set from when all nodes that knew of those consumers were down, until one
	// of subscribedOn is back.
	subscriptionMayBeUnknown bool

	// offeredBy holds the nodes that had it, if it spreads only to those that create the topic later.
	offeredBy []int

	// consumers holds the node of each consumer that is connected or connects, and evicting that of each
	// one which an operator is disconnecting.
	consumers, evicting []int

	// lastConsumerLeft is when a consumer last disconnected, and consumerLeft the same for each node.
	lastConsumerLeft time.Duration
	consumerLeft     map[int]time.Duration

	// lastRemoval is when an operator may last have removed its messages.
	lastRemoval time.Duration

	policy   setting[channelPolicy]
	usage    usage
	keyUsage keyUsage

	// replaying counts the calls that may move it back at any moment. replayed is when the last one ended.
	replaying int
	replayed  time.Duration
}

func (m *Model) topic(name string) *topic {
	if m.topics[name] == nil {
		m.topics[name] = &topic{channels: map[string]*channel{}, config: map[int]Settings{}, parsed: map[policyKey]policy{},
			ids: map[string][]*message{}, trimmed: map[string]int{}, jobs: map[string][]*message{}, removals: map[string][]*removal{},
			interrupted: map[string]bool{},
			general:     m.everyTopic}
		if ephemeral(name) {
			m.topics[name].general = Settings{"durability": "memory", "dead-letter-topic": "off"}
		}
	}
	return m.topics[name]
}

func (t *topic) channel(name string) *channel {
	if t.channels[name] == nil {
		t.channels[name] = &channel{subscribedOn: map[int]bool{}, usedOn: map[int]bool{}, on: map[int]time.Duration{}, consumerLeft: map[int]time.Duration{}}
	}
	return t.channels[name]
}

// named returns a channel's name, or the topic's if channel is empty.
func (t *topic) named(channel string) *name {
	if channel == "" {
		return &t.name
	}
	return &t.channel(channel).name
}

func ephemeral(name string) bool { return strings.HasSuffix(name, "#ephemeral") }

// Topics returns all topics that a call has named.
func (m *Model) Topics() []string { return slices.Sorted(maps.Keys(m.topics)) }

// Channels returns all channels of a topic that a call has named, except ephemeral ones.
func (m *Model) Channels(topic string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(m.topic(topic).channels)), ephemeral)
}

// noteUse records that a channel may exist from now on. It may then get the messages that no channel had yet, and retained ones.
func (m *Model) noteUse(t *topic, channel string) {
	c := t.channel(channel)
	t.used, c.used = m.now(), m.now()
	fromThePast := m.anyPolicy(t, func(p policy) bool { return p.newChannelFromPast })
	mayBeNew := !m.isOnAllNodes(c) || m.deleting(&c.name) // a delete under way may have removed it already
	for _, msg := range t.messages {
		if fromThePast && mayBeNew {
			msg.allowAgain(channel)
		} else if msg.mayBeInTopicQueue || !msg.answered {
			msg.debt(channel)
		}
		if ephemeral(channel) {
			m.forgive(msg, event{kind: ephemeralOpened})
		}
	}
}

// isOnAllNodes reports whether a channel is on every node that is up.
func (m *Model) isOnAllNodes(c *channel) bool {
	for node, up := range m.up {
		if _, has := c.on[node]; up && !has && !m.catchesUpOn(node, c.spreading) {
			return false
		}
	}
	return len(c.on) > 0
}

// isOnNodeOf reports whether the node that takes a message has a channel. The message is then owed to
// that channel, wherever it is stored.
func (m *Model) isOnNodeOf(c *channel, msg *message) bool {
	_, has := c.on[msg.node]
	return has || m.isOnAllNodes(c)
}

// forgetNewNames records that a crash may lose the channels that a node has not written down yet.
func (t *topic) forgetNewNames(node int, savedUntil time.Duration) {
	for name, c := range t.channels {
		// As in stock NSQ, a node copies such a channel only while it creates the topic, and a crash may interrupt that.
		interrupted := c.offeredBy != nil && !slices.Contains(c.offeredBy, node) && t.used > savedUntil
		if interrupted {
			c.spreading = nil
		}
		if since, has := c.on[node]; has && (interrupted || since > savedUntil) {
			delete(c.on, node)
			delete(c.usedOn, node)
			for _, msg := range t.messages {
				if d := msg.debts[name]; d != nil {
					msg.mayBeInTopicQueue, d.exact = true, false
				}
			}
		}
	}
}

// Pause says that a call begins which pauses or resumes a channel, or the topic if channel is empty. It returns the function to call with
// the outcome.
func (m *Model) Pause(node int, topic, channel string, paused bool) func(Outcome) {
	t := m.topic(topic)
	c, end := m.begin(node)
	n := t.named(channel)
	c.mayHaveNoEffect = m.deleting(&t.name) || m.deleting(n)
	n.paused.add(m, node, c, paused)
	m.noteTopicChange(t)
	if channel == "" && !paused {
		m.releaseToEphemeral(t)
	}
	return m.endOnAllNodes(c, end)
}

// releaseToEphemeral records that the backlog of a topic that is resumed may go to an ephemeral channel.
// One can outlast its consumers for a while.
func (m *Model) releaseToEphemeral(t *topic) {
	for name, c := range t.channels {
		mayLinger := m.within(Recovery, c.used) || !m.faultFreeFor(Recovery)
		for _, msg := range t.messages {
			if ephemeral(name) && (len(c.consumers) > 0 || (mayLinger && c.used >= msg.began)) {
				m.forgive(msg, event{kind: ephemeralOpened})
			}
		}
	}
}

// endOnAllNodes returns end for a call that waits until the other nodes have its change.
func (m *Model) endOnAllNodes(c *change, end func(Outcome)) func(Outcome) {
	began, stable := m.now(), m.isStable()
	return func(o Outcome) {
		end(o)
		c.confirmedByAll = o == OK && stable && m.lastDisruption < began && m.now()-began < answerTime
		if c.confirmedByAll {
			invariants.Sometimes("check: a pause or delete holds when its call returns")
		}
	}
}

// answerTime is how long a delete or a pause waits for the other nodes.
const answerTime = time.Second

// lastPause returns the pause of a topic or channel, or nil if a resume or a delete may have ended it.
func (t *topic) lastPause(n *name) *change {
	for _, v := range slices.Backward(n.paused) {
		mayBeDeleted := t.deletedSince(v.began) || n.deletedSince(v.began) || t.everIdleDeleted()
		switch {
		case v.refused:
		case !v.value || v.mayHaveNoEffect || v.mayBeOverruled || mayBeDeleted:
			return nil
		default:
			return v.change
		}
	}
	return nil
}

// surePause is like lastPause for a pause that every member has, also those that are down. No fault can undo it.
func (m *Model) surePause(t *topic, n *name) *change {
	pause := t.lastPause(n)
	for node := range m.up {
		if pause == nil || !pause.isKnownTo(node) {
			return nil
		}
	}
	return pause
}

func (n *name) mayBePaused(m *Model) bool { return slices.Contains(n.paused.possible(m), true) }

// MustServe reports whether nothing may keep the waiting messages of a node from a consumer. One
// whose own node has lost its power for good may not have noticed.
func (m *Model) MustServe(c Consumer, node int) bool {
	m.advance()
	t := m.topic(c.Topic)
	isInReach := node == c.Node || !m.anyPolicy(t, func(p policy) bool { return p.noRelay })
	return m.up[c.Node] && m.isStable() && isInReach && !t.named(c.Channel).mayBePaused(m)
}

// pausedBefore reports whether all nodes were told of a pause before a message was published, and no fault can have made one forget it.
func (m *Model) pausedBefore(msg *message, t *topic, n *name) bool {
	pause := t.lastPause(n)
	return pause != nil && pause.confirmedByAll && m.lastDisruption < pause.at && msg.began > pause.at
}

// isHeldByPause reports whether a message's topic has been paused since before its publish.
func (m *Model) isHeldByPause(msg *message) bool {
	t := msg.topic
	isPaused := (msg.pausedBy != nil && msg.pausedBy == t.lastPause(&t.name)) || m.pausedBefore(msg, t, &t.name)
	return isPaused && !msg.mayHaveLeftTopic
}

// checkPauses checks a delivery. A paused channel delivers nothing, and a paused topic nothing that was published since.
func (m *Model) checkPauses(c Consumer, msg *message) {
	t := m.topic(c.Topic)
	channel := &t.channel(c.Channel).name
	if pause := m.surePause(t, channel); (pause != nil && m.now()-pause.at >= Settle) || m.pausedBefore(msg, t, channel) {
		m.Broken("paused", "%s/%s delivered %s although it is paused", c.Topic, c.Channel, msg)
	}
	if m.isHeldByPause(msg) {
		m.Broken("paused", "%s/%s delivered %s, which was published while the topic was paused", c.Topic, c.Channel, msg)
	}
}

// Names says that lookups on a node begin. It returns the function to call with the channels of each topic that they list.
func (m *Model) Names(node int) func(listed map[string][]string) {
	stable := m.isStable()
	return func(listed map[string][]string) {
		if m.advance(); stable {
			m.checkNames(node, listed)
		}
	}
}

// surelyPublishedTo reports whether a stable mesh has taken a message for a topic a moment ago or earlier, and nothing can have removed the topic.
func (m *Model) surelyPublishedTo(t *topic) bool {
	if len(t.deletes) > 0 || t.everIdleDeleted() || m.anyPolicy(t, func(p policy) bool { return p.idleDelete }) {
		return false
	}
	return slices.ContainsFunc(t.messages, func(msg *message) bool {
		return msg.acknowledged && msg.began > m.lastDisruption && m.now()-msg.ended >= transit
	})
}

// Producers checks the nodes that a lookup has just listed. A node that is left alone cannot tell whether it is cut off.
func (m *Model) Producers(node int, listed []int) {
	running := slices.DeleteFunc(slices.Collect(maps.Keys(m.up)), func(node int) bool { return !m.up[node] })
	if !m.faultFreeFor(Settle) || len(running) < 2 {
		return
	}
	for other, up := range m.up {
		if up {
			continue
		}
		invariants.Sometimes("check: lookups leave out dead nodes")
		if slices.Contains(listed, other) {
			m.Broken("names", "node %d lists node %d, which is down", node, other)
		}
	}
}

func (m *Model) checkNames(node int, listed map[string][]string) {
	invariants.Sometimes("check: lookups list the right names")
	for name, t := range m.topics {
		if _, has := listed[name]; !has && m.surelyPublishedTo(t) {
			m.Broken("names", "node %d does not list topic %s", node, name)
		}
		if _, has := listed[name]; has && !m.mayExist(t, &t.name) && len(t.movedIn) == 0 {
			m.Broken("names", "node %d lists topic %s, which was deleted or never created", node, name)
		}
		for channel, c := range t.channels {
			has, settled := slices.Contains(listed[name], channel), m.now()-c.used >= Settle
			switch {
			case has && !m.mayExist(t, &c.name):
				m.Broken("names", "node %d lists channel %s of %s, which was deleted or never created", node, channel, name)
			case has && ephemeral(channel) && len(c.consumers) == 0 && m.now()-c.used >= Recovery && m.faultFreeFor(Recovery):
				m.Broken("names", "node %d lists channel %s of %s, which has no consumer", node, channel, name)
			case !has && m.isOnAllNodes(c) && settled:
				m.Broken("names", "node %d does not list channel %s of %s", node, channel, name)
			}
		}
	}
}
