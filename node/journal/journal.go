// Package journal stores messages that must survive a crash: one log for all such topics of a node.
//
// A publish is answered when its log entry is on disk; all publishes that wait at the same time share an entry, and so an fsync. A channel
// is a Cursor into its topic: the next message to deliver, and the earlier ones that are not finished. Cursor changes are written with the
// next entry, after 20 ms at the latest. A crash loses the most recent ones: some finished messages are redelivered, but none is lost.
//
// Messages that some channel still needs stay in memory up to a limit, and overflow to data files. From time to time a snapshot stores the
// cursors, the positions in data files and the messages in memory; the log before it is removed. So opening a journal reads a snapshot and
// at most a few hundred megabytes of log, however large the backlog is.
//
// Several nodes can have a copy of a journal: see Replica.
//
// The goroutine of run writes everything. The lock order is: Cursor.delivering, locks of queues, Journal.mu, Topic.mu,
// Journal.dirtyMu.
//
// This package is a part of the program and may change.
package journal

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/node/files"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/raftstore/wal"
)

// ErrClosed is returned for a publish after Close.
var ErrClosed = errors.New("journal is closed")

// ErrFull is returned for a publish when the disk has little room left. Messages can still be finished, which frees some.
var ErrFull = errors.New("disk is nearly full")

// ErrTooLarge is returned for a publish of more than MaxBatch.
var ErrTooLarge = message.ErrTooLarge

// MaxBatch limits the encoded size of one publish, which shares an entry of the log with other publishes and changes.
const MaxBatch = 60 << 20

const (
	entryBytes    = 1 << 20                // an entry of this size accepts no more publishes
	flushDelay    = 20 * time.Millisecond  // until changes of cursors are written without a publish
	reclaimDelay  = 250 * time.Millisecond // between scans for messages that are no longer needed
	freePause     = 20                     // the pause between two such scans of a topic, as a multiple of the last one's duration
	snapshotRetry = 5 * time.Second        // after a failed snapshot
	gatherTurns   = 500                    // yields while waiting for publishers: about 0.1 ms, a fraction of an fsync
	gatherTime    = time.Millisecond / 2   // limit for that wait: beside busy consumers a yield takes longer
	retryDelay    = time.Second            // after a failed write, which costs a copy of the newest log file
	partBytes     = 16 << 20               // cursor changes beyond this size go to another entry: the log accepts up to 64 MB
	memoryBytes   = 64 << 20
	segmentSize   = 64 << 20
	logBytes      = 256 << 20
)

// Options configure a Journal.
type Options struct {
	Dir  string
	Lazy bool // Publish returns when the operating system has the messages, which survive a kill and not a power cut

	// Room reports whether the disk has room for more messages. Nil means always.
	Room func() bool

	Log *slog.Logger

	memoryBytes, logBytes int64 // for tests; 0 is the default
	segmentBytes          int   // the same
	maxChanges            int   // the same
}

// store holds the entries and snapshots of a journal.
type store interface {
	// Append returns when the entry is durable.
	Append(entry []byte) (index uint64, err error)
	// Save captures Journal.saving, stores it, and removes the entries that it replaces.
	Save() error
	// Trim frees all space of the log that the stored snapshots replace.
	Trim() error
	Close() error
}

// localStore is the store of a journal that only this node has.
type localStore struct {
	*wal.Log
	journal *Journal
}

func (o localStore) Save() error {
	s := o.journal.saving.Swap(nil)
	o.journal.capture(s)
	return o.Log.Save(s.index, s.write)
}

