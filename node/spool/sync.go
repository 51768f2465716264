package spool

import "github.com/nsqmesh/nsqmesh/node/files"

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
