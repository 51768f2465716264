package model

import (
	"slices"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
)

// A client cannot see which message a limit drops, nor a delivery that a fault swallows. In the simulation the nodes report both. A report
// is a claim: the model judges its reason, and then excuses that one debt. Without reports a policy excuses nothing, and a fault disturbs
// every message.

// ExpectReports says that Reported gets all that the queues of all nodes report. Call it before the first message.
func (m *Model) ExpectReports() { m.hasReports = true }

// Reported judges what a queue of a node has done with a message.
func (m *Model) Reported(node int, q invariants.Queue, deed invariants.Deed, body string) {
	m.passTime()
	t, msg := m.topics[q.Topic], m.messages[body]
	if msg != nil && msg.topic == t {
		m.checkDeedOfHeld(node, msg, q.Channel, deed)
		m.checkRemoved(node, msg, q.Channel, deed)
	}
	switch {
	case t == nil:
	case deed == invariants.Recalled:
		m.noteTopicChange(t)
	case deed == invariants.Trimmed && body == "":
		m.trimmedUnread(node, t, q.Channel)
	case deed == invariants.Expired && body == "":
		m.expiredUnread(node, t, q.Channel)
	case msg != nil && deed == invariants.Late:
		m.madeLateLetter(node, t, q.Channel, msg)
	case deed == invariants.Stamped:
		t.allowSurvival(q.Channel)
	case deed == invariants.Unused:
		m.deletesUnused(node, q.Topic, q.Channel)
	case msg != nil && deed == invariants.Stored:
		if msg.storedOn = append(msg.storedOn, node); msg.mayHaveLeftTopic {
			m.noteRewrite(msg)
		}
	case msg == nil || msg.topic != t: // it excuses nothing, and its delivery is judged
	case deed == invariants.Sent:
		m.sent(node, msg, q.Channel)
	case deed == invariants.Spooled:
		m.spooled(node, msg, q.Channel)
	case deed == invariants.Unspooled:
		delete(msg.spooled, q.Channel)
	case deed == invariants.Revoked:
		m.revoked(node, msg, q.Channel)
	case deed == invariants.Skipped: // Replay has excused those that it may skip
	default:
		m.dropped(node, msg, q.Channel, deed)
	}
}

// spooled records that a node has written a message to a disk queue. While memory is short, a
// channel that is paused or has lost its last consumer does that with the messages that it has read
// ahead, which thus go to the end. A message that is written during its publish keeps its place.
func (m *Model) spooled(node int, msg *message, channel string) {
	original := msg.spooled[""]
	isCopy := channel != "" && original.node == node && msg.delay == 0 // a channel does not sync its deferred messages
	msg.spooled[channel], msg.wasSpooled = diskQueue{node, m.now(), isCopy && original.since < m.savedUntil(node)}, true
	m.noteOverflow(node, msg)
	ch, d := msg.topic.channels[channel], msg.debts[channel]
	if ch == nil || d == nil || !m.smallMemory || !msg.acknowledged || !msg.mayHaveBeenSent(channel) {
		return
	}
	if !slices.Contains(ch.consumers, node) || ch.mayBePaused(m) {
		d.displaced = true
	}
}

// sent checks and counts an attempt.
func (m *Model) sent(node int, msg *message, channel string) {
	t, d := msg.topic, msg.debts[channel]
	msg.sends[channel]++
	m.sharing.tookTurn(t.channels[channel], node, msg)
	if d == nil {
		return
	}
	d.sender = node
	m.checkStart(node, msg, channel)
	m.checkSender(node, msg, channel)
	if d.exact && msg.sends[channel] == 1 {
		m.checkFirstOut(msg, channel)
	}
	mayBeRecalled := m.within(Settle, t.lastChange) || len(m.operatorCalls) > 0
	mayNeverArrive := !m.faultFreeFor(Settle) || m.within(transit, t.channel(channel).lastConsumerLeft)
	if mayBeRecalled || mayNeverArrive {
		d.exact = false
	}
}

// checkSender checks that a node may have the message that it sends.
func (m *Model) checkSender(node int, msg *message, channel string) {
	told := func(c *change) bool { return c != nil && c.confirmedByAll && m.lastDisruption < c.at }
	switch {
	case msg.mayHaveLeftTopic:
	case told(msg.deleted) || told(msg.debts[channel].deleted):
		m.Broken("deleted", "node %d sent %s in %s after a delete had returned", node, msg, channel)
	case msg.mayBeElsewhere || msg.topic.mayChangeNodes():
	case node != msg.node:
		m.Broken("invented", "node %d sent %s, which node %d took", node, msg, msg.node)
	}
}

