package replicas

import (
	"maps"
	"slices"

	"github.com/nsqmesh/nsqmesh/raftstore"
)

// A node publishes to any journal that it leads, so the mesh takes publishes while one journal has a majority, whoever was elected. A
// node that leads none forwards them.

// preference says how well a journal suits this node's publishes. Higher is better.
type preference int

const (
	ineligible  preference = iota // the journal can take no publishes
	lowOnDisk                     // most replicas have free space only for small topics
	ownerless                     // the journal has lost its owner, and is to become empty and end
	otherOwners                   // the journal belongs to another node, and is to return to it
	own                           // this node owns the journal
)

// preference ranks a journal that this node leads as the target of its publishes. Its own journal is best, and one that
// lacks voters or disk space is worst.
func (s state) preference(st raftstore.MemberStatus, nodes map[string]Node) preference {
	takesSmallTopics := func(node string) bool { return nodes[node].takesSmallTopics() }
	switch {
	case !s.delivering || s.transferring || voters(st) <= s.Replicas/2: // a recovered journal begins with one replica
		return ineligible
	// No majority of the replicas has space even for small topics. If this node's own disk is full, the journal
	// stays a target, because it then refuses publishes with that reason.
	case takesSmallTopics(NodeOf(s.Server)) && !hasQuorumOn(st, takesSmallTopics):
		return ineligible
	case isLowOnDisk(st, nodes):
		return lowOnDisk
	case s.isOwner():
		return own
	case isMember(st, s.Owner):
		return otherOwners
	}
	return ownerless
}

// routePublishes tells the broker which journals can take publishes, and the best one for each number of replicas, if
// that has changed. It also records which journals are short of space. It may block on a journal's write.
func (r *Replicas) routePublishes() {
	r.routing.Lock()
	defer r.routing.Unlock()
	nodes := r.nodes()
	targets, best := map[int]string{}, map[int]preference{}
	var eligible []string
	for _, g := range r.all() {
		s := g.currentState()
		if !s.delivering {
			g.lowOnDisk.Store(false)
			continue
		}
		st := s.member.Status()
		g.lowOnDisk.Store(isLowOnDisk(st, nodes))
		p := s.preference(st, nodes)
		if p > best[s.Replicas] {
			targets[s.Replicas], best[s.Replicas] = s.ID, p
		}
		if p > ineligible {
			eligible = append(eligible, s.ID)
		}
	}
	if !maps.Equal(targets, r.targets) || !slices.Equal(eligible, r.eligible) {
		r.targets, r.eligible = targets, eligible
		r.o.Broker.PublishTo(targets, eligible...)
	}
}

// takesPublishes reports whether this node publishes to a journal.
func (r *Replicas) takesPublishes(s membership) bool {
	r.routing.Lock()
	defer r.routing.Unlock()
	return r.targets[s.Replicas] == s.ID
}

func isMember(st raftstore.MemberStatus, server string) bool {
	return slices.ContainsFunc(st.Members, func(m raftstore.ReplicaStatus) bool { return m.Server == server })
}

func voters(st raftstore.MemberStatus) int { return votersOn(st, func(string) bool { return true }) }

// votersOn counts the voters whose nodes match.
func votersOn(st raftstore.MemberStatus, matches func(node string) bool) (n int) {
	for _, m := range st.Members {
		if m.Voter && matches(NodeOf(m.Server)) {
			n++
		}
	}
	return n
}

// hasQuorumOn reports whether the nodes of most voters match.
func hasQuorumOn(st raftstore.MemberStatus, matches func(node string) bool) bool {
	return 2*votersOn(st, matches) > voters(st)
}
