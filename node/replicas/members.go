package replicas

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/loglimit"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/raftstore"
)

// inviteDelay is how long a new journal waits for nodes that start with this one and may be in other
// zones. It counts from the start of the second in which the journal was made, so the wait can be
// shorter. A zone that is missed gets its replica by a move.
const inviteDelay = time.Second

const (
	// gossipDelay is how long a condition must hold before it counts, because gossip takes a moment.
	gossipDelay = 5 * time.Second

	// drainGrace is how long a node drains before its replicas are replaced. It is then not just
	// restarting.
	drainGrace = 15 * time.Second

	// catchUpCheck is the time between two checks of a member that is catching up.
	catchUpCheck = 50 * time.Millisecond

	// learnerGrace is how long a learner may be dead before another one replaces it.
	learnerGrace = time.Minute

	// pauseTimeout is how long consumers get to answer their messages before a leadership transfer.
	pauseTimeout = 2 * time.Second

	// homePause replaces pauseTimeout for a home, all of whose keys wait meanwhile.
	homePause = 40 * time.Millisecond
)

// manager manages a group's membership and leadership. One goroutine uses it.
type manager struct {
	g *group

	// end closes this node's replica so that it gets removed; see state.end.
	end context.CancelCauseFunc

	member   Member
	replica  Replica
	failover failover

	// since records since when each named condition has held, such as "dead SERVER", so that a brief
	// one has no effect.
	since raftstore.Times

	// term is the raft term in which this member last led. A new one clears since.
	term uint64

	// nextTransfer is the earliest time to retry a failed leadership transfer.
	nextTransfer time.Time

	// movedAt is when the last move of a replica ended. The journal keeps its turn for afterMove from then.
	movedAt time.Time

	// nextMove is the earliest time to retry a failed move of a replica.
	nextMove time.Time

	// moveBackoff is the length of the pause that ends at nextMove. It doubles with each failure.
	moveBackoff time.Duration

	logLimit loglimit.Limiter

	// warned is set once the lack of a majority has been logged, until there is a leader again.
	warned bool
}

// manage looks after the group until ctx is done, after each signal and each tick. As the leader it
// adjusts the members, and as a follower it watches for the leader's death and for its own removal. In
// both roles it exchanges marks.
func (g *group) manage(ctx context.Context, end context.CancelCauseFunc, m Member, r Replica) {
	mg := &manager{g: g, end: end, member: m, replica: r, failover: failover{g: g}, since: raftstore.Times{}}
	marks := &marker{g: g, at: time.Now()}
	defer marks.rounds.Wait()
	timer := time.NewTimer(tick)
	defer timer.Stop()
	for ctx.Err() == nil {
		next, nodes := tick, g.r.nodes()
		if m.Leads() {
			mg.failover.forgetLeader()
			if catchingUp := mg.lead(ctx, nodes); catchingUp {
				next = catchUpCheck
			}
		} else {
			if checkIn := mg.failover.check(ctx, m, nodes); checkIn > 0 {
				next = min(next, checkIn)
			}
			g.announceMove(noMove)
			mg.checkMembership(ctx)
		}
		st := m.Status()
		g.noteSeats(st, nodes)
		marks.start(ctx, st, nodes)
		if len(mg.since) == 0 { // a delay that is running would end up to a tick later
			next = min(next, sleep.ToTick(tick))
		}
		timer.Reset(next)
		select {
		case <-ctx.Done():
		case <-g.wakeManager:
		case <-timer.C:
			sleep.Signal(g.wakeServe) // raft does not signal every change, such as that of the voters
		}
	}
}

// checkMembership makes a follower leave its group if it was removed, or if the group has failed to form. It warns once
// if there is no majority.
func (mg *manager) checkMembership(ctx context.Context) {
	st, server := mg.member.Status(), mg.g.membership().Server
	outside := !isMember(st, server)
	if mg.since.Lasts("unformed", mg.hasFailedToForm(st)) > gossipDelay {
		mg.g.log.Info("giving up an empty replicated journal that lost a member before it had all its replicas")
		mg.g.leave(server)
		return
	}
	mg.warned = mg.warned && st.Leader == "" // the next loss of the leader gets its own warning
	if mg.since.Lasts("alone", st.Leader == "" || outside) < 2*gossipDelay {
		return
	}
	delete(mg.since, "alone") // ask again later
	switch {
	case mg.g.isRemoved(ctx):
		mg.g.leave(server)
	case st.Leader == "" && !mg.warned:
		mg.warned = true
		mg.warnOfNoLeader(st)
	}
}

func (mg *manager) warnOfNoLeader(st raftstore.MemberStatus) {
	nodes := mg.g.r.nodes()
	mostAlive := hasQuorumOn(st, func(id string) bool { return nodes[id].Alive })
	if mostAlive && votersOn(st, func(id string) bool { return nodes[id].Alive && nodes[id].Speed.IsSuspect() }) > 0 {
		mg.g.log.Warn("the election of a replicated journal waits for a slow disk; nsqmesh status names it")
		return
	}
	mg.g.log.Warn("a replicated journal has no majority, so its messages wait for the nodes with the other replicas; " +
		"nsqmesh journal status names them")
}

