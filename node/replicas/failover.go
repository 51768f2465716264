package replicas

import (
	"context"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/raftstore"
)

const (
	// electionTime is how long a member waits for each better candidate, before it holds an election
	// itself.
	electionTime = 500 * time.Millisecond

	// progressTimeout is how long the first poll waits for other members. Later polls wait longer.
	progressTimeout = 50 * time.Millisecond

	// pollPause is the shortest pause between two polls.
	pollPause = 2 * time.Millisecond

	// electionInterval is the least time between two elections to replace the same process, which may
	// be wrongly thought dead.
	electionInterval = time.Minute
)

// failover replaces a leader whose process is dead. Raft would do that too, but only after seconds of silence, while a refused
// connection proves the death within milliseconds. Such an election skips raft's pre-vote, and its new term would depose a leader that
// only this member cannot reach. So a majority has to agree first.
type failover struct {
	g *group

	// leader is the raft server of the last known leader, or empty if no failover is needed.
	leader string

	// term is the raft term of that leader. Another leader or term resets the failover.
	term uint64

	// instance identifies the leader's process (Node.Instance), so that a quick restart counts as a
	// death. It is 0 until that node has been seen alive.
	instance uint64

	// deadAt is when the leader was found to be dead. It is zero while the leader lives.
	deadAt time.Time

	// agreedAt is since when a majority has had no live leader, or zero. The candidates' turns count
	// from then.
	agreedAt time.Time

	// lastElection is the latest election that this member has started.
	lastElection election
}

// election is an attempt to replace a leader.
type election struct {
	// instance identifies the process of the leader that was to be replaced.
	instance uint64

	at time.Time
}

// check holds an election if the leader's process is dead, a majority agrees, and the better candidates have had their
// turn. It returns how soon to check again, or 0 if there is no hurry.
func (f *failover) check(ctx context.Context, m Member, nodes map[string]Node) time.Duration {
	st := m.Status()
	leader, dead := f.watchLeader(st, nodes)
	f.g.leaderDead.Store(dead)
	if !dead {
		f.deadAt, f.agreedAt = time.Time{}, time.Time{}
		return 0
	}
	if f.lastElection.instance == f.instance && time.Since(f.lastElection.at) < electionInterval {
		return 0 // this member has recently tried to replace the same process, which may not be dead after all
	}
	if nodes[f.g.o.Node].Speed.IsSlow() {
		return 0 // its election would outlast its turn, and split the vote with the next candidate's
	}
	if f.deadAt.IsZero() {
		f.deadAt = time.Now()
	}
	p := f.poll(ctx, st, nodes)
	switch {
	case p.led:
		f.forgetLeader()
		return 0
	case !p.agreed:
		f.agreedAt = time.Time{}
		return max(pollPause, time.Since(f.deadAt)/2)
	case f.agreedAt.IsZero():
		f.agreedAt = time.Now()
	}
	if wait := time.Until(f.agreedAt.Add(time.Duration(p.ahead) * electionTime)); wait > 0 {
		return wait
	}
	if now := m.Status(); now.Term != st.Term { // another member was quicker
		return pollPause
	}
	f.lastElection = election{f.instance, time.Now()}
	f.g.log.Info("the leader of a replicated journal is dead, this node holds an election", "leader", leader.Name, "place", p.ahead)
	m.Elect()
	return 0
}

// watchLeader remembers the latest leader and its process. It returns the leader's node, and whether that process is dead.
func (f *failover) watchLeader(st raftstore.MemberStatus, nodes map[string]Node) (_ Node, dead bool) {
	if st.Leader != "" && (st.Leader != f.leader || st.Term != f.term) {
		*f = failover{g: f.g, leader: st.Leader, term: st.Term, lastElection: f.lastElection}
	}
	node := nodes[NodeOf(f.leader)]
	if f.instance == 0 && node.Alive {
		f.instance = node.Instance
	}
	hadOtherLeader := f.leader != "" && f.leader != f.g.membership().Server
	seenAlive := f.instance != 0 // a node that has just started does not know yet who is alive
	return node, hadOtherLeader && seenAlive && (!node.Alive || node.Instance != f.instance)
}

// forgetLeader ends the failover because some member leads, so that the old leader's death causes no later election.
func (f *failover) forgetLeader() {
	f.leader = ""
	f.g.leaderDead.Store(false)
}

// pollResult sums up what the live voters say.
type pollResult struct {
	// led is set if one of the voters leads. That may be the last leader, because the death of its
	// earlier process can be reported late.
	led bool

	// agreed is set if a majority, including this member, has no live leader.
	agreed bool

	// ahead counts the better candidates: voters with a longer log and, among equals, those that come
	// earlier in the group.
	ahead int
}

// poll asks the other voters whether they have a leader, and how long their logs are. Its timeout grows with the time
// since the leader's death, so that distant voters get to answer too.
func (f *failover) poll(ctx context.Context, st raftstore.MemberStatus, nodes map[string]Node) (result pollResult) {
	var others []string
	self := slices.IndexFunc(st.Members, func(m raftstore.ReplicaStatus) bool { return m.Server == f.g.membership().Server })
	if self < 0 || !st.Members[self].Voter {
		return result
	}
	order := map[string]int{}
	for i, m := range st.Members {
		if node := NodeOf(m.Server); i != self && m.Voter && nodes[node].Alive {
			others = append(others, node)
			order[node] = i
		}
	}
	timeout := min(progressTimeout+2*time.Since(f.deadAt), askTimeout)
	answers := f.g.r.answersOf(ctx, timeout, others, request{Do: doAsk, ID: f.g.id})
	votes := 1 // this node's own
	for _, node := range others {
		a, answered := answers[node]
		if a.Last > 0 && !a.Follows { // its replica is open, and has no live leader
			votes++
		}
		// Two simultaneous elections would both fail, so the order of the members breaks a tie.
		winsTie := (a.Last == st.Last || !answered) && order[node] < self
		switch {
		case a.Leads:
			result.led = true
		case node == NodeOf(f.leader): // the dead leader's node has restarted, and holds no quick election
		case a.Last > st.Last || winsTie:
			result.ahead++
		}
	}
	result.agreed = 2*votes > voters(st)
	return result
}
