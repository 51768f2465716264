package homes

import (
	"context"
	"slices"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// The replicas of a reserved topic follow the size of the mesh, unless a policy names them (policy.Limits.FollowsMesh).
// Nodes may count the members differently, so no count decides what such a topic has: it has the replicas of its present
// home. A count only tells the home's leader where to hand it over. If that fails, the topic goes on where it is.

// formPatience is how long the election of such a home waits for a replicated journal. Then it takes a single node, in
// time for the publisher that waits.
const formPatience = electionTimeout * 3 / 5

// Recorded returns the home that the registry names for a topic, whatever its policy says.
func (h *Homes) Recorded(topic string) policy.Home { return h.recordOf(topic).at.home() }

// goalOf returns what the next home of a topic with the policy l should meet. at is the present home, or none if it is to be elected.
func (h *Homes) goalOf(l policy.Limits, at location, members peers.Members) policy.Limits {
	if !l.FollowsMesh() {
		return l
	}
	var isReplicated bool
	if at.safety.Replicated() {
		isReplicated = h.keepsEnoughNodes(members) && !h.stopEndsQuorum(at, members)
	} else {
		isReplicated = h.canReplicate(members)
	}
	if isReplicated {
		return l.AtHome(policy.Home{Replicas: policy.ReservedReplicas})
	}
	return l.AtHome(policy.Home{})
}

func isStopping(m peers.Member) bool { return m.Stopping && isUp(m) && !m.Sidecar }

// canReplicate reports whether enough nodes can take a replica now. During a stop they cannot, or a home could return to
// the journal that it has just fled.
func (h *Homes) canReplicate(members peers.Members) bool {
	return len(members.Where(h.canTake)) >= policy.ReservedReplicas && !slices.ContainsFunc(members, isStopping) && h.o.Peers.AllKnowReserved()
}

// keepsEnoughNodes reports whether the mesh keeps a node for each replica. Those that are down or restart count.
func (h *Homes) keepsEnoughNodes(members peers.Members) bool {
	remains := func(m peers.Member) bool { return h.stays(m) || (m.Stopping && !m.Self) }
	return len(members.Permanent().Where(remains)) >= policy.ReservedReplicas
}

// stopEndsQuorum reports whether nodes are stopping without which a replicated home has no leader, while another could
// take it. Nobody has asked for those replicas, so somebody may be shrinking the mesh without a drain.
func (h *Homes) stopEndsQuorum(at location, members peers.Members) bool {
	goOn := members.Where(func(m peers.Member) bool { return !m.Stopping })
	return !h.isDown(at, members) && h.isDown(at, goOn) && slices.ContainsFunc(goOn, h.canTake)
}

// AwaitEscapes returns when no home that follows the mesh would stop with this node's replica, or when ctx is done.
// A stopping node calls it while it still votes, because the handover needs a quorum.
func (h *Homes) AwaitEscapes(ctx context.Context) {
	for _, topic := range h.homedTopics() {
		at := h.recordOf(topic).at
		nodes := h.nodesOf(at, h.o.Peers.Members())
		if _, hasReplica := nodes.Find(h.o.Registry.ID()); !hasReplica || !at.safety.Replicated() || !h.policyOf(topic).FollowsMesh() {
			continue
		}
		// Of two nodes that stop at once, at least one must learn of the other.
		others := nodes.Where(func(m peers.Member) bool { return !m.Self && isUp(m) })
		h.o.Peers.Visit(ctx, others, peers.CallOptions{Timeout: voteTimeout / 2}, func(ctx context.Context, m peers.Member) error {
			return h.o.Peers.CatchUp(ctx, m.ID)
		})
		for ctx.Err() == nil && h.recordOf(topic).at == at && h.stopEndsQuorum(at, h.o.Peers.Members()) {
			sleep.For(ctx, reviewPause)
		}
	}
}

// chooseFirstOrSingle is chooseFirst for a topic's goal. If a journal for the replicas that nobody has asked for takes
// too long, it chooses a single node, which hands the home over later.
func (h *Homes) chooseFirstOrSingle(ctx context.Context, topic string, replies []peers.Answer[voteReply], members peers.Members) (location, error) {
	goal := h.goalOf(h.policyOf(topic), location{}, members)
	at, err := h.chooseFirst(ctx, topic, goal, slices.Clone(replies), members)
	if waited := h.stateOf(topic).unformed.observe(err != nil); goal.FollowsMesh() && waited >= formPatience {
		return h.chooseFirst(ctx, topic, goal.AtHome(policy.Home{}), replies, members)
	}
	return at, err
}

// askedSafety returns what a node's policy asks of a home, as nodes compare it. The replicas that follow the mesh are no demand.
func (h *Homes) askedSafety(l policy.Limits) policy.Safety {
	return h.o.Peers.SafetyOnAll(l.AtHome(policy.Home{}))
}