// lead transfers the leadership if another member should have it. Otherwise it adjusts the members, and ends a journal
// that is unused. It reports whether the group has a non-voter, moves a replica or must end, so that the next step is due soon.
func (mg *manager) lead(ctx context.Context, nodes map[string]Node) (catchingUp bool) {
	st := mg.member.Status()
	if st.Term != mg.term { // a new term: this node did not watch the members while it was not leading
		mg.term = st.Term
		clear(mg.since)
	}
	if to := mg.g.drainSuccessor(st, nodes); to != "" {
		mg.transferLeadership(ctx, to, mg.g.answerTimeout(nodes))
		return false
	}
	if to := mg.successor(st, nodes); to != "" {
		mg.transferLeadership(ctx, to, mg.g.answerTimeout(nodes))
		return false
	}
	s := mg.g.membership()
	err := mg.adjustMembers(ctx, s, st, nodes)
	if err != nil && ctx.Err() == nil {
		if repeated, ok := mg.logLimit.Allow("members"); ok { // a full node refuses every second
			mg.g.log.Warn("failed to change the members of a replicated journal", "err", err, "repeated", repeated)
		}
	}
	if mg.g.o.Vacate != nil && !isMember(st, s.Owner) { // the messages of a journal without an owner move to another
		mg.g.o.Vacate(s.ID)
	}
	isEmpty := mg.g.currentState().delivering && mg.replica.Idle()
	mustHurry := mg.g.isLastChanceToEnd(st, nodes)
	isOver := mg.since.Lasts("unused", isEmpty && !mg.g.isWanted(st)) > 2*gossipDelay || (isEmpty && mustHurry)
	if isOver && mg.g.majorityWouldEnd(ctx, mg.member.Status()) {
		mg.end(errUnused)
	}
	return mustHurry || (err == nil && (voters(st) < len(st.Members) || mg.g.currentState().move == noteMoving))
}

// adjustMembers takes the next step in repairing the group or, if it needs no repair, in moving a replica.
func (mg *manager) adjustMembers(ctx context.Context, s membership, st raftstore.MemberStatus, nodes map[string]Node) error {
	minVoters := s.Replicas/2 + 1 // no entry may ever be on only one disk
	r := raftstore.Roster{Servers: mg.serverStates(st, nodes), Voters: s.Replicas, MinVoters: minVoters}
	what, server := r.Decide()
	var err error
	switch {
	case what == raftstore.AddSpare && mg.g.age() > inviteDelay:
		err = mg.invite(ctx, mg.g.additionTargets(st, nodes))
	case server != "":
		err = mg.change(ctx, what, server)
	case what == raftstore.ChangeNothing:
		err = mg.rebalance(ctx, st, nodes)
	}
	if what != raftstore.ChangeNothing { // a repair may never end, and must not hold up the moves of other journals
		mg.g.announceMove(noMove)
	}
	return err
}

// isWanted reports whether the leader must keep an empty journal: another node owns it, or a policy or a home needs it.
func (g *group) isWanted(st raftstore.MemberStatus) bool {
	s := g.membership()
	ownerDecides := !s.isOwner() && isMember(st, s.Owner)
	servesPolicy := slices.Contains(g.o.Wanted(), s.Replicas) && (s.isOwner() || g.r.takesPublishes(s))
	return ownerDecides || servesPolicy || g.r.isHome(s.ID)
}

// serverStates classifies each member for raftstore.Roster, which decides on membership changes. A Gone member has lost
// its replica for good, and an Overdue member should be replaced.
func (mg *manager) serverStates(st raftstore.MemberStatus, nodes map[string]Node) (all []raftstore.ServerState) {
	for _, m := range st.Members {
		node, known := nodes[NodeOf(m.Server)]
		if !known { // it may have been down since before this node's start
			node, known = mg.g.r.namedNodes()[NodeOf(m.Server)]
		}
		self := m.Server == mg.g.membership().Server
		grace := mg.g.o.Grace
		if !m.Voter {
			grace = min(grace, learnerGrace)
		}
		state := raftstore.ServerState{Server: m.Server, Voter: m.Voter, Alive: node.Alive && m.Silent == 0, Ready: m.InStep}
		if !self { // Lasts must see every condition in every round, to know since when it holds
			unknown := mg.since.Lasts("unknown "+m.Server, !known || isReplaced(node, nodes)) > gossipDelay
			damaged := node.hasDamaged(mg.g.id, m.Server)
			stuck := mg.isStuck(m, st, node)
			lostReplica := mg.since.Lasts("without "+m.Server, node.Alive && node.lacksReplica(mg.g.id, m.Server)) > 2*gossipDelay
			dead := mg.since.Lasts("dead "+m.Server, !node.Alive) > grace
			draining := mg.since.Lasts("draining "+m.Server, node.Alive && node.leavesForGood()) > drainGrace
			silent := node.Alive && m.Silent > max(grace, gossipDelay)
			state.Gone = mg.g.o.Forgotten(NodeOf(m.Server)) || unknown || damaged || stuck || lostReplica
			state.Overdue = dead || silent || draining || node.Sidecar
		}
		all = append(all, state)
	}
	return all
}

