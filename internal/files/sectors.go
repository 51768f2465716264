package files

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/syserr"
)

// Disks, btrfs and ZFS report damage as an I/O error. So does a disk that is away for a while, and that must cost no message. A sector
// therefore counts as bad only if it fails again and again while the disk, not its cache, delivers other parts of the same file.

const (
	// SectorSize is the unit in which reads fail: a page of the operating system's cache.
	SectorSize = 4096

	// SectorPatience is how long a sector has to fail before it counts as bad.
	SectorPatience = 10 * time.Second

	// minFailures is how often a sector must fail before it counts as bad.
	minFailures = 3

	// maxSuspects limits the failing sectors of one file. More are no bad spot, but a part of the
	// storage that is away.
	maxSuspects = 256
)

// ErrBadSector means that a part of a file can no longer be read. It is also ErrDamaged.
var ErrBadSector = fmt.Errorf("%w: the disk cannot read a sector", ErrDamaged)

var errSuspect = errors.New("a sector may be bad")

// IOError reports whether an error is one with which a disk reports a bad sector, among other troubles.
func IOError(err error) bool { return syserr.IO(err) }

// Suspects remembers the sectors whose last read has failed, and missing files. The zero value is ready.
type Suspects struct {
	mu sync.Mutex

	// files holds the failing sectors, by path and offset.
	files map[string]map[int64]suspicion

	// missing is nil until Open misses a file.
	missing *missingFiles
}

type suspicion struct {
	since    time.Time
	failures int
}

// add records a failed read of a sector. It returns whether the sector now counts as bad, and how many sectors of its
// file are failing.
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
	return one.failures >= minFailures && time.Since(one.since) >= SectorPatience, len(s.files[path])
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

// SuspectPolicy says what a SectorReader does about a sector that fails and does not count as bad yet.
type SuspectPolicy int

const (
	FailOnSuspect SuspectPolicy = iota // it returns the error, and the caller tries again later
	WaitOnSuspect                      // it tries again until it knows, for about SectorPatience
	SkipOnSuspect                      // it takes the sector for bad, because the caller gives nothing up for good
)

// SectorReader reads a file, and tells bad sectors from errors that may pass. One goroutine uses it.
type SectorReader struct {
	Disk Volume
	Path string
	File io.ReaderAt

	// Root is a directory with other files on the same disk. For a file of only one sector, they show
	// whether the disk works at all.
	Root string

	Suspects *Suspects

	// OnSuspect says what to do about a sector that fails but does not count as bad yet.
	OnSuspect SuspectPolicy

	// Bad holds the offsets of the bad sectors that the last read has met, in order.
	Bad []int64
}

// ReadAt implements io.ReaderAt. With ErrBadSector it has read all that it can, and zeros in the place of the bad sectors.
func (r *SectorReader) ReadAt(b []byte, offset int64) (int, error) {
	n, err := r.readOnce(b, offset)
	if r.OnSuspect != WaitOnSuspect || !errors.Is(err, errSuspect) {
		return n, err
	}
	r.findSuspects(offset + int64(len(b)))
	for errors.Is(err, errSuspect) {
		time.Sleep(SectorPatience / 20)
		n, err = r.readOnce(b, offset)
	}
	return n, err
}

// findSuspects reads the rest of the file to start the clock for each failing sector, so that one wait serves them all.
func (r *SectorReader) findSuspects(offset int64) {
	for b := make([]byte, 256<<10); ; offset += int64(len(b)) {
		if _, err := r.readOnce(b, offset); err != nil && !errors.Is(err, errSuspect) {
			return
		}
	}
}

