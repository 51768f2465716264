package replicas

import (
	"context"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/raftstore"
)

const (
	electionTime     = 500 * time.Millisecond // how long a member waits for the one before it to be elected
	progressTimeout  = 50 * time.Millisecond  // for other members to report their progress
	electionInterval = time.Minute            // between elections over the same process, which may be wrongly thought dead
)

// takeover replaces a leader whose process is dead. Raft would do that too, but only after seconds of silence, while a refused
// connection proves the death within milliseconds. An election does no harm if the proof is wrong: a firewall refuses
// connections as well.
type takeover struct {
	g         *group
	leader    string // the last one, and the process of its node when it was first seen to lead
	term      uint64
	instance  uint64    // 0 until the node was seen alive
	deadAt    time.Time // when it was found to be dead; zero is alive
	rank      int       // of this member among those that may replace it
	electedAt map[uint64]time.Time
}

// check holds an election if it is this member's turn. It returns when to call it again, or 0.
func (t *takeover) check(ctx context.Context, m Member) time.Duration {
	st, nodes := m.Status(), t.g.r.nodes()
	if st.Leader != "" && (st.Leader != t.leader || st.Term != t.term) {
		*t = takeover{g: t.g, leader: st.Leader, term: st.Term, electedAt: t.electedAt}
	}
	node := nodes[NodeOf(t.leader)]
	if t.instance == 0 && node.Alive {
		t.instance = node.Instance
	}
	if t.instance == 0 || // a node that has just started does not know yet who is alive
		t.leader == "" || t.leader == t.g.membership().Server || node.Alive && node.Instance == t.instance {
		t.deadAt = time.Time{}
		return 0
	}
	if t.deadAt.IsZero() {
		t.deadAt = time.Now()
		if t.rank = t.countAhead(ctx, st, nodes); t.rank < 0 {
			t.leader = "" // there is a leader already
			return 0
		}
	}
	if wait := time.Until(t.deadAt.Add(time.Duration(t.rank) * electionTime)); wait > 0 {
		return wait
	}
	if last, ok := t.electedAt[t.instance]; ok && time.Since(last) < electionInterval {
		return 0
	}
	t.electedAt = map[uint64]time.Time{t.instance: time.Now()}
	t.g.log.Info("the leader of a replicated journal is dead, this node holds an election", "leader", node.Name, "place", t.rank)
	m.Elect()
	return 0
}

// countAhead returns how many live members come before this one: those with more of the log, and among equals the earlier ones of
// the group. It is -1 if one of them leads, which may be the last leader: the death of its earlier process can be reported late.
func (t *takeover) countAhead(ctx context.Context, st raftstore.MemberStatus, nodes map[string]Node) int {
	var others []string
	self := slices.IndexFunc(st.Members, func(m raftstore.ReplicaStatus) bool { return m.Server == t.g.membership().Server })
	if self < 0 || !st.Members[self].Voter {
		return len(st.Members)
	}
	order := map[string]int{}
	for i, m := range st.Members {
		if node := NodeOf(m.Server); i != self && m.Voter && nodes[node].Alive {
			others = append(others, node)
			order[node] = i
		}
	}
	place := 0
	answers := t.g.r.askAll(ctx, progressTimeout, others, request{Do: doAsk, ID: t.g.id})
	for _, node := range others {
		a, answered := answers[node]
		switch {
		case a.Leads:
			return -1
		case node == NodeOf(t.leader): // it has just started
		case a.Last > st.Last || (a.Last == st.Last || !answered) && order[node] < self: // two simultaneous elections would both fail
			place++
		}
	}
	return place
}
