package spool

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"
)

// openFailure says why a queue is Unreadable, and whom to tell when that ends.
type openFailure struct {
	err          error
	whenReadable func()
}

// Unreadable returns why the queue's files cannot be opened, or nil. Meanwhile its counts may lack
// any number of messages, and it tries again every second. Ask before reading the counts: they are
// complete by the time that this returns nil. It does not wait for the disk.
func (q *Queue) Unreadable() error {
	if f := q.unreadable.Load(); f != nil {
		return f.err
	}
	return nil
}

// WhenReadable calls do, without a lock, when the queue ceases to be Unreadable. It does nothing if
// the queue is readable now.
func (q *Queue) WhenReadable(do func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if err := q.Unreadable(); err != nil {
		q.unreadable.Store(&openFailure{err, do})
	}
}

// checkReadable marks the queue as Unreadable if its files cannot be opened. q.mu is held.
func (q *Queue) checkReadable() {
	if q.Unreadable() != nil {
		return
	}
	if err := q.tryFiles(); err != nil {
		q.o.Log.Error("failed to open disk queue, trying again every second", "queue", q.files.name, "err", err)
		q.markUnreadable(err, func() {})
	}
}

func (q *Queue) markUnreadable(err error, whenReadable func()) {
	q.unreadable.Store(&openFailure{err, whenReadable})
	time.AfterFunc(pullRetry, q.retryFiles)
}

// tryFiles loads the queue, and opens the files that its next message needs. It reads no record,
// because repeated failures of that would count as a bad sector.
func (q *Queue) tryFiles() error {
	if err := q.load(); err != nil || q.unread == 0 {
		return err
	}
	if err := q.due.load(q.o.Clock.Now(), q.o.MaxDefer); err != nil {
		return err
	}
	err := q.files.canOpen(q.read.file)
	if errors.Is(err, fs.ErrNotExist) { // the next read deals with that
		return nil
	}
	return err
}

func (f *queueFiles) canOpen(n int64) error {
	file, err := f.disk.Open(f.dataPath(n), os.O_RDONLY)
	if err != nil {
		return err
	}
	return file.Close()
}

// retryFiles ends the state Unreadable if the files can be opened now.
func (q *Queue) retryFiles() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return
	}
	whenReadable := q.unreadable.Load().whenReadable
	if err := q.tryFiles(); err != nil {
		q.markUnreadable(err, whenReadable)
		return
	}
	q.unreadable.Store(nil)
	q.o.Log.Info("disk queue became readable", "queue", q.files.name, "depth", q.Depth())
	q.pullIfWanted()
	go whenReadable()
}

// removeByName deletes the messages of a queue whose positions are unknown. A later queue of the
// same name would deliver any that were left.
func (f *queueFiles) removeByName() error {
	names, err := f.disk.Names(f.dir)
	for _, name := range names {
		if queue, _ := QueueOf(name); queue == f.name {
			err = errors.Join(err, f.disk.RemoveAll(filepath.Join(f.dir, name)))
		}
	}
	return err
}
