package raftstore

import (
	"errors"
	"fmt"
	"io"
	"runtime"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/raftstore/wal"
)

// guardedDisk wraps raft's stores for the log, terms and votes.
//
// Some failures end raft's goroutine with runtime.Goexit, because raft v1.7 leaves no other way. Given an error, it panics
// (setCurrentTerm, processLogs) on a goroutine of its own, where we cannot recover. Given none, it would go on to answer for
// what is not stored. And a call that blocks would hang Shutdown, which waits for that goroutine.
type guardedDisk struct {
	raft.LogStore
	raft.StableStore

	// snaps lets GetLog find the term of an entry that is not in the log, if the latest snapshot ends
	// with that entry.
	snaps raft.SnapshotStore

	// changed is called once, when the first fatal error is recorded, so that the owner of the group
	// notices the failure. It must not block.
	changed func()

	// sendEarly sends a leader's entry to the followers while it is written here (timing.go).
	sendEarly func(*raft.Raft, *raft.Log)

	// room reports whether this member should store some more bytes from its leader. Nil means yes.
	room func(bytes int64) bool

	// voteTakes is told how long a vote would take, after each write of one. It may be nil.
	voteTakes func(time.Duration)

	// voting is set while a term or a vote is written.
	voting atomic.Bool

	// lastVote is nil until this run has voted.
	lastVote atomic.Pointer[vote]

	// term is the term that this run has last stored, or is storing. Raft adopts it only afterwards.
	term atomic.Uint64

	// writeBegan is when the current write of entries or a vote began, or else nil. A write that
	// lasts too long keeps this server out of the group (group.hung). While a failed write is retried
	// it is the zero time, which has that effect at once.
	writeBegan atomic.Pointer[time.Time]

	// failed holds the first error after which this server cannot continue. It is never cleared.
	failed atomic.Pointer[error]

	// writeFailed is set if the last write to the log failed. Unlike failed it is not final: the next
	// successful write clears it. While it is set, the server tests its log before it seeks election.
	writeFailed atomic.Bool

	// last is the index of the newest stored entry.
	last atomic.Uint64

	// lastTerm is the term of that entry. A snapshot may have a later one.
	lastTerm atomic.Uint64

	// lastChange is an index after which no entry changes the group's members. It shows whether such a
	// change may still be uncommitted, or may be among the entries that raft overwrites.
	lastChange atomic.Uint64

	// accepted is the index of the last command that the machine has applied without an error.
	accepted atomic.Uint64

	// hasCommands is set once the log has had a command after the snapshot from which raft started.
	hasCommands atomic.Bool

	// closing is set when the group begins to close. It ends the retries of StoreLogs.
	closing atomic.Bool

	// raft points to group.started, which holds nil until raft has started.
	raft *atomic.Pointer[raft.Raft]

	// mu guards the fields below. It is held while a term or a vote is written, so that close waits for that write.
	mu sleep.Mutex

	voteWrites voteWrites

	// closed is set just before the files are closed. No term is written afterwards.
	closed bool
}

func (d *guardedDisk) failure() error {
	if err := d.failed.Load(); err != nil {
		return *err
	}
	return nil
}

// fail ends this server's part in the group for good. Only the first error is kept.
func (d *guardedDisk) fail(err error) {
	if d.failed.CompareAndSwap(nil, &err) {
		d.changed()
	}
}

func (d *guardedDisk) StoreLog(log *raft.Log) error { return d.StoreLogs([]*raft.Log{log}) }

