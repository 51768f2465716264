package replicas

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/raftstore"
	"github.com/nsqmesh/nsqmesh/raftstore/wal"
)

// Member is this node's member of a raft group.
type Member interface {
	// Found bootstraps a new group, with only this member in it.
	Found() error

	// HasState reports whether the member has a log entry or a snapshot.
	HasState() bool

	Leads() bool
	Status() raftstore.MemberStatus
	Change(what raftstore.Change, server string) error

	// Transfer makes another member the leader.
	Transfer(ctx context.Context, server string) error

	// Elect starts an election now, without waiting for raft's timeout.
	Elect()

	// Fail stops the member for good, because its data is damaged.
	Fail(err error)

	// Failure returns why the member cannot continue, or nil.
	Failure() error

	supplier
}

// Replica is the journal on a member. Closing it closes the member.
type Replica interface {
	// Lead returns the journal for use, after this member was elected.
	Lead(ctx context.Context) (*journal.Journal, error)

	// Lost returns a channel that is closed when that journal cannot write any more.
	Lost() <-chan struct{}

	// Follow closes the journal that Lead has returned.
	Follow()

	// Idle reports whether no topic has a message left, not even a retained one.
	Idle() bool

	// Unfinished counts the unfinished messages by topic.
	Unfinished() map[string]int64

	Usage() map[string]journal.Usage
	Has(topic string) bool
	Close() error
}

// group is the raft group of one journal that this node is a member of.
type group struct {
	// id is the id of the journal.
	id string

	r   *Replicas
	o   *Options
	log *slog.Logger

	// createdAt is membership.Since on the monotonic clock, so that setting the wall clock makes no replica young again.
	createdAt time.Time

	// wakeServe tells the goroutine of serve, and wakeManager that of manage, that the member's role
	// or the mesh may have changed. Each holds one signal.
	wakeServe   chan struct{}
	wakeManager chan struct{}

	// catchingUp is set for a replica that was on disk at the node's start, until it has first caught
	// up. It is never set again.
	catchingUp atomic.Bool

	// leaderDead is set while this member believes that its leader's process has ended. It then tells
	// other members that it follows nobody, which is its consent to a failover.
	leaderDead atomic.Bool

	// lowOnDisk is set while this node leads the journal and at least half of the voters are on nearly
	// full disks. routePublishes keeps it current.
	lowOnDisk atomic.Bool

	// suspects remembers the failing sectors of the replica's files from one opening to the next.
	suspects files.Suspects

	// comparisons maps each other raft server to the latest comparison of marks with it.
	comparisons sync.Map

	// supplying maps a wal.Gap to its frames, while another replica fetches them page by page.
	supplying sync.Map

	// saving is held while the membership file is written, and guards removed. It is taken before mu.
	saving sleep.Mutex

	// removed is set before the replica's files are deleted, so that no later save creates one again.
	removed bool

	// mu guards state.
	mu sync.Mutex

	state state
}

// state holds this node's part of a group. Readers work on a copy from currentState.
type state struct {
	membership

	// member and replica are nil while the replica is closed.
	member  Member
	replica Replica

	// closedLog lets a closed replica supply entries to others. It is nil until a repair has needed
	// it, and again once the replica is open.
	closedLog *wal.Store

	// end stops the open replica so that it gets removed, with errRemoved or errUnused as the cause.
	// It is nil before the first opening.
	end context.CancelCauseFunc

	// attached is set while this node's queues may hold messages of the journal: from before
	// Broker.AddJournal until after RemoveJournal.
	attached bool

	// delivering is set while this node leads and the broker has the whole journal: from after
	// Broker.AddJournal until before RemoveJournal.
	delivering bool

	// transferring is set while the leadership passes to another member. The journal takes no
	// publishes then.
	transferring bool

	// paused is set from before transferring, while consumers get time to answer. A retry, drop or
	// move finds nothing in the journal then.
	paused bool

	// leadsSince is when delivering was set. resumedAt is the same, or the end of a later pause.
	leadsSince, resumedAt time.Time

	// invitedAt is when a leader last invited this replica. For inviteTimeout after that, the replica
	// stays although the group does not list it yet.
	invitedAt time.Time

	// leaving is set once the replica is to be removed from this node. It then accepts no invitation.
	leaving bool

	// move is the letter by which this leader gossips that it moves a replica or waits to (note.go),
	// or noMove.
	move rune

	// outvoted is set once a majority is known to have applied the entry that this replica disputes.
	// This replica is then the faulty one, and may be replaced.
	outvoted bool

	// fault is the text of the error that has closed the replica. A successful opening clears it.
	fault string

	// seats names the node of each voter, by its raft server, as of the last time that the group had all its voters.
	// It shows whom the group lacks, even if the mesh has forgotten that node. It is replaced and never modified.
	seats map[string]string
}

