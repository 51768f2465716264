package spool

import (
	"errors"
	"io/fs"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/files"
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

// recoveredFiles is how many of the newest data files are synced after a kill. Each start begins a
// file, so a process that is killed again and again leaves several unsynced.
const recoveredFiles = 8

// syncRecoveredSoon has the data files before the number end synced after SyncTimeout, as the killed
// process would have done. Neither the start nor a publish does it, because both visit many queues
// in turn. q.mu is held.
func (q *Queue) syncRecoveredSoon(end int64) {
	q.recovered = true
	time.AfterFunc(q.interval(), func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		q.syncRecovered(end)
	})
}

// syncRecovered syncs the unread records of a killed process in the files before end, once. q.mu is held.
func (q *Queue) syncRecovered(end int64) {
	if !q.recovered || q.closed || end <= q.read.file {
		return
	}
	q.recovered = false
	paths := []string{q.files.duePath()}
	for n := max(q.read.file, end-recoveredFiles); n < end; n++ {
		paths = append(paths, q.files.dataPath(n))
	}
	var failed error
	for _, path := range paths {
		if err := q.files.disk.Sync(path); !errors.Is(err, fs.ErrNotExist) {
			failed = errors.Join(failed, err)
		}
	}
	q.logFailure("failed to sync disk queue", errors.Join(failed, q.files.disk.SyncDir(q.files.dir)))
}
