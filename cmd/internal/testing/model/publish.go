package model

import (
	"cmp"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/node/invariants"
)

// batch is one publish.
type batch struct {
	topic        *topic
	node         int
	began, ended time.Duration
	delay        time.Duration
	pausedBy     *change // the pause that keeps it in its topic
	lacksID      bool    // one of its bodies has none
	lacksKey     bool
	lacksJob     bool
	follows      *batch // in a pipeline
	answered     bool
	durable      bool // it may be in a journal
	acknowledged bool
	stored       bool // acknowledged, or a durable batch of which a part was delivered
	unknown      bool // its answer has left open whether it is stored
}

type message struct {
	*batch
	place
	identity
	replaceable
	body              string
	fields            Fields
	debts             map[string]*debt // by channel
	sends             map[string]int   // by channel: the attempts that nodes have reported
	survives          Blow
	replicas          int           // at least
	synced            bool          // it has had the time to reach the disk
	retained          time.Duration // how long it has to stay in the history
	mayBeElsewhere    bool          // it may be on any node: it was forwarded, or its node was drained
	mayBeDuplicated   bool          // it may have been stored twice, because an answer between nodes was lost
	mayBeInTopicQueue bool          // it may wait in the topic, and so reach a channel that is created later
	mayBeLost         bool          // a blow that it need not survive has struck
	reloaded          bool          // it may have been read from disk at a start
	clockJumps        int           // how often the wall clock of its node has jumped
	mayHaveLeftTopic  bool          // it may have gone to another topic, and back
	finishedElsewhere int           // how often it was finished in another topic
	deleted           *change       // with its topic

	spooled   map[string]int  // by channel, or "" for the topic: the node in whose disk queue it is
	trimmable map[string]bool // with the same keys: only trimmedUnread has excused it

	clockJumpedOnDisk bool // the clock jumped while it was in a disk queue

	paid    bool // this and the next are for Shares
	excused Cause
}

// anyChannel is the key of a debt that any channel can settle: the message waits for the first one.
const anyChannel = ""

// debt is a message in one channel.
type debt struct {
	must              bool    // a consumer has to get and finish it
	forbidden         string  // why it must not be delivered any more, if that is so
	deleted           *change // with its channel
	mayBeInOtherTopic bool    // it may be in another topic instead

	attempts    int           // the most that a consumer has seen
	sendInGroup int           // which of its sends was that of a suspect that was not alone; 0 if the last was not
	deliveries  int           // that consumers have seen
	confirmed   time.Duration // when its node had surely processed a FIN; 0 is unknown
	sender      int           // the node that sent it last
	rejected    bool          // by a consumer, so a node may give it up
	postponed   bool          // by a consumer, so it has lost its place
	displaced   bool          // to the end of a disk queue, because memory was short
	delivery    delivery

	exact     bool // nothing has disturbed it, so the fields below are true of the node
	state     state
	since     time.Duration // in this state
	notBefore time.Duration // the earliest next delivery

	dropped time.Duration // when a node last gave it up, as its policy allows
	revived time.Duration // when a replay began that has made it a debt again
}

type state int

const (
	waiting state = iota // or deferred
	inFlight
	finished
)

// debt returns the message's debt to a channel. A new one may be paid and need not be.
func (msg *message) debt(channel string) *debt {
	if msg.debts[channel] == nil {
		msg.debts[channel] = &debt{}
	}
	return msg.debts[channel]
}

func (msg *message) mayBeOn(node int) bool { return msg.node == node || msg.mayBeElsewhere }

// excuse lets a channel lose a message.
func (msg *message) excuse(channel string, why Cause) {
	d := msg.debts[channel]
	if d == nil {
		return
	}
	if d.must && (channel != anyChannel || len(msg.debts) == 1) {
		msg.excused = cmp.Or(msg.excused, why)
	}
	d.must, d.exact = false, false
	delete(msg.trimmable, channel)
	delete(msg.trimmable, "")
}

// waive ends the debt that any channel can settle.
func (msg *message) waive() { msg.excuse(anyChannel, "") }

// remove excuses a message in a channel or, without one, in its topic and the history.
func (msg *message) remove(channel string, why Cause) {
	if channel == "" {
		msg.retained = 0
	}
	for name := range msg.debts {
		if channel == "" || name == channel || name == anyChannel {
			msg.excuse(name, why)
		}
	}
}

// Reenacted says that the disks are swapped for those of another run, in which the same calls were made at other times since then.
func (m *Model) Reenacted(since time.Duration) {
	for _, msg := range m.messages {
		msg.began, msg.ended, msg.messageID = since, m.now(), ""
		clear(msg.spooled)
		msg.markInexact()
	}
}

