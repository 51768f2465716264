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
			c.TrailingLogs = math.MaxUint64 // Save removes the log
			c.MaxAppendEntries = 8          // of a megabyte each, in one request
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

// Fail stops this member for good, because the caller found damage in its data.
func (m *Member) Fail(err error) { m.disk.fail(fmt.Errorf("%w: %w", ErrDamaged, err)) }
