package spool

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/node/message"
)

const (
	// pullBatch limits the messages that leave the disk under one lock, and pullBytes roughly their size.
	pullBatch = 256
	pullBytes = 1 << 20

	// writeBytes limits the records in one write. It is small, because a thousand queues may write at
	// once.
	writeBytes = 64 << 10

	// pullRetry is the pause after files could not be read.
	pullRetry = time.Second

	// idleAfter is the interval of the queue's timer without a SyncTimeout. The files are closed
	// after a whole interval without use.
	idleAfter = 5 * time.Second

	// staleBytes is how much of a file may have been read before it takes no more records; see
	// rollIfStale.
	staleBytes = 1 << 20

	// shortPut is the length below which a queue gets its messages one by one through go-diskqueue;
	// see append.
	shortPut = 32

	// noFile is the value of savedFile that makes the next sync include the directory.
	noFile = -1
)

// Queue is a queue of messages on disk.
//
// It keeps its read and write positions in memory, so disk errors cannot lose them. The meta file is for the next process: it is read by
// Open, and then only written.
//
// An unused queue has no goroutine and no open file, and no files at all if it is empty: it takes 1 KB of memory, and 13 KB
// while it is read.
type Queue struct {
	files queueFiles
	o     settings

	// deliver gives messages to the queue's channel. It is nil for the queue of a topic.
	deliver func([]message.Message)

	// depth counts the unread messages, those on their way to a reader, and the overdue ones in
	// delays. It and the other atomic fields can be read without waiting for the disk.
	depth atomic.Int64

	// delivering counts the messages that were read for deliver, until Arrived is called.
	delivering atomic.Int32

	// deliveringDeferred is the part of readDeferred that is in delivering.
	deliveringDeferred atomic.Int32

	// readDeferred counts the deferred messages that were read, and are still in depth.
	readDeferred atomic.Int64

	// oldest is roughly the publish time of the first message; see OldestTime.
	oldest atomic.Int64

	// demand is the number of messages that deliver may still be given. Want sets it.
	demand atomic.Int64

	// pulling is set while the goroutine of pull runs, so that there is only one.
	pulling atomic.Bool

	// halted is set for good by Halt, and ends deliveries and the timer of delays.
	halted atomic.Bool

	// unreadable is nil unless the files cannot be opened. It is replaced under mu, and only
	// retryFiles clears it.
	unreadable atomic.Pointer[openFailure]

	// deliverMu is held from reading messages until deliver has returned. It is taken before mu.
	deliverMu sync.Mutex

	// mu guards the fields below. It is held while waiting for the disk.
	mu sync.Mutex

	// read and write are the positions at which the next message is read and written.
	read, write position

	// unread counts the records between read and write.
	unread int64

	// lent counts the records just before read that the files still have to keep; see Lend. It is nil
	// without any, which keeps idle channels small.
	lent *loan

	// copied counts the records before the lent ones, in the same file, that the files have to keep too; see
	// ReleaseCopied. It is nil without any.
	copied *copiedRecords

	// engine reads the current data file. It is nil until a read needs it.
	engine *engine

	// file is the data file at the write position. It is nil until a write or sync needs it.
	file files.Handle

	// unsynced counts the messages that were read or written since the last sync.
	unsynced int64

	// unsyncedBytes is at least the size of the records that were written since the data file was synced.
	unsyncedBytes int64

	// savedFile is the number of the last data file whose directory entry was synced, or noFile.
	savedFile int64

	due    dueFile
	delays Delays

	// timer syncs the queue, or closes its files when it is idle. It is nil while nothing is open.
	timer *time.Timer

	// used is set if the queue was used since timer last fired.
	used bool

	// loaded is set once the positions are known. Nothing is written before that.
	loaded bool

	// recovered is set while the files have records that a killed process may not have synced.
	recovered bool

	// dataSync syncs the data file at the write position.
	dataSync syncer

	// endsFile is set if the next record must begin a new file, because damage costs the rest of a
	// file. A failed sync may have left some, and a stock nsqd takes an oversized message for it.
	endsFile bool

	closed bool
}

