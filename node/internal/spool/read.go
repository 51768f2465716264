package spool

import (
	"errors"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
	"github.com/nsqmesh/nsqmesh/node/message"
)

var (
	// ErrMoved means that something else took messages after Peek had returned them.
	ErrMoved = errors.New("disk queue was read meanwhile")

	errUnreadable = errors.New("files cannot be read")
)

// Want says how many messages deliver may be given from now on. It takes no lock.
func (q *Queue) Want(n int) {
	q.demand.Store(int64(n))
	q.pullIfWanted()
}

// wanted returns the size of the next batch for deliver.
func (q *Queue) wanted() int { return int(min(q.demand.Load(), q.Depth(), pullBatch)) }

func (q *Queue) pullIfWanted() {
	if q.wanted() > 0 && !q.halted.Load() && q.pulling.CompareAndSwap(false, true) {
		go q.pull()
	}
}

// pull delivers batches while there are messages and demand. It runs on its own goroutine.
func (q *Queue) pull() {
	invariants.Lag()
	for q.pullSome() {
	}
	q.pulling.Store(false)
	q.pullIfWanted() // demand or messages may have arrived just before
}

// batches are the buffers of pullSome, which all queues share.
var batches = sync.Pool{New: func() any { return new([]message.Message) }}

// pullSome delivers one batch. It returns false if none is wanted, or the queue is empty or halted.
func (q *Queue) pullSome() bool {
	q.deliverMu.Lock()
	defer q.deliverMu.Unlock()
	n := q.wanted()
	if n <= 0 || q.halted.Load() {
		return false
	}
	buf := batches.Get().(*[]message.Message)
	defer batches.Put(buf)
	q.mu.Lock()
	batch, deferred, err := q.takeNext((*buf)[:0], n)
	for isShortDeferredRun(batch, deferred) && err == nil && q.unread > 0 {
		var more int64
		batch, more, err = q.take(batch, 1)
		deferred += more
	}
	q.mu.Unlock()
	q.delivering.Store(int32(len(batch)))
	q.deliveringDeferred.Store(int32(deferred))
	if err != nil {
		q.retryLater(err)
	}
	q.demand.Add(-int64(len(batch)))
	if len(batch) > 0 {
		q.deliver(batch)
	}
	q.Arrived() // in case deliver has not called it
	clear(batch)
	*buf = batch
	return true
}

// isShortDeferredRun reports whether a batch is small and has only deferred messages. Those satisfy no demand, and a
// consumer with room for one message would wait long if its channel put them aside one by one.
func isShortDeferredRun(batch []message.Message, deferred int64) bool {
	n := len(batch)
	return n > 0 && deferred == int64(n) && n < pullBatch && n*len(batch[n-1].Body) < writeBytes/2
}

// Arrived signals, from within deliver, that its batch no longer counts for Depth. It takes no lock.
func (q *Queue) Arrived() {
	q.subtract(int64(q.delivering.Swap(0)), int64(q.deliveringDeferred.Swap(0)))
}

// subtract stops counting messages that take has read. Depth falls first, so that a deferred one never looks as if it were waiting.
func (q *Queue) subtract(read, deferred int64) {
	q.depth.Add(-read)
	q.readDeferred.Add(-deferred)
}

// retryLater stops delivering for a while, because trying again at once would fail as well.
func (q *Queue) retryLater(err error) {
	q.o.Log.Error("failed to read disk queue", "queue", q.files.name, "err", err)
	n := q.demand.Swap(0)
	time.AfterFunc(pullRetry, func() {
		if q.demand.CompareAndSwap(0, n) {
			q.pullIfWanted()
		}
	})
}

// Halt ends deliveries: when it returns, deliver is not running and will not be called again.
func (q *Queue) Halt() {
	q.halted.Store(true)
	q.deliverMu.Lock()
	defer q.deliverMu.Unlock()
}

// Take moves up to n messages to the end of into. It takes fewer if they are large, and none only if there are none.
func (q *Queue) Take(into []message.Message, n int) ([]message.Message, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	batch, deferred, err := q.takeNext(into, n)
	q.subtract(int64(len(batch)-len(into)), deferred)
	return batch, err
}