// Journal is the log of a node with the topics that it stores.
type Journal struct {
	o        Options
	store    store
	readOnly bool                  // opened by Inspect
	damaged  atomic.Int64          // entries and chunks that could not be read
	failures atomic.Int64          // writes that failed
	failure  atomic.Pointer[error] // of the last write; nil if it succeeded
	waiting  atomic.Int32          // publishers and others that wait for the next entry
	sending  atomic.Int32          // snapshots on their way to other nodes, which need the data files

	saving atomic.Pointer[snapshot] // to be captured as soon as the store is ready for it

	mu      sync.Mutex // guards what follows
	next    *entry     // collects what the run loop writes next
	hasRoom *sync.Cond // signals that next has room again
	topics  map[string]*Topic
	ended   error // why nothing can be written any more; nil if it can

	dirtyMu sync.Mutex // guards dirty
	dirty   []*Cursor

	wake      chan struct{} // something to write at once
	flushSoon chan struct{} // something to write within flushDelay
	done      chan struct{} // closed when run has ended

	// Only the run loop uses the rest, and Open before it starts.
	expected         int32     // how many waiters the next entry should answer
	gatherUntil      time.Time // when a replicated journal writes it without them
	retryAt          time.Time // when to write again after a failure
	index            uint64    // of the newest entry that is applied
	memory           int64     // bytes of messages in memory
	written          int64     // bytes of log since the last snapshot
	scratch          scratch   // buffer for the entry or chunk being written
	spare            []byte    // for the publishes of the entry after the next one
	toFree           map[*Topic]bool
	files            map[uint64]*dataFile
	shouldCompact    bool      // the data files have enough unused space to make compaction worthwhile
	snapshotAt       time.Time // the earliest time for the next snapshot, after a failure
	tidying          tidying
	writing          *dataFile
	lastFile         uint64
	restoredLastFile uint64         // lastFile of the snapshot that was read
	saved            chan *snapshot // receives the snapshot being written when it is done; nil if there is none

	replica *Replica // of a journal that several nodes have; nil otherwise
}

// entry holds the content of one write to the log, except for cursor changes. If the write fails, publishers get the error. Topic changes
// have already taken effect, so they are carried over to the next entry.
type entry struct {
	changes   []byte
	published []byte
	batches   []published
	moves     []*pendingMove
	applied   []func() // run once changes are durable
	done      chan struct{}
	err       error
}

type published struct {
	topic *Topic
	batch []message.Message
}

// dropRemoved drops the publishes to topics that were removed meanwhile. In the log they would follow the removal, and so belong to a new
// topic of that name.
func (e *entry) dropRemoved() {
	before := len(e.batches)
	e.batches = slices.DeleteFunc(e.batches, func(p published) bool {
		p.topic.mu.Lock()
		defer p.topic.mu.Unlock()
		return p.topic.removed
	})
	if len(e.batches) == before {
		return
	}
	e.published = e.published[:0]
	for _, p := range e.batches {
		e.published = p.append(e.published)
	}
}

func (p published) append(b []byte) []byte {
	return appendRecord(b, kindPublish, func(b []byte) []byte { return appendMessages(message.AppendText(b, p.topic.name), p.batch) })
}

func newEntry() *entry { return &entry{done: make(chan struct{})} }

// Open opens the journal in a directory, or creates one.
func Open(o Options) (*Journal, error) {
	j, err := newJournal(o)
	if err != nil {
		return nil, fmt.Errorf("open journal: %w", err)
	}
	log, err := wal.Open(o.Dir, wal.Options{Lazy: o.Lazy, SegmentSize: j.o.segmentBytes, Log: o.Log})
	if err != nil {
		return nil, fmt.Errorf("open journal: %w", err)
	}
	for _, dir := range []string{o.Dir, filepath.Dir(o.Dir), filepath.Dir(filepath.Dir(o.Dir))} { // each may contain a new directory
		if err := files.SyncDir(dir); err != nil {
			return nil, errors.Join(fmt.Errorf("open journal: %w", err), log.Close())
		}
	}
	j.store = localStore{log, j}
	if err := j.restore(log); err != nil {
		return nil, errors.Join(fmt.Errorf("read journal %s: %w", o.Dir, err), log.Close())
	}
	go j.run()
	return j, nil
}

// newJournal creates the directory of a journal, and returns an empty journal without a store.
func newJournal(o Options) (*Journal, error) {
	return emptyJournal(o), os.MkdirAll(filepath.Join(o.Dir, "data"), 0o700)
}