// Open returns the disk queue of that name, with the messages in its files. It calls deliver from its own goroutine with as many
// messages as Want allows. If deliver is nil, use Take.
func Open(name string, o *Options, deliver func([]message.Message)) *Queue {
	q := &Queue{o: o.settings(), deliver: deliver}
	q.files = queueFiles{disk: files.On(o.Disk), dir: o.Dir, name: name, maxRecord: o.MaxMsgSize + message.HeaderSize}
	q.due = dueFile{queue: &q.files}
	q.delays = Delays{q: q, store: delayStore{queue: &q.files, log: o.Log}, wakeAt: never}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.checkReadable()
	return q
}

// load finds the messages in the files, once. Until it succeeds the queue is Unreadable and writes nothing: with unknown positions a
// write would hide those messages for good.
func (q *Queue) load() error {
	if q.loaded {
		return nil
	}
	exact, err := q.loadDelays()
	if err != nil {
		return fmt.Errorf("open deferred messages of disk queue %s: %w", q.files.name, err)
	}
	listing := cmp.Or(q.o.Listing, new(Listing))
	s, recounted, err := q.files.load(listing)
	if err != nil {
		return fmt.Errorf("open disk queue %s: %w", q.files.name, err)
	}
	if recounted {
		q.o.Log.Warn("disk queue was not closed properly, its messages were counted", "queue", q.files.name, "depth", s.depth)
		q.syncRecoveredSoon(s.write.file)
	}
	q.read, q.write = s.read, s.write
	q.setAsideFinished(listing)
	q.savedFile = noFile
	q.loaded = true
	q.setUnread(s.depth)
	if s.depth > 0 {
		q.readOldestTime()
	}
	if q.belongsToChannel() && !exact {
		q.recountDue()
	}
	q.delays.loaded()
	return nil
}

// belongsToChannel reports whether this is the queue of a channel, where deferred messages wait out
// their delays. A topic's queue only passes them on.
func (q *Queue) belongsToChannel() bool { return q.deliver != nil }

// loadDelays loads the delay files, and reports whether the due file is known to be exact.
func (q *Queue) loadDelays() (exact bool, err error) {
	if !q.belongsToChannel() {
		return false, nil
	}
	if exact, err = q.unsealAndSplit(); err != nil {
		return false, err
	}
	now := q.o.Clock.Now()
	return exact, q.delays.store.load(now, now+int64(q.o.MaxDefer))
}

// maxRecount is the size of the largest queue that recountDue reads, so that a start stays quick.
const maxRecount = 1 << 30

// recountDue matches the due times with the records. After a crash or another program, a time may have none or several.
// Errors are left to the first read.
func (q *Queue) recountDue() {
	if _, err := q.files.disk.Stat(q.files.duePath()); err != nil {
		return
	}
	now := q.o.Clock.Now()
	if q.due.load(now, q.o.MaxDefer) != nil || len(q.due.byID) == 0 || q.files.unreadBytes(q.state()) > maxRecount {
		return
	}
	var found []message.ID
	for at := q.read; at.before(q.write); {
		p, err := q.files.scan(at, q.write.limitFor(at.file), func(m message.Message) bool {
			if q.due.byID[m.ID] != 0 {
				found = append(found, m.ID)
			}
			return true
		})
		if err != nil {
			return
		}
		at = at.after(p)
	}
	q.due.keepOnly(found, now)
}

// Depth returns the number of messages on disk, with those being delivered, and without those that Delays counts.
func (q *Queue) Depth() int64 { return q.depth.Load() }

// Deferred returns how many of the messages in Depth are not due yet, without waiting for the disk.
func (q *Queue) Deferred() int64 {
	if q.Depth() == 0 {
		return 0
	}
	unread, beingRead := q.due.notDue.after(q.o.Clock.Now()), q.readDeferred.Load()
	return min(unread+beingRead, q.Depth())
}

