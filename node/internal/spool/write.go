package spool

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"sync"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// Put appends a batch, but for the messages that go to Delays. After an error none of it is stored, so the caller can keep
// it or try again without making duplicates.
func (q *Queue) Put(batch []message.Message) error {
	q.mu.Lock()
	err := q.retrySync()
	switch {
	case err != nil:
	case q.belongsToChannel() && hasDueTimes(batch):
		err = q.delays.put(batch)
	default:
		err = q.storeWhole(batch)
	}
	q.mu.Unlock()
	switch {
	case err == nil:
		q.o.Health.Wrote()
	case !errors.Is(err, ErrClosed):
		q.o.Health.Failed(err)
	}
	q.pullIfWanted()
	return err
}

func hasDueTimes(batch []message.Message) bool {
	return slices.ContainsFunc(batch, func(m message.Message) bool { return m.Due != 0 })
}

// retrySync syncs the data file if that has failed last time. While it fails, Put writes nothing. q.mu is held.
func (q *Queue) retrySync() error {
	if !q.dataSync.failed {
		return nil
	}
	if err := q.markUsed(); err != nil {
		return err
	}
	if err := q.fsyncData(); err != nil {
		return fmt.Errorf("sync disk queue %s: %w", q.files.name, err)
	}
	return nil
}

// Save appends a batch, which may be empty, with its deferred messages, and syncs and closes the files.
// It returns how many of the messages are stored.
func (q *Queue) Save(batch []message.Message) (n int, err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.saveLocked(batch)
}

func (q *Queue) saveLocked(batch []message.Message) (n int, err error) {
	if len(batch) > 0 {
		n, err = q.store(batch, uncounted, nil)
	}
	q.stopEngine() // first, because it may write the meta file when it finds damage
	return n, errors.Join(err, q.closeIdle())
}

// Values for the argument inDepth of store. A message that counted twice, even briefly, could make max-depth drop one.
const (
	uncounted = false
	counted   = true
)

// batchStarts holds where a batch begins in each data file that has some of it.
type batchStarts []position

// note takes the position of the batch's next record. It does nothing if s is nil.
func (s *batchStarts) note(at position) {
	if s != nil && (len(*s) == 0 || (*s)[len(*s)-1].file != at.file) {
		*s = append(*s, at)
	}
}

// storeWhole appends all of a batch, or nothing. q.mu is held.
func (q *Queue) storeWhole(batch []message.Message) error {
	var starts batchStarts
	n, err := q.store(batch, uncounted, &starts)
	if err != nil && n > 0 {
		q.due.undo(batch[:n], q.o.Clock.Now())
		err = errors.Join(err, q.rollBack(int64(n), starts))
	}
	return err
}

// rollBack cuts off the n records that store has just appended. That needs no free space.
func (q *Queue) rollBack(n int64, starts batchStarts) (err error) {
	q.stopEngine() // it may know the records
	q.closeFile()
	starts.note(q.write) // the write that failed may have begun a file
	for _, at := range slices.Backward(starts) {
		switch path := q.files.dataPath(at.file); {
		case at.before(q.read): // the file was set aside as damaged
			continue
		case at.offset == 0:
			err = errors.Join(err, removeFile(q.files.disk, path))
		default:
			err = errors.Join(err, q.files.disk.Truncate(path, at.offset))
		}
		q.write = at
	}
	q.setUnread(max(q.unread-n, 0))
	return errors.Join(err, q.files.overwriteMeta(q.state()))
}

// store appends a batch, and returns how many messages are stored. After an error it frees space and tries once more.
// q.mu is held.
func (q *Queue) store(batch []message.Message, inDepth bool, starts *batchStarts) (n int, err error) {
	if err := q.markUsed(); err != nil {
		return 0, err
	}
	if err := q.due.add(batch, q.o.Clock.Now(), q.o.MaxDefer); err != nil {
		return 0, err
	}
	if len(batch) > 0 && q.unread == 0 {
		q.oldest.Store(batch[0].Timestamp)
	}
	n, err = q.append(batch, inDepth, starts)
	if err != nil && q.reclaim() {
		var more int
		more, err = q.append(batch[n:], inDepth, starts)
		n += more
	}
	q.due.undo(batch[n:], q.o.Clock.Now())
	if err == nil && q.unsynced >= q.o.SyncEvery {
		err = q.sync()
	}
	if err != nil {
		return n, fmt.Errorf("write to disk queue %s: %w", q.files.name, err)
	}
	q.report(invariants.Spooled, batch)
	return n, nil
}

// report tells a simulation which messages are on disk, and so have to survive a crash.
func (q *Queue) report(event invariants.Deed, batch []message.Message) {
	if !invariants.Listening() {
		return
	}
	of := invariants.Queue{DataPath: q.files.dir}
	of.Topic, of.Channel, _ = strings.Cut(q.files.name, ":")
	for i := range batch {
		of.Report(event, batch[i].Body)
	}
}

