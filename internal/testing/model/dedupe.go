package model

import (
	"cmp"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
)

// A publisher that repeats a call sends the same id. The model wants a new name in the body each time, so that it can tell which of these
// twins a node has stored. An OK for a twin is a debt of them all: one has to be delivered, and no second one may be.

// identity is what is known of a message that has an id.
type identity struct {
	// knownStored is set if it was delivered, or got an OK and cannot have been left out.
	knownStored bool

	// decidedBy is the latest time at which it was stored or left out, or 0 if that is unknown.
	decidedBy time.Duration

	// refused is set if its publish surely had no effect, and leftOut if the OK has named it as a repeat.
	refused, leftOut bool

	// messageID is the id that a node has given it.
	messageID string
}

// twins returns the messages that have the same id and may be stored.
func (msg *message) twins() []*message {
	return slices.DeleteFunc(slices.Clone(msg.topic.ids[msg.fields.ID]), func(twin *message) bool { return twin == msg || twin.refused })
}

// surelyStored reports whether a node has a message. Of a batch it stores all or nothing, apart from repeats.
func (msg *message) surelyStored() bool {
	return msg.knownStored || (msg.stored && len(msg.twins()) == 0 && !msg.mayBeSkipped())
}

// longestWindow returns the longest dedupe-window that a topic has ever had.
func (t *topic) longestWindow() (window time.Duration) {
	for _, e := range t.eras {
		window = max(window, e.window)
	}
	return window
}

// expiredBefore reports whether the dedupe-window of one twin was surely over when the other was published.
func (m *Model) expiredBefore(first, second *message) bool {
	return first.decidedBy > 0 && first.clockJumps == 0 && second.began > first.decidedBy+first.topic.longestWindow()+Settle+m.skew
}

// noteOutcome records the outcome of a message's publish.
func (m *Model) noteOutcome(msg *message, o Outcome) {
	window := msg.topic.longestWindow()
	remembered := func(twin *message) bool {
		return window > 0 && !m.expiredBefore(twin, msg) && !(m.surelyDeleted(twin.deleted) && msg.began > twin.deleted.at+Settle)
	}
	twins := msg.twins()
	if msg.refused = o == Refused; o == OK {
		msg.okBefore, msg.decidedBy = len(m.messages), cmp.Or(msg.decidedBy, m.now())
		msg.knownStored = msg.knownStored || (!slices.ContainsFunc(twins, remembered) && !msg.mayBeSkipped())
	}
	mayBeLeftOut := (msg.fields.ID != "" && window > 0) || msg.mayBeSkipped()
	if !mayBeLeftOut || (o == OK && msg.knownStored) {
		return
	}
	own := *msg.batch // its fate is no longer that of the others
	own.acknowledged, own.stored, msg.batch = false, msg.stored && msg.knownStored, &own
	for _, d := range msg.debts {
		d.exact = false
	}
	for _, twin := range twins {
		if o == OK && twin.okBefore == 0 && m.excludes(msg, twin, m.now()) { // it is stored by now, or will be left out
			twin.okBefore = msg.okBefore
		}
	}
}

// excludes reports whether at most one of two twins may be stored until some time. A node finds ids in the retained messages, so it may forget
// those of messages that are removed early.
func (m *Model) excludes(a, b *message, until time.Duration) bool {
	e, first := a.era, min(a.began, b.began)
	kept := func(msg *message) bool { return msg.era == e && msg.retained >= e.window && msg.clockJumps == 0 }
	isInWindow := e != nil && e == a.topic.era() && until-first+min(m.skew, transit) < e.window
	return isInWindow && kept(a) && kept(b) && !e.mayHaveEvictedID(a, b, until)
}

// checkTwins checks that a message which is delivered is no repeat of another one.
func (m *Model) checkTwins(c Consumer, msg *message) {
	msg.knownStored, msg.decidedBy = true, cmp.Or(msg.decidedBy, m.now())
	m.checkLeftOut(msg)
	m.checkKeptOut(msg)
	m.unorderIfIDEvicted(msg)
	for _, twin := range msg.twins() {
		if m.excludes(msg, twin, m.now()) {
			invariants.Sometimes("check: a repeat is stored once")
		}
		if twin.knownStored && m.excludes(msg, twin, max(msg.decidedBy, twin.decidedBy)) {
			m.Broken("duplicate", "%s/%s delivered %s, although %s is stored and has the same id", c.Topic, c.Channel, msg, twin)
		}
	}
}

// Numbered says which message id a delivery has. Only a publish that a node has passed on can be stored twice, and not even that if its body
// is de-duplicated.
func (m *Model) Numbered(c Consumer, body, id string) {
	msg := m.messages[body]
	if msg != nil && msg.topic != m.topic(c.Topic) && !slices.Contains(msg.copyIDs, id) {
		msg.copyIDs = append(msg.copyIDs, id)
	}
	if msg == nil || msg.mayHaveLeftTopic {
		return
	}
	once := (m.hasReports && !msg.mayBeElsewhere) || (msg.fields.ID != "" && m.excludes(msg, msg, cmp.Or(msg.decidedBy, m.now())))
	if once && msg.messageID != "" {
		invariants.Sometimes("check: a message keeps its id")
		if msg.messageID != id {
			m.Broken("duplicate", "%s has two ids, %s and %s", msg, msg.messageID, id)
		}
	}
	msg.messageID = cmp.Or(msg.messageID, id)
}

// hasTwinInItsPlace reports whether a twin may be stored instead of a message, and is itself accounted for in a channel.
func (m *Model) hasTwinInItsPlace(msg *message, channel string) bool {
	return slices.ContainsFunc(msg.twins(), func(twin *message) bool {
		if m.expiredBefore(twin, msg) || m.expiredBefore(msg, twin) {
			return false
		}
		isJudgedItself := twin.knownStored || twin.mayHaveLeftTopic
		return isJudgedItself || !twin.owes(channel) || twin.hasRemover(channel, map[*message]bool{msg: true})
	})
}
