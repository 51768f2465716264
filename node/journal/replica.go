package journal

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/raftstore/wal"
)

// Replica is this node's copy of a journal: its files, and the state that the committed entries lead to. It applies entries in the same
// way whoever leads. A member that is elected calls Lead and has a Journal on top of it until Follow. A journal that only this node has
// is a replica too, which always leads.
type Replica struct {
	o     ReplicaOptions
	files *wal.Store

	// spare is the file system below files, which gives up reserved space when the disk is full.
	spare *spare

	// member commits entries: through raft or, for a local journal, by appending to the files.
	member Member

	// replicated is set if entries are committed through raft, so that damage may be repaired from
	// other members. It is false for a local journal and for a replica that is only inspected.
	replicated bool

	cache cache

	// reads is a semaphore that limits readIntoCache to maxReads calls at once.
	reads chan struct{}

	maintainer maintainer

	// stop ends the maintainer and the scrubber, and background waits for them.
	stop       context.CancelFunc
	background sync.WaitGroup

	// wake tells the maintainer that there may be work.
	wake chan struct{}

	// hurry makes the maintainer begin a round without its pause, and roundEnded tells a writer that
	// waits for one.
	hurry, roundEnded chan struct{}

	// needsSnapshots asks the maintainer to replace the log and the snapshots by new snapshots,
	// because they have damage, an overruled entry, or the old position of a repaired run.
	needsSnapshots atomic.Bool

	// repairing is set while some runs are unreadable and not given up.
	repairing atomic.Bool

	// mu guards the fields below, and all that state holds except for its run tables.
	mu sync.Mutex

	state *state

	// restored is the index of the snapshot that the state began with, or 0.
	restored uint64

	// written counts the bytes of the entries applied since the start. The maintainer measures
	// traffic by it.
	written int64

	pace pace

	// leader is the Journal on top of this replica. It is nil while the replica follows.
	leader *Journal
}

// ReplicaOptions configure a Replica.
type ReplicaOptions struct {
	Options

	// Member opens this node's member of the group on these files, which uses the replica as its state
	// machine from then on. OpenReplica requires it.
	Member func(*Replica, *wal.Store) (Member, error)

	// Appeared is called for new topics (with channel "") and channels while another member leads. It
	// must not block. It may be nil.
	Appeared func(topic, channel string)

	// Salvage makes the best of entries that contradict the state, for a journal without a better replica. Otherwise they are a Dispute.
	Salvage bool

	// Counters counts damage and failed writes, and may be shared by several replicas. If it is nil,
	// the replica has its own.
	Counters *Counters

	// Suspects remembers the sectors of the replica's files whose last read has failed. If it is nil,
	// they are forgotten when the replica closes.
	Suspects *files.Suspects
}

// Counters count the troubles of journals.
type Counters struct {
	// Damaged counts the entries, snapshots and runs that were not what had been written.
	Damaged atomic.Int64

	// Failures counts the writes and syncs that have failed.
	Failures atomic.Int64
}

// Member is a node's member of the group that agrees on the entries of a journal.
type Member interface {
	// CatchUp returns when the state machine has all entries of earlier leaders.
	CatchUp(ctx context.Context) error
	// Append returns when a quorum has the entry on disk and the state machine has applied it. After an error it may still be committed.
	// It fails if another member may have led since CatchUp.
	Append(entry []byte) (index uint64, err error)
	// Confirmed reports whether a majority has confirmed just now that this member leads. It does not block.
	Confirmed() bool
	// Save stores a snapshot from the state machine's Capture, if it can take one now.
	Save() error
	// Others returns the other members, and Fetch what the Supply of one of them answers.
	Others() []string
	Fetch(member string, request []byte) (io.ReadCloser, error)
	Close() error
}

// soleMember is the Member of a journal that only this node has.
type soleMember struct{ *Replica }

func (soleMember) CatchUp(context.Context) error               { return nil }
func (soleMember) Confirmed() bool                             { return true }
func (soleMember) Others() []string                            { return nil }
func (soleMember) Fetch(string, []byte) (io.ReadCloser, error) { return nil, errors.ErrUnsupported }
func (soleMember) Close() error                                { return nil }

func (a soleMember) Append(entry []byte) (uint64, error) {
	index, err := a.files.Append(entry)
	if err != nil {
		return 0, err
	}
	return index, a.Apply(index, entry)
}

func (a soleMember) Save() error {
	s := a.currentState()
	return a.files.Save(s.index, s.write)
}

