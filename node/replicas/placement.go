package replicas

import (
	"cmp"
	"context"
	"hash/crc32"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/raftstore"
)

// The replicas of a journal belong in as many zones as possible, and then on the nodes with the fewest other replicas,
// bystanders last. A leader moves a replica if that gains either: it adds a learner, gives it a vote when it is in
// step, and only then removes the other. Each step follows from the members alone, so the next leader completes a move.
//
// One journal of the mesh moves at a time, or all would pick the same node. Leaders announce that they wish to move. Those that gain a
// zone go first, and then the lowest id.

const (
	// afterMove is how long a journal keeps its turn after a move, so that the next leader knows the
	// new numbers of replicas.
	afterMove = 500 * time.Millisecond

	// After a failed move a journal gives up its turn, for twice as long each time. The first pause is short, because a
	// returning node refuses only until it has discarded its old replica.
	minMoveBackoff = time.Second
	maxMoveBackoff = time.Minute
)

// placement rates the nodes of a journal's replicas. Less is better.
type placement struct {
	// crowding counts the pairs of replicas that share a zone.
	crowding int

	// bystanders counts the nodes that use no replicated topic.
	bystanders int

	// load counts the replicas of other journals on the nodes.
	load int
}

// compare orders placements, best first: by replicas sharing a zone, then by nodes that use no replicated topic,
// then by load.
func (p placement) compare(other placement) int {
	return cmp.Or(cmp.Compare(p.crowding, other.crowding), cmp.Compare(p.bystanders, other.bystanders), cmp.Compare(p.load, other.load))
}

// rate returns how good it would be to have the journal's replicas on these nodes.
func (g *group) rate(nodes []Node) (p placement) {
	zones := map[string]int{}
	for _, n := range nodes {
		p.crowding += zones[n.Zone]
		zones[n.Zone]++
		if n.isBystander() {
			p.bystanders++
		}
		p.load += n.replicaCount()
		if server, _ := n.replicaOf(g.id); server != "" {
			p.load-- // only other journals count, or a member would look busier than an equal candidate
		}
	}
	return p
}

// hasZonesFor reports whether that many replicas can be spread so that the loss of any zone leaves a majority. Dead
// nodes count until they are forgotten, unless only their name is known and not their zone.
func hasZonesFor(replicas int, nodes map[string]Node) bool {
	zones, usable := map[string]int{}, 0
	maxPerZone := (replicas - 1) / 2 // the largest minority
	for _, n := range nodes {
		if !n.leavesForGood() && !n.Sidecar && !n.onlyNamed && zones[n.Zone] < maxPerZone {
			zones[n.Zone]++
			usable++
		}
	}
	return usable >= replicas
}

// candidates returns the nodes that could become members.
func candidates(st raftstore.MemberStatus, nodes map[string]Node) (all []Node) {
	for id, n := range nodes {
		isMember := slices.ContainsFunc(st.Members, func(m raftstore.ReplicaStatus) bool { return NodeOf(m.Server) == id })
		if n.stays() && !isMember {
			all = append(all, n)
		}
	}
	return all
}

// staying returns the nodes of the members that are up and not leaving, in the order of the group.
func staying(st raftstore.MemberStatus, nodes map[string]Node) (all []Node) {
	for _, m := range st.Members {
		if n := nodes[NodeOf(m.Server)]; n.stays() {
			all = append(all, n)
		}
	}
	return all
}

// additionTargets returns the candidates for an additional replica, the best first.
func (g *group) additionTargets(st raftstore.MemberStatus, nodes map[string]Node) []Node {
	members := slices.Clip(staying(st, nodes))
	return g.sortCandidates(candidates(st, nodes), func(n Node) placement { return g.rate(append(members, n)) })
}

// moveTargets returns the nodes to which moving a replica would improve the spread over zones and nodes, best first.
func (g *group) moveTargets(st raftstore.MemberStatus, nodes map[string]Node) []Node {
	members := staying(st, nodes)
	now, after := g.rate(members), func(n Node) placement { return g.rateMove(members, n) }
	better := slices.DeleteFunc(candidates(st, nodes), func(n Node) bool { return n.isFull() || after(n).compare(now) >= 0 })
	return g.sortCandidates(better, after)
}

// rateMove rates the best placement of replicas that results from moving one of them to a node.
func (g *group) rateMove(members []Node, to Node) placement {
	_, rest := g.surplus(append(slices.Clip(members), to))
	return rest
}

// sortCandidates sorts nodes by how well they suit a new replica, the best first. Those with a full disk come last.
func (g *group) sortCandidates(all []Node, rate func(Node) placement) []Node {
	full := func(n Node) int {
		if n.isFull() {
			return 1
		}
		return 0
	}
	order := func(n Node) uint32 { return crc32.ChecksumIEEE([]byte(g.id + n.ID)) } // random, but the same for one journal
	slices.SortFunc(all, func(a, b Node) int {
		return cmp.Or(cmp.Compare(full(a), full(b)), rate(a).compare(rate(b)), cmp.Compare(order(a), order(b)))
	})
	return all
}

