// Package simdisk is an in-memory file system for tests. It can lose power, run out of space, or only pretend to sync.
package simdisk

import (
	"bytes"
	"errors"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/nsqmesh/nsqmesh/internal/files"
)

// ErrPowerOff is returned for changes and syncs while the power is off.
var ErrPowerOff = errors.New("the power is off")

const sectorSize = 512

// Flaws make a disk ignore one safeguard of its user. They are the controls of a test, which has to fail with each.
type Flaws struct {
	// NoSync makes the sync of any file but Reserved do nothing.
	NoSync bool

	// NoDirSync makes the sync of a directory do nothing.
	NoDirSync bool

	// NoRewrite ignores a write of bytes that the file already has.
	NoRewrite bool
}

// Disk is a files.System. After a power cut, each sector that was written and not synced has its old or its new content, and so has each
// name in a directory that was not synced. Directories exist as long as they have files.
type Disk struct {
	Flaws

	// Full lets only the file Reserved be written.
	Full atomic.Bool

	// Failures is how many of the next changes, of any kind, fail with ENOSPC.
	Failures atomic.Int64

	// Unsynced is how many of the next syncs fail, except for those of Reserved.
	Unsynced atomic.Int64

	// Unreadable is how many of the next reads fail.
	Unreadable atomic.Int64

	Written atomic.Int64 // bytes

	mu  sync.Mutex
	rnd *rand.Rand

	// now and safe hold the files by path, as a process sees them and as their directories were last
	// synced.
	now, safe map[string]*file

	// untilOff is the number of changes until the power is cut. If it is negative, no cut is due.
	untilOff int

	off bool
}

// Reserved is the name of a file whose space is preallocated.
const Reserved = "state"

type file struct {
	// now and safe are the content that reads return, and the content that is durable.
	now, safe []byte

	// dirty is the set of the sectors that the next sync writes.
	dirty map[int]bool
}

// New returns an empty disk. The disks that Restart returns share rnd.
func New(rnd *rand.Rand) *Disk {
	return &Disk{rnd: rnd, now: map[string]*file{}, safe: map[string]*file{}, untilOff: -1}
}

// CutPower cuts the power after the given number of further changes.
func (d *Disk) CutPower(changes int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.untilOff = changes
	d.off = d.off || changes == 0
}

// Off reports whether the power is off.
func (d *Disk) Off() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.off
}

// Put stores a file as if it had been synced.
func (d *Disk) Put(path string, content []byte) {
	d.mu.Lock()
	defer d.mu.Unlock()
	f := &file{bytes.Clone(content), bytes.Clone(content), map[int]bool{}}
	d.now[path], d.safe[path] = f, f
}

// Contents returns a copy of each file, by path.
func (d *Disk) Contents() map[string][]byte {
	d.mu.Lock()
	defer d.mu.Unlock()
	all := map[string][]byte{}
	for path, f := range d.now {
		all[path] = bytes.Clone(f.now)
	}
	return all
}

// Size returns the size of all files.
func (d *Disk) Size() (bytes int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, f := range d.now {
		bytes += len(f.now)
	}
	return bytes
}

// Damage calls change with the content of each file in turn, until it reports that it has changed one. Damage reports the same.
func (d *Disk) Damage(change func(path string, content []byte) bool) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, path := range slices.Sorted(maps.Keys(d.now)) {
		if f := d.now[path]; change(path, f.now) {
			f.safe = bytes.Clone(f.now)
			return true
		}
	}
	return false
}

// FlipBit changes a bit in the first place that has a text, and reports whether there is one.
func (d *Disk) FlipBit(text string) bool {
	return d.Damage(func(_ string, content []byte) bool {
		i := bytes.Index(content, []byte(text))
		if i >= 0 {
			content[i] ^= 1
		}
		return i >= 0
	})
}

// step counts a change, and fails it when the power is off or a failure is due. d.mu is held.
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
	next, copies := New(d.rnd), map[*file]*file{}
	next.Flaws = d.Flaws
	put := func(names map[string]*file, path string, f *file) {
		if f != nil && copies[f] == nil {
			copies[f] = f.restart(kill, d.rnd)
		}
		if f != nil {
			names[path] = copies[f]
		}
	}
	for _, path := range d.paths() {
		now, safe := d.now[path], d.safe[path]
		if !kill && d.rnd.IntN(2) == 0 { // a power cut undoes or keeps an unsynced change of the directory, at random
			now = safe
		} else if !kill {
			safe = now
		}
		put(next.now, path, now)
		put(next.safe, path, safe)
	}
	return next
}

// paths returns the names that files have now or on disk.
func (d *Disk) paths() []string {
	all := maps.Clone(d.now)
	maps.Copy(all, d.safe)
	return slices.Sorted(maps.Keys(all))
}

// restart returns the file as the next process finds it. A power cut loses each unsynced sector at random; a kill,
// none.
func (f *file) restart(kill bool, rnd *rand.Rand) *file {
	if kill {
		return &file{bytes.Clone(f.now), bytes.Clone(f.safe), maps.Clone(f.dirty)}
	}
	b := make([]byte, len(f.now))
	copy(b, f.safe)
	for _, s := range slices.Sorted(maps.Keys(f.dirty)) {
		if rnd.IntN(2) == 0 {
			copySector(b, f.now, s)
		}
	}
	return &file{b, bytes.Clone(b), map[int]bool{}}
}