// markInexact makes the debts of a message inexact.
func (msg *message) markInexact() {
	for _, d := range msg.debts {
		d.exact = false
	}
}

// disturb records that deliveries of a topic, and their answers, may be lost. That does not touch the messages that have only waited.
func (m *Model) disturb(t *topic) {
	for _, msg := range t.messages {
		for channel, d := range msg.debts {
			d.exact = d.exact && d.state == waiting && m.unsent(msg, channel)
		}
	}
}

// noteTopicChange is like disturb for something that takes a while to reach all nodes.
func (m *Model) noteTopicChange(t *topic) {
	t.lastChange, m.recheckUnanswered = m.now(), true
	m.disturb(t)
}

// Full is the outcome of a publish that max-depth refuses.
const Full = Refused + 1

// Publish says that a call begins which publishes bodies that no other call has. It returns the function to call with the outcome and the
// text of the answer.
func (m *Model) Publish(node int, topic string, bodies []string, delay time.Duration) func(Outcome, string) {
	m.passTime()
	t := m.topic(topic)
	t.used = m.now()
	b := &batch{topic: t, node: node, began: m.now(), delay: delay, pausedBy: m.surePause(t, &t.name)}
	first, number := len(t.messages), len(m.messages)
	for _, body := range bodies {
		msg := &message{batch: b, body: body, survives: Wipe, replicas: math.MaxInt, retained: forever,
			sends: map[string]int{}, spooled: map[string]int{}, trimmable: map[string]bool{},
			debts: map[string]*debt{anyChannel: {must: true}}}
		for name, c := range t.channels {
			if m.mayExist(t, &c.name) || len(c.consumers) > 0 {
				msg.debts[name] = &debt{must: true, exact: true, since: b.began, notBefore: b.began + delay}
			}
		}
		if msg.fields = FieldsOf(body); msg.fields.ID != "" {
			t.ids[msg.fields.ID] = append(t.ids[msg.fields.ID], msg)
		}
		b.lacksKey = b.lacksKey || msg.fields.Key == ""
		b.lacksID = b.lacksID || msg.fields.ID == ""
		b.lacksJob = b.lacksJob || msg.fields.Job == ""
		m.assignPlace(msg, number)
		m.lowerPromises(msg)
		if msg.fields.Job != "" {
			m.publishJob(msg)
		}
		m.byName[Name(body)] = msg
		m.messages[body], t.messages = msg, append(t.messages, msg)
	}
	messages, due := t.messages[first:], m.mustAccept(b)
	m.unanswered = append(m.unanswered, messages...)
	return func(o Outcome, answer string) {
		m.passTime()
		m.unanswered = slices.DeleteFunc(m.unanswered, func(msg *message) bool { return msg.batch == b })
		b.answered, b.ended, b.acknowledged, b.stored, t.used = true, m.now(), o == OK, b.stored || o == OK, m.now()
		b.unknown = o == Unknown
		m.checkRequired(b, o)
		m.judgeAnswer(b, o, answer, due && m.mustAccept(b))
		for _, msg := range messages {
			for _, d := range msg.debts {
				if o == Refused || (o == Full && !msg.mayBeElsewhere) {
					d.forbidden = "its publish was refused"
				}
				d.exact = d.exact && o == OK
			}
			m.noteOutcome(msg, o)
			if msg.removal != nil {
				m.endRemoval(msg.removal, o)
			}
		}
	}
}

// mayBeCreatingJournal reports whether the node of a message may still be founding its journal, and forwards meanwhile. In a mesh
// with more nodes than replicas it begins that only when it first uses a replicated topic.
func (m *Model) mayBeCreatingJournal(msg *message, replicas int) bool {
	return len(m.up) > replicas && !slices.ContainsFunc(msg.topic.messages, func(earlier *message) bool {
		return earlier.node == msg.node && earlier.acknowledged && earlier.ended <= msg.began-Settle
	})
}

// mayArriveLate reports whether a message can be stored after its publish has failed: a broken link may hold the
// forwarded batch until it heals.
func (msg *message) mayArriveLate() bool { return msg.mayBeElsewhere && msg.unknown }