// OpenReplica opens this node's replica of a replicated journal, and follows the leader.
func OpenReplica(o ReplicaOptions) (*Replica, error) {
	r, err := openFiles(o, wal.Options{Member: true})
	if err != nil {
		return nil, err
	}
	r.maintainer.work.Lock() // a leader may offer a snapshot before Member returns
	defer r.maintainer.work.Unlock()
	if err = r.maintainer.loadStaged(); err == nil {
		r.member, err = o.Member(r, r.files)
	}
	if err != nil {
		r.maintainer.closed = true
		return nil, errors.Join(fmt.Errorf("open journal %s: %w", o.Dir, err), r.files.Close())
	}
	r.startBackground()
	return r, nil
}

// openFiles returns a replica without a member, with the state of its newest snapshot.
func openFiles(o ReplicaOptions, how wal.Options) (_ *Replica, err error) {
	o.cacheBytes = cmp.Or(o.cacheBytes, int64(files.On(o.Disk).Scale(cacheBytes)))
	o.fileBytes = cmp.Or(o.fileBytes, int64(files.On(o.Disk).Scale(fileBytes)))
	o.maxChanges = cmp.Or(o.maxChanges, maxChanges)
	o.Counters = cmp.Or(o.Counters, &Counters{})
	r := &Replica{o: o, replicated: how.Member && !how.ReadOnly, wake: make(chan struct{}, 1), stop: func() {}}
	r.hurry, r.roundEnded = make(chan struct{}, 1), make(chan struct{}, 1)
	r.reads, r.cache.limit = make(chan struct{}, maxReads), o.cacheBytes
	if o.MemoryLimit > 0 {
		r.cache.limit = min(o.cacheBytes, o.MemoryLimit/cacheShare)
	}
	r.maintainer.Replica, r.maintainer.repairPoints = r, map[*runTable]repairPoint{}
	r.spare = openSpare(files.On(o.Disk), o.Dir, r.wake)
	how.Lazy, how.FileSize, how.Log, how.Disk = o.Lazy, int(o.fileBytes), o.Log, r.spare
	how.Suspects = o.Suspects
	how.Damaged = func() {
		o.Counters.Damaged.Add(1)
		r.needsSnapshots.Store(true)
		sleep.Signal(r.wake)
	}
	if r.files, err = wal.Open(o.Dir, how); err != nil {
		return nil, fmt.Errorf("open journal: %w", err)
	}
	if err := r.restoreAny(how.ReadOnly); err != nil {
		return nil, errors.Join(fmt.Errorf("read journal %s: %w", o.Dir, err), r.files.Close())
	}
	return r, nil
}

// restoreAny reads the newest snapshot. If that is damaged, it begins with the one before it, or with the whole log.
func (r *Replica) restoreAny(readOnly bool) error {
	_, last := r.files.Range()
	snapshots := r.files.Snapshots()
	for i := 0; i <= len(snapshots); i++ {
		s, index, err := newState(0), uint64(0), error(nil)
		if i < len(snapshots) {
			index = snapshots[i].Index
			s, err = readSnapshot(r.files, snapshots[i])
		}
		if errors.Is(err, wal.ErrDamaged) {
			continue
		} else if err != nil {
			return err
		}
		forgetsEntries := i > 0 && max(index, last) < snapshots[0].Index // only the damaged snapshot had them
		// A Raft member must keep the entries that it has confirmed. Any other journal goes on if it still has a log.
		mayForget := !r.replicated && last > 0
		if index < r.files.Compacted() || (forgetsEntries && !mayForget) {
			break
		}
		r.setState(s)
		for _, damaged := range snapshots[:i] {
			if !readOnly {
				err = errors.Join(err, r.files.RemoveSnapshot(damaged))
			}
		}
		return err
	}
	return fmt.Errorf("%w: no snapshot can be read from which the log goes on", wal.ErrDamaged)
}

// replay applies all entries after the snapshot. It is for a journal without raft, where every entry is committed.
func (r *Replica) replay() error {
	first, last := r.files.Range()
	for index := max(first, r.state.index+1); index <= last; index++ {
		entry, err := r.files.Read(index)
		if errors.Is(err, wal.ErrDamaged) { // the files have reported it
			r.state.skipDamaged(index)
			continue
		}
		if err == nil {
			err = r.Apply(index, entry)
		}
		if err != nil {
			return fmt.Errorf("read journal %s: %w", r.o.Dir, err)
		}
	}
	for name, t := range r.state.topics {
		if t.endReplay(); t.lost > 0 {
			r.reportLost(name, int(t.lost), wal.ErrDamaged)
		}
	}
	return nil
}

func (r *Replica) startBackground() {
	if r.spare.bytes() == 0 {
		r.keepSpare(0, 0) // reserve the minimum of disk space for compaction, until the live messages are measured
	}
	r.sizeFiles(0) // until the first round has measured the messages
	r.maintainer.setPace(r.bytesWritten())
	var ctx context.Context
	ctx, r.stop = context.WithCancel(context.Background())
	r.background.Go(func() { r.maintainer.run(ctx) })
	r.background.Go(func() { r.scrub(ctx) })
}

