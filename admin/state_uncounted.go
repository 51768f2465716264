package admin

import (
	"slices"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// uncountedOn returns the stores that a member cannot count or, if it is down, the disk queues that it
// could not when it was last seen. It leaves out the journals that another node leads.
func (s *MeshState) uncountedOn(m *member) api.UncountedStores {
	stats, seen := s.stats[m]
	if !seen {
		return nil
	}
	all := stats.now.Uncounted.On(m.Name)
	if !m.Answers {
		return all.Queues()
	}
	return slices.DeleteFunc(all, func(store api.UncountedStore) bool { return s.durability.isLedElsewhere(store.Journal, m) })
}

func (s *Safeties) isLedElsewhere(journal string, m *member) bool {
	return slices.ContainsFunc(s.journals, func(j api.Journal) bool { return j.ID == journal && j.Role == "leader" && j.Leader != m.Name })
}

// fewestReplicas is the number of replicas that every replicated journal has at least.
const fewestReplicas = 3

// addUncountedMoves gives a topic a move that waits, if some of its messages cannot be counted and
// may be less safe than its policy asks. So a raise of durability is not complete before they are.
func (sums *aggregator) addUncountedMoves(s *MeshState) {
	if len(s.Uncounted) == 0 {
		return
	}
	for name, row := range sums.topics {
		limits, stores := s.durability.limitsOf(name), s.Uncounted
		if limits.Replicas <= fewestReplicas {
			stores = stores.Queues()
		}
		stores = slices.DeleteFunc(stores.Of(name, ""), func(store api.UncountedStore) bool {
			isSafeEnough := func(j api.Journal) bool { return j.ID == store.Journal && j.Replicas >= limits.Replicas }
			return slices.ContainsFunc(s.durability.journals, isSafeEnough)
		})
		if limits.Durable() && len(stores) > 0 {
			row.Safety.Move = (&api.Move{Obstacle: stores.String()}).Plus(row.Safety.Move)
		}
	}
}

// about returns the coverage of an answer that has only one topic, or one channel of it.
func (c Coverage) about(topic, channel string) Coverage {
	c.Uncounted = c.Uncounted.Of(topic, channel)
	return c
}

// addGaps adds the journals that have not had one leader throughout the count, unless a replica has reported them itself.
func (s *MeshState) addGaps(gaps api.UncountedStores) {
	for _, gap := range gaps {
		if !slices.ContainsFunc(s.Uncounted, isOfJournal(gap.Journal)) {
			s.Uncounted = append(s.Uncounted, gap)
		}
	}
}

// Gaps returns the uncounted stores that make the numbers of the listed topics incomplete. A journal without a leader
// that cannot name its topics does so only if one of them may be replicated.
func (l *Listing) Gaps() api.UncountedStores {
	mayBeReplicated := func(t TopicRow) bool { return t.Safety.Replicas != 1 } // it is 0 if the policies are unknown
	if len(l.Topics) == 0 || slices.ContainsFunc(l.Topics, mayBeReplicated) {
		return l.Uncounted
	}
	return filter(l.Uncounted, func(s api.UncountedStore) bool { return len(s.Topics) > 0 || s.Cause == api.StoreClosed })
}

// AwaitsLeader reports whether one of the Gaps is a journal that is about to get a leader.
func (l *Listing) AwaitsLeader() bool { return hasElection(l.Gaps()) }

const unreadableProblem = "unreadable"

// hasUnreadableStores raises an alert if a member cannot open a disk queue or a replica. It is grave
// unless other replicas deliver those messages. A journal that merely lacks a leader is left to lacksReplicas.
func hasUnreadableStores(s *MeshState, m *member) Alert {
	const unnamed = "" // the alert names the node
	if stores := s.uncountedOn(m).Except(api.StoreInElection, api.StoreNoQuorum); len(stores) > 0 {
		return Alert{Grave: true, Text: "some messages are neither counted nor delivered: " + stores.On(unnamed).String()}
	}
	if s.Limited { // such a user gets no alerts about journals
		return Alert{}
	}
	var closed api.UncountedStores
	for from, answer := range s.durability.replicas.answered() {
		for _, j := range answer.Journals {
			if from == m && j.Role == "closed" && len(j.Warnings) > 0 { // one without a warning is being opened
				closed = append(closed, api.UncountedStore{Cause: api.StoreClosed, Journal: j.ID, Error: j.Warnings[0]})
			}
		}
	}
	return Alert{Text: closed.String()}
}