// lowerPromises lowers what is promised for a message to what holds now. A node stores it at any time between the call and the answer.
func (m *Model) lowerPromises(msg *message) {
	t := msg.topic
	for _, p := range m.policiesOn(t, msg.node) {
		msg.survives, msg.retained = min(msg.survives, p.survives), min(msg.retained, p.retain)
		msg.replicas = min(msg.replicas, p.replicas)
		msg.durable = msg.durable || p.survives > Stop
		msg.mayBeElsewhere = msg.mayBeElsewhere || p.homed() || (p.replicas > 1 && (m.lastDisruption > 0 || t.policy.age(m) < Settle || m.mayBeCreatingJournal(msg, p.replicas)))
	}
	m.allowForOldHome(msg)
	p, onePolicy := m.onlyPolicy(t)
	predictable := !msg.mayBeElsewhere || (p.homed() && (p.key == "" || msg.delay == 0)) // a deferred message that waits for its key may count as either
	steady := m.faultFreeFor(Settle)
	if msg.mayBeElsewhere = msg.mayBeElsewhere || m.mayBeImpaired(msg.node); msg.mayBeElsewhere && !steady {
		msg.mayBeDuplicated = true
	}
	if m.hasReports { // it is enough that the message is stored once; sent looks at the time of its delivery
		steady = !msg.mayBeElsewhere || (m.isStable() && !m.within(Settle, t.lastChange))
		predictable = p.key == "" || msg.delay == 0
	}
	predictable = predictable && (msg.delay == 0 || m.dueTimeError(msg) == 0)
	for _, p := range m.policies(t) {
		if msg.mayBeElsewhere { // the node that stores it may have another config file
			msg.retained = min(msg.retained, p.retain)
		}
	}
	if len(m.shortOfSpace) > 0 {
		msg.retained = 0
	}
	held := slices.Contains(t.paused.possible(m), true) || m.mayMeetStop(msg)
	placed := false
	for name, c := range t.channels {
		if m.deletingOn(msg.node, &c.name) {
			msg.waive()
		}
		if len(c.consumers) > 0 && ephemeral(name) && msg.survives == Stop {
			msg.waive()
		}
		if d := msg.debts[name]; d != nil {
			m.noteRevival(msg, c)
			there := m.isOnNodeOf(c, msg) && !m.deletingOn(msg.node, &c.name)
			d.must = d.must && there
			if d.must && c.on[msg.node] == 0 && m.catchesUpOn(msg.node, c.spreading) {
				invariants.Sometimes("check: a node that starts owes a publish to a channel that it has missed")
			}
			d.exact = d.exact && d.must && steady && onePolicy && !held && predictable && !m.deleting(&t.name) && !m.deleting(&c.name)
			if len(m.operatorCalls) > 0 { // the operator's call may reach it
				d.exact = false
			}
			if !m.hasReports && m.within(transit, c.lastConsumerLeft) { // the node may deliver it to a consumer that has just left
				d.exact = false
			}
			placed = placed || there
		}
	}
	if msg.mayBeInTopicQueue = msg.mayBeInTopicQueue || held || !placed; !msg.mayBeInTopicQueue {
		delete(msg.debts, anyChannel)
	}
	if m.deletingOn(msg.node, &t.name) {
		msg.mayBeInTopicQueue = true
		msg.remove("", byDelete)
	}
}

// mayMeetStop reports whether a stopping node may store a message. Such a node pauses its topics, and still takes
// the publishes that are under way, and durable ones until it has handed its journals over.
func (m *Model) mayMeetStop(msg *message) bool {
	for node := range m.up {
		if msg.mayBeOn(node) && m.faults[nodeFaultName("stop", node)] {
			return true
		}
	}
	return false
}

// mustAccept reports whether a publish has to succeed now, unless the queue is full. This is the promise of progress.
func (m *Model) mustAccept(b *batch) bool {
	t := b.topic
	if !m.up[b.node] || m.mayLackFields(b) || b.followsFailure() || m.deleting(&t.name) || t.deletedSince(m.now()-Settle) {
		return false
	}
	for _, p := range m.policiesOn(t, b.node) {
		switch {
		case p.noCreate, p.idleDelete, p.maxDefer > 0 && b.delay > p.maxDefer, p.ttl > 0 && b.delay >= p.ttl:
			return false
		case m.onlyHistoryFills(b) && len(m.up) >= p.replicas && !t.homeMayBeLost:
		case p.replicas <= 1 && p.homed():
			if !m.isStable() || t.homeMayBeLost {
				return false
			}
		case p.replicas <= 1:
			if !m.faultFreeFor(Settle) && !m.onlySplit(b.node) {
				return false
			}
		case len(m.up) < p.replicas || (!m.reportedHealthy && min(t.policy.age(m), m.now()-m.lastDisruption) < Recovery):
			return false
		case !m.isStable() && !m.mustFailOver:
			return false
		case p.homed() && (p.window == 0 || b.lacksID) && len(m.faults) > 0: // a disk may fail one write, and only dedupe lets a node try that again
			return false
		}
	}
	return true
}