// surplus returns the index of the member whose removal leaves the best placement, and that placement. It prefers the
// last among equals, and never chooses this node, which leads, or the owner.
func (g *group) surplus(members []Node) (index int, rest placement) {
	index = -1
	owner := g.membership().Owner
	for i, n := range members {
		if server, _ := n.replicaOf(g.id); n.ID == g.o.Node || server == owner {
			continue
		}
		if p := g.rate(slices.Delete(slices.Clone(members), i, i+1)); index < 0 || p.compare(rest) <= 0 {
			index, rest = i, p
		}
	}
	return index, rest
}

// rebalance takes the next step in moving a replica to a better node. It is for a group that has all its replicas.
func (mg *manager) rebalance(ctx context.Context, st raftstore.MemberStatus, nodes map[string]Node) error {
	g, replicas := mg.g, mg.g.membership().Replicas
	healthy := voters(st) >= replicas && len(staying(st, nodes)) == len(st.Members) &&
		!slices.ContainsFunc(st.Members, func(m raftstore.ReplicaStatus) bool { return m.Voter && !m.InStep })
	var targets []Node
	if healthy && len(st.Members) == replicas && time.Now().After(mg.nextMove) {
		targets = g.moveTargets(st, nodes)
	}
	// Journals move one at a time: each gossips its wish, and waits for the wishes of the others before it takes its turn.
	wishedFor := mg.since.Lasts("move", len(targets) > 0)
	wish, delay := noteWantsBalance, gossipDelay
	if members := staying(st, nodes); len(targets) > 0 && g.rateMove(members, targets[0]).crowding < g.rate(members).crowding {
		wish, delay = noteWantsZone, inviteDelay // a better spread over zones is more urgent, so it waits less
	}
	switch {
	case len(st.Members) > replicas && healthy: // the new replica was added, and an old one has yet to go
		g.announceMove(noteMoving)
		return mg.completeMove(ctx, st, nodes)
	case time.Since(mg.movedAt) < afterMove: // other journals must wait until gossip shows the last move
	case len(targets) == 0:
		g.announceMove(noMove)
	case wishedFor < delay || !g.hasTurn(wish, nodes):
		g.announceMove(wish)
	default:
		g.announceMove(noteMoving)
		err := mg.invite(ctx, targets[:1])
		if err != nil {
			mg.postponeMove()
		}
		return err
	}
	return nil
}

// postponeMove sets when a failed move is tried again.
func (mg *manager) postponeMove() {
	if time.Since(mg.nextMove) > maxMoveBackoff { // the last failure was that of an earlier move
		mg.moveBackoff = 0
	}
	mg.moveBackoff = min(max(2*mg.moveBackoff, minMoveBackoff), maxMoveBackoff)
	mg.nextMove = time.Now().Add(mg.moveBackoff)
}

// completeMove takes the next step in a healthy group with too many members: it promotes the learner once that has
// caught up, and then removes the surplus member. A dead member that returns while it is replaced also leads here.
func (mg *manager) completeMove(ctx context.Context, st raftstore.MemberStatus, nodes map[string]Node) error {
	out, _ := mg.g.surplus(staying(st, nodes)) // all members of a healthy group stay, so out also indexes st.Members
	learner := slices.IndexFunc(st.Members, func(m raftstore.ReplicaStatus) bool { return !m.Voter })
	if learner >= 0 && st.Members[out].Voter {
		if !st.Members[learner].InStep {
			return nil
		}
		return mg.change(ctx, raftstore.PromoteSpare, st.Members[learner].Server)
	}
	mg.movedAt = time.Now()
	return mg.change(ctx, raftstore.RemoveServer, st.Members[out].Server)
}

// announceMove gossips whether this journal is moving a replica or waiting to, so that journals move one at a time.
func (g *group) announceMove(letter rune) {
	if g.currentState().move != letter {
		g.update(func(st *state) { st.move = letter })
	}
}

// moveOrder lists the letters of moves, the most urgent first.
var moveOrder = []rune{noteMoving, noteWantsZone, noteWantsBalance}

// hasTurn reports whether this journal may move a replica now: no other journal is moving one, or waits ahead of it.
func (g *group) hasTurn(wish rune, nodes map[string]Node) bool {
	for _, n := range nodes {
		for id, letter := range n.moves() {
			byUrgency := slices.Index(moveOrder, letter) - slices.Index(moveOrder, wish)
			isAhead := cmp.Or(byUrgency, cmp.Compare(id, g.id)) < 0
			if n.Alive && id != g.id && isAhead {
				return false
			}
		}
	}
	return true
}
