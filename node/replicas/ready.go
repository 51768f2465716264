package replicas

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/seeded"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/raftstore"
)

// Orchestrators stop the next node as soon as this one is ready. So it is not ready while the replicas on its disk
// catch up, nor while it gets back those that it had before it lost that disk.

// How long a node that has started waits to hear of a journal's leader before it counts as ready.
const (
	leaderDelay = 2 * time.Second

	// electionDelay replaces leaderDelay if a majority is up, and so can elect a leader.
	electionDelay = 2 * gossipDelay
)

// CatchingUp reports whether a replica still lags or is missing after this node's start, in which case no other node
// should be stopped. A journal without a majority does not count: it may wait for a node that starts only once this
// one is ready.
func (r *Replicas) CatchingUp() bool {
	loadedAt := r.loadedAt.Load()
	if loadedAt == nil {
		return true
	}
	anyLags := false
	for _, g := range r.all() {
		if g.catchingUp.Load() && !g.lags(time.Since(*loadedAt)) {
			g.catchingUp.Store(false)
		}
		anyLags = anyLags || g.catchingUp.Load()
	}
	return r.fillsVacancy() || anyLags
}

// lags reports whether a restarted replica is still catching up with its leader. Without a leader it counts as lagging
// only for the first seconds of uptime, and longer if enough nodes are up to elect one.
func (g *group) lags(uptime time.Duration) bool {
	s := g.currentState()
	if s.member == nil {
		return s.isUsable() // a usable replica is still being opened; any other is not worth waiting for
	}
	st, nodes := s.member.Status(), g.r.nodes()
	if st.Leader != "" {
		return !st.CaughtUp && !s.member.Leads()
	}
	quorumIsUp := hasQuorumOn(st, func(node string) bool { return nodes[node].Alive })
	return uptime < leaderDelay || (uptime < electionDelay && quorumIsUp)
}

const (
	// invitationDelay is how long a node waits for a journal's leader to give it a lost replica again.
	invitationDelay = 30 * time.Second

	// vacancyCheck is the time between two checks of such a journal.
	vacancyCheck = 200 * time.Millisecond

	// fewestReplicas is the lowest number that a policy can give a replicated journal.
	fewestReplicas = 3
)

// vacancies tracks the journals in which this node has to regain a vote.
type vacancies struct {
	// listing runs when the node first knows its mesh. Later vacancies are not those of its start.
	listing sync.Once
	listed  atomic.Bool

	// open counts the journals that the node still waits for.
	open atomic.Int32
}

// fillsVacancy reports whether a journal lacks a voter of this node's name. Run must have begun.
func (r *Replicas) fillsVacancy() bool {
	v := &r.vacancies
	if r.o.Sidecar || seeded.Sometimes(seeded.ReadyWhenEmpty, 1) {
		return false
	}
	if !v.listed.Load() && r.isSynced() && len(r.o.Nodes()) > 1 {
		v.listing.Do(func() {
			for _, id := range r.possibleVacancies() {
				v.open.Add(1)
				r.background(func(ctx context.Context) {
					defer v.open.Add(-1)
					r.awaitVote(ctx, id)
				})
			}
			v.listed.Store(true)
		})
	}
	return v.open.Load() > 0
}

// possibleVacancies returns the journals that may lack this node, judging by gossip alone.
func (r *Replicas) possibleVacancies() []string {
	nodes, found, live := r.nodes(), map[string]int{}, map[string]int{}
	for _, n := range nodes {
		if n.Name == nodes[r.o.Node].Name {
			continue
		}
		for id := range n.journals() {
			if found[id]++; n.Alive {
				live[id]++
			}
		}
	}
	most := slices.Max(append([]int{fewestReplicas}, r.o.Wanted()...))
	maps.DeleteFunc(found, func(id string, others int) bool { return others <= fewestReplicas/2 || live[id] >= most })
	for _, s := range r.states() {
		if s.Joined && s.invitedAt.IsZero() { // it was on disk, so group.lags judges it
			delete(found, s.ID)
		}
	}
	return slices.Collect(maps.Keys(found))
}

// awaitVote returns when this node votes in a journal, or turns out to have no seat there, or cannot hope for a vote.
func (r *Replicas) awaitVote(ctx context.Context, id string) {
	since, replicas := raftstore.Times{}, fewestReplicas
	for {
		holders := r.usableHolders(id)
		answers := r.answersOf(ctx, askTimeout, holders, request{Do: doAsk, ID: id})
		name, hasSeat := r.nodes()[r.o.Node].Name, false
		for _, a := range answers {
			hasSeat = hasSeat || slices.Contains(a.Seats, name)
			replicas = max(replicas, len(a.Seats))
		}
		var own answer
		if g := r.group(id); g != nil {
			own = g.answer("")
		}
		switch {
		case !hasSeat && len(answers) > 0, slices.Contains(own.Voters, own.Server):
			return
		case since.Lasts("no majority", len(holders) <= replicas/2) > leaderDelay: // its recovery may need this node to be ready
			return
		case since.Lasts("no copy", !own.Follows) > invitationDelay-vacancyCheck, !sleep.For(ctx, vacancyCheck):
			return
		}
	}
}

// usableHolders returns the other live nodes that announce an undamaged replica of a journal.
func (r *Replicas) usableHolders(id string) (all []string) {
	for _, n := range r.o.Nodes() {
		if server, _ := n.replicaOf(id); server != "" && n.Alive && n.ID != r.o.Node && !n.hasDamaged(id, server) {
			all = append(all, n.ID)
		}
	}
	return all
}

// noteSeats remembers the names of the voters' nodes, if the group has all its voters.
func (g *group) noteSeats(st raftstore.MemberStatus, nodes map[string]Node) {
	s := g.currentState()
	if voters(st) < s.Replicas {
		return
	}
	seats := map[string]string{}
	for _, m := range st.Members {
		if m.Voter {
			seats[m.Server] = cmp.Or(nodes[NodeOf(m.Server)].Name, s.seats[m.Server]) // its node may just have been forgotten
		}
		if m.Voter && seats[m.Server] == "" {
			seats[m.Server] = nameOf(m.Server, g.r.namedNodes())
		}
	}
	if !maps.Equal(seats, s.seats) {
		g.update(func(st *state) { st.seats = seats })
	}
}
