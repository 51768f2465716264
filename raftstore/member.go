package raftstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/nsqmesh/nsqmesh/raftstore/wal"
)

// LogMachine is the state machine of a replicated log. Its methods are called one at a time, except for Portable and the function that
// Capture returns.
type LogMachine interface {
	// Restore replaces the state. It is called before raft starts if this member has a snapshot, and whenever the leader
	// sends one, which is portable. A snapshot that was sent stays on this disk until the next Save.
	Restore(state io.Reader) error
	// Apply adds the next committed entry, on the leader and all others. It must not keep the entry. After an error, which is
	// a Failure, nothing more is applied.
	Apply(index uint64, entry []byte) error
	// Capture returns quickly. The function that it returns writes the state of this moment, while Apply goes on.
	Capture() (write func(io.Writer) error, err error)
	// Portable turns a snapshot of this member into one for another member, by including all data that it refers to.
	Portable(size int64, state io.ReadCloser) (portableSize int64, portable io.ReadCloser, err error)
}

// MemberOptions configure a Member.
type MemberOptions struct {
	Dir      string // holds the log, the votes and the snapshots, which are kept or lost together
	Server   string // id and address of this member; a new directory needs a new one
	Machine  LogMachine
	Timeout  time.Duration // a leader that is silent for this long is replaced
	Listener net.Listener
	Dial     func(server string, timeout time.Duration) (net.Conn, error)
	Changed  func() // called when the role, the leader or the members may have changed; must not block
	Log      *slog.Logger

	// Room reports whether this member should store some more bytes from its leader. Nil is always.
	Room func(bytes int64) bool

	files wal.Options // for tests
}

// Member is this node's copy of a replicated log. A group of members elects one that leads: only it appends.
type Member struct {
	*group
	log    *wal.Store
	saving sync.Mutex
}

// ErrDamaged means that data on this member's disk is corrupt. The other members still have it.
var ErrDamaged = wal.ErrDamaged

// OpenMember opens the log in a directory and joins its group, if it belongs to one. The machine has the state of the last
// snapshot then; later entries follow as soon as there is a leader. After ErrDamaged the directory has to be removed, as
// after a Failure.
func OpenMember(o MemberOptions) (*Member, error) {
	o.files.Log = o.Log
	store, err := wal.OpenStore(o.Dir, o.files)
	if err != nil {
		return nil, err
	}
	logs, err := raft.NewLogCache(recentEntries, store)
	var snaps *raft.FileSnapshotStore
	if err == nil {
		snaps, err = openMemberSnapshots(o.Dir)
	}
	if err == nil {
		err = restoreLast(snaps, o.Machine)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open member %s: %w", o.Dir, err), store.Close())
	}
	g, err := startGroup(groupOptions{
		MemberOptions: o, disk: disk{logs, store, portableSnapshots{snaps, o.Machine}, store.Close}, machine: memberMachine{o.Machine},
		quiet: true, beat: o.Timeout / 4,
		tune: func(c *raft.Config) {
			c.NoSnapshotRestoreOnStart = true // restoreLast did it
			c.SnapshotThreshold = math.MaxUint64
			c.TrailingLogs = math.MaxUint64  // Save removes the log
			c.MaxAppendEntries = 1           // transport.fill adds more
			c.LeaderLeaseTimeout = o.Timeout // a leader gives up no sooner than its followers would
			c.CommitTimeout = o.Timeout / 2
		},
	})
	if err != nil {
		return nil, err
	}
	return &Member{group: g, log: store}, nil
}

// recentEntries is how many entries are in memory for the other members. An entry may have a megabyte.
const recentEntries = 8

// Append adds an entry on the leader. It returns when a majority has it on disk and this member's machine has applied it. After an
// error the entry may still be committed. Append may use the slice's spare capacity, and the caller must not change the entry
// afterwards. Two appends at a time are faster than one.
func (m *Member) Append(entry []byte) (index uint64, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), hungAfter*m.o.Timeout)
	defer cancel()
	index, _, err = m.commit(ctx, wal.Seal(entry))
	return index, err
}

// Save writes a snapshot, even if only the machine's own files have changed, and removes the log before the previous snapshot. Later
// entries stay, so that a member that was briefly away needs no snapshot.
func (m *Member) Save() error {
	m.saving.Lock()
	defer m.saving.Unlock()
	before, err := m.snapshots.List()
	if err != nil {
		return err
	}
	if err := m.raft.Snapshot().Error(); errors.Is(err, raft.ErrNothingNewToSnapshot) {
		return nil
	} else if err != nil {
		return err
	}
	now, err := m.snapshots.List()
	if err != nil || len(before) == 0 || len(now) == 0 || before[0].Index == now[0].Index {
		return err
	}
	return m.log.Compact(before[0].Index)
}

// Trim frees all space of the log before the last snapshot, so that a member that lacks an entry of it needs that snapshot.
func (m *Member) Trim() error {
	m.saving.Lock()
	defer m.saving.Unlock()
	all, err := m.snapshots.List()
	if err != nil || len(all) == 0 {
		return err
	}
	return m.log.Trim(all[0].Index)
}

