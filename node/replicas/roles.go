package replicas

import (
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/journal"
)

// This file has what a node says of its replicas, so that the asker can tell whether each journal had one leader
// throughout (standing.Claims). It tells for how long it has led, because that needs no common clock, and no question
// beforehand.

// leads reports whether this node has all messages of the journal in its queues.
func (s state) leads() bool { return s.delivering && s.member.Leads() }

// HasLedSince reports whether this node has led a journal from a moment until now. It is for reads, which a pause
// before a transfer does not disturb.
func (r *Replicas) HasLedSince(id string, moment time.Time) bool {
	g := r.group(id)
	if g == nil {
		return false
	}
	s := g.currentState()
	return s.leads() && !s.leadsSince.After(moment)
}

// Roles lists the journals that this node leads, and the others in which it may have messages of a topic, or of any if
// that is empty. A replica that cannot name its topics is listed only if the topic is replicated. Unlike in Uncounted,
// a follower speaks up even if it knows a leader, because that one may not deliver yet, or no longer.
func (r *Replicas) Roles(topic string, isReplicated bool) (all []api.JournalRole) {
	ifUnknown := topic == "" || isReplicated
	if r.loadedAt.Load() == nil && ifUnknown {
		return []api.JournalRole{{}}
	}
	for _, s := range r.states() {
		role := api.JournalRole{Journal: s.ID}
		switch {
		case s.leads() && !s.paused:
			role.LeadsForMs = new(max(time.Since(s.resumedAt).Milliseconds(), 1))
		case !s.mayHave(topic, ifUnknown):
			continue
		case s.attached:
			role.LeadsForMs = new(int64(0))
		}
		all = append(all, role)
	}
	return all
}

// mayHave reports whether the replica may have messages of a topic, or of any if that is empty. ifUnknown is the answer
// for the entries that it has not read.
func (s state) mayHave(topic string, ifUnknown bool) bool {
	if s.member == nil {
		return s.Joined && ifUnknown
	}
	switch st := s.member.Status(); {
	case st.Unapplied && !st.Blank && ifUnknown:
		return true
	case topic == "":
		return !s.replica.Idle()
	}
	return s.replica.Has(topic) && s.replica.Usage()[topic] != journal.Usage{}
}