// isUsable reports whether the replica is open or being opened.
func (s state) isUsable() bool { return s.Ended == 0 && !s.Damaged && s.fault == "" }

// repairer is a Replica that can fetch damaged messages again.
type repairer interface{ Repairing() bool }

var _ repairer = (*journal.Replica)(nil)

// isRepairing reports whether the replica is open, and has messages that it must fetch again.
func (s state) isRepairing() bool {
	r, ok := s.replica.(repairer)
	return ok && r.Repairing()
}

// retryOpen is the time between two tries to open or repair a replica.
const retryOpen = 5 * time.Second

var errRemoved = errors.New("this member was removed from the group")

func newGroup(r *Replicas, s membership) *group {
	age := time.Since(time.Unix(s.Since, 0)).Abs() // a replica from the future is not new either
	return &group{
		id: s.ID, r: r, o: &r.o, log: r.o.Log.With("journal", s.ID), createdAt: time.Now().Add(-age),
		wakeServe: make(chan struct{}, 1), wakeManager: make(chan struct{}, 1), state: state{membership: s},
	}
}

// age returns how long ago the replica was created.
func (g *group) age() time.Duration { return time.Since(g.createdAt) }

func (g *group) wake() {
	sleep.Signal(g.wakeServe)
	sleep.Signal(g.wakeManager)
}

func (g *group) currentState() state {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.state
}

func (g *group) membership() membership { return g.currentState().membership }

// update changes the state in memory, and has it gossiped. Use saveMembership for the stored part.
func (g *group) update(change func(*state)) {
	g.mu.Lock()
	change(&g.state)
	g.mu.Unlock()
	sleep.Signal(g.r.wake)
}

// saveMembership changes the membership, first on disk and then in memory.
func (g *group) saveMembership(change func(*membership)) error {
	g.saving.Lock()
	defer g.saving.Unlock()
	if g.removed {
		return errRemoved
	}
	s := g.membership()
	change(&s)
	if err := g.r.dirOf(g.id).write(s); err != nil {
		return err
	}
	g.update(func(st *state) { st.membership = s })
	return nil
}

// run serves the group until ctx is done or this member is no longer needed. It gives up a replica with damage that cannot be repaired, and
// retries after other errors, such as a full disk.
func (g *group) run(ctx context.Context) {
	var failed failures
	for ctx.Err() == nil {
		err := g.serve(ctx)
		if errors.Is(err, errRemoved) || errors.Is(err, errUnused) {
			g.removeReplica()
			return
		}
		if err == nil {
			continue
		}
		var dispute journal.Dispute
		disputed := errors.As(err, &dispute)
		// A repair only fills gaps in the log. It cannot help with a disputed entry or a restored backup (SetBack).
		repairable := errors.Is(err, raftstore.ErrDamaged) && !disputed && !g.membership().SetBack
		if repairable && g.repairInTime(ctx) {
			continue
		}
		failed.add(err)
		if failed.arePersistent(g.o.Grace) && g.isLedElsewhere(ctx) { // the others can replace a replica that counts as damaged
			err = fmt.Errorf("%w: %w", raftstore.ErrDamaged, err)
		}
		if ctx.Err() != nil { // the next start looks again
			return
		}
		g.log.Error("failed to open the replica of a journal", "err", err)
		g.update(func(st *state) { st.fault = err.Error() })
		if errors.Is(err, raftstore.ErrDamaged) {
			g.markDamaged(dispute.Index)
		} else {
			g.r.counters.Failures.Add(1)
		}
		sleep.For(ctx, retryOpen)
	}
}

