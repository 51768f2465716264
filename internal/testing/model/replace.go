package model

import (
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
)

// With replace=/job, a publish or a cancel removes the earlier messages of its job. Nodes report that only for
// the copies in their memory. So a debt that may have been removed stays a debt, and in the end needs a remover that has
// had its effect: a cancel, or a message that is itself accounted for. No old message is gone without the new one.

// removal is a call that may remove the messages of a job.
type removal struct {
	// by is the message that replaces them, or nil for a cancel.
	by *message

	// era is nil if nothing is promised.
	era *era

	// gathered is set if the messages from before that era have had the time to reach the home.
	gathered bool

	began, ended time.Duration

	// outcome is Unknown until the call is answered.
	outcome Outcome

	// earlier holds the messages that it removes, if they are stored.
	earlier []*message
}

// replaceable is what is known of a message that names a job.
type replaceable struct {
	// removal is its own publish.
	removal *removal

	// removers holds the calls that may have come after it, and removedBy is the last that surely has.
	removers  []*removal
	removedBy *removal

	// lastLogLoss is when a power cut may last have undone the end of its journal.
	lastLogLoss time.Duration
}

// The answers to a cancel.
const (
	Cancelled  = "cancelled"
	Running    = "running"
	UnknownJob = "unknown"
)

// mayStillAct reports whether a call can have its effect from some time on.
func (r *removal) mayStillAct(from time.Duration) bool {
	return r.outcome == Unknown || (r.outcome == OK && r.ended > from) || (r.outcome == OK && r.by != nil && r.by.mayBeDuplicated)
}

// beginRemoval records that a publish or a cancel of a job begins on a node.
func (m *Model) beginRemoval(t *topic, node int, job string, by *message) *removal {
	r := &removal{by: by, began: m.now()}
	if e := t.era(); e.holdsOn(node) && (e.replaces || (e.unique && by == nil)) {
		r.era, r.gathered = e, m.Settled() && m.faultFreeFor(2*Settle) && t.policy.age(m) >= 2*Settle
	}
	if !m.mayReplace(t) && (by != nil || !m.mayBeUnique(t)) {
		return r
	}
	for _, msg := range t.jobs[job] {
		msg.removers = append(msg.removers, r)
		msg.markInexact()
		if msg.okBefore > 0 || (by != nil && msg.batch == by.batch) {
			r.earlier = append(r.earlier, msg)
		}
	}
	t.removals[job] = append(t.removals[job], r)
	return r
}

// mayReplace reports whether a topic has replace, or its home may not have given that up yet.
func (m *Model) mayReplace(t *topic) bool {
	return m.mayStillHave(t, func(p policy) bool { return p.replaces })
}

// mayStillHave reports whether a topic's policy has a setting, or its home may not have given that up yet.
func (m *Model) mayStillHave(t *topic, has func(policy) bool) bool {
	if !t.everHadPolicy(has) {
		return false
	}
	return m.anyPolicy(t, has) || t.policy.age(m) < Recovery || !m.Settled()
}

// publishJob records a new message that names a job. Calls that are under way may come after it.
func (m *Model) publishJob(msg *message) {
	t, job := msg.topic, msg.fields.Job
	for _, r := range t.removals[job] {
		if r.mayStillAct(m.now()) && (r.by == nil || r.by.batch != msg.batch) {
			msg.removers = append(msg.removers, r)
			msg.markInexact()
		}
	}
	m.findStandIns(msg)
	msg.removal = m.beginRemoval(t, msg.node, job, msg)
	t.jobs[job] = append(t.jobs[job], msg)
}

// endRemoval records the outcome of a publish or a cancel.
func (m *Model) endRemoval(r *removal, o Outcome) {
	if o == Full { // an earlier try of a forwarded batch may be stored
		o = Unknown
	}
	r.ended, r.outcome = m.now(), o
	if o != OK || (r.by != nil && !r.by.acknowledged) { // dedupe may have left it out
		return
	}
	for _, msg := range r.earlier {
		if r.reaches(msg) {
			invariants.Sometimes("check: a message that is replaced or cancelled never comes")
			msg.removedBy = r
		}
	}
}

// reaches reports whether a message and a removal have met in one home.
func (r *removal) reaches(msg *message) bool {
	t := msg.topic
	// An older message stays where it is while a consumer has it, and if the home is less safe.
	hadOtherSafety := t.everHadPolicy(func(p policy) bool { return p.survives != msg.survives && p.isDurable() })
	hasMovedHome := r.gathered && len(msg.sends) == 0 && !hadOtherSafety && !r.era.mayHaveOverlooked(msg)
	isInSameHome := r.era != nil && r.era == t.era() && (r.era == msg.era || hasMovedHome) && !t.homeMayBeLost
	return isInSameHome && !msg.mayBeDuplicated && !msg.mayHaveLeftTopic
}

// mayHaveOverlooked reports whether a message may have stayed outside the home, which is a known issue.
// A node looks for logs to move when it gets a policy, and does not wait for the publishes under way.
// If it finds the log empty, their messages stay there until it gets the next policy.
func (e *era) mayHaveOverlooked(msg *message) bool {
	if e.set == nil || msg.era != nil || len(msg.storedOn) == 0 {
		return false
	}
	node := msg.storedOn[0]
	wasUnderWay := msg.ended >= e.set.began && msg.began <= e.set.knownTo[node]+transit
	hadBacklog := slices.ContainsFunc(e.backlog, func(other *message) bool { return other.node == node && other.isUntouched() })
	latest := msg.topic.policy[len(msg.topic.policy)-1]
	hasLookedAgain := latest.began > msg.ended && latest.isKnownTo(node)
	return wasUnderWay && !hadBacklog && !hasLookedAgain
}

