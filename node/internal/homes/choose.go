package homes

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"

	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

var errNoNode = errors.New("every node is down, draining or a sidecar")

// ranked returns members in an order that is random, but the same for one topic on every node.
func ranked(topic string, members peers.Members) peers.Members {
	rank := make(map[string][]byte, len(members))
	for _, m := range members {
		sum := sha256.Sum256([]byte(m.ID + topic))
		rank[m.ID] = sum[:]
	}
	return slices.SortedFunc(slices.Values(members), func(a, b peers.Member) int { return bytes.Compare(rank[a.ID], rank[b.ID]) })
}

// isUp reports whether a member is alive and its registry entries have arrived.
func isUp(m peers.Member) bool { return m.Self || (m.Alive && !m.Remembered) }

// stays reports whether a member is not about to leave the mesh. A node also gossips Draining when it merely restarts,
// so for itself this node uses h.leaving, which only a real drain sets.
func (h *Homes) stays(m peers.Member) bool {
	if m.Self {
		return !h.leaving.Load()
	}
	return !m.Draining
}

// canTake reports whether a member can become a home now. While this node stops, it can only if no other can.
func (h *Homes) canTake(m peers.Member) bool {
	if m.Self && m.Stopping && h.HasSuccessor() {
		return false
	}
	return isUp(m) && h.stays(m) && !m.Sidecar
}

// holdersFirst moves the members that have a topic to the front. A node that never had it may run for another purpose,
// and be stopped by somebody who does not know that the topic depends on it.
func (h *Homes) holdersFirst(topic string, members peers.Members) peers.Members {
	uses := map[string]bool{h.o.Registry.ID(): h.o.Broker.FindTopic(topic) != nil} // the registry follows in a moment
	for _, m := range h.o.Peers.Holders(topic) {
		uses[m.ID] = true
	}
	others := members.Where(func(m peers.Member) bool { return !uses[m.ID] })
	return append(members.Where(func(m peers.Member) bool { return uses[m.ID] }), others...)
}

// HasSuccessor reports whether another node could take this one's homes now.
func (h *Homes) HasSuccessor() bool { return slices.ContainsFunc(h.o.Peers.Others(), h.canTake) }

// nodesOf returns the node of a location, or the members that may have a replica of its journal, whether they are up or
// not.
func (h *Homes) nodesOf(home location, members peers.Members) peers.Members {
	return members.Where(func(m peers.Member) bool { return h.isNodeOf(home, m) })
}

// isNodeOf reports whether a member is the node of a location, or may have a replica of its journal.
func (h *Homes) isNodeOf(home location, m peers.Member) bool {
	return m.ID == home.id || (home.safety.Replicated() && !m.NoReplicas && h.o.MayHaveCopy(m.ID, home.id))
}

// isDown reports whether too few nodes of a location are up for it to have a leader.
func (h *Homes) isDown(p location, members peers.Members) bool {
	return len(h.nodesOf(p, members).Where(isUp)) <= p.home().Replicas/2
}

// pinned returns the location that a policy's home setting names, even if it is down or stopping. It returns none if
// that journal no longer exists, or if that node drains or is a sidecar.
func (h *Homes) pinned(limits policy.Limits, members peers.Members) location {
	if limits.Safety().Replicated() {
		if p := (location{limits.Safety(), limits.Home.ID}); !p.isZero() && len(h.nodesOf(p, members)) > 0 {
			return p
		}
		return location{}
	}
	for _, m := range members {
		named := m.ID == limits.Home.ID || limits.NamesNode(m.Name)
		if named && !m.Sidecar && (!isUp(m) || (m.Stopping && !m.Self) || h.stays(m)) {
			return location{h.o.Peers.SafetyOn(m.ID, limits), m.ID}
		}
	}
	return location{}
}

// mayStay reports whether a home that this node leads has the durability and replicas that its policy asks for. A home
// without replicas must also be on a node that neither drains nor is a sidecar.
func (h *Homes) mayStay(at location, l policy.Limits) bool {
	return at.safety == l.Safety() && (at.safety.Replicated() || (!h.leaving.Load() && !h.o.Sidecar))
}

// isWellPlaced reports whether a home need not move: it meets its policy, which does not pin the topic elsewhere.
func (h *Homes) isWellPlaced(at location, l policy.Limits, members peers.Members) bool {
	pinned := h.pinned(l, members)
	return h.mayStay(at, l) && (pinned.isZero() || pinned == at)
}

// checkLowering refuses to lower a home's durability or replicas while another node's policy asks for more, since this
// node's may be outdated. If the policy is from a config file, all nodes that are asked must answer.
func (h *Homes) checkLowering(ctx context.Context, topic string, at location, to policy.Safety, members peers.Members) error {
	if to >= at.safety {
		return nil
	}
	if h.leaving.Load() && !at.safety.Replicated() { // the home cannot stay on a node that drains
		return nil
	}
	asked := slices.Concat(h.nodesOf(at, members), electorateOf(topic, members).voters)
	replies, missing := voteCall.AskAll(ctx, h.o.Peers, asked, voteRequest{Topic: topic})
	for _, a := range replies {
		if a.Value.Safety > to {
			return fmt.Errorf("the policy of node %s asks for %v", a.From.Name, a.Value.Safety)
		}
	}
	followsMesh := h.policyOf(topic).FollowsMesh() && at.safety == policy.ReservedReplicas
	if !followsMesh && mayDifferByNode(h.o.Policies(), topic, at.safety) {
		return missing.Err()
	}
	return nil
}

// chooseNext returns where a home should go that does not suit its policy. It stays on its node if it can, so homes remain spread.
func (h *Homes) chooseNext(ctx context.Context, topic string, at location, limits policy.Limits, members peers.Members) (location, error) {
	// The location that the policy names wins, unless that location is down and the home must leave its current one.
	if pinned := h.pinned(limits, members); !pinned.isZero() && (h.mayStay(at, limits) || !h.isDown(pinned, members)) {
		return pinned, nil
	}
	knowsPolicy := func(m peers.Member) bool { return !policy.IsReserved(topic) || !h.o.Peers.LacksDurableDefault(m.ID) }
	eligible := h.holdersFirst(topic, ranked(topic, members.Where(h.canTake).Where(knowsPolicy)))
	selfFirst := append(eligible.Where(func(m peers.Member) bool { return m.Self }), eligible...)
	return h.locationOn(ctx, selfFirst, limits)
}

// locationOn returns the journal to use as a home on the node that the policy names, or else on the first of nodes.
func (h *Homes) locationOn(ctx context.Context, nodes peers.Members, l policy.Limits) (location, error) {
	if len(nodes) == 0 {
		return location{}, errNoNode
	}
	node := nodes[max(0, slices.IndexFunc(nodes, func(m peers.Member) bool { return l.NamesNode(m.Name) }))]
	if !l.Safety().Replicated() {
		return location{h.o.Peers.SafetyOn(node.ID, l), node.ID}, nil
	}
	id, err := h.o.OwnJournal(ctx, node.ID, l.Replicas)
	if err != nil {
		return location{}, fmt.Errorf("node %s has no journal for it: %w", node.Name, err)
	}
	return location{l.Safety(), id}, nil
}

// describe names a location for logs and errors.
func (h *Homes) describe(p location) string {
	if p.safety.Replicated() {
		return "journal " + p.id
	}
	if m, known := h.o.Peers.Members().Find(p.id); known {
		return "node " + m.Name
	}
	return "a node that has left the mesh"
}