// markDamaged records that this replica is unusable. disputed is the index of an entry that contradicts its state, or 0.
func (g *group) markDamaged(disputed uint64) {
	g.r.counters.Damaged.Add(1)
	g.log.Warn("the replica of a journal is damaged and loses its vote; a majority of other replicas replaces it, " +
		"and without one nsqmesh journal status says how to recover it")
	if err := g.saveMembership(func(s *membership) { s.Damaged, s.Disputed = true, disputed }); err != nil {
		g.log.Error("failed to mark the replica of a journal as damaged", "err", err)
	}
}

// serve opens the member, follows the leader, and leads whenever it is elected, until the member fails or is not needed.
func (g *group) serve(ctx context.Context) error {
	s := g.membership()
	if s.Ended != 0 { // while the replica was closed
		return errRemoved
	}
	if s.Damaged {
		return g.awaitRemoval(ctx)
	}
	member, replica, err := g.o.Open(Opening{
		Server: s.Server, Dir: g.memberDir(), Disk: g.o.Disk, Counters: &g.r.counters, Recovered: s.isRecovered(), Overruled: s.Overruled,
		Suspects: &g.suspects, Changed: g.wake, Admit: g.admit, Room: g.mayStore, Shortage: OtherDisks{g}.Lacking, Others: OtherDisks{g},
		Declines: g.declinesLeadership, HadLog: s.Joined,
	})
	if err != nil {
		return err
	}
	if err = bootstrapIfNew(s, member); err == nil {
		err = g.followAndLead(ctx, member, replica)
	}
	if errors.Is(err, errUnused) {
		return g.endIfEmpty(member, replica)
	}
	g.close(replica)
	return err
}

// close closes the open replica, and with it the member.
func (g *group) close(replica Replica) {
	g.update(func(st *state) {
		st.member = nil
		st.replica = nil
		st.move = noMove
	})
	if err := replica.Close(); err != nil {
		g.log.Warn("failed to close a replicated journal", "err", err)
	}
}

// bootstrapIfNew creates the raft group if this node owns a journal that has no raft state yet.
func bootstrapIfNew(s membership, m Member) error {
	switch {
	case m.HasState():
	case s.isOwner():
		if err := m.Found(); errors.Is(err, raftstore.ErrDamaged) {
			return errRemoved // it never held anything, and a new journal replaces it
		} else if err != nil {
			return err
		}
		m.Elect() // the only member need not wait for a timeout
	}
	return nil
}

// followAndLead serves an open replica, as follower or leader, until it fails, is removed or ctx is done. It returns
// errUnused if the journal should end.
func (g *group) followAndLead(ctx context.Context, member Member, replica Replica) error {
	ctx, end := context.WithCancelCause(ctx)
	g.update(func(st *state) {
		st.member = member
		st.replica = replica
		st.closedLog = nil
		st.end = end
		st.fault = ""
	})
	if s := g.membership(); s.Ended != 0 { // the journal ended while the member was being opened
		end(errRemoved)
	} else if s.SetBack {
		member.Fail(errSetBack)
	}
	var managing sync.WaitGroup
	managing.Go(func() { g.manage(ctx, end, member, replica) })
	var err error
	for err == nil && ctx.Err() == nil {
		if err = g.follow(ctx, member); err == nil && ctx.Err() == nil {
			err = g.lead(ctx, member, replica)
		}
		if err == nil && member.Leads() { // a write has failed, and raft may be about to step down
			sleep.For(ctx, tick/100)
		}
	}
	end(nil)
	managing.Wait()
	if why := context.Cause(ctx); errors.Is(why, errRemoved) || (err == nil && errors.Is(why, errUnused)) {
		return why
	}
	return err
}

