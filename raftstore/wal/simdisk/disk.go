// Package simdisk is an in-memory disk for tests. It can lose power, run out of space, or only pretend to sync.
//
// This package is a part of the program and may change.
package simdisk

import (
	"bytes"
	"errors"
	"io/fs"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/hashicorp/raft-wal/types"
)

// ErrPowerOff is returned for changes and syncs while the power is off.
var ErrPowerOff = errors.New("the power is off")

const sectorSize = 512

// Disk holds the files of one directory; it is a types.VFS. After a power cut, each sector that was written and not synced has either its
// old or its new content.
type Disk struct {
	Lies     bool         // syncs persist file names but not content, except for Reserved
	Full     atomic.Bool  // only Reserved can be written
	Failures atomic.Int64 // how many of the next operations, of any kind, fail with ENOSPC
	Unsynced atomic.Int64 // how many of the next syncs fail, except for Reserved

	mu       sync.Mutex
	rnd      *rand.Rand
	files    map[string]*file
	untilOff int // operations until the power cut; negative is never
	off      bool
}

// Reserved is the name of a file whose space is preallocated.
const Reserved = "state"

type file struct {
	now, safe []byte
	dirty     map[int]bool // sectors that differ
	named     bool         // the directory entry is safe
}

// New returns an empty disk. The disks that Restart returns share rnd.
func New(rnd *rand.Rand) *Disk {
	return &Disk{rnd: rnd, files: map[string]*file{}, untilOff: -1}
}

// CutPower cuts the power after the given number of further operations.
func (d *Disk) CutPower(operations int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.untilOff = operations
	d.off = d.off || operations == 0
}

// Off reports whether the power is off.
func (d *Disk) Off() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.off
}

// FlipBit changes a bit of the written content of a segment, and reports whether there is one.
func (d *Disk) FlipBit() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(d.files)) {
		written := bytes.TrimRight(d.files[name].now, "\x00")
		if name != Reserved && len(written) > 0 {
			d.files[name].now[d.rnd.IntN(len(written))] ^= 1 << d.rnd.IntN(8)
			return true
		}
	}
	return false
}

// step counts an operation, and fails it when the power is off or the disk is full. d.mu is held.
func (d *Disk) step() error {
	switch {
	case d.off || d.untilOff == 0:
		d.off = true
		return ErrPowerOff
	case d.Failures.Load() > 0:
		d.Failures.Add(-1)
		return syscall.ENOSPC
	}
	d.untilOff--
	return nil
}

// Restart returns the disk as the next process finds it. After a kill all writes are readable, but unsynced ones are still unsynced. After
// a power cut only the data that reached the disk is there.
func (d *Disk) Restart(kill bool) *Disk {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.off = true
	next := New(d.rnd)
	next.Lies = d.Lies
	for _, name := range slices.Sorted(maps.Keys(d.files)) {
		f := d.files[name]
		if kill {
			next.files[name] = &file{now: bytes.Clone(f.now), safe: bytes.Clone(f.safe), dirty: maps.Clone(f.dirty), named: f.named}
			continue
		}
		if !f.named && d.rnd.IntN(2) == 0 {
			continue
		}
		b := make([]byte, len(f.now))
		copy(b, f.safe)
		for _, s := range slices.Sorted(maps.Keys(f.dirty)) {
			if d.rnd.IntN(2) == 0 {
				copy(b[s*sectorSize:min((s+1)*sectorSize, len(b))], f.now[s*sectorSize:])
			}
		}
		next.files[name] = &file{now: b, safe: bytes.Clone(b), dirty: map[int]bool{}, named: true}
	}
	return next
}

// ListDir implements types.VFS.
func (d *Disk) ListDir(string) ([]string, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Sorted(maps.Keys(d.files)), nil
}

// Create implements types.VFS.
func (d *Disk) Create(_, name string, size uint64) (types.WritableFile, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.files[name] != nil {
		return nil, fs.ErrExist
	}
	if d.Full.Load() && name != Reserved {
		return nil, syscall.ENOSPC
	}
	if err := d.step(); err != nil {
		return nil, err
	}
	f := &file{now: make([]byte, size), safe: make([]byte, size), dirty: map[int]bool{}}
	d.files[name] = f
	return &handle{d, f, name}, nil
}

// Delete implements types.VFS.
func (d *Disk) Delete(_, name string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.files[name] == nil {
		return fs.ErrNotExist
	}
	if err := d.step(); err != nil {
		return err
	}
	delete(d.files, name)
	return nil
}

// OpenReader implements types.VFS.
func (d *Disk) OpenReader(dir, name string) (types.ReadableFile, error) {
	return d.OpenWriter(dir, name)
}

// OpenWriter implements types.VFS.
func (d *Disk) OpenWriter(_, name string) (types.WritableFile, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.files[name] == nil {
		return nil, fs.ErrNotExist
	}
	return &handle{d, d.files[name], name}, nil
}

type handle struct {
	d    *Disk
	f    *file
	name string
}

func (h *handle) ReadAt(b []byte, off int64) (int, error) {
	h.d.mu.Lock()
	defer h.d.mu.Unlock()
	return bytes.NewReader(h.f.now).ReadAt(b, off)
}

// WriteAt writes even if the power fails during the call, so some of the sectors may survive.
func (h *handle) WriteAt(b []byte, off int64) (int, error) {
	h.d.mu.Lock()
	defer h.d.mu.Unlock()
	if h.d.off {
		return 0, ErrPowerOff
	}
	if h.d.Full.Load() && h.name != Reserved {
		return 0, syscall.ENOSPC
	}
	if missing := int(off) + len(b) - len(h.f.now); missing > 0 {
		h.f.now = append(h.f.now, make([]byte, missing)...)
	}
	copy(h.f.now[off:], b)
	for s := int(off) / sectorSize; s <= (int(off)+len(b)-1)/sectorSize; s++ {
		h.f.dirty[s] = true
	}
	if err := h.d.step(); err != nil {
		return 0, err
	}
	return len(b), nil
}

// Sync persists the written sectors. A failed sync marks them clean without persisting them, as Linux does, so later syncs skip them.
func (h *handle) Sync() error {
	h.d.mu.Lock()
	defer h.d.mu.Unlock()
	if err := h.d.step(); err != nil {
		if !h.d.off {
			clear(h.f.dirty)
		}
		return err
	}
	if h.d.Unsynced.Load() > 0 && h.name != Reserved {
		h.d.Unsynced.Add(-1)
		clear(h.f.dirty)
		return syscall.EIO
	}
	h.f.named = true
	if h.d.Lies && h.name != Reserved {
		return nil
	}
	if missing := len(h.f.now) - len(h.f.safe); missing > 0 {
		h.f.safe = append(h.f.safe, make([]byte, missing)...)
	}
	for s := range h.f.dirty {
		copy(h.f.safe[s*sectorSize:min((s+1)*sectorSize, len(h.f.safe))], h.f.now[s*sectorSize:])
	}
	clear(h.f.dirty)
	return nil
}

func (h *handle) Close() error { return nil }