// followsFailure reports whether an earlier publish of a pipeline has failed, which ends the connection.
func (b *batch) followsFailure() bool {
	before := b.follows
	return before != nil && ((before.answered && !before.acknowledged) || before.followsFailure())
}

// Split is the name of the Fault that cuts nodes off from each other, and no client from a node.
const Split = "split"

// onlySplit reports whether a node is sound, and a split is the only fault.
func (m *Model) onlySplit(node int) bool {
	return m.faults[Split] && len(m.faults) == 1 && !m.mayBeImpaired(node)
}

// leastWaiting returns how many messages surely waited in one channel of a node during a whole publish.
func (m *Model) leastWaiting(b *batch) (most int) {
	for channel := range b.topic.channels {
		n := 0
		for _, msg := range b.topic.messages {
			d := msg.debts[channel]
			if d != nil && d.exact && d.must && msg.node == b.node && msg.keepsPlace() && msg.acknowledged && msg.ended <= b.began && m.unsent(msg, channel) {
				n++
			}
		}
		most = max(most, n)
	}
	return most
}

// mostWaitingWith is mostWaiting for the node that would store a batch. If the batch may have been forwarded, that can
// be any node.
func (m *Model) mostWaitingWith(b *batch) (most int) {
	nodes := map[int]bool{b.node: true}
	if slices.ContainsFunc(b.topic.messages, func(msg *message) bool { return msg.batch == b && msg.mayBeElsewhere }) {
		for _, msg := range b.topic.messages {
			nodes[msg.node] = true
		}
	}
	for node := range nodes {
		most = max(most, m.mostWaiting(b.topic, node))
	}
	return most
}

// SmallMemory says that the nodes have memory for only a few due times and ids, and so may refuse messages that have one.
// Their channels may also have to give up the memory of messages that they have read ahead.
func (m *Model) SmallMemory() { m.smallMemory = true }

func (m *Model) judgeAnswer(b *batch, o Outcome, answer string, due bool) {
	p, one := m.onlyPolicy(b.topic)
	if due {
		invariants.Sometimes("check: a publish has to succeed")
	}
	if due && m.mustFailOver {
		invariants.Sometimes("check: a mesh that was well survives a loss")
	}
	if due && m.onlySplit(b.node) {
		invariants.Sometimes("check: each part of a split goes on")
	}
	bounded := one && p.maxDepth > 0 && !p.dropOldest && m.lastDisruption == 0 && len(m.operatorCalls) == 0
	if bounded {
		invariants.Sometimes("check: max-depth")
	}
	if one && p.maxDefer > 0 && b.delay > p.maxDefer && m.isStable() {
		invariants.Sometimes("check: max-defer")
	}
	mayOnlyReplace := p.replaces && !b.lacksJob
	switch {
	case o == OK && bounded && !mayOnlyReplace && m.leastWaiting(b) >= p.maxDepth:
		m.Broken("limit", "node %d took a message beyond max-depth", b.node)
	case o == OK && one && p.maxDefer > 0 && b.delay > p.maxDefer && m.isStable():
		m.Broken("limit", "node %d took a message that is deferred by %v, beyond max-defer", b.node, b.delay)
	case o == OK && one && p.ttl > 0 && b.delay >= p.ttl && m.isStable():
		m.Broken("limit", "node %d took a message that is deferred by %v, beyond message-ttl", b.node, b.delay)
	case o == Full && one && m.faultFreeFor(0) && m.mostWaitingWith(b)+min(1, int(b.delay)) <= p.maxDepth: // a deferred one needs room, too
		m.Broken("limit", "node %d refused a publish within max-depth: %s", b.node, answer)
	case o == OK || o == Full || !due:
	case m.smallMemory && b.delay > 0 && strings.Contains(answer, "as many deferred messages as"):
	case m.smallMemory && strings.Contains(answer, "as many unfinished ids as"):
	case m.smallDisksSince > 0:
		m.Broken("progress", "node %d refuses a publish although only history fills the disks: %s", b.node, answer)
	case m.mustFailOver:
		m.Broken("honesty", "all was said to be well, one node was lost, and node %d refuses a publish: %s", b.node, answer)
	default:
		m.Broken("progress", "node %d refuses a publish although there is no fault: %s", b.node, answer)
	}
}