// setUnread changes the number of messages on disk. q.mu is held.
func (q *Queue) setUnread(n int64) {
	q.depth.Add(n - q.unread)
	q.unread = n
}

// OldestTime returns when the first message was published, in Unix nanoseconds, or 0 if the queue is empty. Once
// reading has begun, the message that was read last stands in for the first, so that the call never waits for the disk.
func (q *Queue) OldestTime() int64 {
	if q.Depth() == 0 {
		return 0
	}
	return q.oldest.Load()
}

// readOldestTime sets oldest from the first record. It leaves errors to the first delivery, which reports them.
func (q *Queue) readOldestTime() {
	lastFile := q.read.file + 1 // the read position may be at the very end of its file
	for at := q.read; at.before(q.write) && q.oldest.Load() == 0 && at.file <= lastFile; at = at.nextFile() {
		_, _ = q.files.scan(at, q.write.limitFor(at.file), func(m message.Message) bool {
			q.oldest.Store(m.Timestamp)
			return false
		})
	}
}

// state returns the current content for the meta file.
func (q *Queue) state() state {
	lent, lentBytes := q.lent.size()
	copied, copiedBytes := q.copied.size()
	return state{q.unread + lent + copied, position{q.read.file, q.read.offset - lentBytes - copiedBytes}, q.write}
}

// Flush syncs the queue, so that the messages that were read stay removed if the process crashes.
func (q *Queue) Flush() error {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed || q.unsynced == 0 {
		return nil
	}
	return q.sync()
}

// sync makes written messages survive a power failure. Messages that were read may be read again after one, until the timer has synced
// the meta file too. Delays are synced only when their file is full or idle: they stand for messages in memory.
func (q *Queue) sync() error {
	q.forgetCopied()
	if err := q.due.sync(); err != nil {
		return err
	}
	if q.write.offset > 0 {
		if err := q.fsyncData(); err != nil {
			return err
		}
	}
	save := q.files.overwriteMeta
	if q.savedFile != q.write.file { // a new file is lost unless its directory is synced
		save = q.files.saveMeta
	}
	if err := save(q.state()); err != nil {
		return err
	}
	q.savedFile = q.write.file
	q.unsynced = 0
	return nil
}

// ForgetTaken removes the due times of the messages that were read from the files. After a crash, those would otherwise
// apply to a message that was put again without its delay.
func (q *Queue) ForgetTaken() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.due.hasObsolete() && q.markUsed() == nil {
		q.logFailure("failed to compact due times of disk queue", q.forgetTaken())
	}
}

