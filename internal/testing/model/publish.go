package model

import (
	"math"
	"slices"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
)

// Reenacted says that the disks are swapped for those of another run, in which the same calls were made at other times since then.
// That run may have had release 1.2, which keeps a topic in memory unless a policy asks for more.
func (m *Model) Reenacted(since time.Duration) {
	for _, msg := range m.messages {
		msg.began, msg.ended, msg.messageID = since, m.now(), ""
		clear(msg.spooled)
		msg.markInexact()
		if slices.ContainsFunc(m.policiesOn(msg.topic, msg.node), policy.mayBroadcast) {
			msg.survives, msg.durable, msg.synced, msg.predatesDefault = Stop, false, false, true
		}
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
	b.mayLackRoom = m.mayLackRoom(node, t, bodies)
	b.mayAwaitChannels = len(t.channels) > 1 && !t.hadAt(node, b.began)
	first, number := len(t.messages), len(m.messages)
	for _, body := range bodies {
		msg := &message{batch: b, body: body, survives: Wipe, replicas: math.MaxInt, retained: forever,
			sends: map[string]int{}, spooled: map[string]diskQueue{}, trimmable: map[string]bool{},
			debts: map[string]*debt{anyChannel: {promised: true}}}
		for name, c := range t.channels {
			if m.mayExist(t, &c.name) || len(c.consumers) > 0 || c.openCreates > 0 {
				msg.debts[name] = &debt{promised: true, exact: true, since: b.began, notBefore: b.began + delay}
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
			m.noteSkip(msg, o)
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

// lowerPromises lowers what is promised for a message to what holds now. A node stores it at any time
// between the call and the answer.
func (m *Model) lowerPromises(msg *message) {
	t := msg.topic
	m.lowerSafety(msg)
	isPredictable := m.noteForwarding(msg)
	for _, p := range m.policies(t) {
		if msg.mayBeElsewhere { // the node that stores it may have another config file
			msg.retained = min(msg.retained, p.retain)
		}
	}
	if len(m.shortOfSpace) > 0 {
		msg.retained = 0
	}
	m.noteBroadcast(msg)
	m.forgive(msg, event{kind: published})

	mayBeHeld := t.mayBePaused(m) || m.mayMeetStop(msg)
	isUndisturbed := isPredictable && !mayBeHeld && !m.deleting(&t.name) && len(m.operatorCalls) == 0
	reachesAChannel := false
	for name, c := range t.channels {
		if len(c.consumers) > 0 && ephemeral(name) {
			m.forgive(msg, event{kind: ephemeralOpened})
		}
		d := msg.debts[name]
		if d == nil {
			continue
		}
		m.noteRevival(t, c, msg.node, msg.began)
		if d.isOwed() && c.on[msg.node] == 0 && m.catchesUpOn(msg.node, c.spreading) {
			invariants.Sometimes("check: a node that starts owes a publish to a channel that it has missed")
		}
		mayGoToFormerConsumer := !m.hasReports && m.within(transit, c.lastConsumerLeft)
		d.exact = d.exact && d.isOwed() && isUndisturbed && !m.deleting(&c.name) && !mayGoToFormerConsumer
		reachesAChannel = reachesAChannel || loss{event{kind: published}, m, msg, name}.excuse() == nil
	}
	if msg.mayBeInTopicQueue = msg.mayBeInTopicQueue || mayBeHeld || !reachesAChannel; !msg.mayBeInTopicQueue {
		delete(msg.debts, anyChannel)
	}
	if m.deletingOn(msg.node, &t.name) {
		msg.retained, msg.mayBeDropped = 0, true
	}
}

// lowerSafety gives a message the least that the policies of its node, and of an earlier home, promise.
func (m *Model) lowerSafety(msg *message) {
	t := msg.topic
	for _, p := range m.policiesOn(t, msg.node) {
		msg.survives, msg.retained = min(msg.survives, p.survives), min(msg.retained, p.retain)
		msg.replicas = min(msg.replicas, p.replicas)
		msg.durable = msg.durable || p.isDurable()
		mayLeadNoJournal := p.replicas > 1 && (m.lastDisruption > 0 || t.policy.age(m) < Settle || m.mayBeCreatingJournal(msg, p.replicas))
		msg.mayBeElsewhere = msg.mayBeElsewhere || p.homed() || mayLeadNoJournal
	}
	m.allowForOldHome(msg)
}

// noteForwarding records that a fault may make a node forward a message, even twice. It reports whether
// the model still knows how and when the message will be delivered.
func (m *Model) noteForwarding(msg *message) (isPredictable bool) {
	p, hasOnePolicy := m.onlyPolicy(msg.topic)
	hasClearState := p.key == "" || msg.delay == 0 // a deferred message that waits for its key may count as either
	isPredictable = m.faultFreeFor(Settle) && (!msg.mayBeElsewhere || (p.homed() && hasClearState))
	msg.mayBeElsewhere = msg.mayBeElsewhere || m.mayBeImpaired(msg.node) || msg.mayLackRoom
	msg.mayBeDuplicated = msg.mayBeDuplicated || (msg.mayBeElsewhere && !m.faultFreeFor(Settle))
	if m.hasReports { // it is enough that the message is stored once; sent looks at the time of its delivery
		isStoredOnce := !msg.mayBeElsewhere || (m.isStable() && !m.within(Settle, msg.topic.lastChange))
		isPredictable = isStoredOnce && hasClearState
	}
	return isPredictable && hasOnePolicy && (msg.delay == 0 || m.dueTimeError(msg) == 0)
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
			if msg.node == b.node && msg.ended <= b.began && m.waitsInPlace(msg, channel) {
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
	mayOnlyReplace := p.hasJobIDs() && !b.lacksJob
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
	case b.mayLackRoom:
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
