package wal

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/types"

	"github.com/nsqmesh/nsqmesh/node/files"
)

const lazyDelay = time.Second

// fileSystem is the types.VFS for the real file system.
type fileSystem struct {
	*fs.FS
	lazy bool
	room uint64 // most bytes to preallocate for a file
	log  *slog.Logger
	last atomic.Pointer[lazyFile] // the last one opened for writing; the others are closed, or complete and synced
}

func newFiles(o Options) *fileSystem {
	return &fileSystem{FS: fs.New(), lazy: o.Lazy, room: uint64(o.SegmentSize), log: o.Log}
}

// Create implements types.VFS. It preallocates size bytes, which makes syncs faster; on a full disk it does without.
func (f *fileSystem) Create(dir, name string, size uint64) (types.WritableFile, error) {
	file, err := f.FS.Create(dir, name, min(size, f.room))
	if errors.Is(err, syscall.ENOSPC) {
		_ = os.Remove(filepath.Join(dir, name))
		file, err = f.FS.Create(dir, name, 0)
	}
	return f.written(dir, name, file, err)
}

// OpenWriter implements types.VFS.
func (f *fileSystem) OpenWriter(dir, name string) (types.WritableFile, error) {
	file, err := f.FS.OpenWriter(dir, name)
	return f.written(dir, name, file, err)
}

func (f *fileSystem) written(dir, name string, file types.WritableFile, err error) (types.WritableFile, error) {
	if err != nil {
		return nil, err
	}
	if file = files.Through(filepath.Join(dir, name), file); !f.lazy || name == metaName {
		return file, nil
	}
	l := &lazyFile{WritableFile: file, log: f.log}
	f.last.Store(l)
	return l, nil
}

// flush syncs the file that was written last, if its writes are not synced at once.
func (f *fileSystem) flush() error {
	if l := f.last.Load(); l != nil {
		return l.flush()
	}
	return nil
}

// lazyFile is synced within lazyDelay of a write instead of at once.
type lazyFile struct {
	types.WritableFile
	log     *slog.Logger
	dirty   atomic.Bool
	failed  atomic.Pointer[error] // of a sync in the background
	syncing sync.Mutex            // held during a sync, so that the file is not closed meanwhile; writes go on
}

// Sync schedules a sync and returns at once, with the error of an earlier sync if there was one.
func (l *lazyFile) Sync() error {
	if !l.dirty.Swap(true) {
		time.AfterFunc(lazyDelay, func() {
			if err := l.flush(); err != nil {
				l.log.Error("failed to sync the log", "err", err)
			}
		})
	}
	if err := l.failed.Load(); err != nil {
		return *err
	}
	return nil
}

func (l *lazyFile) flush() error {
	l.syncing.Lock()
	defer l.syncing.Unlock()
	if !l.dirty.Swap(false) {
		return nil
	}
	err := l.WritableFile.Sync()
	if err != nil {
		l.failed.Store(&err)
	}
	return err
}

// Close implements io.Closer.
func (l *lazyFile) Close() error { return errors.Join(l.flush(), l.WritableFile.Close()) }
