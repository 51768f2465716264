package files

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"syscall"
	"time"
)

// Disks, btrfs and ZFS report damage as an I/O error. So does a disk that is away for a while, and that must cost no message. A sector
// therefore counts as bad only if it fails again and again while the disk, not its cache, delivers other parts of the same file.

const (
	// SectorSize is the unit in which reads fail: a page of the operating system's cache.
	SectorSize = 4096

	// SectorPatience is how long a sector has to fail before it counts as bad.
	SectorPatience = 10 * time.Second

	leastFailures = 3   // of a bad sector
	mostSuspects  = 256 // in one file. More are no bad spot, but a part of the storage that is away
)

// ErrBadSector means that a part of a file can no longer be read. It is also ErrDamaged.
var ErrBadSector = fmt.Errorf("%w: the disk cannot read a sector", ErrDamaged)

var errSuspect = errors.New("a sector may be bad")

// IOError reports whether an error is one with which a disk reports a bad sector, among other troubles.
func IOError(err error) bool {
	const windowsCRC = syscall.Errno(23)
	return errors.Is(err, syscall.EIO) || runtime.GOOS == "windows" && errors.Is(err, windowsCRC)
}

// Suspects remembers the sectors whose last read has failed. The zero value is ready.
type Suspects struct {
	mu    sync.Mutex
	files map[string]map[int64]suspicion // by path and offset
}

type suspicion struct {
	since    time.Time
	failures int
}

// add notes a failed read of a sector. It reports whether that is bad, and how many suspects its file has.
func (s *Suspects) add(path string, sector int64) (bad bool, suspects int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.files == nil {
		s.files = map[string]map[int64]suspicion{}
	}
	if s.files[path] == nil {
		s.files[path] = map[int64]suspicion{}
	}
	one, known := s.files[path][sector]
	if !known {
		one.since = time.Now()
	}
	one.failures++
	s.files[path][sector] = one
	return one.failures >= leastFailures && time.Since(one.since) >= SectorPatience, len(s.files[path])
}

// forget forgets the failures of the sectors that touch a range.
func (s *Suspects) forget(path string, from, to int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.files[path], func(sector int64, _ suspicion) bool { return from < sector+SectorSize && sector < to })
	if len(s.files[path]) == 0 {
		delete(s.files, path)
	}
}

// Doubt says what a SectorReader does about a sector that fails and does not count as bad yet.
type Doubt int

const (
	FailInDoubt Doubt = iota // it returns the error, and the caller tries again later
	WaitInDoubt              // it tries again until it knows, for about SectorPatience
	SkipInDoubt              // it takes the sector for bad, because the caller gives nothing up for good
)

// SectorReader reads a file, and tells bad sectors from errors that may pass. One goroutine uses it.
type SectorReader struct {
	Disk     Volume
	Path     string
	File     io.ReaderAt
	Root     string // a directory with other files on that disk, for a file that has only one sector
	Suspects *Suspects
	Doubt    Doubt

	// Bad holds the offsets of the bad sectors that the last read has met, in order.
	Bad []int64
}

// ReadAt implements io.ReaderAt. With ErrBadSector it has read all that it can, and zeros in the place of the bad sectors.
func (r *SectorReader) ReadAt(b []byte, offset int64) (int, error) {
	n, err := r.readOnce(b, offset)
	if r.Doubt != WaitInDoubt || !errors.Is(err, errSuspect) {
		return n, err
	}
	r.findSuspects(offset + int64(len(b)))
	for errors.Is(err, errSuspect) {
		time.Sleep(SectorPatience / 20)
		n, err = r.readOnce(b, offset)
	}
	return n, err
}

// findSuspects reads the rest of the file, so that one wait serves for all its bad sectors.
func (r *SectorReader) findSuspects(offset int64) {
	for b := make([]byte, 256<<10); ; offset += int64(len(b)) {
		if _, err := r.readOnce(b, offset); err != nil && !errors.Is(err, errSuspect) {
			return
		}
	}
}