func emptyJournal(o Options) *Journal {
	o.memoryBytes = cmp.Or(o.memoryBytes, int64(files.Scale(o.Dir, memoryBytes)))
	o.logBytes = cmp.Or(o.logBytes, int64(files.Scale(o.Dir, logBytes)))
	o.segmentBytes = cmp.Or(o.segmentBytes, files.Scale(o.Dir, segmentSize))
	o.maxChanges = cmp.Or(o.maxChanges, maxChanges)
	j := &Journal{
		o: o, next: newEntry(), topics: map[string]*Topic{}, toFree: map[*Topic]bool{}, files: map[uint64]*dataFile{},
		wake: make(chan struct{}, 1), flushSoon: make(chan struct{}, 1), done: make(chan struct{}),
	}
	j.hasRoom = sync.NewCond(&j.mu)
	return j
}

// Topics returns the names of all topics that have messages or channels here.
func (j *Journal) Topics() []string {
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.Sorted(maps.Keys(j.topics))
}

// Has reports whether a topic has messages or channels here.
func (j *Journal) Has(topic string) bool { return j.Find(topic) != nil }

// Find returns a topic, or nil.
func (j *Journal) Find(name string) *Topic {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.topics[name]
}

// Topic returns a topic. A new one is written with its first message or channel.
func (j *Journal) Topic(name string) *Topic {
	j.mu.Lock()
	defer j.mu.Unlock()
	t := j.topics[name]
	if t == nil {
		t = &Topic{journal: j, name: name, cursors: map[string]*Cursor{}}
		j.topics[name] = t
	}
	return t
}

func (j *Journal) allTopics() []*Topic {
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.Collect(maps.Values(j.topics))
}

// submit calls add on the next entry, and returns when that entry is durable and applied.
func (j *Journal) submit(add func(*entry)) error {
	j.mu.Lock()
	for j.ended == nil && len(j.next.published) >= entryBytes {
		j.hasRoom.Wait()
	}
	if j.ended != nil {
		defer j.mu.Unlock()
		return j.ended
	}
	e := j.next
	add(e)
	j.mu.Unlock()
	j.waiting.Add(1)
	signal(j.wake)
	<-e.done
	return e.err
}

// Flush writes the changes of cursors.
func (j *Journal) Flush() error { return j.submit(func(*entry) {}) }

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

func (j *Journal) addDirty(c *Cursor) {
	j.dirtyMu.Lock()
	j.dirty = append(j.dirty, c)
	j.dirtyMu.Unlock()
	signal(j.flushSoon)
}

// run writes entries until the journal is closed.
func (j *Journal) run() {
	defer close(j.done)
	var flush, reclaim <-chan time.Time
	j.wrote(0) // an earlier run may have left something to tidy
	startTimer(&reclaim, reclaimDelay)
	for open := true; open; {
		select {
		case <-j.wake:
			j.awaitPublishers()
			open = j.write(&flush)
			startTimer(&reclaim, reclaimDelay)
		case <-j.flushSoon:
			startTimer(&flush, flushDelay)
		case <-flush:
			open = j.write(&flush)
			startTimer(&reclaim, reclaimDelay)
		case <-reclaim:
			reclaim = nil
			retained := j.expire()
			if j.reclaim(); j.mayFreeMore() {
				startTimer(&reclaim, reclaimDelay)
			} else if retained {
				startTimer(&reclaim, retainCheck)
			}
		case s := <-j.saved:
			j.snapshotSaved(s)
			startTimer(&reclaim, reclaimDelay) // there may be more to free by now
		}
	}
}

// startTimer starts a timer unless it runs already.
func startTimer(t *<-chan time.Time, d time.Duration) {
	if *t == nil {
		*t = time.After(d)
	}
}

// awaitPublishers briefly waits for the publishers that the last entry answered to publish again: one that just misses an entry waits for two
// fsyncs. It spins, because a sleep takes a millisecond.
func (j *Journal) awaitPublishers() {
	if j.replica != nil {
		j.gather()
	}
	if j.o.Lazy || j.waiting.Load() >= j.expected {
		return
	}
	begin := time.Now()
	for turn := 0; turn < gatherTurns && j.waiting.Load() < j.expected && time.Since(begin) < gatherTime; turn++ {
		runtime.Gosched()
	}
}

