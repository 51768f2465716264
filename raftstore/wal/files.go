package wal

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft-wal/types"

	"github.com/nsqmesh/nsqmesh/node/files"
)

const lazyDelay = time.Second

// directory has the methods of types.VFS that only read the real file system.
type directory struct{}

// ListDir implements types.VFS.
func (directory) ListDir(dir string) (names []string, err error) {
	all, err := os.ReadDir(dir)
	for _, one := range all {
		if !one.IsDir() {
			names = append(names, one.Name())
		}
	}
	return names, err
}

// OpenReader implements types.VFS.
func (directory) OpenReader(dir, name string) (types.ReadableFile, error) {
	return os.Open(filepath.Join(dir, name))
}

// fileSystem is the types.VFS for the real file system. raft-wal's own reserves whole segments, and fails where a directory cannot be
// synced.
type fileSystem struct {
	directory
	lazy    bool
	segment int64 // bytes of a full one
	log     *slog.Logger
	last    atomic.Pointer[lazyFile] // the last one opened for writing; the others are closed, or complete and synced
}

func newFiles(o Options) *fileSystem {
	return &fileSystem{lazy: o.Lazy, segment: int64(o.SegmentSize), log: o.Log}
}

// Create implements types.VFS. The file of the list of segments gets all its space at once.
func (f *fileSystem) Create(dir, name string, size uint64) (types.WritableFile, error) {
	file, err := f.open(dir, name, os.O_CREATE|os.O_EXCL)
	if err == nil && name == metaName {
		file.grow(int64(size))
	}
	return f.written(dir, name, file, err)
}

// OpenWriter implements types.VFS.
func (f *fileSystem) OpenWriter(dir, name string) (types.WritableFile, error) {
	file, err := f.open(dir, name, 0)
	return f.written(dir, name, file, err)
}

// Delete implements types.VFS.
func (*fileSystem) Delete(dir, name string) error {
	if err := os.Remove(filepath.Join(dir, name)); err != nil {
		return err
	}
	return files.SyncDir(dir)
}

func (f *fileSystem) open(dir, name string, flags int) (*growingFile, error) {
	file, err := os.OpenFile(filepath.Join(dir, name), os.O_RDWR|flags, 0o600)
	if err != nil {
		return nil, err
	}
	info, err := file.Stat()
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return &growingFile{File: file, reserved: info.Size(), most: f.segment}, nil
}

// Space is reserved ahead of the writes, as much as the file has already, within these limits. That makes small syncs a third faster.
const (
	leastReserve = 1 << 20
	mostReserve  = 16 << 20
)

// growingFile is a file that reserves space, and whose first sync also makes its name durable. One goroutine writes it.
type growingFile struct {
	*os.File
	reserved, most int64
	named          atomic.Bool
}

// grow reserves space up to a size. On a full disk, or one that cannot do that, the file does without.
func (g *growingFile) grow(size int64) {
	_ = reserve(g.File, g.reserved, size-g.reserved)
	g.reserved = size
}

// WriteAt implements io.WriterAt.
func (g *growingFile) WriteAt(b []byte, offset int64) (int, error) {
	if end := offset + int64(len(b)); end > g.reserved && end < g.most {
		g.grow(min(end+min(max(end, leastReserve), mostReserve), g.most))
	}
	return g.File.WriteAt(b, offset)
}

// Sync implements types.WritableFile.
func (g *growingFile) Sync() error {
	if err := g.File.Sync(); err != nil || g.named.Load() {
		return err
	}
	err := files.SyncDir(filepath.Dir(g.Name()))
	g.named.Store(err == nil)
	return err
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