// readOnce is ReadAt without waiting. After an I/O error it reads sector by sector. It returns ErrBadSector if all
// failing sectors count as bad, errSuspect if some do not yet, and the original error if the whole disk seems to fail.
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
	if r.OnSuspect != SkipOnSuspect && !r.diskWorks(file.Size) {
		r.Suspects.forget(r.Path, 0, file.Size)
		return n, failure
	}
	if offset+int64(n) >= file.Size {
		return n, io.EOF
	}
	wanted := len(b)
	b = b[:min(int64(wanted), file.Size-offset)]
	bad, certain, err := r.readSectors(b[n:], offset+int64(n))
	switch {
	case err != nil, len(bad) == 0 && r.OnSuspect != WaitOnSuspect: // only a reader that waits does its own retries
		return n, failure
	case len(bad) == 0 && len(b) < wanted:
		return len(b), io.EOF
	case len(bad) == 0: // the failure has passed
		return len(b), nil
	case !certain && r.OnSuspect != SkipOnSuspect:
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
			if suspects > maxSuspects && r.OnSuspect != SkipOnSuspect {
				return nil, false, err
			}
			clear(part)
			failed, certain = append(failed, sector), certain && bad
		}
		b, offset = b[len(part):], offset+int64(len(part))
	}
	return failed, certain, nil
}

// diskWorks tells a bad sector from a failing disk: it reports whether other data of the file can be read. If the
// failing sector is the file's only data, another file below Root serves as the proof.
func (r *SectorReader) diskWorks(size int64) bool {
	gotData, failures := r.Disk.sample(r.Path, size)
	return gotData || (failures == 1 && r.Disk.canReadAny(r.Root))
}

// sample reads sectors of a file at growing distances, bypassing the cache, until one has data. Zeros prove nothing,
// because reserved space reads as zeros without the disk. It also returns how many reads have failed.
func (v Volume) sample(path string, size int64) (gotData bool, failures int) {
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

// canReadAny reports whether the disk can read data of one of the first files below a directory.
func (v Volume) canReadAny(dir string) bool {
	const maxTries = 8
	all, _ := v.List(dir) // a disk that cannot list has none
	return slices.ContainsFunc(all[:min(len(all), maxTries)], func(e Entry) bool {
		if e.IsDir {
			return v.canReadAny(filepath.Join(dir, e.Name))
		}
		gotData, _ := v.sample(filepath.Join(dir, e.Name), e.Size)
		return gotData
	})
}

// Uncache makes the next reads of a file come from the disk, where the operating system allows that.
func (v Volume) Uncache(path string) error {
	return v.withFile(path, os.O_RDONLY, func(f Handle) error {
		if real, ok := osHandle(f); ok {
			return uncache(real.File)
		}
		return nil
	})
}

// ReadFile returns the content of the reader's file. With ErrBadSector it also does, with zeros for the bad sectors.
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
	return content, r.Disk.withFile(r.Path, os.O_RDONLY, func(f Handle) error {
		r.File = f
		_, err := r.ReadAt(content, 0)
		return err
	})
}

// ReadAround is like ReadFile, but retries a failing sector for SectorPatience. If the sector stays bad, it returns
// ErrBadSector and the content with zeros in that sector.
func (v Volume) ReadAround(path string) ([]byte, error) {
	r := SectorReader{Disk: v, Path: path, Root: filepath.Dir(path), Suspects: new(Suspects), OnSuspect: WaitOnSuspect}
	return r.ReadFile()
}

// StreamAround is ReadAround for a file that may not fit into memory. read gets zeros for the bad
// sectors, and ErrBadSector is returned afterwards.
func (v Volume) StreamAround(path string, read func(io.Reader) error) error {
	return v.withFile(path, os.O_RDONLY, func(f Handle) error {
		in := &sectorStream{
			from: SectorReader{Disk: v, Path: path, File: f, Root: filepath.Dir(path), Suspects: new(Suspects), OnSuspect: WaitOnSuspect},
		}
		err := read(bufio.NewReaderSize(in, 16*SectorSize))
		return cmp.Or(err, in.damage)
	})
}

// sectorStream reads a file from its start, and goes on after bad sectors.
type sectorStream struct {
	from   SectorReader
	offset int64
	damage error // the first ErrBadSector, or nil
}

// Read implements io.Reader.
func (s *sectorStream) Read(b []byte) (int, error) {
	n, err := s.from.ReadAt(b, s.offset)
	s.offset += int64(n)
	if errors.Is(err, ErrBadSector) {
		s.damage, err = cmp.Or(s.damage, err), nil
	}
	return n, err
}