// isReplaced reports whether a node is down while another with its name, and a new disk, is alive.
func isReplaced(node Node, nodes map[string]Node) bool {
	if node.Alive {
		return false
	}
	for _, other := range nodes {
		if other.Alive && other.Name == node.Name {
			return true
		}
	}
	return false
}

// change changes the group's members, and tells a removed member to delete its replica.
func (mg *manager) change(ctx context.Context, what raftstore.Change, server string) error {
	if err := mg.member.Change(what, server); err != nil || what != raftstore.RemoveServer {
		return err
	}
	nodes := mg.g.r.nodes()
	mg.g.log.Info("member removed from a replicated journal", "node", nameOf(server, nodes), "server", server)
	if node := nodes[NodeOf(server)]; node.Alive { // it would find out by itself, but until then its replica takes space and counts as a load
		mg.g.r.answersOf(ctx, askTimeout, []string{node.ID}, request{Do: doLeave, ID: mg.g.id, Server: server})
	}
	return nil
}

// invite adds the first candidate that accepts as a non-voting member. A candidate answers Busy if it has more replicas
// than it last gossiped, because several leaders chose it at once. The next round then chooses by fresh numbers.
func (mg *manager) invite(ctx context.Context, candidates []Node) error {
	s := mg.g.membership()
	var failed []string
	for _, c := range candidates {
		timed, cancel := context.WithTimeout(ctx, inviteTimeout)
		invitation := request{Do: doInvite, ID: s.ID, Owner: s.Owner, Replicas: s.Replicas, Bytes: mg.g.spaceNeeded(), Most: c.replicaCount() + 1}
		a, err := mg.g.r.ask(timed, c.ID, invitation)
		cancel()
		if a.Busy {
			return nil
		}
		if err != nil {
			failed = append(failed, fmt.Sprintf("%s: %v", c.Name, err))
			continue
		}
		if err := mg.member.Change(raftstore.AddSpare, a.Server); err != nil {
			return err
		}
		mg.g.log.Info("member added to a replicated journal", "node", c.Name, "server", a.Server)
		return nil
	}
	if len(failed) > 0 {
		return fmt.Errorf("no node accepted a replica: %s", strings.Join(failed, "; "))
	}
	return nil
}

// canYield reports whether this member leads and another one could.
func (g *group) canYield() bool {
	m := g.currentState().member
	return m != nil && m.Leads() && g.drainSuccessor(m.Status(), g.r.nodes()) != ""
}

// answerTimeout returns how long a transfer of the leadership waits for consumers' answers. A home waits only
// for a moment, unless this node leaves for good, after which the next leader cannot ask it for them.
func (g *group) answerTimeout(nodes map[string]Node) time.Duration {
	if g.r.isHome(g.id) && !nodes[g.o.Node].leavesForGood() {
		return homePause
	}
	return pauseTimeout
}

// transferLeadership makes another member the leader. It first pauses deliveries, and gives consumers some time to
// answer the journal's messages in flight. The next leader inherits the deliveries that remain.
func (mg *manager) transferLeadership(ctx context.Context, to string, patience time.Duration) {
	g := mg.g
	delivering := g.currentState().delivering
	name := g.r.nodes()[NodeOf(to)].Name
	if delivering {
		g.update(func(st *state) { st.paused = st.delivering })
		pause, cancel := context.WithTimeout(ctx, patience)
		_ = g.o.Broker.PauseJournal(pause, g.id)
		cancel()
		// A publish that meets the transfer may be stored and still fail, and its retry would be a duplicate.
		g.update(func(st *state) { st.transferring = st.delivering })
		g.r.routePublishes()
		// With a cancelled context, this waits only for the last publishes, and not for consumers.
		_ = g.o.Broker.PauseJournal(pause, g.id)
	}
	if err := mg.member.Transfer(ctx, to); err != nil && ctx.Err() == nil && mg.member.Leads() {
		if delivering {
			g.update(func(st *state) { st.transferring = false })
			g.r.routePublishes()
			g.o.Broker.ResumeJournal(g.id)
			g.update(func(st *state) { st.paused, st.resumedAt = false, time.Now() })
		}
		mg.nextTransfer = time.Now().Add(2 * gossipDelay)
		g.log.Warn("failed to transfer the leadership of a replicated journal", "node", name, "err", err)
		return
	}
	g.log.Info("leadership of a replicated journal transferred", "node", name)
}
