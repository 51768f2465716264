package replicas

import (
	"maps"

	"github.com/nsqmesh/nsqmesh/node/journal"
)

// Excess returns, by journal id, the retained messages to remove so that each topic keeps to its byte limit on this
// node. Journals with different numbers of replicas count apart, because messages that move are briefly in both.
func (r *Replicas) Excess(limit func(topic string, recorded journal.Retention) int64) map[string][]journal.Cut {
	byReplicaCount := map[int]map[string]*journal.Replica{}
	for _, g := range r.all() {
		s := g.currentState()
		replica, open := s.replica.(*journal.Replica)
		if !open || !s.hasCaughtUp() { // one that catches up may still have a log that has moved to another journal
			continue
		}
		if byReplicaCount[s.Replicas] == nil {
			byReplicaCount[s.Replicas] = map[string]*journal.Replica{}
		}
		byReplicaCount[s.Replicas][s.ID] = replica
	}
	cuts := map[string][]journal.Cut{}
	for _, replicas := range byReplicaCount {
		maps.Copy(cuts, journal.Excess(replicas, limit))
	}
	return cuts
}

// hasCaughtUp reports whether the replica leads, or has had all of its leader's entries since it was opened.
func (s state) hasCaughtUp() bool {
	return s.member != nil && (s.member.Leads() || s.member.Status().CaughtUp)
}

// Cut removes the retained messages that Excess found over the size limit, in the journals that this node leads.
func (r *Replicas) Cut(cuts map[string][]journal.Cut) {
	for _, g := range r.all() {
		s := g.currentState()
		if replica, open := s.replica.(*journal.Replica); open {
			for _, cut := range cuts[s.ID] {
				replica.Cut(cut)
			}
		}
	}
}