// Fail stops this member for good, because the caller found damage in its data.
func (m *Member) Fail(err error) { m.disk.fail(fmt.Errorf("%w: %w", ErrDamaged, err)) }

// memberMachine adapts a LogMachine to raft.FSM.
type memberMachine struct{ LogMachine }

// Apply implements raft.FSM.
func (m memberMachine) Apply(l *raft.Log) any {
	entry, err := wal.Unseal(l.Data)
	if err != nil {
		return fmt.Errorf("entry %d: %w", l.Index, err)
	}
	if err := m.LogMachine.Apply(l.Index, entry); err != nil {
		return fmt.Errorf("apply entry %d: %w", l.Index, err)
	}
	return nil
}

// Restore implements raft.FSM.
func (m memberMachine) Restore(from io.ReadCloser) error {
	defer from.Close()
	if err := m.LogMachine.Restore(from); err != nil {
		return fmt.Errorf("restore a snapshot: %w", err)
	}
	return nil
}

// Snapshot implements raft.FSM.
func (m memberMachine) Snapshot() (raft.FSMSnapshot, error) {
	write, err := m.Capture()
	return fsmSnapshot{write}, err
}

func openMemberSnapshots(dir string) (*raft.FileSnapshotStore, error) {
	wal.RemovePartialSnapshots(dir)
	return raft.NewFileSnapshotStoreWithLogger(dir, 1, hclog.NewNullLogger())
}

// restoreLast gives a machine its last snapshot as it is on this disk. Raft would give it a portable one.
func restoreLast(snaps *raft.FileSnapshotStore, m LogMachine) error {
	all, err := snaps.List()
	if err != nil || len(all) == 0 {
		return err
	}
	_, state, err := snaps.Open(all[0].ID)
	if err != nil {
		return fmt.Errorf("%w: open the last snapshot: %w", ErrDamaged, err)
	}
	return memberMachine{m}.Restore(state)
}

// portableSnapshots makes a LogMachine's snapshots portable when raft opens them to send them to other members.
type portableSnapshots struct {
	*raft.FileSnapshotStore
	machine LogMachine
}

func (s portableSnapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, state, err := s.FileSnapshotStore.Open(id)
	if err != nil {
		return nil, nil, err
	}
	if meta.Size, state, err = s.machine.Portable(meta.Size, state); err != nil {
		return nil, nil, fmt.Errorf("make a snapshot portable: %w", err)
	}
	return meta, state, nil
}

// MemberStatus describes a group as one member sees it.
type MemberStatus struct {
	Leader  string // server that leads, as far as this member knows; "" is none
	Term    uint64
	Last    uint64 // newest entry in this member's log
	Members []ReplicaStatus

	Unapplied bool // its log has entries that it has not passed to the state machine
	CaughtUp  bool // as a follower, it has had all committed entries at some moment since it was opened
}

// ReplicaStatus is one member of a group.
type ReplicaStatus struct {
	Server  string
	Voter   bool
	Behind  uint64        // on the leader: entries that it lacks
	Lag     time.Duration // on the leader: for how long, at most, it has lacked one
	Silent  time.Duration // on the leader: since its last answer; 0 while it answers
	Refuses bool          // on the leader: it cannot write entries
	InStep  bool          // on the leader: it answers, can write and has all but the latest entries, or is the leader
}

// Status returns this member's view of its group. All members list the group in the same order.
func (g *group) Status() MemberStatus {
	_, leader := g.raft.LeaderWithID()
	s := MemberStatus{Leader: string(leader), Term: g.raft.CurrentTerm(), Last: g.raft.LastIndex()}
	s.Unapplied, s.CaughtUp = g.raft.AppliedIndex() < s.Last, g.transport.caughtUp()
	leads := g.Leads()
	for _, one := range g.servers() {
		r := ReplicaStatus{Server: string(one.ID), Voter: one.Suffrage == raft.Voter}
		r.InStep = leads && (r.Server == g.o.Server || g.inStep(r.Server))
		if leads && r.Server != g.o.Server {
			p := g.transport.progress(one.ID, s.Term)
			r.Behind, r.Lag, r.Refuses = s.Last-min(p.matched, s.Last), p.lag(s.Last), p.refuses
			if silent := p.silent(); silent > g.o.Timeout {
				r.Silent = silent
			}
		}
		s.Members = append(s.Members, r)
	}
	return s
}

// Elect starts an election now, without waiting for the leader to time out, as raft does in a leadership transfer. The caller must
// have proof that the leader is dead, and that a majority would vote: the new term deposes a live leader, also one that is reached
// only later.
func (g *group) Elect() {
	if suffrage, member := g.suffrage(g.o.Server); !member || suffrage != raft.Voter || g.raft.State() == raft.Leader {
		return
	}
	q := &raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(g.o.Server), Addr: []byte(g.o.Server)}}
	select {
	case g.transport.requests <- raft.RPC{Command: q, RespChan: make(chan raft.RPCResponse, 1)}:
	case <-time.After(g.o.Timeout):
		g.o.Log.Warn("failed to hold an election: raft does not answer")
	}
}