// follow waits until this member leads an established group, fails, or ctx is done. Meanwhile it records when the
// member has got its first raft state.
func (g *group) follow(ctx context.Context, member Member) error {
	for !member.Leads() || !g.isEstablished(member.Status()) {
		if !g.membership().Joined && member.HasState() {
			if err := g.saveMembership(func(s *membership) { s.Joined = true }); err != nil {
				return err
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-g.wakeServe:
		}
		if err := member.Failure(); err != nil {
			return err
		}
	}
	return nil
}

// lead delivers the messages of the journal until another member leads it, or ctx is done.
func (g *group) lead(ctx context.Context, member Member, replica Replica) error {
	s, term := g.membership(), member.Status().Term
	j, err := replica.Lead(ctx)
	if err != nil {
		stillLeads := member.Leads() && member.Status().Term == term && !errors.Is(err, raftstore.ErrTransferring)
		if ctx.Err() == nil && stillLeads {
			return fmt.Errorf("lead: %w", err)
		}
		return member.Failure()
	}
	defer replica.Follow()
	g.update(func(st *state) { st.attached = true })
	defer g.update(func(st *state) { st.attached = false })
	if err := g.o.Broker.AddJournal(g.id, j, s.Replicas, s.isOwner()); err != nil {
		return fmt.Errorf("deliver messages: %w", err)
	}
	g.log.Info("this node leads a replicated journal", "own", s.isOwner())
	g.update(func(st *state) { st.delivering, st.leadsSince, st.resumedAt = true, time.Now(), time.Now() })
	defer func() {
		g.update(func(st *state) { st.delivering, st.paused, st.transferring = false, false, false })
		g.o.Broker.RemoveJournal(g.id) // nothing more is published to it
		g.r.routePublishes()
	}()
	for lost := false; !lost && member.Leads() && member.Status().Term == term; { // a new term means that another node may have led meanwhile
		g.r.routePublishes()
		select {
		case <-ctx.Done():
			return nil
		case <-replica.Lost():
			lost = true
		case <-g.wakeServe:
		}
	}
	g.log.Info("this node no longer leads a replicated journal", "own", s.isOwner())
	return member.Failure()
}

// memberDir returns the directory of this member.
func (g *group) memberDir() string {
	return g.r.dirOf(g.id).memberDir(g.membership())
}

// isEstablished reports whether a leader may serve the journal. A new group needs a majority of the wanted replicas,
// and briefly waits for the rest, so that one death does not stop it. A group that has lost its owner is not new, and
// is served at any size.
func (g *group) isEstablished(st raftstore.MemberStatus) bool {
	live, s := g.r.liveNodes(), g.membership()
	young := g.age() < 2*gossipDelay
	awaitsVoters := young && voters(st) < min(s.Replicas, live)
	return !isMember(st, s.Owner) || (voters(st) > s.Replicas/2 && !awaitsVoters)
}

// removeReplica removes the replica. The membership file of a journal that has ended stays, to tell members that were away.
func (g *group) removeReplica() {
	g.saving.Lock()
	g.removed = true
	g.saving.Unlock()
	g.update(func(st *state) { st.closedLog = nil })
	ended := g.membership().Ended != 0
	if err := g.r.dirOf(g.id).remove(g.membership()); err != nil {
		g.log.Error("failed to remove the replica of a journal", "err", err)
	}
	if !ended {
		g.r.forget(g)
	}
	g.log.Info("replica of a journal removed", "ended", ended)
	sleep.Signal(g.r.wake)
}

// awaitRemoval waits until the group has removed this damaged member, and then returns errRemoved. The files stay until
// then, because they may be the last replica. If another node supplies the damaged entries meanwhile, it returns nil.
func (g *group) awaitRemoval(ctx context.Context) error {
	// A repair fills gaps in the log, which helps neither a restored backup nor a state that an entry contradicts.
	repairable := !g.membership().SetBack && g.membership().Disputed == 0
	var tried time.Time
	r := logRepair{group: g}
	defer r.close()
	for ctx.Err() == nil {
		if g.isRemoved(ctx) {
			return errRemoved
		}
		if g.currentState().hasOpenDispute() {
			g.checkOutvoted(ctx)
		}
		if repairable && time.Since(tried) >= retryOpen && len(g.otherReplicaNodes()) > 0 {
			err := r.try(ctx)
			if err == nil {
				return g.saveMembership(func(s *membership) { s.Damaged = s.SetBack }) // a replica restored from a backup stays unusable
			}
			repairable, tried = !errors.Is(err, wal.ErrNoGap), time.Now()
		}
		sleep.For(ctx, tick)
	}
	return nil
}
