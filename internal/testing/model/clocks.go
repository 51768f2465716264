package model

import (
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
)

// Timeouts and delays do not depend on a wall clock, except for due times on disk. The age of a message does, and a node in doubt
// lets it live longer by the difference (docs/appendix/storage.md).

// unnoticed is the largest difference of clocks that nodes may miss: their tolerance, and the time that an answer may take.
const unnoticed = 6 * time.Second

// Skew says by how much the wall clocks of the run differ at most: from each other, from the true time, and from what they showed earlier.
// Call it before the first message.
func (m *Model) Skew(most time.Duration) { m.skew = most }

// ClockSet says that the wall clock of a node has jumped forward or, if by is negative, back. That shifts the due times
// which are on its disk.
func (m *Model) ClockSet(node int, by time.Duration) {
	m.noteDisruption()
	for _, msg := range m.messages {
		if !msg.mayBeOn(node) {
			continue
		}
		msg.clockJumpedOnDisk = msg.clockJumpedOnDisk || len(msg.spooled) > 0
		msg.clockWentBack = msg.clockWentBack || by < 0
		if msg.clockJumps++; msg.delay > 0 {
			msg.markInexact()
		}
	}
}

// noteCreationUnderSkew marks the messages that a new channel may get although they are older. A node dates the channel by the slowest
// clock that may have written its journal (docs/appendix/mesh.md).
func (m *Model) noteCreationUnderSkew(t *topic, channel string) {
	if m.skew == 0 {
		return
	}
	for _, msg := range t.messages {
		if msg.debts[channel] == nil && m.now()-msg.ended <= m.skew+transit {
			msg.mayLookNewerThan = append(msg.mayLookNewerThan, channel)
		}
	}
}

// mayBeBackdatedFor reports whether a channel may get a message that is marked for it: after a fault that may have changed its
// leader, or after its node's clock was set back.
func (m *Model) mayBeBackdatedFor(msg *message, channel string) bool {
	isReplicated := msg.topic.everHadPolicy(func(p policy) bool { return p.replicas > 1 })
	mayHaveNewLeader := isReplicated && !m.faultFreeFor(m.now()-msg.began+Settle)
	return slices.Contains(msg.mayLookNewerThan, channel) && (mayHaveNewLeader || msg.clockWentBack)
}

// dueTimeError returns by how much a due time of a message may be off: it is read from a disk by another clock than the one that wrote it.
func (m *Model) dueTimeError(msg *message) time.Duration {
	journaled := msg.durable || msg.topic.everHadPolicy(policy.isDurable)
	stepped := msg.clockJumps > 0 && (msg.clockJumpedOnDisk || msg.reloaded || msg.mayBeInTopicQueue || journaled)
	switch {
	case stepped && m.skew == 0:
		return forever // nobody has said how far
	case msg.topic.mayChangeNodes():
		return m.skew * time.Duration(max(msg.clockJumps, 1)) // a handover keeps the remaining delay, so jumps on both nodes add up
	case stepped:
		return m.skew
	}
	return 0
}

// ageError returns by how much a node may overestimate the age of a message. A lone node that restarts takes a jump of
// its clock for downtime.
func (m *Model) ageError(msg *message) time.Duration {
	if m.fewestMembers == 1 && msg.clockJumps > 0 && msg.reloaded {
		return m.skew
	}
	return min(m.skew, unnoticed)
}

// surelyDeferred reports whether the delay that a message was published with has not passed.
func (m *Model) surelyDeferred(msg *message) bool {
	keepsDelay := !msg.mayBeLost && !msg.mayHaveLeftTopic && !msg.mayBeReleased
	return m.now() < msg.began+msg.delay && m.now()+m.dueTimeError(msg) < msg.began+msg.delay && keepsDelay
}

// Stamped checks the timestamp of a delivery, which is given on the model's time. It is that of the publish.
func (m *Model) Stamped(body string, at time.Duration) {
	msg := m.messages[body]
	if msg == nil || msg.mayHaveLeftTopic || !msg.acknowledged {
		return
	}
	invariants.Sometimes("check: a message keeps its timestamp")
	if at < msg.began-m.skew || (at > msg.ended+m.skew && !msg.mayBeDuplicated) {
		m.Broken("timestamp", "%s was published from %v to %v, and has the timestamp %v", msg, msg.began, msg.ended, at)
	}
}
