package spool

import (
	"errors"
	"io/fs"
	"time"

	"github.com/nsqmesh/nsqmesh/node/files"
)

// syncer syncs one file, and makes up for a sync that has failed.
type syncer struct {
	// failed is set from a failed sync until one succeeds.
	failed bool
}

// sync makes the bytes between two offsets durable. After a failure it writes them again: at once, so
// that the page cache cannot drop their only copy, and before the next attempt, which would skip them.
func (s *syncer) sync(file files.Handle, from, to int64) error {
	if s.failed {
		if err := files.Rewrite(file, from, to); err != nil {
			return err
		}
	}
	err := file.Sync()
	if s.failed = err != nil; s.failed {
		_ = files.Rewrite(file, from, to) // the next attempt reports an error
	}
	return err
}

// syncRecoveredSoon has the records of a killed process synced within SyncTimeout. It does not wait,
// because a start opens thousands of queues in turn. q.mu is held.
func (q *Queue) syncRecoveredSoon() {
	q.recovered = true
	time.AfterFunc(q.interval(), func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		q.syncRecovered()
	})
}

// syncRecovered syncs the records of a killed process, once. It runs before the queue's first use,
// because a new meta file would hide from the next start that they are unsynced. q.mu is held.
func (q *Queue) syncRecovered() {
	if !q.recovered || q.closed {
		return
	}
	q.recovered = false
	var failed error
	for _, path := range []string{q.files.duePath(), q.files.dataPath(q.write.file - 1)} { // load has begun a new file
		if err := q.files.disk.Sync(path); !errors.Is(err, fs.ErrNotExist) {
			failed = errors.Join(failed, err)
		}
	}
	q.logFailure("failed to sync disk queue", errors.Join(failed, q.files.disk.SyncDir(q.files.dir)))
}
