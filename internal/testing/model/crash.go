package model

import (
	"cmp"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
)

// applyCrash records what the crash of a node may have done to a message that it may have had.
func (m *Model) applyCrash(msg *message, node int, blow Blow) {
	for _, d := range msg.debts {
		d.delivery.recorded = d.delivery.recorded && m.now()-d.delivery.seen >= lazySync
		d.delivery.graceUntil = 0 // the node may not have stored the last answers of the one that stopped
	}
	m.forgive(msg, event{kind: crashed, node: node, blow: blow})
	msg.delaySync(node, m.savedUntil(node), forever)
	switch {
	case blow <= msg.survives:
	case blow == PowerCut && m.isSyncedFor(msg, blow):
		invariants.Sometimes("check: durability=disk survives a power cut")
		msg.lastLogLoss = m.now()
		for _, d := range msg.debts {
			d.delivery = delivery{} // the deliveries and FINs of the last second are not safe either
		}
	case m.isSyncedFor(msg, blow):
		invariants.Sometimes("check: a disk queue survives a kill")
		msg.mayBeLost = true // its neighbours in the file may come again, and so may it
		msg.markInexact()
	default:
		msg.mayBeLost, msg.retained = true, 0
		msg.markInexact()
		for _, d := range msg.debts {
			if blow == Wipe { // a part of the disk may be left, without the FINs
				d.forbidden = ""
			}
		}
	}
}

// delaySync restarts the wait for a node to sync the message, because a killed process leaves that to the next one. The
// wait then begins at to. One that began before unlessBefore stays as it is.
func (msg *message) delaySync(node int, unlessBefore, to time.Duration) {
	for channel, q := range msg.spooled {
		if q.node == node && q.since >= unlessBefore {
			q.since = to
			msg.spooled[channel] = q
		}
	}
}

// isSyncedFor reports whether a message has been on disk for long enough to survive one blow more than
// its OK has promised.
func (m *Model) isSyncedFor(msg *message, blow Blow) bool {
	if !msg.synced {
		return false
	}
	if blow == PowerCut {
		return msg.survives == Kill
	}
	mayBeInMemory := msg.mayBeDuplicated || msg.mayBeInTopicQueue || msg.delay > 0 || msg.mayHaveBeenSent(anyChannel)
	return blow == Kill && m.noMemory && !mayBeInMemory && !msg.mayHaveLeftTopic
}

// isSafeInDiskQueue reports whether a node has said that a disk queue has a message, and a crash spares that.
func (m *Model) isSafeInDiskQueue(msg *message, channel string, crash event) bool {
	q := cmp.Or(msg.spooled[channel], msg.spooled[""])
	if q.node == 0 || msg.mayHaveLeftTopic || !msg.owes(channel) {
		return false
	}
	isChannelSaved := channel != anyChannel && msg.topic.channel(channel).on[q.node] > 0
	isInChannelsFiles := channel != anyChannel && msg.spooled[channel].node != 0 // a channel that is created again finds them
	isSynced := q.since < m.savedUntil(q.node) || (q.hasSyncedOriginal && !m.within(Settle, m.badDisk[q.node].ended))
	survivesKill, survivesPowerCut := isChannelSaved || isInChannelsFiles, isChannelSaved && isSynced
	isSafe := q.node != crash.node || (crash.blow == Kill && survivesKill) || (crash.blow == PowerCut && survivesPowerCut)
	if isSafe {
		invariants.Sometimes("check: a crash spares what is reported to be in a disk queue")
	}
	return isSafe
}

// noteRaisedSafety records that the untouched backlog of a topic has had the time to follow a safer policy.
func (m *Model) noteRaisedSafety(t *topic) {
	p, hasOnePolicy := m.onlyPolicy(t)
	if !m.hasReports || !hasOnePolicy || !m.Settled() || t.policy.age(m) < 2*Settle {
		return
	}
	for _, msg := range t.messages {
		if msg.isUntouched() && !m.within(Settle, msg.ended) && msg.survives < p.survives && !m.hasKeptPolicy(msg) {
			invariants.Sometimes("check: a safer policy protects the backlog")
			msg.raisedTo = p.survives
		}
	}
}

// isUntouched reports whether a message is still where its publish has put it.
func (msg *message) isUntouched() bool {
	return msg.acknowledged && len(msg.sends) == 0 && !msg.mayHaveLeftTopic
}

// StrictCheck says that mesh --check --strict begins. If it passes, the caller calls the result, and the backlogs of
// replicated topics then survive the loss of a disk, however young their policy is.
func (m *Model) StrictCheck() (passed func()) {
	var backlog []*message
	for _, t := range m.topics {
		if len(t.policy) == 0 {
			continue
		}
		latest := t.policy[len(t.policy)-1]
		if isInForce := len(latest.knownTo) > 0 && !latest.mayBeOverruled; isInForce && effective(*latest.value).survives == Wipe {
			backlog = append(backlog, t.messages...)
		}
	}
	backlog = slices.DeleteFunc(backlog, func(msg *message) bool { return !msg.acknowledged })
	return func() {
		for _, msg := range backlog {
			if msg.isUntouched() {
				msg.raisedTo = Wipe
			}
		}
	}
}

// Redundancy notes the replicated backlog before a drain. Its result checks that two disks still have each of those
// messages afterwards.
func (m *Model) Redundancy() (check func(disksWith func(name string) int)) {
	before := m.Needed()
	return func(disksWith func(name string) int) {
		for _, name := range m.Needed() {
			if n := disksWith(name); n < 2 && slices.Contains(before, name) {
				m.Broken("unsafe", "a drain has left %s on %d disks", name, n)
			}
		}
	}
}

// Logged says that a journal's log has synced the message of a name. Then no power cut may take it, however young it is.
func (m *Model) Logged(name string) {
	if msg := m.byName[name]; msg != nil && msg.acknowledged && m.lastFault < msg.began && m.hasKeptPolicy(msg) && !msg.mayHaveLeftTopic {
		msg.synced = true
	}
}

// lazySync is the second in which durability=disk syncs a message, and time for the sync itself.
const lazySync = 1500 * time.Millisecond

// hadTimeToSync reports whether every node that may have a message has had the time to sync it.
func (m *Model) hadTimeToSync(msg *message) bool {
	for node := range m.up {
		if msg.mayBeOn(node) && m.mayBeImpaired(node) {
			return false
		}
	}
	isOldEnough := m.now()-max(msg.ended, msg.rewrittenAt) >= lazySync
	return msg.acknowledged && isOldEnough && (m.hasKeptPolicy(msg) || (msg.era != nil && msg.era == msg.topic.era()))
}

// diskFault is a time in which a node may be unable to write.
type diskFault struct{ savedUntil, ended time.Duration }

// savedUntil returns the time up to which a node has surely written down the names of its queues.
func (m *Model) savedUntil(node int) time.Duration {
	if f := m.badDisk[node]; m.within(Settle, f.ended) {
		return f.savedUntil
	}
	return m.now() - Settle
}
