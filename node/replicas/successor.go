package replicas

import (
	"cmp"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/raftstore"
)

// evenlySlowAfter is how long the disks of all voters must be slow before a slow owner leads again. A burst of
// load on the healthy ones is over sooner.
const evenlySlowAfter = 30 * time.Second

// successor returns the member that should lead instead of this one: the owner, when it has been back for a while, or
// one with a better disk if this one is slow or full.
func (mg *manager) successor(st raftstore.MemberStatus, nodes map[string]Node) string {
	s := mg.g.membership()
	i := slices.IndexFunc(st.Members, func(m raftstore.ReplicaStatus) bool { return m.Server == s.Owner })
	owner := nodes[NodeOf(s.Owner)]
	diskSuits := mg.isEvenlySlow(st, nodes) || !owner.Speed.IsSuspect()
	ownerIsBack := i >= 0 && !s.isOwner() && mayLead(st.Members[i], nodes) && !owner.isFull() && diskSuits
	mayTry := !time.Now().Before(mg.nextTransfer)
	switch {
	case mg.since.Lasts("owner is back", ownerIsBack) > gossipDelay && mayTry:
		return s.Owner
	case mayTry:
		return cmp.Or(mg.g.quickSuccessor(st, nodes), mg.g.successorWithSpace(st, nodes))
	case mg.g.r.isHome(s.ID): // no other journal can take a home's publishes
		return mg.g.successorWithSpace(st, nodes)
	}
	return ""
}

// isEvenlySlow reports whether no voter has had a better disk for a while. Owners must then get their journals
// back, or restarts would gather all leaderships on one node for good.
func (mg *manager) isEvenlySlow(st raftstore.MemberStatus, nodes map[string]Node) bool {
	slow := votersOn(st, func(id string) bool { return nodes[id].Speed.IsSlow() })
	return mg.since.Lasts("all slow", slow == voters(st)) > evenlySlowAfter
}

// quickSuccessor returns the member that should lead because this disk is slow, or "". Without a majority of quick
// disks, another leader would do no better.
func (g *group) quickSuccessor(st raftstore.MemberStatus, nodes map[string]Node) string {
	if !nodes[g.o.Node].Speed.IsSlow() {
		return ""
	}
	quick := g.successors(st, nodes, func(n Node) bool { return n.Speed.IsQuick() && !n.isFull() })
	if 2*len(quick) <= voters(st) {
		return ""
	}
	return g.bestOf(quick, nodes)
}

// successorWithSpace returns a member that could take the publishes which this one's full disk refuses, or "".
func (g *group) successorWithSpace(st raftstore.MemberStatus, nodes map[string]Node) string {
	if !nodes[g.o.Node].isFull() || isLowOnDisk(st, nodes) { // without a quorum of disks with space, another leader would do no better
		return ""
	}
	return g.bestOf(g.successors(st, nodes, func(n Node) bool { return !n.isFull() }), nodes)
}

// drainSuccessor returns the member that should lead if this node stops, drains or is a sidecar, or "".
func (g *group) drainSuccessor(st raftstore.MemberStatus, nodes map[string]Node) string {
	if self := nodes[g.o.Node]; !g.r.yielding.Load() && !self.Draining && !self.Sidecar {
		return ""
	}
	return g.bestOf(g.successors(st, nodes, func(Node) bool { return true }), nodes)
}

// successors returns the other members that could take over, and whose nodes suit.
func (g *group) successors(st raftstore.MemberStatus, nodes map[string]Node, suits func(Node) bool) []raftstore.ReplicaStatus {
	self := g.membership().Server
	return slices.DeleteFunc(slices.Clone(st.Members), func(m raftstore.ReplicaStatus) bool {
		return m.Server == self || !mayLead(m, nodes) || !suits(nodes[NodeOf(m.Server)])
	})
}

// mayLead reports whether a member could take over from this one.
func mayLead(m raftstore.ReplicaStatus, nodes map[string]Node) bool {
	return m.Voter && nodes[NodeOf(m.Server)].stays() && m.InStep
}

// bestOf returns the owner, or else the member that is least behind, or "" if there is none. Slow disks come last.
func (g *group) bestOf(members []raftstore.ReplicaStatus, nodes map[string]Node) string {
	if len(members) == 0 {
		return ""
	}
	owner := g.membership().Owner
	rank := func(m raftstore.ReplicaStatus) int {
		switch {
		case nodes[NodeOf(m.Server)].Speed.IsSuspect():
			return 2
		case m.Server != owner:
			return 1
		}
		return 0
	}
	return slices.MinFunc(members, func(a, b raftstore.ReplicaStatus) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a.Behind, b.Behind))
	}).Server
}

// declinesLeadership reports whether this disk is slow, and the leader that offers its place could just as well
// keep it. That leader has not yet received the gossip about this disk.
func (g *group) declinesLeadership(from string) bool {
	nodes := g.r.nodes()
	leader := nodes[NodeOf(from)]
	return nodes[g.o.Node].Speed.IsSuspect() && leader.stays() && !leader.isFull() && !leader.Speed.IsSlow()
}
