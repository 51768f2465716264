package replicas

import (
	"context"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/raftstore"
)

const (
	electionTime     = 500 * time.Millisecond // how long a member waits for the one before it to be elected
	progressTimeout  = 50 * time.Millisecond  // for other members to report their progress, at first
	pollPause        = 2 * time.Millisecond   // before they are asked again, at first
	electionInterval = time.Minute            // between elections over the same process, which may be wrongly thought dead
)

// failover replaces a leader whose process is dead. Raft would do that too, but only after seconds of silence, while a refused
// connection proves the death within milliseconds. Such an election skips raft's pre-vote, and its new term would depose a leader that
// only this member cannot reach. So a majority has to agree first.
type failover struct {
	g            *group
	leader       string // the last known leader; "" if no failover is needed
	term         uint64
	instance     uint64    // the process of the leader's node; 0 until that node was seen alive
	deadAt       time.Time // when it was found to be dead; zero is alive
	agreedAt     time.Time // since when a majority agrees
	lastElection election  // that this member has held
}

// election is an attempt to replace a leader.
type election struct {
	instance uint64 // the leader's process
	at       time.Time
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
	led    bool // one of them leads, which may be the last leader: the death of its earlier process can be reported late
	agreed bool // a majority, with this member, has no live leader
	ahead  int  // how many come before this member: those with more of the log, and among equals the earlier ones of the group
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
