package model

import (
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
)

// Saved says where a backup has a message.
type Saved struct {
	Topic, Channel string // without a channel, any of the topic can get it
}

// Backup says that a backup begins. It returns the function to call if that succeeds, with the places of each body in it. A backup has to
// hold every durable debt that was acknowledged before it began, and must still be paid at its end.
func (m *Model) Backup() func(saved map[string][]Saved) {
	m.advance()
	began := m.now()
	owed := map[*message][]string{}
	for _, msg := range m.messages {
		for channel, d := range msg.debts {
			if d.isOwed() && msg.acknowledged {
				owed[msg] = append(owed[msg], channel)
			}
		}
	}
	return func(saved map[string][]Saved) {
		m.advance()
		invariants.Sometimes("check: a backup is complete")
		for body, places := range saved {
			if !m.Published(body) {
				m.Broken("invented", "a backup has %.20q in %v, which nobody published", body, places)
				continue
			}
			for _, p := range places {
				m.checkSavedRemoved(m.messages[body], p, began)
				m.checkNoGap(m.messages[body], p, saved, began)
			}
		}
		for msg, channels := range owed {
			for _, channel := range channels {
				d := msg.debts[channel]
				isLacking := d.isOwed() && msg.survives > Stop && !m.savedFor(msg, channel, saved[msg.body])
				if isLacking && !msg.mayBeRemoved() && (len(m.operatorCalls) == 0 || m.outOfOperatorsReach(msg, d)) {
					m.Broken("backup", "a backup lacks %s for channel %q, which node %d took at %v; it has it in %v", msg, channel, msg.node, msg.ended, saved[msg.body])
				}
			}
		}
	}
}

// checkSavedRemoved checks that a backup does not bring back a message that was replaced or cancelled before it began.
func (m *Model) checkSavedRemoved(msg *message, p Saved, began time.Duration) {
	if p.Channel != "" && m.topics[p.Topic] == msg.topic && msg.isRemoved(p.Channel) && msg.removedBy.ended < began {
		m.Broken("backup", "a backup has %s for channel %s, which was replaced or cancelled at %v", msg, p.Channel, msg.removedBy.ended)
	}
}

// savedFor reports whether a debt is paid by now, or could be from one of these places.
func (m *Model) savedFor(msg *message, channel string, places []Saved) bool {
	away := msg.debts[channel].mayBeInOtherTopic
	if msg.copyFINs > 0 && away {
		return true
	}
	for _, p := range places {
		own := m.topics[p.Topic] == msg.topic
		if (own && (p.Channel == channel || p.Channel == "" || channel == anyChannel)) || (!own && away) {
			return true
		}
	}
	return false
}

// checkNoGap checks that a backup which has a message of an ordered key for a channel also has the later ones that consumers have finished
// meanwhile. A restore would otherwise set the key back, and then skip them.
func (m *Model) checkNoGap(msg *message, p Saved, saved map[string][]Saved, began time.Duration) {
	if !m.isOrderedIn(msg, p) {
		return
	}
	for _, later := range msg.era.lanes[msg.key] {
		d := later.debts[p.Channel]
		if d == nil || !d.delivery.finished || !later.acknowledged || later.ended > began || later.mayHaveLeftTopic || !msg.precedes(later) {
			continue
		}
		if later.mayBeLost { // a power cut may have undone the end of the log: this message, and the FIN of the earlier one
			continue
		}
		invariants.Sometimes("check: a backup has no gap in a key")
		if !m.savedFor(later, p.Channel, saved[later.body]) {
			m.Broken("backup", "a backup has %s for channel %s, and lacks %s, which follows it in its key", msg, p.Channel, later)
		}
	}
}

// isOrderedIn reports whether a channel has to deliver a message in the order of its key.
func (m *Model) isOrderedIn(msg *message, p Saved) bool {
	t, e := msg.topic, msg.era
	ordered := e != nil && e == t.era() && e.key != "" && m.topics[p.Topic] == t && !msg.mayHaveLeftTopic && !msg.mayBeDropped
	return ordered && p.Channel != "" && m.keyInFlight(t.channel(p.Channel), msg) <= 1
}

// Restored says in which order a channel has delivered its messages in a new mesh, after the restore of a backup.
func (m *Model) Restored(channel Saved, bodies []string) {
	m.advance()
	lanes := map[string][]*message{}
	for _, body := range bodies {
		msg := m.messages[body]
		if msg == nil || !msg.acknowledged || !m.isOrderedIn(msg, channel) || !slices.Contains(msg.era.lanes[msg.key], msg) {
			continue
		}
		for _, before := range lanes[msg.key] {
			invariants.Sometimes("check: a restored key keeps its order")
			if msg.precedes(before) {
				m.Broken("restore", "the restored channel %s delivers %s after %s, which follows it in its key", channel.Channel, msg, before)
			}
		}
		lanes[msg.key] = append(lanes[msg.key], msg)
	}
}
