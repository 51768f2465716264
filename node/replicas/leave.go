package replicas

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/seeded"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/raftstore"
)

// leaveLag is how far the replicas that stay may trail the newest log when a node leaves. Under steady traffic they
// never have its very last entry.
const leaveLag = 2 * time.Second

// Obstacles returns an error for each journal whose messages may be delayed or lost if this node leaves for good. It
// asks the other replicas, which can take a few seconds.
func (r *Replicas) Obstacles(ctx context.Context) []error {
	states := r.states()
	all := make([]error, len(states))
	var checks sync.WaitGroup
	for i, s := range states {
		checks.Go(func() {
			if err := r.groupOf(s).checkLeave(ctx); err != nil && !s.isUsable() {
				all[i] = fmt.Errorf("journal %s, whose replica here is closed (%s): %w", s.ID, s.whyClosed(), err)
			} else if err != nil {
				all[i] = fmt.Errorf("journal %s: %w", s.ID, err)
			}
		})
	}
	checks.Wait()
	return slices.DeleteFunc(all, func(err error) bool { return err == nil })
}

// checkLeave returns why the journal still needs this node, or nil.
func (g *group) checkLeave(ctx context.Context) error {
	all := g.askForLogs(ctx)
	goal, s := all[all.newest()], g.currentState()
	isEmpty := s.isEmpty() && compareLogs(all[g.o.Node], goal) >= 0
	if isEmpty && g.mayLeaveEmpty(s) {
		return nil
	}
	if err := g.awaitMajority(ctx, all, goal); err != nil {
		return err
	}
	// A drain would copy the messages that are still in the queues, and the new leader has them too.
	if s = g.currentState(); !s.isEmpty() && (s.attached || (s.member != nil && s.member.Leads())) {
		return errors.New("no other replica leads it yet")
	}
	return nil
}

// mayLeaveEmpty reports whether this node may leave an empty journal even without a majority. Messages may come at
// any moment, so it may do that only if the quorum is lost for good, or no node could take its place. For a home it
// stays even then, because no other journal would take the publishes of its topics when the mesh grows again.
func (g *group) mayLeaveEmpty(s state) bool {
	st, nodes := s.member.Status(), g.r.namedNodes()
	quorumExists := hasQuorumOn(st, func(id string) bool { return nodes[id].ID != "" })
	isLearner := func(m raftstore.ReplicaStatus) bool { return !m.Voter && nodes[NodeOf(m.Server)].stays() }
	hasSuccessor := len(candidates(st, nodes)) > 0 || slices.ContainsFunc(st.Members, isLearner)
	return !quorumExists || (!hasSuccessor && !g.r.isHome(g.id))
}

// awaitMajority returns nil if a majority of the voters stays, and has the log of goal within leaveLag. Otherwise its
// error names the replicas that do not count.
func (g *group) awaitMajority(ctx context.Context, all logs, goal answer) error {
	for end := time.Now().Add(leaveLag); ; all = g.askForLogs(ctx) {
		nodes, voters := g.r.namedNodes(), all.voters()
		var problems []string
		complete, lagging := 0, 0
		for _, server := range voters {
			node := NodeOf(server)
			switch problem := all.whyUnreliable(g.id, server, nodes[node]); {
			case node == g.o.Node:
			case nodes[node].stays() && seeded.Sometimes(seeded.DrainCountsNodes, 1):
				complete++
			case problem != "":
				problems = append(problems, "the replica on "+nameOf(server, nodes)+" "+problem)
			case compareLogs(all[node], goal) < 0:
				problems = append(problems, "the replica on "+nameOf(server, nodes)+" is catching up")
				lagging++
			default:
				complete++
			}
		}
		switch {
		case 2*complete > len(voters):
			return nil
		case len(problems) == 0:
			return all.explainMissingVoter(nodes, g.o.Node)
		case 2*(complete+lagging) <= len(voters), time.Now().After(end), !sleep.For(ctx, catchUpCheck):
			return errors.New(strings.Join(problems, ", and "))
		}
	}
}

// whyUnreliable says why a node that leaves cannot count on a voter of a journal, however long its log is, or returns "".
func (l logs) whyUnreliable(id, server string, node Node) string {
	switch a, answered := l[node.ID]; {
	case node.Alive && node.lacksReplica(id, server), answered && a.Server != server:
		return "is gone"
	case !answered:
		return "does not answer"
	case node.Draining:
		return "is on a node that is stopping or leaving"
	case !a.isOpen():
		return "is closed"
	case node.isRepairing(id):
		return "cannot read some messages"
	}
	return ""
}

// explainMissingVoter returns the error for a group whose other voters are well, but too few.
func (l logs) explainMissingVoter(nodes map[string]Node, self string) error {
	for node, a := range l {
		if node != self && a.isOpen() && !slices.Contains(l.voters(), a.Server) {
			return fmt.Errorf("the replica on %s has no vote yet", nodes[node].Name)
		}
	}
	return errors.New("it needs a replica on another node")
}