// write writes the submitted entry together with the cursor changes. It returns false after the last entry.
func (j *Journal) write(again *<-chan time.Time) bool {
	*again = nil
	j.mu.Lock()
	j.expected = j.waiting.Swap(0)
	e, closed := j.next, j.ended != nil
	j.next = newEntry()
	j.next.published = j.spare[:0]
	j.mu.Unlock()
	if j.spare = e.published; cap(j.spare) > maxScratch { // it is free by the time the next entry is taken
		j.spare = nil
	}
	j.hasRoom.Broadcast()
	stored, failure, began := false, j.failure.Load(), time.Now()
	if wait := time.Until(j.retryAt); failure != nil && wait > 0 && !closed {
		e.err = *failure
		startTimer(again, wait)
	} else if stored, e.err = j.append(e); e.err == nil {
		j.failure.Store(nil)
	} else if j.replica == nil { // otherwise another node leads by now, and this was the last write
		j.failures.Add(1)
		j.o.Log.Error("failed to write to the journal", "dir", j.o.Dir, "err", e.err)
		j.failure.Store(&e.err)
		j.retryAt = time.Now().Add(retryDelay)
		startTimer(again, retryDelay)
	}
	if stored {
		for _, p := range e.batches {
			p.topic.add(p.batch)
		}
		for _, apply := range e.applied {
			apply()
		}
	}
	if e.err != nil && j.replica != nil {
		e.err = fmt.Errorf("%w: %w", ErrLost, e.err)
		close(e.done)
		j.markLost(e.err)
		return false
	}
	if !stored {
		j.mu.Lock()
		j.next.changes = append(e.changes, j.next.changes...)
		j.next.applied = append(e.applied, j.next.applied...)
		j.mu.Unlock()
	}
	if j.replica != nil {
		j.expected, j.gatherUntil = j.expected+j.waiting.Load(), time.Now().Add(time.Since(began)/4)
	}
	close(e.done)
	if j.memory > j.o.memoryBytes {
		j.reclaim()
	}
	return !closed
}

// append writes an entry with the changes of all cursors. If there are too many changes, more entries follow. It reports whether the first
// entry, which holds everything else, was stored.
func (j *Journal) append(e *entry) (stored bool, err error) {
	j.dirtyMu.Lock()
	dirty := j.dirty
	j.dirty = nil
	j.dirtyMu.Unlock()
	e.dropRemoved()
	b := append(append(j.buffer(1+len(e.changes)+len(e.published)+64*len(dirty)+64), entryFormat), e.changes...)
	for _, p := range e.batches {
		if t := p.topic; t.numbered != e {
			t.numbered = e
			b = appendRecord(b, kindNumber, func(b []byte) []byte { return binary.AppendUvarint(message.AppendText(b, t.name), t.last) })
		}
	}
	b = append(b, e.published...)
	for _, m := range e.moves {
		b = m.append(b)
		dirty = append(dirty, m.from)
	}
	store := func() error {
		index, err := j.store.Append(b)
		if err != nil {
			return fmt.Errorf("write to the journal: %w", err)
		}
		j.index, stored = index, true
		j.wrote(len(b))
		b = []byte{entryFormat}
		return nil
	}
	for _, c := range dirty {
		j.toFree[c.topic] = true
		for more := true; more && err == nil; {
			if len(b) > partBytes {
				err = store()
			}
			if b, more = c.appendChanges(b); more && err == nil {
				err = store()
			}
		}
	}
	if err == nil && (len(b) > 1 || j.failure.Load() != nil && !stored) { // after a failure, an empty entry shows whether the disk works again
		err = store()
	}
	if err != nil {
		for _, c := range dirty {
			c.rewrite()
		}
	}
	for _, m := range e.moves {
		m.complete(stored)
	}
	return stored || err == nil, err
}

// buffer returns an empty buffer for an entry of about size bytes.
func (j *Journal) buffer(size int) []byte {
	if j.replica != nil {
		return make([]byte, 0, size) // raft keeps the entry
	}
	return j.scratch.empty(size)
}