// StoreLogs writes entries. It retries until it succeeds in two cases that raft cannot undo: a leader's change of the
// members, which raft uses even if it is not stored, and a replacement of entries (see isHalfReplaced).
func (d *guardedDisk) StoreLogs(logs []*raft.Log) error { // raft writes one batch at a time
	begin := time.Now()
	d.writeBegan.Store(&begin)
	defer d.writeBegan.Store(nil)
	r := d.raft.Load()
	halfDone := d.isHalfReplaced(logs[0].Index)
	if !halfDone && r != nil && r.State() == raft.Follower && d.room != nil && !d.room(sizeOf(logs)) {
		return errNoRoom
	}
	if slices.ContainsFunc(logs, isOfOtherTerm) {
		return errOtherTerm
	}
	leads := func() bool { return r != nil && r.State() == raft.Leader }
	if len(logs) == 1 && isFreshAppend(logs[0]) && leads() && r.CurrentTerm() == logs[0].Term {
		d.sendEarly(r, logs[0]) // so that the followers write the entry while the leader does
	}
	changesMembers := slices.ContainsFunc(logs, func(l *raft.Log) bool { return l.Type == raft.LogConfiguration })
	if changesMembers {
		d.lastChange.Store(logs[len(logs)-1].Index)
	}
	if slices.ContainsFunc(logs, func(l *raft.Log) bool { return l.Type == raft.LogCommand }) {
		d.hasCommands.Store(true)
	}
	mustRetry := halfDone || (changesMembers && leads()) // it goes on retrying even if it loses the leadership meanwhile
	for {
		err := d.store(logs)
		d.writeFailed.Store(err != nil)
		// Ask the store itself: raft.LogCache does not wrap errors, so errors.Is cannot find errUnreadable.
		if mapped, is := d.StableStore.(*mappedStore); is && mapped.unreadable.Load() {
			d.fail(errUnreadable)
		}
		if err != nil && halfDone && d.closing.Load() {
			runtime.Goexit() // raft must answer no further request
		}
		if err == nil || !mustRetry || d.closing.Load() {
			return err
		}
		d.writeBegan.Store(&time.Time{}) // a write that began at the zero time counts as hung, so the others elect another leader
		time.Sleep(retryWrite)
	}
}

// isHalfReplaced reports whether raft has begun to overwrite the entries from index on, and cannot go back. That is so if
// they include a change of members, which raft has forgotten by now. It is always so for the catalog's log, which has
// already deleted the old entries while raft would go on confirming them.
func (d *guardedDisk) isHalfReplaced(index uint64) bool {
	_, keepsOldEntries := d.LogStore.(*wal.Store) // until the new ones are stored, unlike the catalog's log
	return index <= d.last.Load() && (index <= d.lastChange.Load() || !keepsOldEntries)
}

// store writes entries. After a gap it first removes the old log, which a leader's snapshot has replaced.
func (d *guardedDisk) store(logs []*raft.Log) error {
	if last := d.last.Load(); last > 0 && logs[0].Index > last+1 {
		first, err := d.FirstIndex()
		if err == nil {
			err = d.DeleteRange(first, last)
		}
		if err != nil {
			return err
		}
	}
	if err := d.LogStore.StoreLogs(logs); err != nil {
		return err
	}
	d.last.Store(logs[len(logs)-1].Index)
	d.lastTerm.Store(logs[len(logs)-1].Term)
	return nil
}

// read reads an entry, unless the log ends before a leader's snapshot. Such a log was never compared with the leader's, and raft would
// send its entries to others as committed ones.
func (d *guardedDisk) read(index uint64, log *raft.Log) error {
	if r := d.raft.Load(); r != nil && r.AppliedIndex() > d.last.Load() {
		return raft.ErrLogNotFound
	}
	return d.LogStore.GetLog(index, log)
}

var errNoRoom = errors.New("the disk has no room for it")

// sizeOf returns the size of entries, with entryOverhead for each.
func sizeOf(logs []*raft.Log) (bytes int64) {
	for _, l := range logs {
		bytes += entryOverhead + int64(len(l.Data))
	}
	return bytes
}

// retryWrite is the pause between two attempts at a write that must not fail.
const retryWrite = 100 * time.Millisecond

// probe returns nil if the log accepts entries, as far as it can check without writing one.
func (d *guardedDisk) probe() error {
	if !d.writeFailed.Load() {
		return nil
	}
	return d.LogStore.StoreLogs(nil)
}

