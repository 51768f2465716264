package sim

import (
	"bytes"
	"errors"
	"fmt"
	"io"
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

	"github.com/nsqmesh/nsqmesh/node/files"
)

const (
	sectorSize = 512
	diskSize   = 100 << 30
)

// disk is the disk of one run of a node: a files.Disk under a real directory. It remembers what was written and not synced. Files that do
// not pass through it, those of disk queues, raft's snapshots and bbolt, survive a power cut as they would a kill, and never fail.
type disk struct {
	dir   string
	scale int
	trap  atomic.Pointer[func()] // called before the next sync

	mu       sync.Mutex
	rng      *rand.Rand
	fault    string                      // see the step "disk"
	unsynced map[string]map[int64]sector // by path below dir, and offset
}

// sector is what a power cut may leave of a sector that was written.
type sector struct {
	old    []byte
	failed bool // its sync failed. Linux does not try again, so it stays unsafe until it is written again
}

func newDisk(dir string, scale int, seed uint64) *disk {
	return &disk{dir: dir, scale: scale, rng: rand.New(rand.NewPCG(seed, 0)), unsynced: map[string]map[int64]sector{}}
}

// Scale implements files.Disk.
func (d *disk) Scale(n int) int { return n / d.scale }

// Space implements files.Disk.
func (d *disk) Space() (free, total int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch d.fault {
	case "full":
		return 0, diskSize
	case "low":
		return 100 << 20, diskSize
	}
	return diskSize / 2, diskSize
}

// Through implements files.Disk.
func (d *disk) Through(path string, f files.File) files.File {
	name := strings.TrimPrefix(path, d.dir)
	if content, _ := os.ReadFile(path); len(bytes.Trim(content, "\x00")) == 0 { // new, so what is known is about another file
		d.mu.Lock()
		defer d.mu.Unlock()
		delete(d.unsynced, name)
	}
	return &diskFile{f, d, name}
}

func (d *disk) setFault(fault string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.fault = fault
}

func (d *disk) currentFault() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.fault
}

func (d *disk) faulty() bool { return d.currentFault() != "" }

// copyTo returns the disk as the next process finds it, in a new directory. After a power cut each sector that was not synced has its old or
// its new content.
func (d *disk) copyTo(dir string, powerCut bool) (*disk, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for { // the lock holds up writes, but the node may still rename and remove files, and the copy has to show one moment
		before := d.listing()
		if next, err := d.copyOnce(dir, powerCut); d.listing() == before {
			return next, err
		}
		must(os.RemoveAll(dir))
	}
}

// listing returns the names, sizes and times of all files.
func (d *disk) listing() string {
	var all strings.Builder
	_ = filepath.Walk(d.dir, func(path string, info fs.FileInfo, err error) error { // it returns no error
		if fmt.Fprintln(&all, path, err); err == nil {
			fmt.Fprintln(&all, info.Size(), info.ModTime().UnixNano())
		}
		return nil
	})
	return all.String()
}

func (d *disk) copyOnce(dir string, powerCut bool) (*disk, error) {
	next := newDisk(dir, d.scale, d.rng.Uint64())
	return next, filepath.WalkDir(d.dir, func(path string, entry fs.DirEntry, err error) error {
		name := strings.TrimPrefix(path, d.dir)
		if err == nil && entry.IsDir() {
			return os.MkdirAll(dir+name, 0o700)
		}
		content, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		if unsynced := d.unsynced[name]; powerCut {
			for _, offset := range slices.Sorted(maps.Keys(unsynced)) {
				if offset < int64(len(content)) && d.rng.IntN(2) == 0 {
					copy(content[offset:], unsynced[offset].old)
				}
			}
		} else if unsynced != nil {
			next.unsynced[name] = maps.Clone(unsynced)
		}
		return os.WriteFile(dir+name, content, 0o600)
	})
}

// flipBit changes one bit of what was written to the files in a directory, and returns the name of the file. No process has them open.
func (d *disk) flipBit(dir string) string {
	var written []string
	_ = filepath.WalkDir(filepath.Join(d.dir, dir), func(path string, _ fs.DirEntry, _ error) error { // the directory may be missing
		if content, _ := os.ReadFile(path); len(bytes.Trim(content, "\x00")) > 0 {
			written = append(written, path)
		}
		return nil
	})
	if len(written) == 0 {
		return "no file"
	}
	path := written[d.rng.IntN(len(written))]
	content, err := os.ReadFile(path)
	must(err)
	content[d.rng.IntN(len(bytes.TrimRight(content, "\x00")))] ^= 1 << d.rng.IntN(8)
	must(os.WriteFile(path, content, 0o600))
	return strings.TrimPrefix(path, d.dir)
}

type diskFile struct {
	files.File
	disk *disk
	name string
}

func (f *diskFile) ReadAt(b []byte, at int64) (int, error) {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	if f.disk.fault == "reads" {
		return 0, syscall.EIO
	}
	return f.File.ReadAt(b, at)
}

func (f *diskFile) WriteAt(b []byte, at int64) (int, error) {
	d := f.disk
	d.mu.Lock()
	defer d.mu.Unlock()
	var failure error
	switch {
	case d.fault == "full" && f.grows(at+int64(len(b))):
		return 0, syscall.ENOSPC
	case d.fault == "writes" || d.fault == "flaky" && d.rng.IntN(10) == 0:
		b, failure = b[:len(b)/2], syscall.EIO
	}
	if d.unsynced[f.name] == nil {
		d.unsynced[f.name] = map[int64]sector{}
	}
	for offset := at / sectorSize * sectorSize; offset < at+int64(len(b)); offset += sectorSize {
		s, known := d.unsynced[f.name][offset]
		if !known {
			s.old = make([]byte, sectorSize)
			if _, err := f.File.ReadAt(s.old, offset); err != nil && !errors.Is(err, io.EOF) {
				return 0, err
			}
		}
		d.unsynced[f.name][offset] = sector{old: s.old}
	}
	n, err := f.File.WriteAt(b, at)
	return n, errors.Join(err, failure)
}

// grows reports whether a write that ends there needs more room than the file has.
func (f *diskFile) grows(end int64) bool {
	n, _ := f.File.ReadAt(make([]byte, 1), end-1)
	return n == 0
}

// Sync takes no time: a log holds a mutex meanwhile, which would stop the clock (see inBubble).
func (f *diskFile) Sync() error {
	d := f.disk
	if trap := d.trap.Swap(nil); trap != nil {
		(*trap)()
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	unsynced := d.unsynced[f.name]
	if d.fault == "syncs" || d.fault == "flaky" && d.rng.IntN(10) == 0 {
		for offset, s := range unsynced {
			unsynced[offset] = sector{s.old, true}
		}
		return syscall.EIO
	}
	maps.DeleteFunc(unsynced, func(_ int64, s sector) bool { return !s.failed })
	return nil
}
