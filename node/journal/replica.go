package journal

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// ErrLost is returned when a write fails because another node leads the journal now, or because a majority of its members is unreachable.
// The last entry may or may not have been stored.
var ErrLost = message.ErrNoQuorum

var errLeaderChanged = errors.New("the journal's leader has changed")

// Replica is this node's copy of a replicated journal. While another member leads, it applies the leader's entries. A member that is
// elected calls Lead and has an ordinary journal until it loses the leadership. The leader's state in memory is ahead of the committed
// entries, so a lost journal is closed and reopened from disk.
type Replica struct {
	journal  *Journal
	member   Member        // the journal's store
	opened   chan struct{} // closed when member is set
	lost     chan struct{}
	appeared func(topic, channel string)
	salvage  bool

	mu         sync.Mutex // held while an entry is applied
	leads      bool       // written with mu held
	applied    uint64     // index of the last entry that raft passed to Apply
	reclaiming bool       // a timer will call reclaim
	closed     bool
}

// ReplicaOptions configure a Replica.
type ReplicaOptions struct {
	Options

	// Member opens this node's member of the group, which uses the replica as its state machine from then on.
	Member func(*Replica) (Member, error)

	// Appeared is called for new topics (with channel "") and channels while another member leads. It must not block.
	Appeared func(topic, channel string)

	// Salvage makes the best of entries that contradict the state, for a journal without a better copy. Otherwise they are damage.
	Salvage bool
}

// Member is a node's member of the group that agrees on the entries of a journal.
type Member interface {
	// Append returns when a quorum has the entry on disk. After an error it may still be committed.
	Append(entry []byte) (index uint64, err error)
	// CatchUp returns when the state machine has all entries of earlier leaders.
	CatchUp(ctx context.Context) error
	// Confirmed reports whether a majority has confirmed just now that this member leads. It does not block.
	Confirmed() bool
	// Save stores a snapshot from the state machine's Capture, and removes the log before it.
	Save() error
	// Trim frees all space of the log before the last snapshot.
	Trim() error
	// Fail stops this member because its data is damaged.
	Fail(err error)
	Close() error
}

// OpenReplica opens this node's copy, and follows the leader.
func OpenReplica(o ReplicaOptions) (*Replica, error) {
	j, err := newJournal(o.Options)
	if err != nil {
		return nil, fmt.Errorf("open journal: %w", err)
	}
	r := &Replica{journal: j, opened: make(chan struct{}), lost: make(chan struct{}), appeared: o.Appeared, salvage: o.Salvage}
	j.replica = r
	member, err := o.Member(r)
	if err != nil {
		return nil, fmt.Errorf("open journal %s: %w", o.Dir, err)
	}
	r.member, j.store = member, member
	close(r.opened)
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := j.removeStrays(); err != nil {
		o.Log.Error("failed to remove old data files of the journal", "err", err)
	}
	return r, nil
}

// Lead returns the journal after this member was elected. Messages in flight on the previous leader are redelivered.
func (r *Replica) Lead(ctx context.Context) (*Journal, error) {
	if err := r.member.CatchUp(ctx); err != nil {
		return nil, fmt.Errorf("take over the journal: %w", err)
	}
	j := r.journal
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.leads {
		return j, nil
	}
	r.leads = true
	j.index = r.applied
	for _, t := range j.allTopics() {
		t.finishRestore()
	}
	go j.run()
	return j, nil
}

// gather waits until the publishers that the last entry answered have joined those that waited meanwhile, for at most a quarter of that
// entry's time. Without that they form two halves that take turns, and each pays two round trips between nodes.
func (j *Journal) gather() {
	left := time.Until(j.gatherUntil)
	if left < gatherTime { // too short for a sleep
		return
	}
	timeout := time.NewTimer(left)
	defer timeout.Stop()
	for j.waiting.Load() < j.expected && !j.nextIsFull() {
		select {
		case <-j.wake:
		case <-timeout.C:
			return
		}
	}
}

func (j *Journal) nextIsFull() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return len(j.next.published) >= entryBytes
}

// Lost returns a channel that is closed when the journal cannot write any more.
func (r *Replica) Lost() <-chan struct{} { return r.lost }

// markLost ends a journal that could not write an entry.
func (j *Journal) markLost(err error) {
	j.mu.Lock()
	last := j.next
	if j.ended == nil {
		j.ended = err
	}
	last.err = j.ended
	j.mu.Unlock()
	j.hasRoom.Broadcast()
	close(last.done)
	close(j.replica.lost)
}

// Idle reports whether no topic has a message left, not even one retained for replay.
func (r *Replica) Idle() bool {
	for _, t := range r.journal.allTopics() {
		if !t.Idle() || t.Retained() > 0 {
			return false
		}
	}
	return true
}

// Unfinished counts the unfinished messages of each topic that has some. A copy that was opened without a majority knows only those of its
// last snapshot.
func (r *Replica) Unfinished() map[string]int64 {
	all := map[string]int64{}
	for _, t := range r.journal.allTopics() {
		t.mu.Lock()
		if n := t.countUnfinished(); n > 0 {
			all[t.name] = n
		}
		t.mu.Unlock()
	}
	return all
}