func copySector(to, from []byte, sector int) {
	if begin := sector * sectorSize; begin < len(from) {
		copy(to[begin:], from[begin:min(begin+sectorSize, len(from))])
	}
}

// Open implements files.System.
func (d *Disk) Open(path string, flags int) (files.Handle, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	reserved := filepath.Base(path) == Reserved
	if d.now[path] == nil || flags&os.O_TRUNC != 0 {
		if flags&os.O_CREATE == 0 {
			return nil, fs.ErrNotExist
		}
		if d.Full.Load() && !reserved {
			return nil, syscall.ENOSPC
		}
		if err := d.step(); err != nil {
			return nil, err
		}
		d.now[path] = &file{dirty: map[int]bool{}}
	}
	return &handle{d, d.now[path], reserved}, nil
}

// List implements files.System.
func (d *Disk) List(dir string) (all []files.Entry, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	const separator = string(filepath.Separator)
	for _, path := range slices.Sorted(maps.Keys(d.now)) {
		if below, ok := strings.CutPrefix(path, dir+separator); ok {
			name, _, isDir := strings.Cut(below, separator)
			all = append(all, files.Entry{Name: name, Size: int64(len(d.now[path].now)), IsDir: isDir})
		}
	}
	return slices.CompactFunc(all, func(a, b files.Entry) bool { return a.Name == b.Name }), nil
}

// MakeDir implements files.System.
func (*Disk) MakeDir(string) error { return nil }

// SyncDir implements files.System.
func (d *Disk) SyncDir(dir string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.step(); err != nil || d.NoDirSync {
		return err
	}
	maps.DeleteFunc(d.safe, func(path string, _ *file) bool { return filepath.Dir(path) == dir })
	for path, f := range d.now {
		if filepath.Dir(path) == dir {
			d.safe[path] = f
		}
	}
	return nil
}

// Rename implements files.System.
func (d *Disk) Rename(from, to string) error {
	return d.unlink(from, func(f *file) { d.now[to] = f })
}

// Remove implements files.System.
func (d *Disk) Remove(path string) error { return d.unlink(path, func(*file) {}) }

func (d *Disk) unlink(path string, then func(*file)) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.now[path] == nil {
		return fs.ErrNotExist
	}
	if err := d.step(); err != nil {
		return err
	}
	then(d.now[path])
	delete(d.now, path)
	return nil
}

type handle struct {
	d        *Disk
	f        *file
	reserved bool
}

func (h *handle) ReadAt(b []byte, off int64) (int, error) {
	h.d.mu.Lock()
	defer h.d.mu.Unlock()
	if h.d.Unreadable.Load() > 0 {
		h.d.Unreadable.Add(-1)
		return 0, syscall.EIO
	}
	return bytes.NewReader(h.f.now).ReadAt(b, off)
}

// WriteAt writes even if the power fails during the call, so some of the sectors may survive.
func (h *handle) WriteAt(b []byte, off int64) (int, error) {
	h.d.mu.Lock()
	defer h.d.mu.Unlock()
	if h.d.off {
		return 0, ErrPowerOff
	}
	changesNothing := func() bool { return bytes.HasPrefix(h.f.now[min(int(off), len(h.f.now)):], b) }
	if h.d.Full.Load() && !h.reserved && !changesNothing() {
		return 0, syscall.ENOSPC
	}
	h.f.now = grown(h.f.now, int(off)+len(b))
	if len(b) > 0 && (!h.d.NoRewrite || !changesNothing()) {
		copy(h.f.now[off:], b)
		for s := int(off) / sectorSize; s <= (int(off)+len(b)-1)/sectorSize; s++ {
			h.f.dirty[s] = true
		}
	}
	h.d.Written.Add(int64(len(b)))
	if err := h.d.step(); err != nil {
		return 0, err
	}
	return len(b), nil
}

func grown(b []byte, size int) []byte { return append(b, make([]byte, max(0, size-len(b)))...) }

// Sync persists the written sectors. A failed sync marks them clean without persisting them, as Linux does, so later syncs skip them.
func (h *handle) Sync() error {
	h.d.mu.Lock()
	defer h.d.mu.Unlock()
	err := h.d.step()
	if err == nil && h.d.Unsynced.Load() > 0 && !h.reserved { // an injected failure, which spares the file Reserved
		h.d.Unsynced.Add(-1)
		err = syscall.EIO
	}
	if h.d.off || (h.d.NoSync && !h.reserved) {
		return err
	}
	if err == nil {
		h.f.safe = grown(h.f.safe, len(h.f.now))
		for s := range h.f.dirty {
			copySector(h.f.safe, h.f.now, s)
		}
	}
	clear(h.f.dirty)
	return err
}

func (h *handle) Reserve(offset, length int64) error {
	return h.resize(func() { h.f.now = grown(h.f.now, int(offset+length)) })
}

func (h *handle) Truncate(size int64) error {
	return h.resize(func() { h.f.now, h.f.safe = grown(h.f.now, int(size))[:size], h.f.safe[:min(int(size), len(h.f.safe))] })
}

func (h *handle) resize(change func()) error {
	h.d.mu.Lock()
	defer h.d.mu.Unlock()
	if h.d.off {
		return ErrPowerOff
	}
	change()
	return nil
}

func (h *handle) Close() error { return nil }