// GetLog ends the calling goroutine if the log cannot be read, where raft would end the process.
func (d *guardedDisk) GetLog(index uint64, log *raft.Log) error {
	err := d.read(index, log)
	if errors.Is(err, raft.ErrLogNotFound) && index > 1 {
		// AppendEntries needs the term of the preceding entry. If a snapshot ends with that entry, it has the term.
		if snapshots, _ := d.snaps.List(); len(snapshots) > 0 && snapshots[0].Index == index {
			*log = raft.Log{Index: index, Term: snapshots[0].Term, Type: raft.LogNoop}
			return nil
		}
	}
	r := d.raft.Load()
	starting := r == nil // at its start raft reads all entries after the snapshot, in order
	if starting && err == nil {
		d.lastTerm.Store(log.Term)
	}
	if starting && err == nil && log.Type == raft.LogConfiguration {
		d.lastChange.Store(index)
	}
	if starting && err == nil && log.Type == raft.LogCommand {
		d.hasCommands.Store(true)
	}
	applied := !starting && index <= r.AppliedIndex()
	switch {
	case err == nil, errors.Is(err, raft.ErrLogNotFound) && (starting || applied || index > r.LastIndex()):
		return err // such an entry may be missing because it is compacted or not written yet
	case applied && (errors.Is(err, wal.ErrDamaged) || errors.Is(err, wal.ErrUnreadable)):
		return raft.ErrLogNotFound // only another member needs it, which gets a snapshot instead
	case !errors.Is(err, wal.ErrUnreadable):
		err = fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	d.fail(fmt.Errorf("read entry %d: %w", index, err))
	runtime.Goexit()
	return nil
}

// SetUint64 ends the calling goroutine if a term cannot be saved, because raft would panic at an error. It does the
// same after close, if raft has not stopped in time.
func (d *guardedDisk) SetUint64(key []byte, value uint64) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		runtime.Goexit()
	}
	if string(key) == termKey && d.term.Swap(value) == value && value > 0 {
		return nil // a candidate that finds a leader stores its term again, and would answer nobody meanwhile
	}
	if err := d.writeVote("", func() error { return d.StableStore.SetUint64(key, value) }); err != nil {
		d.fail(fmt.Errorf("save raft's term: %w", err))
		runtime.Goexit()
	}
	return nil
}

// termKey is the key under which raft stores its term.
const termKey = "CurrentTerm"

// Set stores the candidate of a vote.
func (d *guardedDisk) Set(key, value []byte) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.writeVote(string(value), func() error { return d.StableStore.Set(key, value) })
}

// writeVote runs and measures one of the writes of an election. candidate is empty unless the write
// completes a vote. The caller holds d.mu.
func (d *guardedDisk) writeVote(candidate string, write func() error) error {
	began := time.Now()
	d.writeBegan.Store(&began)
	defer d.writeBegan.Store(nil)
	d.voting.Store(true)
	defer d.voting.Store(false)
	err := write()
	d.voteWrites.add(time.Since(began))
	voteTime := d.voteWrites.voteTime()
	if candidate != "" {
		d.lastVote.Store(&vote{candidate, time.Now().Add(voteTime)})
	}
	if d.voteTakes != nil {
		d.voteTakes(voteTime)
	}
	return err
}

// close waits for a write of raft's term that is under way, and prevents later ones, so that the
// caller can close the files. It closes no file itself.
func (d *guardedDisk) close() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.closed = true
}

// guardedMachine applies and saves nothing after a failure.
type guardedMachine struct {
	raft.FSM

	// disk records whether this server has failed. The machine reports its own errors there too.
	disk *guardedDisk
}

// Raft finds this by type assertion.
var _ raft.ConfigurationStore = guardedMachine{}

// Apply applies an entry unless this member has failed. An error of the machine makes it fail.
func (m guardedMachine) Apply(l *raft.Log) any {
	if m.disk.failure() != nil {
		return nil
	}
	answer := m.FSM.Apply(l)
	if err, failed := answer.(error); failed {
		m.disk.fail(err)
	} else {
		m.disk.accepted.Store(l.Index)
	}
	return answer
}

// Snapshot fails once this member has failed. Apply skips entries from then on, but raft would label the snapshot as
// including them.
func (m guardedMachine) Snapshot() (raft.FSMSnapshot, error) {
	if err := m.disk.failure(); err != nil {
		return nil, err
	}
	return m.FSM.Snapshot()
}

// StoreConfiguration implements raft.ConfigurationStore. Without it raft takes no snapshot between a change of the group's
// members and the next command.
func (guardedMachine) StoreConfiguration(uint64, raft.Configuration) {}

// Restore records an error as this member's failure and hides it from raft, which would panic.
func (m guardedMachine) Restore(from io.ReadCloser) error {
	if err := m.FSM.Restore(from); err != nil {
		m.disk.fail(err)
	}
	return nil
}
