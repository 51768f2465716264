package replicas

import (
	"time"

	"github.com/nsqmesh/nsqmesh/raftstore"
)

// A group grows by one voter at a time, so a new one has one and then two, and the death of either leaves it without a majority. It has no
// messages then. So each member gives its replica up, the dead one when it returns, and the owner creates another journal. A member removes
// only its own replica, and only an empty one, so no mistake about the others can lose a message.

// isForming reports whether a group has yet to get the voters that the live nodes can give it.
func (g *group) isForming() bool {
	s := g.currentState()
	if s.member == nil {
		return true
	}
	st := s.member.Status()
	needsVotersToServe := voters(st) < s.Replicas && !g.status(g.r.nodes()).Majority
	quorumIsPossible := g.r.liveNodes() > s.Replicas/2
	return quorumIsPossible && (st.Changing || needsVotersToServe)
}

// hasFailedToForm reports whether a new, empty journal lost its majority before it had all its replicas, so that this
// replica should be discarded and the owner can start another journal.
func (mg *manager) hasFailedToForm(st raftstore.MemberStatus) bool {
	g, s := mg.g, mg.g.currentState()
	if st.Leader != "" || !st.Blank || time.Since(s.invitedAt) < inviteTimeout {
		return false
	}
	if s.isRecovered() || !mg.replica.Idle() {
		return false
	}
	nodes, down := g.r.namedNodes(), 0
	for _, n := range nodes {
		if !n.Alive {
			down++
		}
	}
	switch {
	case down > 1: // the nodes that are down may have gone on without this replica, and need its vote
		return false
	case down > 0 && st.Applied > 0:
		// The journal has been in use, so the other live replica may not look empty. It would stay, without a majority.
		return false
	case len(nodes)-down <= s.Replicas/2: // another journal would do no better
		return false
	}
	return g.lacksVoters(st, nodes)
}

// lacksVoters reports whether a new Raft group has lost at least half of its voters. A voter is lost if its node no
// longer announces the replica, or is dead while the group has at most two voters. A replica that has no list of
// members yet checks only the owner.
func (g *group) lacksVoters(st raftstore.MemberStatus, nodes map[string]Node) bool {
	isMissing := func(server string) bool {
		n := nodes[NodeOf(server)]
		if !n.Alive {
			return voters(st) <= 2 // a larger group keeps its majority after one death
		}
		return n.lacksReplica(g.id, server)
	}
	if len(st.Members) == 0 {
		return isMissing(g.membership().Owner)
	}
	missing := 0
	for _, m := range st.Members {
		if m.Voter && isMissing(m.Server) {
			missing++
		}
	}
	return 2*missing >= voters(st)
}