func (r *SectorReader) readOnce(b []byte, offset int64) (int, error) {
	r.Bad = nil
	n, failure := r.File.ReadAt(b, offset)
	if n > 0 {
		r.Suspects.forget(r.Path, offset, offset+int64(n))
	}
	if !IOError(failure) {
		return n, failure
	}
	file, err := r.Disk.Stat(r.Path)
	if err != nil {
		return n, failure
	}
	if r.Doubt != SkipInDoubt && !r.diskWorks(file.Size) {
		r.Suspects.forget(r.Path, 0, file.Size)
		return n, failure
	}
	if offset+int64(n) >= file.Size {
		return n, io.EOF
	}
	b = b[:min(int64(len(b)), file.Size-offset)]
	bad, certain, err := r.readSectors(b[n:], offset+int64(n))
	switch {
	case err != nil || len(bad) == 0:
		return n, failure
	case !certain && r.Doubt != SkipInDoubt:
		return n, fmt.Errorf("%w: %w", errSuspect, failure)
	}
	r.Bad = bad
	return len(b), fmt.Errorf("%w at %d", ErrBadSector, bad[0])
}

// readSectors fills b sector by sector. It returns those that fail, and whether all of them count as bad.
func (r *SectorReader) readSectors(b []byte, offset int64) (failed []int64, certain bool, err error) {
	certain = true
	for len(b) > 0 {
		sector := offset - offset%SectorSize
		part := b[:min(int64(len(b)), sector+SectorSize-offset)]
		switch n, err := r.File.ReadAt(part, offset); {
		case n == len(part):
			r.Suspects.forget(r.Path, sector, sector+SectorSize)
		case !IOError(err):
			return nil, false, err
		default:
			bad, suspects := r.Suspects.add(r.Path, sector)
			if suspects > mostSuspects && r.Doubt != SkipInDoubt {
				return nil, false, err
			}
			clear(part)
			failed, certain = append(failed, sector), certain && bad
		}
		b, offset = b[len(part):], offset+int64(len(part))
	}
	return failed, certain, nil
}

// diskWorks reports whether the disk delivers some part of the file, or another file if this one has no other part with data.
func (r *SectorReader) diskWorks(size int64) bool {
	delivered, failures := r.Disk.sample(r.Path, size)
	return delivered || failures == 1 && r.Disk.deliversAny(r.Root)
}

// sample reads sectors of a file past the cache, at growing distances, until one has data: reserved space reads as zeros without a disk.
// It reports whether one had, and how many have failed.
func (v Volume) sample(path string, size int64) (delivered bool, failures int) {
	if size == 0 || v.Uncache(path) != nil {
		return false, 0
	}
	f, err := v.Open(path, os.O_RDONLY)
	if err != nil {
		return false, 0
	}
	defer f.Close()
	b := make([]byte, SectorSize)
	for offset := int64(0); offset < size; offset = max(2*offset, SectorSize) {
		n, _ := f.ReadAt(b, offset)
		if slices.ContainsFunc(b[:n], func(c byte) bool { return c != 0 }) {
			return true, failures
		}
		if n == 0 {
			failures++
		}
	}
	return false, failures
}

// deliversAny reports whether the disk delivers one of the first files below a directory.
func (v Volume) deliversAny(dir string) bool {
	const mostTries = 8
	all, _ := v.List(dir) // a disk that cannot list has none
	return slices.ContainsFunc(all[:min(len(all), mostTries)], func(e Entry) bool {
		if e.IsDir {
			return v.deliversAny(filepath.Join(dir, e.Name))
		}
		delivered, _ := v.sample(filepath.Join(dir, e.Name), e.Size)
		return delivered
	})
}

// Uncache makes the next reads of a file come from the disk, where the operating system allows that.
func (v Volume) Uncache(path string) error {
	return v.with(path, os.O_RDONLY, func(f Handle) error {
		if real, ok := f.(handle); ok {
			return uncache(real.File)
		}
		return nil
	})
}

// ReadFile opens the reader's file and returns its content, which has zeros after ErrBadSector.
func (r *SectorReader) ReadFile() (content []byte, err error) {
	content, err = r.Disk.ReadFile(r.Path)
	if err == nil {
		r.Suspects.forget(r.Path, 0, int64(len(content)))
	}
	if !IOError(err) {
		return content, err
	}
	file, err := r.Disk.Stat(r.Path)
	if err != nil {
		return nil, err
	}
	content = make([]byte, file.Size)
	return content, r.Disk.with(r.Path, os.O_RDONLY, func(f Handle) error {
		r.File = f
		_, err := r.ReadAt(content, 0)
		return err
	})
}

// ReadAround is ReadFile for a start. It waits to tell a bad sector from an error that passes, and returns ErrBadSector with the rest.
func (v Volume) ReadAround(path string) ([]byte, error) {
	r := SectorReader{Disk: v, Path: path, Root: filepath.Dir(path), Suspects: new(Suspects), Doubt: WaitInDoubt}
	return r.ReadFile()
}