// Has reports whether a topic has messages or channels in this copy.
func (r *Replica) Has(topic string) bool { return r.journal.Has(topic) }

// Close closes the journal and its member. A leader tries to write pending changes, so transfer the leadership first.
func (r *Replica) Close() error {
	r.mu.Lock()
	led := r.leads
	r.closed = true
	r.mu.Unlock()
	if led {
		return r.journal.Close()
	}
	err := r.member.Close() // no entry is applied afterwards
	if saved := r.journal.saved; saved != nil {
		<-saved
	}
	return errors.Join(err, r.journal.closeFiles())
}

// Restore replaces the state with a snapshot: at the start this node's latest one, later one sent by the leader.
func (r *Replica) Restore(state io.Reader) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.leads {
		return nil // the leadership is lost, but the journal has not noticed yet
	}
	j := r.journal
	old := j.files
	j.reset()
	if err := j.readSnapshot(state); err != nil {
		return fmt.Errorf("read a snapshot of the journal: %w", err)
	}
	for _, f := range old {
		if err := f.remove(); err != nil {
			j.o.Log.Error("failed to remove a data file of the journal", "err", err)
		}
	}
	select {
	case <-r.opened: // the leader has sent it, and a snapshot of this node's own is far smaller
		j.wrote(0)
		r.reclaimLater()
	default:
	}
	return nil
}

// announce reports a new topic or channel to ReplicaOptions.Appeared. It does nothing on a nil Replica.
func (r *Replica) announce(topic, channel string) {
	if r != nil && r.appeared != nil {
		r.appeared(topic, channel)
	}
}

// Apply applies the next committed entry.
func (r *Replica) Apply(index uint64, entry []byte) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.applied = index
	if r.leads {
		return nil // a leader applies its entries when it writes them
	}
	j := r.journal
	j.index = index
	j.wrote(len(entry))
	if err := forEachRecord(entry, j.replay); err != nil {
		return fmt.Errorf("entry %d of the journal: %w", index, err)
	}
	j.checkReplica()
	r.reclaim()
	return nil
}

// reclaim frees space on a follower, and goes on by a timer, because no further entry may come. r.mu is held.
func (r *Replica) reclaim() {
	j := r.journal
	select {
	case s := <-j.saved:
		j.snapshotSaved(s)
	default:
	}
	if j.reclaim(); j.mayFreeMore() {
		r.reclaimLater()
	}
}

// reclaimLater schedules reclaim, unless it is scheduled. r.mu is held.
func (r *Replica) reclaimLater() {
	if r.reclaiming {
		return
	}
	r.reclaiming = true
	time.AfterFunc(reclaimDelay, func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.reclaiming = false; !r.leads && !r.closed {
			r.reclaim()
		}
	})
}

// failReplica discards a damaged replica, so that it is rebuilt from other nodes. It returns false if the journal is not replicated.
func (j *Journal) failReplica(damage error) bool {
	if j.replica == nil {
		return false
	}
	go func() { // the caller may hold locks
		<-j.replica.opened
		j.replica.member.Fail(damage)
	}()
	return true
}

// Capture returns a function that writes the state after the last entry, while further ones are applied.
func (r *Replica) Capture() (func(io.Writer) error, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := r.journal.saving.Swap(nil)
	if s == nil || s.leads != r.leads || r.leads && r.journal.index != r.applied { // raft may ask by itself
		return nil, errLeaderChanged
	}
	r.journal.capture(s)
	return s.write, nil
}

// Portable converts a local snapshot of the given size into one that contains all messages, for sending to another node.
func (r *Replica) Portable(size int64, state io.ReadCloser) (int64, io.ReadCloser, error) {
	r.journal.sending.Add(1)
	done := sync.OnceFunc(func() {
		r.journal.sending.Add(-1)
		_ = state.Close()
	})
	in := bufio.NewReaderSize(state, 1<<20)
	content := &Journal{o: r.journal.o, topics: map[string]*Topic{}, files: map[uint64]*dataFile{}}
	topics, length, err := content.readHead(in)
	if err != nil {
		done()
		return 0, nil, fmt.Errorf("read a snapshot of the journal: %w", err)
	}
	head, chunks := appendHead(content.lastFile, topics, true)
	size += int64(len(head) - length)
	for _, c := range chunks {
		if c.file != nil {
			size += int64(4 + c.length - chunkHead)
		}
	}
	from, to := io.Pipe()
	go func() {
		defer done()
		to.CloseWithError(writePortable(to, head, chunks, in))
	}()
	return size, from, nil
}

// writePortable writes a snapshot with the messages of all chunks: those that were in memory come from the old one.
func writePortable(w io.Writer, head []byte, chunks []*chunk, old io.Reader) error {
	out := bufio.NewWriterSize(w, 1<<20)
	if err := writeBlock(out, head); err != nil {
		return err
	}
	for _, c := range chunks {
		var b []byte
		var err error
		if c.file == nil {
			b, err = readBlock(old)
		} else if b, err = c.read(); err == nil {
			b = b[chunkHead:]
		}
		if err != nil {
			return fmt.Errorf("read messages for another node: %w", err)
		}
		if err := writeBlock(out, b); err != nil {
			return err
		}
	}
	return out.Flush()
}