// unsent reports whether a message has surely never left a channel, so that nothing which befalls deliveries can have touched it.
func (m *Model) unsent(msg *message, channel string) bool {
	return m.hasReports && msg.sends[channel] == 0
}

// keepsPlace reports whether a message has the place on its node that its publish gave it. A stop writes memory behind the disk queue.
func (msg *message) keepsPlace() bool {
	return !msg.mayBeElsewhere && !msg.mayBeInTopicQueue && msg.delay == 0 && (!msg.reloaded || msg.survives > Stop)
}

// keepsPlaceIn is like keepsPlace for the message's place in one channel.
func (msg *message) keepsPlaceIn(channel string) bool {
	d := msg.debts[channel]
	return msg.keepsPlace() && (d == nil || !d.displaced)
}

// waitsInPlace reports whether a message surely waits in a channel, where its publish has put it.
func (m *Model) waitsInPlace(msg *message, channel string) bool {
	d := msg.debts[channel]
	return d.isOwed() && d.exact && msg.acknowledged && msg.keepsPlace() && m.unsent(msg, channel)
}

// checkFirstOut checks the first attempt of a message against the others that its node has taken for the channel.
func (m *Model) checkFirstOut(msg *message, channel string) {
	if !msg.keepsPlace() {
		return
	}
	invariants.Sometimes("check: first in, first out")
	m.shares.Ordered++
	for _, other := range msg.topic.messages {
		if other.node != msg.node || !other.acknowledged || !other.keepsPlaceIn(channel) || !other.precedes(msg) {
			continue
		}
		if o := other.debts[channel]; o != nil && o.exact && o.isOwed() && m.unsent(other, channel) && m.outOfOperatorsReach(other, o) {
			m.Broken("order", "channel %s sent %s, although %s has waited longer", channel, msg, other)
		}
	}
}

// checkStart checks that a node which has just started obeys the pauses and deletes that it has missed.
func (m *Model) checkStart(node int, msg *message, channel string) {
	if m.lastStarted != node || m.missedAtStart == nil || msg.mayHaveLeftTopic {
		return
	}
	invariants.Sometimes("check: a node obeys what it missed")
	t := msg.topic
	if slices.Contains(m.missedAtStart, t.lastPause(t.named(channel))) {
		m.Broken("paused", "node %d sent %s in %s, which was paused before its start", node, msg, channel)
	}
	if slices.Contains(m.missedAtStart, msg.deleted) || slices.Contains(m.missedAtStart, msg.debts[channel].deleted) {
		m.Broken("deleted", "node %d sent %s in %s, which was deleted before its start", node, msg, channel)
	}
}

// dropped excuses a debt that a policy lets a node give up.
func (m *Model) dropped(node int, msg *message, channel string, deed invariants.Deed) {
	if ephemeral(channel) && deed != invariants.Dead {
		return
	}
	allowing := slices.DeleteFunc(m.policies(msg.topic), func(p policy) bool { return !m.allows(p, node, msg, channel, deed) })
	switch {
	case len(allowing) == 0:
		m.Broken("dropped", "node %d gives up %s in channel %q as %s, which no policy allows", node, msg, channel, deed)
	case deed == invariants.Dead: // a dead letter is as safe as its message was
		for _, p := range allowing {
			m.noteLeaving(msg, msg.debt(channel), m.topic(p.deadLetter))
			if msg.isTakenBy(channel) {
				m.noteLeaving(msg, msg.debt(anyChannel), m.topic(p.deadLetter))
			}
		}
	default:
		m.dropByPolicy(node, msg, channel, deed)
		if deed == invariants.Filtered {
			m.sharing.noteFiltered(msg.topic.channel(channel), node, m.now())
		}
	}
}

func (m *Model) dropByPolicy(node int, msg *message, channel string, deed invariants.Deed) {
	m.remove(msg, event{kind: reported, node: node, channel: channel, deed: deed})
	if d := msg.debts[channel]; d != nil {
		d.dropped = m.now()
	}
}