// isRemoved reports whether a channel surely no longer has a message. A replay brings it back, and so does a new channel
// that begins in the history.
func (msg *message) isRemoved(channel string) bool {
	r, d := msg.removedBy, msg.debts[channel]
	if r == nil || msg.removalMayBeUndone() {
		return false
	}
	c := msg.topic.channel(channel)
	if !d.isOwed() && msg.topic.everHadPolicy(func(p policy) bool { return p.newChannelFromPast }) {
		return false
	}
	return c.replaying == 0 && c.replayed < r.began
}

// removalMayBeUndone reports whether a message that was removed may be back, as a dead letter or after a crash.
func (msg *message) removalMayBeUndone() bool {
	return msg.mayHaveLeftTopic || msg.mayBeLost || msg.lastLogLoss >= msg.removedBy.began
}

// checkRemoved checks that a node does not deliver or dead-letter a message that was replaced or cancelled.
func (m *Model) checkRemoved(node int, msg *message, channel string, deed invariants.Deed) {
	if (deed != invariants.Sent && deed != invariants.Dead) || !msg.isRemoved(channel) {
		return
	}
	how := "cancelled"
	if by := msg.removedBy.by; by != nil {
		how = "replaced by " + by.String()
	}
	m.Broken("replaced", "node %d reports %s in %s as %s, which was %s at %v", node, msg, channel, deed, how, msg.removedBy.ended)
}

// revoked checks the report that a node drops its copy of a message as replaced or cancelled.
func (m *Model) revoked(node int, msg *message, channel string) {
	if !msg.mayBeRemoved() && !msg.mayBeDuplicated { // a message that is stored twice replaces itself
		m.Broken("dropped", "node %d gives up %s in channel %q, which nothing has replaced or cancelled", node, msg, channel)
	}
}

// mayBeRemoved reports whether any call may have replaced or cancelled a message.
func (msg *message) mayBeRemoved() bool {
	return slices.ContainsFunc(msg.removers, func(r *removal) bool { return r.outcome != Refused })
}

// hasRemover reports whether a call that has had its effect explains why a channel lacks a message. The message
// that replaced it may have been replaced in turn. seen holds the messages that this search has visited, so that two
// lost messages cannot each pass as the replacement of the other.
func (msg *message) hasRemover(channel string, seen map[*message]bool) bool {
	seen[msg] = true
	return slices.ContainsFunc(msg.removers, func(r *removal) bool {
		switch by := r.by; {
		case !r.mayStillAct(msg.debts[channel].revived):
			return false
		case by == nil:
			return true
		default:
			return !seen[by] && (!by.owes(channel) || by.mayHaveLeftTopic || by.hasRemover(channel, seen))
		}
	})
}

// Cancel says that a call begins which cancels a job. It returns the function to call with the outcome and, after an OK,
// the answer.
func (m *Model) Cancel(node int, topic, job string) func(o Outcome, answer string) {
	m.passTime()
	t := m.topic(topic)
	t.used = m.now()
	r, settled := m.beginRemoval(t, node, job, nil), m.Settled()
	return func(o Outcome, answer string) {
		m.passTime()
		t.used = m.now()
		// During a fault, a node may repeat the call, and then finds nothing.
		isUndisturbed := settled && m.Settled() && m.lastDisruption < r.began && len(m.operatorCalls) == 0
		if isUndisturbed && r.era != nil && !t.homeMayBeLost {
			invariants.Sometimes("check: the answer to a cancel")
			if why := m.objectionToAnswer(t, r, job, o, answer); why != "" {
				m.Broken("cancel", "node %d answers %q to the cancel of %s in %s, although %s", node, answer, job, topic, why)
			}
		}
		m.endRemoval(r, o)
	}
}

// objectionToAnswer returns why the answer to a cancel in a sound mesh is wrong, or "".
func (m *Model) objectionToAnswer(t *topic, r *removal, job string, o Outcome, answer string) string {
	mayWait, mayRun := false, false
	for _, msg := range t.jobs[job] {
		mayWait, mayRun = mayWait || msg.mayBeUnfinished(r), mayRun || len(msg.sends) > 0
		byOthers := slices.ContainsFunc(msg.removers, func(other *removal) bool { return other != r && other.outcome != Refused })
		if byOthers || !msg.acknowledged || !slices.Contains(r.earlier, msg) || !r.reaches(msg) {
			continue
		}
		for channel, d := range msg.debts {
			switch {
			case !d.isOwed():
			case answer != Running && d.delivery.seen < r.began && m.lastDisruption < d.delivery.sent && m.holds(msg, d, d.delivery):
				return "a consumer has " + msg.String()
			case (o != OK || answer == UnknownJob) && m.unsent(msg, channel):
				return msg.String() + " waits"
			}
		}
	}
	switch {
	case answer == Cancelled && !mayWait:
		return "no such message is unfinished"
	case answer == Running && !mayRun:
		return "no such message was delivered"
	}
	return ""
}

// mayBeUnfinished reports whether any queue may have had a message when a cancel began.
func (msg *message) mayBeUnfinished(cancel *removal) bool {
	for channel, d := range msg.debts {
		removed := channel != anyChannel && msg.isRemoved(channel) && msg.removedBy.ended < cancel.began
		if !removed && d.forbidden == "" {
			return true
		}
	}
	mayHaveUnknownCopy := msg.mayBeInTopicQueue || msg.mayHaveLeftTopic || msg.mayBeDuplicated
	return mayHaveUnknownCopy || msg.topic.everHadPolicy(func(p policy) bool { return p.newChannelFromPast })
}