// forgetTaken makes the read position durable first, or a crash would bring messages back without their due times.
func (q *Queue) forgetTaken() error {
	if !q.due.hasObsolete() || q.isLending() {
		return nil
	}
	if q.unsynced > 0 {
		if err := q.sync(); err != nil {
			return err
		}
	}
	if err := q.files.disk.Sync(q.files.metaPath()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return q.due.compact()
}

// ReclaimIfEmpty removes the files if all messages have been read, and reports whether that has freed any space.
func (q *Queue) ReclaimIfEmpty() bool {
	if q.Depth() > 0 {
		return false
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.inUse() && q.reclaim()
}

// reclaim frees the disk space of messages that have been read. It reports whether there was any.
func (q *Queue) reclaim() bool {
	if q.isLending() {
		return false
	}
	from := q.read.file
	more, err := q.advance() // removes the older files that have been read
	if !more && err == nil && q.write.offset > 0 {
		return q.clear() == nil
	}
	return q.read.file > from
}

// clear removes the files with all messages. File numbers keep rising, so that no name is reused.
func (q *Queue) clear() error {
	q.forgetCopied()
	q.stopEngine()
	q.closeFile()
	err := q.files.remove(q.read.file, q.write.file)
	q.write = q.write.nextFile()
	q.read, q.lent, q.dataSync = q.write, nil, syncer{}
	q.setUnread(0)
	q.unsynced = 0
	return err
}

// markUsed marks the queue as used and starts its timer. It is called before any access to the files.
func (q *Queue) markUsed() error {
	if q.closed {
		return ErrClosed
	}
	if err := q.load(); err != nil {
		return err
	}
	q.used = true
	if q.timer == nil {
		q.timer = time.AfterFunc(q.interval(), q.syncOrCloseIdle)
		q.o.OnUse(true)
	}
	return nil
}

// inUse reports whether files may be open, which is from markUsed until closeAll.
func (q *Queue) inUse() bool { return q.timer != nil }

// interval returns the period of the timer that syncs the queue, or closes its files when it is idle.
func (q *Queue) interval() time.Duration {
	if q.o.SyncTimeout > 0 {
		return q.o.SyncTimeout
	}
	return idleAfter
}

// syncOrCloseIdle syncs a queue that was used, and closes its files if it was not.
func (q *Queue) syncOrCloseIdle() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.inUse() {
		return
	}
	if q.due.isWasteful() {
		q.logFailure("failed to compact due times of disk queue", q.forgetTaken())
	}
	err := q.rollIfStale()
	switch {
	case !q.used && q.dataSync.failed && q.Depth() > 0: // the timer goes on until the messages are safe
		err = errors.Join(err, q.sync())
	case !q.used:
		err = errors.Join(err, q.closeIdle())
	case q.o.SyncTimeout > 0 && q.unsynced > 0:
		err = errors.Join(err, q.sync(), q.files.disk.Sync(q.files.metaPath()))
	}
	q.used = false
	if q.inUse() {
		q.timer.Reset(q.interval())
	}
	q.logFailure("failed to sync disk queue", err)
}

// closeIdle syncs and closes the files, or removes them if all messages are read.
func (q *Queue) closeIdle() (err error) {
	switch {
	case q.inUse() && q.Depth() == 0 && !q.isLending():
		err = errors.Join(q.clear(), q.due.remove())
	case q.unsynced > 0:
		q.savedFile = noFile // so that sync makes the meta file durable too
		err = q.sync()
	}
	err = errors.Join(err, q.delays.closeIdle())
	q.closeAll()
	return err
}

// closeAll stops the timer and closes all files without syncing them. The next use opens them again.
func (q *Queue) closeAll() {
	if q.timer != nil {
		q.timer.Stop()
		q.timer = nil
		q.o.OnUse(false)
	}
	q.stopEngine()
	q.closeFile()
	q.due.closeFile()
}

// Empty drops all messages.
func (q *Queue) Empty() error {
	_, err := q.DropAll()
	return err
}

// DropAll is like Empty, and returns how many messages it has dropped.
func (q *Queue) DropAll() (int64, error) {
	q.deliverMu.Lock()
	defer q.deliverMu.Unlock()
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return 0, ErrClosed
	}
	if err := q.load(); err != nil {
		return 0, err
	}
	n, err := q.delays.clear()
	if !q.inUse() && q.Depth() == 0 {
		return n, err
	}
	n += q.unread
	return n, errors.Join(err, q.clear(), q.due.remove())
}

// Close appends the remaining messages and those of Delays, and closes the files.
func (q *Queue) Close(remaining []message.Message) error {
	q.Halt()
	q.mu.Lock()
	defer q.mu.Unlock()
	q.syncRecovered(q.write.file)
	_, err := q.saveLocked(remaining)
	if q.belongsToChannel() && q.loaded && !q.closed {
		err = errors.Join(err, q.joinAndSeal())
	}
	q.closed = true
	return err
}

// Remove drops all messages and deletes the files.
func (q *Queue) Remove() error {
	q.Halt()
	q.mu.Lock()
	defer q.mu.Unlock()
	_, err := q.delays.clear()
	if !q.loaded {
		err = errors.Join(err, q.files.removeByName())
	}
	err = errors.Join(err, q.clear(), q.due.remove())
	q.closeAll()
	q.closed = true
	return err
}