// allows reports whether a policy lets a node give a message up for that reason.
func (m *Model) allows(p policy, node int, msg *message, channel string, deed invariants.Deed) bool {
	usedUp := p.maxAttempts > 0 && msg.sends[channel] >= p.maxAttempts && !m.keepsLastAttempt(msg, channel)
	if d := msg.debts[channel]; d != nil && (d.exact || m.cameBackUntried(p, msg, channel)) {
		usedUp = usedUp && d.attempts >= p.maxAttempts
	}
	if d := msg.debts[channel]; d != nil && d.rejected {
		usedUp = true
	}
	switch deed {
	case invariants.Expired:
		invariants.Sometimes("check: the reason of an expiry")
		return p.ttl > 0 && m.now()-msg.began+m.ageError(msg) >= p.ttl
	case invariants.Discarded:
		invariants.Sometimes("check: the reason of a discard")
		return usedUp && !p.keepsLetters(channel) && !m.hasNotFailed(msg, channel)
	case invariants.Dead:
		invariants.Sometimes("check: the reason of a dead letter")
		return usedUp && p.keepsLetters(channel) && (p.deadLetter != DefaultLetters || !m.hasNotFailed(msg, channel))
	case invariants.Filtered:
		invariants.Sometimes("check: the reason of a filter")
		return slices.ContainsFunc(msg.topic.channel(channel).policy.possible(m), func(p channelPolicy) bool { return p.leavesOut(msg) })
	case invariants.Trimmed:
		invariants.Sometimes("check: the reason of drop-oldest")
		return m.mayTrim(p, node, msg, channel)
	}
	return false
}

// mayTrim reports whether a message may be the oldest of more than max-depth that wait on a node.
func (m *Model) mayTrim(p policy, node int, msg *message, channel string) bool {
	deferred := channel != "" && m.surelyDeferred(msg)
	if !p.dropOldest || p.maxDepth == 0 || deferred || !msg.mayBeOn(node) {
		return false
	}
	keptItsPlace := func(msg *message) bool {
		return msg.keepsPlaceIn(channel) && m.unsent(msg, channel) && len(msg.topic.policy) == 1
	}
	behind := 0 // with itself
	for _, other := range msg.topic.messages {
		if !keptItsPlace(msg) || !keptItsPlace(other) || !other.precedes(msg) {
			behind += m.copiesWaiting(other, node)
		}
	}
	return behind > p.maxDepth
}

// trimmedUnread handles a report without a name: drop-oldest has removed a message of a journal without reading
// it. Any that may have been the oldest is excused, but no more may be missing in the end than there were reports.
func (m *Model) trimmedUnread(node int, t *topic, channel string) {
	t.trimmed[channel]++
	for _, msg := range t.messages {
		inQueue := channel != "" || len(msg.sends) == 0 || msg.mayBeDuplicated
		if inQueue && !msg.trimmable[channel] && m.anyPolicy(t, func(p policy) bool { return m.mayTrim(p, node, msg, channel) }) {
			owed := msg.owes(channel) || (channel == "" && msg.isOwed())
			m.dropByPolicy(node, msg, channel, invariants.Trimmed)
			msg.trimmable[channel] = owed
		}
	}
}

// overTrimmed returns how many more of those messages are missing than were reported.
func (t *topic) overTrimmed() (n int) {
	for channel, reported := range t.trimmed {
		missing := 0
		for _, msg := range t.messages {
			unsent := len(msg.sends) == 0 || (channel != "" && msg.sends[channel] == 0)
			if msg.trimmable[channel] && msg.acknowledged && unsent && !msg.mayHaveLeftTopic && !msg.mayBeRemoved() {
				missing++
			}
		}
		n += max(missing-reported, 0)
	}
	return n
}

// Synced checks that a message was safe when its publish got OK. For a repeated id, that may be the original instead.
// disks returns how many have synced a body.
func (m *Model) Synced(body string, disks func(body string) int) {
	msg := m.messages[body]
	want := m.disksFor(msg)
	if msg.okBefore == 0 || want == 0 || m.deleting(&msg.topic.name) || msg.topic.deletedSince(msg.began) {
		return
	}
	invariants.Sometimes("check: an OK follows a sync")
	if want > 1 {
		invariants.Sometimes("check: an OK follows the syncs of a majority")
	}
	if disks(body) >= want {
		return
	}
	if msg.acknowledged {
		m.Broken("unsafe", "node %d said OK to %s when it was synced on %d disks instead of %d", msg.node, msg, disks(body), want)
		return
	}
	invariants.Sometimes("check: the OK for a repeated id follows the sync of its original")
	originals := msg.twins()
	for _, s := range msg.standIns {
		originals = append(originals, s.message)
	}
	if !slices.ContainsFunc(originals, func(original *message) bool { return disks(original.body) >= m.disksFor(original) }) {
		m.Broken("unsafe", "node %d said OK to %s before it, or one of %v with its id, was synced", msg.node, msg, originals)
	}
}

// disksFor returns how many disks have to sync a message before its OK.
func (m *Model) disksFor(msg *message) int {
	switch {
	case msg.survives < PowerCut || msg.mayBeBroadcast:
		return 0
	case msg.survives == Wipe && m.fewestMembers >= msg.replicas: // a mesh that is drained takes its journals down with it
		return msg.replicas/2 + 1
	}
	return 1
}
