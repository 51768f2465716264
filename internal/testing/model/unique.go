package model

import (
	"slices"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
)

// With unique=/job, a publish may be left out, but only if each channel that wants it has a message of its job that runs
// or is yet to. Nodes do not report that. So the publish stays a debt, and in the end needs such a stand-in for each
// channel that lacks it: one that had not surely ended when the call began, and is itself accounted for.

// skippable is what is known of a message that unique may leave out.
type skippable struct {
	// standIns holds the messages of its job that may have been unfinished during its publish.
	standIns []standIn

	// keptOutBy is a message for which it has to be left out, or nil.
	keptOutBy *message
}

// standIn is a message for which a later one may be left out.
type standIn struct {
	*message

	// endedAfter has the channels that were done with it when the later publish began, with its sends by then. Another
	// send shows that the home still had it.
	endedAfter map[string]int
}

// mayBeUnique reports whether a topic has unique, or its home may not have given that up yet.
func (m *Model) mayBeUnique(t *topic) bool {
	return m.mayStillHave(t, func(p policy) bool { return p.unique })
}

func (msg *message) mayBeSkipped() bool { return len(msg.standIns) > 0 }

// findStandIns records which earlier messages may stand in for a new one, and that it may do so for the publishes under
// way.
func (m *Model) findStandIns(msg *message) {
	t := msg.topic
	if !m.mayBeUnique(t) {
		return
	}
	for _, other := range t.jobs[msg.fields.Job] {
		if !other.answered && other.batch != msg.batch {
			other.standIns = append(other.standIns, standIn{message: msg})
			other.markInexact()
		}
		if other.refused || (other.leftOut && !other.mayBeDuplicated) {
			continue
		}
		s := standIn{other, map[string]int{}}
		for channel := range t.channels {
			if m.hasEnded(other, channel) {
				s.endedAfter[channel] = other.sends[channel]
			}
		}
		msg.standIns = append(msg.standIns, s)
		msg.markInexact()
	}
}

// hasEnded reports whether the home surely knows that a channel will not run a message again.
func (m *Model) hasEnded(msg *message, channel string) bool {
	d := msg.debts[channel]
	if d == nil || msg.mayBeDuplicated || msg.mayHaveLeftTopic || msg.mayBeLost || d.revived > 0 || !msg.answered {
		return false
	}
	isCalm := m.faultFreeFor(m.now() - msg.began + Settle)
	wasFinished := d.delivery.ended > 0 && !d.delivery.late && m.now() > max(d.delivery.ended, m.lastLag)+transit
	return d.forbidden != "" || msg.isRemoved(channel) || (isCalm && (wasFinished || d.dropped > 0))
}

// mayStandIn reports whether the message may have been unfinished in a channel, as far as is known by now.
func (s standIn) mayStandIn(channel string) bool {
	sends, hadEnded := s.endedAfter[channel]
	d := s.debts[channel]
	switch {
	case s.refused:
		return false
	case d == nil: // it is older than the channel
		return s.mayWaitInTopic() || s.topic.everHadPolicy(func(p policy) bool { return p.newChannelFromPast })
	}
	return !hadEnded || s.sends[channel] > sends || d.revived > 0 || s.mayHaveLeftTopic || s.mayBeLost
}

// hasStandIn reports whether unique explains why a channel lacks a message. seen holds the messages that this search has
// visited, so that two lost messages cannot each pass as the stand-in of the other.
func (msg *message) hasStandIn(channel string, seen map[*message]bool) bool {
	if seen[msg] = true; msg.knownStored || !msg.mayBeSkipped() {
		return false
	}
	unwanted := func(v version[channelPolicy]) bool { return v.value.leavesOut(msg) }
	if c := msg.topic.channels[channel]; c != nil && slices.ContainsFunc(c.policy, unwanted) {
		return true
	}
	return slices.ContainsFunc(msg.standIns, func(s standIn) bool {
		if seen[s.message] || !(channel == anyChannel || s.mayStandIn(channel)) {
			return false
		}
		isJudgedItself := s.knownStored || s.mayHaveLeftTopic
		return isJudgedItself || !s.owes(channel) || s.hasRemover(channel, map[*message]bool{}) || s.hasStandIn(channel, seen)
	})
}

// noteSkip records that a publish of a message has ended, and whether it had to be left out: in a calm mesh, an earlier
// message of its job has waited untouched in every channel, or is held there.
func (m *Model) noteSkip(msg *message, o Outcome) {
	t := msg.topic
	p, one := m.onlyPolicy(t)
	if o != OK || !one || !p.unique || p.ttl > 0 || p.dropOldest || !m.isStable() || len(m.operatorCalls) > 0 {
		return
	}
	for _, s := range msg.standIns {
		isUntouched := s.acknowledged && s.ended < msg.began && s.era != nil && s.era == msg.era && !s.mayBeRemoved() &&
			m.faultFreeFor(m.now()-s.began+Settle) && m.hasKeptPolicy(s.message) && len(t.channels) > 0
		for name, c := range t.channels {
			isUntouched = isUntouched && s.owes(name) && m.unsent(s.message, name) && len(c.policy) == 0
		}
		isHeld := m.Settled() && m.faultFreeFor(m.now()-msg.began+Settle) && !s.mayBeRemoved() && len(t.channels) > 0
		for name, c := range t.channels {
			isHeld = isHeld && s.debts[name] != nil && s.debts[name].heldBy.isHeld() && s.debts[name].heldBy.seen < msg.began && len(c.policy) == 0
		}
		if isUntouched || isHeld {
			invariants.Sometimes("check: unique leaves a publish out")
			msg.keptOutBy = s.message
		}
	}
	m.checkKeptOut(msg)
}

// checkKeptOut checks that a message which is stored did not have to be left out.
func (m *Model) checkKeptOut(msg *message) {
	if msg.keptOutBy != nil && msg.knownStored {
		m.Broken("duplicate", "%s is stored, although %s of its job was waiting or held in every channel", msg, msg.keptOutBy)
	}
}
