package model

import (
	"slices"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
)

// A find is current, whatever faults there are: it may fail, but it returns no message that was replaced or cancelled
// before it began, and says "none" only if the job's last acknowledged message may be gone.

// Find says that a call begins which reads a job. It returns the function to call with the outcome and, after an OK, the
// body that was found or "" for none.
func (m *Model) Find(node int, topic, job string) func(o Outcome, body string) {
	m.passTime()
	t := m.topic(topic)
	e, began, settled := t.era(), m.now(), m.Settled()
	removedBy := map[*message]*removal{}
	var stored []*message
	for _, msg := range t.jobs[job] {
		if msg.isRemovedEverywhere() {
			removedBy[msg] = msg.removedBy
		}
		if msg.acknowledged && e.holdsOn(node) && e.hasJobIDs() && msg.era == e {
			stored = append(stored, msg)
		}
	}
	return func(o Outcome, body string) {
		m.passTime()
		if o == OK && body != "" {
			m.checkFound(node, t, job, body, removedBy)
			return
		}
		if o == OK && slices.ContainsFunc(stored, (*message).keepsJobUnfinished) {
			m.applyCallsUnderWay() // a delete takes the job before it returns
		}
		i := slices.IndexFunc(stored, (*message).keepsJobUnfinished)
		if i < 0 || t.era() != e || t.homeMayBeLost {
			return
		}
		isUndisturbed := settled && m.Settled() && m.lastDisruption < began && len(m.operatorCalls) == 0
		if o == OK {
			m.Broken("find", "node %d finds no job %s in %s, although %s is unfinished", node, job, topic, stored[i])
		} else if isUndisturbed {
			m.Broken("progress", "node %d fails to find %s although there is no fault", node, stored[i])
		}
	}
}

// checkFound checks the body that a find has returned. removedBy has the calls that had removed messages when it began.
func (m *Model) checkFound(node int, t *topic, job, body string, removedBy map[*message]*removal) {
	invariants.Sometimes("check: a find is current")
	msg := m.messages[body]
	switch {
	case msg == nil || msg.fields.Job != job || (msg.topic != t && !msg.mayHaveLeftTopic):
		m.Broken("find", "node %d finds %.100q as job %s", node, body, job)
	case removedBy[msg] != nil && removedBy[msg] == msg.removedBy && msg.isRemovedEverywhere(): // no replay has come between
		m.Broken("find", "node %d finds %s, which was replaced or cancelled at %v", node, msg, msg.removedBy.ended)
	}
}

// isRemovedEverywhere reports whether a replace or a cancel has surely taken a message from its topic and all channels.
func (msg *message) isRemovedEverywhere() bool {
	if msg.removedBy == nil || msg.topic.everHadPolicy(func(p policy) bool { return p.newChannelFromPast }) {
		return false
	}
	for channel := range msg.topic.channels {
		if !msg.isRemoved(channel) {
			return false
		}
	}
	return !msg.removalMayBeUndone()
}

// keepsJobUnfinished reports whether some channel surely has yet to finish a message, or one that has replaced it.
func (msg *message) keepsJobUnfinished() bool {
	for channel := range msg.debts {
		if msg.staysWithSuccessors(channel, map[*message]bool{}) {
			return true
		}
	}
	return false
}

// staysWithSuccessors reports whether nothing but a publish of the same job can have taken a message from a channel,
// and the same holds for each such publish.
func (msg *message) staysWithSuccessors(channel string, seen map[*message]bool) bool {
	seen[msg] = true
	if d := msg.debts[channel]; !d.isOwed() || d.revived > 0 || d.mayBeInOtherTopic || msg.mayBeLost {
		return false
	}
	return !slices.ContainsFunc(msg.removers, func(r *removal) bool {
		return r.outcome != Refused && (r.by == nil || (!seen[r.by] && !r.by.staysWithSuccessors(channel, seen)))
	})
}
