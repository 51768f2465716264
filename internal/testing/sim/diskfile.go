package sim

import (
	"errors"
	"io"
	"maps"
	"runtime"
	"sort"
	"strings"
	"syscall"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/internal/invariants"
	"github.com/nsqmesh/nsqmesh/internal/seeded"
)

// diskFile is an open file of a disk.
type diskFile struct {
	files.Handle
	*fileState
	disk  *disk
	path  string
	inLog bool // of a journal or the catalog. Only their syncs and syncProbe's take time: the writers of others hold a sync.Mutex, which would stop the clock
}

// sectorsOf returns the offsets of the sectors that some bytes touch.
func sectorsOf(at int64, n int) (all []int64) {
	for offset := at / sectorSize * sectorSize; offset < at+int64(n); offset += sectorSize {
		all = append(all, offset)
	}
	return all
}

func (f *diskFile) ReadAt(b []byte, at int64) (int, error) {
	if err := f.disk.errorOf("read", f.path); err != nil {
		return 0, err
	}
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	if f.disk.fault == "reads" {
		invariants.Sometimes("fault: a read fails")
		return 0, syscall.EIO
	}
	for offset := range f.unreadable {
		if at < offset+sectorSize && offset < at+int64(len(b)) {
			invariants.Sometimes("fault: a sector cannot be read")
			return 0, syscall.EIO
		}
	}
	return f.Handle.ReadAt(b, at)
}

func (f *diskFile) WriteAt(b []byte, at int64) (int, error) {
	n, err := f.write(b, at)
	if n > 0 && err != nil { // a reader may see the part before the writer can cut it off
		runtime.Gosched()
	}
	return n, err
}

func (f *diskFile) write(b []byte, at int64) (int, error) {
	if err := f.disk.errorOf("write", f.path); err != nil {
		return 0, err
	}
	d := f.disk
	if d.spring(atWrite, f.path) {
		invariants.Sometimes("fault: a crash at a write")
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	clear(d.listed)
	var failure error
	fits := f.claim(at + int64(len(b)))
	switch part := f.fitting(at, int64(len(b))); {
	case part < int64(len(b)):
		b, failure = b[:part], syscall.ENOSPC
	case !fits:
		invariants.Sometimes("fault: a write finds no space")
		return 0, syscall.ENOSPC
	case d.fails("writes"):
		invariants.Sometimes("fault: a write fails halfway")
		b, failure = b[:len(b)/2], syscall.EIO
	}
	for _, offset := range sectorsOf(at, len(b)) {
		s, known := f.unsynced[offset]
		if !known {
			s.old = make([]byte, sectorSize)
			n, err := f.Handle.ReadAt(s.old, offset)
			if err != nil && !errors.Is(err, io.EOF) {
				return 0, err
			}
			s.old = s.old[:n]
		}
		f.unsynced[offset] = sector{old: s.old}
		delete(f.unreadable, offset) // a disk puts a spare sector in its place
	}
	f.messages = append(f.messages, messageName.FindAllString(string(b), -1)...)
	n, err := f.Handle.WriteAt(b, at)
	return n, errors.Join(err, failure)
}

func (f *diskFile) Reserve(offset, length int64) error {
	if err := f.disk.errorOf("reserve", f.path); err != nil {
		return err
	}
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	clear(f.disk.listed)
	fits := f.claim(offset + length)
	if !fits || f.fitting(offset, length) < length {
		return syscall.ENOSPC
	}
	return f.Handle.Reserve(offset, length)
}

func (f *diskFile) Truncate(size int64) error {
	if err := f.disk.errorOf("truncate", f.path); err != nil {
		return err
	}
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	clear(f.disk.listed)
	if f.disk.fault == "full" {
		f.disk.freed += max(f.size()-size, 0)
	}
	return f.Handle.Truncate(size)
}

// claim takes the room for a write that ends there, and reports whether the disk has it. disk.mu is held.
func (f *diskFile) claim(end int64) bool {
	if f.disk.fault != "full" {
		return true
	}
	growth := max(end-f.size(), 0)
	if growth > f.disk.freed {
		return false
	}
	f.disk.freed -= growth
	return true
}

// size asks the open file, whose name may be gone.
func (f *diskFile) size() int64 {
	return int64(sort.Search(1<<30, func(offset int) bool {
		n, _ := f.Handle.ReadAt(make([]byte, 1), int64(offset))
		return n == 0
	}))
}

func (f *diskFile) hasMessages() bool {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	return len(f.messages) > 0
}

func (f *diskFile) Sync() error {
	if err := f.disk.errorOf("sync", f.path); err != nil {
		return err
	}
	d := f.disk
	if d.spring(atSync, f.path) {
		invariants.Sometimes("fault: a crash at a sync")
	}
	if f.hasMessages() && d.spring(atMessage, f.path) {
		invariants.Sometimes("fault: a crash between writing a message and passing it on")
	}
	if f.inLog || strings.HasSuffix(f.path, syncProbe) {
		time.Sleep(d.nextSyncTime(f))
	}
	defer d.spring(atSynced, f.path)
	d.mu.Lock()
	defer d.mu.Unlock()
	if seeded.Sometimes(ignoreSyncs, 1) && f.inLog && len(f.messages) > 0 {
		return nil
	}
	written := f.messages
	f.messages = nil
	if d.fails("syncs") {
		invariants.Sometimes("fault: a sync fails")
		for offset, s := range f.unsynced {
			f.unsynced[offset] = sector{s.old, true}
		}
		return syscall.EIO
	}
	maps.DeleteFunc(f.unsynced, func(_ int64, s sector) bool { return !s.failed })
	d.synced(written)
	if f.inLog && len(written) > 0 {
		d.logged(d.dir, written)
	}
	return nil
}