// append writes a batch and returns how many messages of it are stored.
//
// While the queue is short and go-diskqueue (the engine) knows all its records, the engine gets the messages one by
// one, and can hand them out at once. Otherwise many go to the file in one write, and the engine is restarted when
// reading reaches them. In a large batch a small message then takes 0.25 us of CPU instead of 5 us (BenchmarkPut).
func (q *Queue) append(batch []message.Message, inDepth bool, starts *batchStarts) (done int, err error) {
	buf := buffers.Get().(*[]byte)
	defer buffers.Put(buf)
	fileSize := q.o.FileSize()
	for done < len(batch) {
		next := batch[done:]
		size := recordHead + int64(len(next[0].Body))
		if q.write.offset > 0 && (q.endsFile || q.write.offset+size > fileSize) {
			if err = q.roll(); err != nil {
				return done, err
			}
		}
		n, oversized := 1, size > lengthSize+q.files.maxRecord
		if q.engineTakes(len(next), size) {
			*buf = message.AppendRecord((*buf)[:0], &next[0])
			if err = q.engine.put(*buf); errors.Is(err, errUnreadable) {
				q.stopEngine()
				continue
			}
		} else if size > writeBytes || oversized {
			err = q.writeLarge(&next[0])
		} else {
			*buf, n = q.encode((*buf)[:0], next, min(writeBytes, fileSize-q.write.offset))
			size = int64(len(*buf))
			err = q.writeRecords(*buf)
		}
		if err != nil {
			break
		}
		starts.note(q.write)
		q.write.offset += size
		q.unsyncedBytes += size
		q.endsFile = oversized
		q.unread += int64(n)
		if !inDepth {
			q.depth.Add(int64(n))
		}
		q.unsynced += int64(n)
		done += n
	}
	if err != nil && q.engine != nil {
		q.engine.readOnly = true
	}
	if err != nil && q.files.size(q.write.file) > q.write.offset { // half a record was written
		err = errors.Join(err, q.files.disk.Truncate(q.files.dataPath(q.write.file), q.write.offset))
	}
	return done, err
}

// buffers are for encoding records. Queues share them, so that the many that are open hold none.
var buffers = sync.Pool{New: func() any { return new([]byte) }}

// encode fills buf with the records of as many messages as fit, but at least one, and returns how many.
func (q *Queue) encode(buf []byte, batch []message.Message, maxBytes int64) (_ []byte, n int) {
	for ; n < len(batch); n++ {
		size := int64(message.HeaderSize + len(batch[n].Body))
		if n > 0 && (int64(len(buf))+lengthSize+size > maxBytes || size > q.files.maxRecord) {
			break
		}
		buf = binary.BigEndian.AppendUint32(buf, uint32(size))
		buf = message.AppendRecord(buf, &batch[n])
	}
	return buf, n
}

func (q *Queue) writeRecords(records []byte) error {
	if err := q.openFile(); err != nil {
		return err
	}
	_, err := q.file.WriteAt(records, q.write.offset)
	return err
}

// openFile opens the current data file for writing. It writes the meta file before it creates a data file, because an existing meta
// file can be updated on a full disk.
func (q *Queue) openFile() (err error) {
	if q.file != nil {
		return nil
	}
	if q.write.offset == 0 {
		for q.files.size(q.write.file) > 0 { // left over from an earlier run; it will be read too
			q.write = q.write.nextFile()
		}
		if err := q.files.overwriteMeta(q.state()); err != nil {
			return err
		}
	}
	path := q.files.dataPath(q.write.file)
	if q.write.offset == 0 {
		q.savedFile = noFile // an earlier sync under this number did not include the file
		q.file, err = q.files.disk.Open(path, os.O_RDWR|os.O_CREATE)
		return err
	}
	if q.file, err = q.files.disk.Open(path, os.O_RDWR); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if q.engine != nil {
		q.stopEngine() // if go-diskqueue has failed and renamed the file, this restores the name
	} else {
		q.write = q.write.nextFile() // the file may return, so no other takes its name
	}
	return q.openFile()
}

func (q *Queue) closeFile() {
	if q.file != nil {
		q.file.Close()
		q.file = nil
	}
}

func (q *Queue) fsyncData() error {
	if err := q.openFile(); err != nil {
		return err
	}
	if err := q.dataSync.sync(q.file, max(q.write.offset-q.unsyncedBytes, 0), q.write.offset); err != nil {
		q.endsFile = true
		return err
	}
	q.unsyncedBytes = 0
	return nil
}

// roll switches to a new data file. If all messages have been read, it deletes the old files instead of syncing them.
func (q *Queue) roll() error {
	if q.read == q.write && !q.isLending() {
		return q.clear()
	}
	if err := q.fsyncData(); err != nil {
		return err
	}
	q.closeFile()
	q.write = q.write.nextFile()
	return nil
}

// rollIfStale ends the current file early if it begins with many records that were read, so that it can soon be removed. Otherwise each
// of a thousand queues through which a few messages pass would keep a file of MaxBytesPerFile.
func (q *Queue) rollIfStale() error {
	if q.read.file != q.write.file || q.read.offset < staleBytes {
		return nil
	}
	return q.roll()
}
