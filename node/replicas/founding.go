package replicas

import (
	"time"

	"github.com/nsqmesh/nsqmesh/raftstore"
)

// A group grows by one voter at a time, so a new one has one and then two, and the death of either leaves it without a majority. It has no
// messages then. So each member gives its copy up, the dead one when it returns, and the owner founds another journal. A member removes
// only its own copy, and only an empty one, so no mistake about the others can lose a message.

// hasFailedToForm reports whether this copy is an empty one of such a group.
func (mg *manager) hasFailedToForm(st raftstore.MemberStatus) bool {
	g, s := mg.g, mg.g.currentState()
	if st.Leader != "" || !st.Blank || voters(st) > 2 || time.Since(s.invitedAt) < inviteTimeout {
		return false
	}
	if s.isRecovered() || g.r.isHome(g.id) || !mg.replica.Idle() {
		return false
	}
	nodes, down := g.r.namedNodes(), 0
	for _, n := range nodes {
		if g.o.KeepsUnformed != nil && g.o.KeepsUnformed(n.ID) {
			return false
		}
		if !n.Alive {
			down++
		}
	}
	switch {
	case down > 1: // those may have gone on without this copy, and need its vote
		return false
	case down > 0 && st.Applied > 0: // it has been in use, so the other copy may not look empty, and would stay alone
		return false
	case len(nodes)-down <= s.Replicas/2: // another journal would do no better
		return false
	}
	return g.lacksAVoter(st, nodes)
}

// lacksAVoter reports whether a voter is down, or has no copy any more. Before this member knows its group, that is the owner.
func (g *group) lacksAVoter(st raftstore.MemberStatus, nodes map[string]Node) bool {
	isMissing := func(server string) bool {
		n := nodes[NodeOf(server)]
		has, _ := n.copyOf(g.id)
		return !n.Alive || has != server && n.copies() < maxAnnounced
	}
	for _, m := range st.Members {
		if m.Voter && isMissing(m.Server) {
			return true
		}
	}
	return len(st.Members) == 0 && isMissing(g.membership().Owner)
}
