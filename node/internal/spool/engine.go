package spool

import (
	"math"
	"sync"

	"github.com/nsqio/go-diskqueue"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// engine runs go-diskqueue on the records of one data file. It returns those records, and those that are put while it runs.
//
// By default go-diskqueue would also sync, begin new files, delete old ones and write the meta file. It is configured never to do so.
// The Queue does that instead, because it also knows the later records and handles a full disk.
//
// go-diskqueue reads ahead on its own goroutine. If that fails, it logs an error, renames the file to .bad, moves its positions to the
// next file and writes them to the meta file. stopEngine undoes that, and nothing that the engine did after the error is trusted.
type engine struct {
	queue diskqueue.Interface

	// plain reads in place of go-diskqueue if some records are large. Exactly one of queue and plain
	// is set.
	plain *plainReader

	// left counts the records that the engine has yet to return.
	left int64

	// end is the position after the engine's records, where put writes the next one.
	end position

	// hasWritten is set while go-diskqueue has the file open for writing.
	hasWritten bool

	// readOnly is set after a failed write. go-diskqueue may have its bytes in a read buffer, and would
	// return those in place of the next record that it puts at the same offset.
	readOnly bool

	// failed is closed when go-diskqueue has logged an error.
	failed chan struct{}
}

// startEngine starts go-diskqueue to read the records p of the current file. The library takes its positions only from
// the meta file, and reports read errors only to its log function.
func (q *Queue) startEngine(p part) (err error) {
	if !p.damaged && q.files.size(q.read.file) > p.end { // a partial record, which was never acknowledged
		if err := q.files.disk.Truncate(q.files.dataPath(q.read.file), p.end); err != nil {
			return err
		}
	}
	e := &engine{left: p.records, end: position{q.read.file, p.end}, failed: make(chan struct{})}
	if p.hasLarge {
		if e.plain, err = q.files.openPlain(q.read, p.end); err == nil {
			q.engine = e
		}
		return err
	}
	if err := q.files.overwriteMeta(state{p.records, q.read, e.end}); err != nil {
		return err
	}
	var once sync.Once
	log := func(level diskqueue.LogLevel, _ string, _ ...any) {
		if level >= diskqueue.ERROR {
			once.Do(func() {
				close(e.failed)
				go q.stopFailedEngine(e)
			})
		}
	}
	const newFileAt, syncEvery, syncTimeout = never, never, never // the Queue begins and syncs files itself
	minSize, maxSize := int32(message.HeaderSize), int32(min(q.files.maxRecord, math.MaxInt32))
	e.queue = diskqueue.New(q.files.name, q.files.dir, newFileAt, minSize, maxSize, syncEvery, syncTimeout, log)
	q.engine = e
	if e.queue.Depth() != p.records { // it could not read the meta file
		q.stopEngine()
		return errUnreadable
	}
	if e.end != q.write || q.copied != nil { // the meta file must describe the whole queue again
		return q.files.overwriteMeta(q.state())
	}
	return nil
}

// next returns the next message, or false if it cannot be read.
func (e *engine) next() (message.Message, bool) {
	e.left--
	if e.plain != nil {
		return e.plain.next()
	}
	select {
	case record := <-e.queue.ReadChan():
		m, _ := message.ParseRecord(record) // cannot fail: scan has checked the length
		return m, true
	case <-e.failed:
		return message.Message{}, false
	}
}

// engineTakes reports whether the engine may append n records, the first of the given size.
func (q *Queue) engineTakes(n int, size int64) bool {
	e := q.engine
	if e == nil || e.plain != nil || e.readOnly {
		return false
	}
	if e.end != q.write || e.left+int64(n) >= shortPut || q.files.isLarge(size) {
		return false
	}
	return e.hasWritten || q.files.exists(e.end.file) // go-diskqueue would create another file in place of a hidden one
}

func (e *engine) hasFailed() bool {
	select {
	case <-e.failed:
		return true
	default:
		return false
	}
}

// put appends a record through go-diskqueue. That moves on to the next file when its reading fails, so after
// errUnreadable the record may be in the wrong file.
func (e *engine) put(record []byte) error {
	if e.hasFailed() {
		return errUnreadable
	}
	err := e.queue.Put(record)
	if e.hasWritten = err == nil; err != nil {
		return err
	}
	if e.hasFailed() {
		return errUnreadable
	}
	e.left++
	e.end.offset += lengthSize + int64(len(record))
	return nil
}

// stopFailedEngine undoes at once what go-diskqueue did to the files after a read error, or a restart would skip
// messages.
func (q *Queue) stopFailedEngine(e *engine) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.engine == e {
		q.stopEngine()
	}
}

// stopEngine stops go-diskqueue. After a read error that library renames the data file to .bad and skips it in the meta
// file; stopEngine undoes both, so that no messages are lost.
func (q *Queue) stopEngine() {
	e := q.engine
	if e == nil {
		return
	}
	q.engine = nil
	if e.plain != nil {
		e.plain.file.Close()
		return
	}
	_ = e.queue.Delete() // this deletes nothing; Close would write the meta file
	if !e.hasFailed() {
		return
	}
	if q.files.size(e.end.file) < 0 {
		_ = q.files.disk.Rename(q.files.dataPath(e.end.file)+".bad", q.files.dataPath(e.end.file)) // the file may have been gone before
	}
	q.logFailure("failed to sync disk queue", q.files.overwriteMeta(q.state()))
}