// takeNext is take, and goes on with the overdue messages of Delays at the end of the queue.
func (q *Queue) takeNext(into []message.Message, n int) (batch []message.Message, deferred int64, err error) {
	batch, deferred, err = q.take(into, n)
	if err == nil && len(batch) == len(into) && len(q.delays.overdue) > 0 {
		batch, err = q.delays.take(into, n)
	}
	return batch, deferred, err
}

// take appends up to n messages to into, and returns how many of them are deferred. They count for Depth until the caller
// calls subtract. q.mu is held.
func (q *Queue) take(into []message.Message, n int) (batch []message.Message, deferred int64, err error) {
	if batch, deferred, err = q.readBatch(into, n, false); err == nil {
		q.endRead()
	}
	return batch, deferred, err
}

// readBatch is the first half of take. If it lends the messages, it reads from one file only.
func (q *Queue) readBatch(into []message.Message, n int, lends bool) (batch []message.Message, deferred int64, err error) {
	now, err := q.beginRead()
	if err != nil {
		return into, 0, err
	}
	if q.isLending() || !lends { // state can keep only records that end at the read position
		q.forgetCopied()
	}
	q.endLoan()
	before := len(into)
	for size := 0; len(into)-before < n && size < pullBytes; {
		m, ok, err := q.next()
		if !ok {
			if len(into) == before {
				return into, 0, err
			}
			break // an error will recur on the next call
		}
		if q.due.byID[m.ID] > now {
			deferred++
			q.readDeferred.Add(1)
		}
		m.Due = q.due.take(m.ID, now)
		into = append(into, m)
		size += message.HeaderSize + len(m.Body)
		if !lends {
			q.report(invariants.Unspooled, into[len(into)-1:])
			continue
		}
		q.addToLoan(&m)
		if q.engine.left == 0 {
			break
		}
	}
	read := int64(len(into) - before)
	if read > 0 {
		q.oldest.Store(into[len(into)-1].Timestamp)
	}
	if !lends {
		q.unsynced += read
	}
	q.due.forgetPassed(now)
	return into, deferred, nil
}

// endRead lets the files forget the messages that were read.
func (q *Queue) endRead() {
	if q.unsynced >= q.o.SyncEvery {
		q.logFailure("failed to sync disk queue", q.sync())
	}
	if q.engine != nil && q.engine.left == 0 && q.read.file != q.write.file { // the file is fully read
		_, err := q.advance()
		q.logFailure("failed to read disk queue", err)
	}
}

// beginRead loads the queue and its due times if necessary, and returns the current time.
func (q *Queue) beginRead() (now int64, err error) {
	now = q.o.Clock.Now()
	if err = q.markUsed(); err == nil {
		err = q.due.load(now, q.o.MaxDefer)
	}
	return now, err
}

func (q *Queue) logFailure(what string, err error) {
	if err != nil {
		q.o.Log.Error(what, "queue", q.files.name, "err", err)
	}
}

// next returns the next message, or false if there is none or it cannot be read now.
func (q *Queue) next() (m message.Message, ok bool, err error) {
	if _, err := q.advance(); q.engine == nil { // go-diskqueue has nothing to read, or could not start
		return m, false, err
	}
	if m, ok = q.engine.next(); !ok {
		q.stopEngine() // the next engine starts with a scan of the file
		return m, false, errUnreadable
	}
	q.read.offset += recordHead + int64(len(m.Body))
	q.unread--
	return m, true, nil
}

// advance restarts go-diskqueue if it has run out of records, because it only reads those that were there at its start.
// It removes files that have been read, and reports whether there are more records.
func (q *Queue) advance() (more bool, err error) {
	if q.engine != nil && q.engine.left > 0 {
		return true, nil
	}
	q.stopEngine()
	for q.read != q.write {
		p, err := q.files.scan(q.read, q.write.limitFor(q.read.file), nil)
		if err != nil {
			q.checkReadable()
			return false, err
		}
		if q.read.file == q.write.file && p.end < q.write.offset { // never append after damage
			q.closeFile()
			q.write = q.write.nextFile()
		}
		if p.records > 0 {
			q.setUnread(max(q.unread, p.records))
			return true, q.startEngine(p)
		}
		q.forgetCopied()
		if err := q.discard(p); err != nil {
			return false, err
		}
		q.endLoan()
		q.read = q.read.after(p)
	}
	if q.unread > 0 {
		q.o.Log.Error("disk queue ended early, messages are lost", "queue", q.files.name, "count", q.unread)
		q.setUnread(0)
	}
	return false, nil
}

