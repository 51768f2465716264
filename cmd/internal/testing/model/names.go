package model

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/node/invariants"
)

// name is what topics and channels have in common.
type name struct {
	used    time.Duration // when a call that may create it last began or ended; 0 is never
	deletes []*change
	paused  setting[bool]

	localDeletes []localDelete // those among deletes that had scope=local
}

type topic struct {
	name
	channels       map[string]*channel
	messages       []*message
	movedIn        []*message // of other topics, that may have come here as dead letters or by a move
	formerPolicies []policy   // under which its home may still store messages
	hasMovedOut    bool       // some of its messages may have gone to another topic
	policy         setting[*Settings]
	parsed         map[policyKey]policy // what effective has returned for the present config files
	allPolicies    []policy             // the same, for all time
	lastChange     time.Duration        // see shake
	trimmed        map[string]int       // by channel; see trimmedUnread
	config         map[int]Settings     // policies in the config files of nodes, or of EveryNode
	eras           []*era
	mayBeUnsaved   bool                  // see noteUndated
	homeMayBeLost  bool                  // its home may be a node that has lost its disk
	ids            map[string][]*message // by the id in their bodies
	jobs           map[string][]*message // by the job in their bodies
	removals       map[string][]*removal // by job
}

type channel struct {
	name
	on               map[int]time.Duration // the nodes that surely have it, and since when
	usedOn           map[int]bool          // the nodes at which a client has created it, and which so have its topic too
	spreading        *change               // a node that knows of this has the channel as soon as it has the topic; may be nil
	offeredBy        []int                 // the nodes that had it, if it spreads only to those that create the topic later
	consumers        []int                 // the node of each consumer that is connected, or connects
	lastConsumerLeft time.Duration         // when the last one left
	consumerLeft     map[int]time.Duration // the same, by node
	policy           setting[channelPolicy]
	usage            usage
	keyUsage         keyUsage
	evicting         []int         // the node of each consumer that an operator is disconnecting
	replaying        int           // calls that may move it back at any moment
	replayed         time.Duration // when the last of those ended
}

func (m *Model) topic(name string) *topic {
	if m.topics[name] == nil {
		m.topics[name] = &topic{channels: map[string]*channel{}, config: map[int]Settings{}, parsed: map[policyKey]policy{},
			ids: map[string][]*message{}, trimmed: map[string]int{}, jobs: map[string][]*message{}, removals: map[string][]*removal{}}
	}
	return m.topics[name]
}

func (t *topic) channel(name string) *channel {
	if t.channels[name] == nil {
		t.channels[name] = &channel{usedOn: map[int]bool{}, on: map[int]time.Duration{}, consumerLeft: map[int]time.Duration{}}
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
	for _, msg := range t.messages {
		if fromThePast && !m.isOnAllNodes(c) {
			msg.allowAgain(channel)
		} else if msg.mayBeInTopicQueue || !msg.answered {
			msg.debt(channel)
		}
		if ephemeral(channel) && msg.survives == Stop {
			msg.waive()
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
	return m.endOnAllNodes(c, end)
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
		switch {
		case v.refused:
		case !v.value || v.mayHaveNoEffect || v.mayBeOverruled || t.deletedSince(v.at) || n.deletedSince(v.at) || t.everIdleDeleted():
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

// MustServe reports whether nothing may keep the waiting messages of any node from a consumer. One
// whose node has lost its power for good may not have noticed.
func (m *Model) MustServe(c Consumer) bool {
	m.advance()
	t := m.topic(c.Topic)
	everPaused := len(t.named(c.Channel).paused) > 0
	return m.up[c.Node] && m.isStable() && !everPaused && !m.anyPolicy(t, func(p policy) bool { return p.noRelay })
}

// pausedBefore reports whether all nodes were told of a pause before a message was published, and no fault can have made one forget it.
func (m *Model) pausedBefore(msg *message, t *topic, n *name) bool {
	pause := t.lastPause(n)
	return pause != nil && pause.confirmedByAll && m.lastDisruption < pause.at && msg.began > pause.at
}

// checkPauses checks a delivery. A paused channel delivers nothing, and a paused topic nothing that was published since.
func (m *Model) checkPauses(c Consumer, msg *message) {
	t := m.topic(c.Topic)
	channel := &t.channel(c.Channel).name
	if pause := m.surePause(t, channel); (pause != nil && m.now()-pause.at >= Settle) || m.pausedBefore(msg, t, channel) {
		m.Broken("paused", "%s/%s delivered %s although it is paused", c.Topic, c.Channel, msg)
	}
	held := (msg.pausedBy != nil && msg.pausedBy == t.lastPause(&t.name)) || m.pausedBefore(msg, t, &t.name)
	if held && msg.topic == t && !msg.mayHaveLeftTopic {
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