// scratch is a reusable buffer. Allocating one for each entry and each chunk was a fifth of the cost of a durable message, for clearing
// and collecting it.
type scratch []byte

const maxScratch = 2 << 20 // larger buffers are not kept, which bounds the memory of an idle journal

func (s *scratch) empty(size int) []byte {
	if size > maxScratch {
		return make([]byte, 0, size)
	}
	*s = slices.Grow((*s)[:0], size)
	return *s
}

// reclaimMemory frees messages that are no longer needed, and moves messages from memory to disk if there are too many.
func (j *Journal) reclaimMemory() {
	for t := range j.toFree {
		if begin := time.Now(); !begin.Before(t.nextFree) {
			t.free()
			t.nextFree = begin.Add(freePause * time.Since(begin))
			delete(j.toFree, t)
		}
	}
	if j.memory > j.o.memoryBytes {
		if err := j.overflow(); err != nil {
			j.o.Log.Error("failed to move messages of the journal from memory to disk", "err", err)
		}
	}
}

// reclaim frees memory, and starts a snapshot if the log is long or the data files have much unused space.
func (j *Journal) reclaim() {
	j.reclaimMemory()
	if j.saved != nil || time.Now().Before(j.snapshotAt) {
		return
	}
	j.tidy()
	limit := j.o.logBytes
	used, unused := j.usage()
	tolerated := max(limit, used/4)     // so that a large backlog is not copied again and again
	if j.o.Room != nil && !j.o.Room() { // free as much as possible: publishers wait for space
		limit = min(limit, int64(j.o.segmentBytes))
		tolerated = limit
	}
	j.shouldCompact = unused > tolerated || j.tidying.snapshots > 0
	due := j.written > limit || j.shouldCompact
	if j.sending.Load() > 0 { // its receiver needs the log next, unless that has grown larger than another snapshot
		due = j.written > max(limit, used+j.memory)
	}
	if due {
		j.startSnapshot()
	}
}

// Stats holds figures for operators.
type Stats struct {
	Topics   int
	Bytes    int64 // of all files
	Retained int64 // messages that all channels have finished and that are kept for replay
	Damaged  int64 // entries and chunks that could not be read since the start
	Failures int64 // writes and syncs that failed since the start
}

// Stats reads the sizes of the journal's files.
func (j *Journal) Stats() Stats {
	j.mu.Lock()
	s := Stats{Topics: len(j.topics), Damaged: j.damaged.Load(), Failures: j.failures.Load()}
	j.mu.Unlock()
	for _, t := range j.allTopics() {
		s.Retained += t.Retained()
	}
	s.Bytes = DirSize(j.o.Dir)
	return s
}

// DirSize returns the size of all files below a directory.
func DirSize(dir string) (bytes int64) {
	_ = filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			if info, err := d.Info(); err == nil {
				bytes += info.Size()
			}
		}
		return nil // files come and go
	})
	return bytes
}

// Err returns why messages are refused now, or nil.
func (j *Journal) Err() error {
	if err := j.failure.Load(); err != nil {
		return *err
	}
	j.mu.Lock()
	used := len(j.topics) > 0
	j.mu.Unlock()
	if used && j.o.Room != nil && !j.o.Room() {
		return ErrFull
	}
	return nil
}

// Close writes pending changes and closes the files.
func (j *Journal) Close() error {
	j.mu.Lock()
	closed := errors.Is(j.ended, ErrClosed)
	j.ended = ErrClosed
	if j.replica != nil { // another node has it
		j.ended = fmt.Errorf("%w: %w", ErrLost, ErrClosed)
	}
	j.mu.Unlock()
	if closed {
		return nil
	}
	j.hasRoom.Broadcast()
	signal(j.wake)
	<-j.done
	if j.saved != nil {
		j.snapshotSaved(<-j.saved)
	}
	return errors.Join(j.store.Close(), j.closeFiles())
}

func (j *Journal) closeFiles() (failed error) {
	for _, f := range j.files {
		if f.file != nil {
			failed = errors.Join(failed, f.file.Close())
		}
	}
	return failed
}