// Apply applies the next committed entry, which is in this node's log. An entry that contradicts a replica's state
// fails with a Dispute. If it is overruled, because its leader's state was the wrong one, only its publishes count.
func (r *Replica) Apply(index uint64, entry []byte) error {
	at, err := r.files.PlaceOf(index)
	if err != nil {
		return err
	}
	overruled, err := r.isOverruled(index)
	if err != nil {
		return err
	}
	if err := r.changeState(index, entry, at, overruled); err != nil {
		return r.dispute(index, err)
	}
	return nil
}

// changeState applies an entry that lies at a position of the log. If the entry is overruled, because its leader
// had a wrong state, only its publishes count.
func (r *Replica) changeState(index uint64, entry []byte, at wal.Place, overruled bool) error {
	defer sleep.Signal(r.wake)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.written += int64(len(entry)) + wal.EntryOverhead
	r.o.space().Wrote(int64(len(entry)))
	r.hurryIfDue()
	how := applyContext{at, r.o.Salvage, r.announce}
	if overruled {
		r.state.applyOverruled(index, entry, how)
		r.needsSnapshots.Store(true) // so that new members get a snapshot, and not this entry
	} else if err := r.state.apply(index, entry, how); err != nil {
		return err
	}
	r.checkState()
	return nil
}

// announce tells the node of a topic or channel that this replica has learnt of as a follower. r.mu is held.
func (r *Replica) announce(name, channel string) {
	if r.leader == nil && r.o.Appeared != nil && !ParseName(name).isNote() {
		r.o.Appeared(strings.Clone(ParseName(name).Topic), strings.Clone(channel))
	}
}

// Restore replaces the state with the newest snapshot, which the leader has sent.
func (r *Replica) Restore() error {
	s, err := readSnapshot(r.files, r.files.Snapshots()[0])
	if err != nil {
		return fmt.Errorf("read a snapshot of the journal: %w", err)
	}
	r.setState(s)
	return nil
}

// setState replaces the state with one from a snapshot, and announces its topics and channels.
func (r *Replica) setState(s *state) {
	defer sleep.Signal(r.wake)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.state, r.restored = s, s.index
	r.written += wal.EntryOverhead // so that the maintainer looks at the files
	for name, t := range s.topics {
		r.announce(name, "")
		for channel := range t.cursors {
			r.announce(name, channel)
		}
	}
}

// Capture copies the present state, and returns a function that writes the copy as a snapshot.
// Further entries may be applied while that function runs.
func (r *Replica) Capture() func(io.Writer) error { return r.currentState().write }

func (r *Replica) currentState() *state {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.state.clone()
}

// Lead returns the journal after this member was elected. Messages in flight on the previous leader are redelivered.
func (r *Replica) Lead(ctx context.Context) (*Journal, error) {
	r.Follow()
	if err := r.member.CatchUp(ctx); err != nil {
		return nil, fmt.Errorf("take over the journal: %w", err)
	}
	j := r.newJournal()
	go j.run()
	return j, nil
}

// Follow closes the Journal that Lead has returned, if any, after an attempt to write its pending changes.
func (r *Replica) Follow() {
	if j := r.journal(); j != nil {
		j.end()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.leader = nil
}

// journal returns the Journal on top of this replica, or nil while it follows.
func (r *Replica) journal() *Journal {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.leader
}

// Lost returns a channel that is closed when the Journal that Lead has returned cannot write any more.
func (r *Replica) Lost() <-chan struct{} { return r.journal().done }

// Has reports whether this replica has a topic's main log or its archive, and so may have some of
// its history. Logs for single channels, and those that have moved here, do not count.
func (r *Replica) Has(topic string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.state.topics[topic] != nil || r.state.topics[Name{Topic: topic, Archive: true}.String()] != nil
}

// Idle reports whether no topic has a message left, not even one retained for replay.
func (r *Replica) Idle() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, t := range r.state.topics {
		if t.countFrom(t.oldestKept(t.firstUnread())) > 0 {
			return false
		}
		for _, c := range t.cursors {
			if c.unfinished.count > 0 {
				return false
			}
		}
	}
	return true
}

// Unfinished counts the unfinished messages of each topic that has some. A replica that was opened without a majority knows only those of its
// last snapshot.
func (r *Replica) Unfinished() map[string]int64 {
	all := map[string]int64{}
	for name, t := range r.currentState().topics {
		if n := t.need().unfinished(); n > 0 {
			all[ParseName(name).Topic] += n
		}
	}
	return all
}

// Close closes the journal and its member. A leader tries to write pending changes, so transfer the leadership first.
func (r *Replica) Close() error {
	r.Follow()
	r.stop()
	err := r.member.Close() // no entry is applied afterwards
	r.background.Wait()
	r.maintainer.close()
	return errors.Join(err, r.files.Close())
}
