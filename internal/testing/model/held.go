package model

import (
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
)

// A long job of a durable topic stays with a worker over HTTP that keeps trying to touch it, whatever happens to nodes and
// their disks ("held"). It goes to nobody else, is not given up, and keeps its key and its unique id. No node says that its
// receipt has ended. The exceptions are:
//
//   - The job was younger than HoldTime at a fault.
//   - The network was split or bad for a whole timeout.
//   - The topic has requeue-on-disconnect or a new policy, or an operator has taken the job back.
//   - A crash was worse than the topic's durability allows.
//
// Once an interruption of such a job is acknowledged, its worker is told, and it is neither sent again nor given up, however
// the worker answers ("interrupt"). No other job is interrupted.

const (
	// HoldTime is the age by which a node has reported a job, and its journal has stored that, when there is no fault.
	HoldTime = 3 * transit

	// interruptionTime is how long nodes remember an interruption.
	interruptionTime = 10 * time.Minute
)

// hold is what is known of the delivery of a long job.
type hold struct {
	// until is when the job may time out, or 0 unless it was surely held.
	until time.Duration

	// isTakenBack is set once an operator may have ended the delivery.
	isTakenBack bool

	// interrupted is when an interruption was acknowledged, and isTold is set once a touch has listed it.
	interrupted time.Duration
	isTold      bool

	// mayBeForgotten is set if nodes may have been unable to store that interruption.
	mayBeForgotten bool
}

// ExpectHeld says that the worker has had its job for HoldTime. From now on it tries every few seconds to touch it, at the
// running nodes in turn. It reports Refused only for a cause that is final.
func (r *Receipt) ExpectHeld() {
	m, msg := r.m, r.msg
	m.passTime()
	if msg == nil || msg.survives == Stop || ephemeral(r.consumer.Channel) || msg.topic.everHadPolicy(func(p policy) bool { return p.requeues }) {
		return
	}
	d := msg.debt(r.consumer.Channel)
	if m.now() >= r.seen+HoldTime && d.deliveries == r.delivery && m.undisturbedSince(msg.topic, r.seen-Settle) {
		r.hold.until, d.heldBy = r.seen+m.timeout-transit, r
	}
}

// isStored reports whether the journal of a job is surely the only one, and has lost nothing about it.
func (r *Receipt) isStored() bool {
	return r.m.isStoredOnce(r.msg) && r.msg.lastLogLoss < r.seen
}

// isHeld reports whether a job is surely with its worker. r may be nil.
func (r *Receipt) isHeld() bool {
	if r == nil || r.answered || r.hold.isTakenBack || r.m.now() >= r.hold.until {
		return false
	}
	d := r.msg.debts[r.consumer.Channel]
	return r.isStored() && d.isOwed() && d.deleted == nil && r.msg.deleted == nil
}

// beginHeldAnswer records that the worker of a job is alive. It returns the function that judges the outcome of its verdict.
func (r *Receipt) beginHeldAnswer(v Verdict) func(Outcome) {
	m, h := r.m, &r.hold
	if m.now() >= h.until || r.answered {
		return func(Outcome) {}
	}
	mustBeTold := v == Touch && h.interrupted > 0 && !h.mayBeForgotten && m.now() < h.interrupted+interruptionTime-m.skew-Settle
	wasHeld, wasStable := r.isHeld(), m.isStable()
	if !m.within(Settle, m.lastNetworkFault) {
		h.until = m.now() + m.timeout - transit
	}
	return func(o Outcome) {
		if wasHeld && o == OK && m.lastDisruption > r.seen {
			invariants.Sometimes("check: a held job outlasts a fault")
		}
		switch {
		case wasHeld && o == Refused && !h.isTakenBack && !r.msg.mayBeRemoved() && r.isStored():
			m.Broken("held", "a node refused a %s of %s in %s for good, although its worker keeps touching it", v, r.msg, r.consumer.Channel)
		case mustBeTold && !h.isTold && r.isStored() && (o == Refused || (o == OK && wasStable)):
			m.Broken("interrupt", "a touch of %s in %s is not told of its interruption at %v", r.msg, r.consumer.Channel, h.interrupted)
		}
	}
}

// CannotConnect says that the worker has tried to touch the job at a node that is out of reach.
func (r *Receipt) CannotConnect() {
	r.m.passTime()
	r.beginHeldAnswer(Touch)
}

// Cancelled says that a node has listed the receipt as cancelled. Call it before the function that Answer has returned.
func (r *Receipt) Cancelled() {
	if r.hold.isTold = true; r.hold.interrupted > 0 {
		invariants.Sometimes("check: a worker is told of an interruption")
	}
	if msg := r.msg; msg != nil && !msg.topic.interrupted[msg.body] && !msg.topic.interrupted[msg.fields.Job] {
		r.m.Broken("interrupt", "a node asks a worker to end %s, which nobody has interrupted", msg)
	}
}

// Interrupt says that a cancel or drop with interrupt begins, beside the call of Cancel or DropChosen. which is a job or a
// body. It returns the function to call if a node has said that a job was running.
func (m *Model) Interrupt(topic, which string) (wasRunning func()) {
	m.passTime()
	t := m.topic(topic)
	t.interrupted[which] = true
	var held []*Receipt
	for _, msg := range append(m.publishedTo(t, []string{which}), t.jobs[which]...) {
		for _, d := range msg.debts {
			if d.heldBy.isHeld() {
				held = append(held, d.heldBy)
			}
		}
	}
	return func() {
		m.passTime()
		for _, r := range held {
			if r.hold.interrupted == 0 && (r.body == which || r.msg.removedBy != nil) {
				r.hold.interrupted = m.now()
				r.hold.mayBeForgotten = slices.ContainsFunc(m.Members(), func(node int) bool { return m.within(Settle, m.badDisk[node].ended) })
			}
		}
	}
}

// takeBackHeld records that an operator may end the deliveries of some messages, in one channel or in anyChannel.
func takeBackHeld(messages []*message, channel string) {
	for _, msg := range messages {
		for name, d := range msg.debts {
			if d.heldBy != nil && (name == channel || channel == anyChannel) {
				d.heldBy.hold.isTakenBack = true
			}
		}
	}
}

// checkHeld checks a delivery against an earlier one that is held.
func (m *Model) checkHeld(c Consumer, msg *message, d *debt) {
	if d.heldBy.isHeld() {
		m.Broken("held", "%s/%s delivered %s on node %d, although a worker keeps touching it", c.Topic, c.Channel, msg, c.Node)
	}
}

// checkDeedOfHeld checks that a node neither gives a held job up, nor goes on with one that was interrupted.
func (m *Model) checkDeedOfHeld(node int, msg *message, channel string, deed invariants.Deed) {
	d, givesUp := msg.debts[channel], deed == invariants.Dead || deed == invariants.Discarded
	switch {
	case d == nil || d.heldBy == nil:
	case d.heldBy.hold.interrupted > 0 && d.heldBy.isStored() && (givesUp || deed == invariants.Sent):
		m.Broken("interrupt", "node %d reports %s in %s as %s, which was interrupted at %v", node, msg, channel, deed, d.heldBy.hold.interrupted)
	case givesUp && d.heldBy.isHeld():
		m.Broken("held", "node %d reports %s in %s as %s, although a worker keeps touching it", node, msg, channel, deed)
	}
}