// discard removes a file that has no more records. If the rest of the file is damaged, it renames it to .bad instead. A file with
// records behind a bad sector stays.
func (q *Queue) discard(p part) error {
	file := q.files.dataPath(q.read.file)
	if p.resume > 0 {
		q.o.Log.Error("disk queue has a bad sector, its messages were skipped", "queue", q.files.name, "file", file, "offset", p.end,
			"bytes", p.resume-p.end)
		return nil
	}
	if q.files.skipGap(q.read.file) > q.read.file { // a file that has appeared there was not read
		return nil
	}
	if !p.damaged {
		return removeFile(q.files.disk, file)
	}
	q.o.Log.Error("disk queue is damaged, the rest of the file was set aside", "queue", q.files.name, "file", file+".bad", "offset", p.end)
	return q.files.disk.Rename(file, file+".bad")
}

// Peek returns copies of up to n of the oldest messages, with bodies of about maxBytes, and a function that removes them. Until
// then they stay on disk. It returns none only if the queue is empty. It fails on a disk that would not allow their
// removal, because the caller would pass the same messages on again and again.
func (q *Queue) Peek(n, maxBytes int) (batch []message.Message, remove func() error, err error) {
	q.deliverMu.Lock() // waits for a delivery to the channel that is under way
	defer q.deliverMu.Unlock()
	q.mu.Lock()
	defer q.mu.Unlock()
	now, err := q.beginRead()
	if err != nil {
		return nil, nil, err
	}
	if _, err := q.advance(); q.engine == nil { // go-diskqueue has nothing to read, or could not start
		return nil, func() error { return nil }, err
	}
	from := q.read
	batch, _, err = q.copyBetween(from, q.write, n, maxBytes, now)
	if q.engine != nil && q.engine.hasFailed() { // go-diskqueue may have renamed the file before copyBetween read it
		return nil, nil, errUnreadable
	}
	q.report(invariants.Unspooled, batch)
	return batch, func() error { return q.removeFrom(from, len(batch)) }, err
}

// Scan returns a function that returns copies of the messages that are in the queue now, batch by batch, and none at the end. It skips
// those that leave the queue meanwhile.
func (q *Queue) Scan() func() ([]message.Message, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	at, end := q.read, q.write
	return func() (batch []message.Message, err error) {
		q.mu.Lock()
		defer q.mu.Unlock()
		if q.closed {
			return nil, nil
		}
		now, err := q.beginRead()
		if err != nil {
			return nil, err
		}
		if at.before(q.read) {
			at = q.read
		}
		batch, at, err = q.copyBetween(at, end, pullBatch, pullBytes, now)
		return batch, err
	}
}

// copyBetween returns up to n messages between two positions, with bodies of about maxBytes, and the position after them.
func (q *Queue) copyBetween(at, end position, n, maxBytes int, now int64) (batch []message.Message, _ position, _ error) {
	wantsMore := func() bool { return len(batch) < n && maxBytes > 0 }
	for at.before(end) {
		p, err := q.files.scan(at, end.limitFor(at.file), func(m message.Message) bool {
			if due := q.due.byID[m.ID]; due > now {
				m.Due = due
			}
			batch = append(batch, m)
			maxBytes -= len(m.Body)
			return wantsMore()
		})
		if err != nil && len(batch) == 0 {
			return nil, at, err
		}
		if err != nil || !wantsMore() { // an error will recur on the next call
			return batch, position{at.file, p.end}, nil
		}
		at = at.after(p)
	}
	return batch, at, nil
}

// removeFrom removes n messages, if nothing was read since from.
func (q *Queue) removeFrom(from position, n int) error {
	q.deliverMu.Lock()
	defer q.deliverMu.Unlock()
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.read != from {
		return ErrMoved
	}
	for n > 0 {
		batch, deferred, err := q.take(nil, n)
		q.subtract(int64(len(batch)), deferred)
		if err != nil || len(batch) == 0 {
			return err
		}
		n -= len(batch)
	}
	return nil
}
