package model

import (
	"cmp"
	"time"

	"github.com/nsqmesh/nsqmesh/node/invariants"
)

// applyCrash excuses a message as far as the table of guarantees lets a blow to a node take it.
func (m *Model) applyCrash(msg *message, node int, blow Blow, redundant bool) {
	for _, d := range msg.debts {
		d.delivery.recorded = d.delivery.recorded && m.now()-d.delivery.seen >= lazySync
		d.delivery.graceUntil = 0 // the node may not have stored the last answers of the one that stopped
	}
	rested := msg.synced && !msg.mayHaveLeftTopic
	switch {
	case blow <= msg.survives && (blow < Wipe || redundant):
	case blow == PowerCut && msg.survives == Kill && rested:
		invariants.Sometimes("check: durability=disk survives a power cut")
		msg.lastLogLoss = m.now()
		for _, d := range msg.debts {
			d.delivery = delivery{} // the deliveries and FINs of the last second are not safe either
		}
	case blow == Kill && m.noMemory && rested && !msg.mayBeDuplicated && !msg.mayBeInTopicQueue && msg.delay == 0 && !msg.mayHaveBeenSent(anyChannel):
		invariants.Sometimes("check: a disk queue survives a kill")
		msg.mayBeLost = true // its neighbours in the file may come again, and so may it
		msg.markInexact()
	default:
		msg.lose(node, blow)
	}
}

// lose excuses the debts of a message that need not survive a blow, except those in a disk queue that the blow spares.
func (msg *message) lose(node int, blow Blow) {
	msg.mayBeLost, msg.retained = true, 0
	msg.markInexact()
	for channel, d := range msg.debts {
		if d.must && msg.safeInDiskQueue(channel, node, blow) {
			invariants.Sometimes("check: a crash spares what is reported to be in a disk queue")
			continue
		}
		msg.excuse(channel, byCrash)
		if blow == Wipe { // a part of the disk may be left, without the FINs
			d.forbidden = ""
		}
	}
}

func (msg *message) safeInDiskQueue(channel string, struck int, blow Blow) bool {
	holder := cmp.Or(msg.spooled[channel], msg.spooled[""])
	if holder == 0 || msg.mayHaveLeftTopic {
		return false
	}
	return holder != struck || (blow == Kill && channel != anyChannel && msg.topic.channel(channel).on[holder] > 0)
}

// Logged says that a journal's log has synced the message of a name. Then no power cut may take it, however young it is.
func (m *Model) Logged(name string) {
	if msg := m.byName[name]; msg != nil && msg.acknowledged && m.lastFault < msg.began && msg.topic.policy.age(m) > m.now()-msg.began {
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
	return msg.acknowledged && m.now()-msg.ended >= lazySync && (msg.topic.policy.age(m) > m.now()-msg.began || (msg.era != nil && msg.era == msg.topic.era()))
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
