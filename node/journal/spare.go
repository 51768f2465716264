package journal

import (
	"errors"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

// Freeing space needs space: for finishes, snapshots, and the messages that are copied out of a file. The disk's reserve does not hold that
// against other programs, so a journal keeps it in a file. A write that finds the disk full takes a piece of that file, and no more, because
// whoever has filled the disk takes the rest at once.

const (
	spareName = "spare"

	// spareShare reserves fileBytes/spareShare for the records of FINs, without which nothing can be
	// freed.
	spareShare = 64

	// sparePiece is given up beyond the size of a write, for the file system's own blocks. With less
	// the write may fail again, and more is lost to whoever fills the disk.
	sparePiece = 16 << 10
)

// spare is the file system of a journal, which falls back on the spare file.
type spare struct {
	files.System

	// path is the path of the spare file.
	path string

	// piece is how many bytes the spare file gives up beyond the size of a write that found the disk
	// full. It is sparePiece, scaled for a simulated disk.
	piece int64

	// used is set from when a write takes space from the file until that is refilled. Publishes are
	// refused meanwhile.
	used atomic.Bool

	// wake wakes the maintainer, which frees space and refills the file.
	wake chan struct{}

	// mu guards size and the file.
	mu sync.Mutex

	// size is how many bytes the file reserves now.
	size int64
}

func openSpare(disk files.Volume, dir string, wake chan struct{}) *spare {
	s := &spare{System: disk.System, path: filepath.Join(dir, spareName), piece: int64(disk.Scale(sparePiece)), wake: wake}
	found, _ := disk.Stat(s.path) // it is made again if it is missing
	s.size = found.Size
	return s
}

// err returns ErrFull while publishes have to wait until the file is refilled.
func (s *spare) err() error {
	if s.used.Load() {
		return ErrFull
	}
	return nil
}

func (s *spare) bytes() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.size
}

// keep resizes the spare file to between size and a quarter more, adding at most growth bytes. The margin saves a
// resize for each small change of size.
func (s *spare) keep(size, growth int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var err error
	switch {
	case s.size > size+size/4:
		err = s.resize(size)
	case s.size < size && growth > 0:
		err = s.resize(min(size+size/8, s.size+growth))
	}
	cannotReserve := err != nil && !files.NoSpace(err) // as on a file system without preallocation
	if s.size >= size || cannotReserve {
		s.used.Store(false) // publishes are accepted again
	}
}

// resize truncates or extends the spare file. s.mu is held.
func (s *spare) resize(size int64) error {
	f, err := s.System.Open(s.path, os.O_RDWR|os.O_CREATE)
	if err != nil {
		return err
	}
	if size < s.size {
		err = f.Truncate(size)
	} else {
		err = f.Reserve(0, size) // from the start, because a copy of the directory may have holes
	}
	if err == nil {
		s.size = size
	} else {
		_ = f.Truncate(s.size) // it may have got a part
	}
	return errors.Join(err, f.Close())
}

// release shrinks the spare file to make room for a write on a full disk, and reports whether it could.
func (s *spare) release(bytes int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.size == 0 {
		return false
	}
	s.used.Store(true)
	sleep.Signal(s.wake)
	return s.resize(max(s.size-int64(bytes)-s.piece, 0)) == nil
}

// retry calls write. While that finds the disk full, it shrinks the spare file by a little more
// than bytes and calls write again, up to four times.
func (s *spare) retry(bytes int, write func() error) error {
	const tries = 4 // space that does not help, as under another user's quota, is not given up all at once
	err := write()
	for try := 0; try < tries && err != nil && files.NoSpace(err); try++ {
		if !s.release(bytes) {
			break
		}
		err = write()
	}
	return err
}

// IsShare passes on what the log must know about the disk.
func (s *spare) IsShare() bool { return files.On(s.System).IsShare() }

func (s *spare) MakeDir(dir string) error {
	return s.retry(0, func() error { return s.System.MakeDir(dir) })
}

func (s *spare) Rename(from, to string) error {
	return s.retry(0, func() error { return s.System.Rename(from, to) })
}

// Open opens a file whose creation and writes take space from the spare file when the disk is full.
func (s *spare) Open(path string, flags int) (f files.Handle, err error) {
	err = s.retry(0, func() error {
		f, err = s.System.Open(path, flags)
		return err
	})
	if err != nil || flags == os.O_RDONLY {
		return f, err
	}
	return sparedFile{f, s}, nil
}

// sparedFile is a file whose writes fall back on the spare file.
type sparedFile struct {
	files.Handle
	spare *spare
}

func (f sparedFile) WriteAt(b []byte, offset int64) (n int, err error) {
	err = f.spare.retry(len(b), func() error {
		n, err = f.Handle.WriteAt(b, offset)
		return err
	})
	return n, err
}

// recordBytes estimates what must be written before any space can be freed: the records of FINs, and new snapshots.
func (r *Replica) recordBytes() int64 {
	bytes := r.o.fileBytes / spareShare
	if all := r.files.Snapshots(); len(all) > 0 {
		bytes += 3 * min(all[0].Size, r.o.fileBytes/2) // capped, because a snapshot in format 1 or 2 includes messages
	}
	return bytes
}

// keepSpare sizes the spare file, which reserves enough space to compact one file on a full disk. needed is the size of
// all live messages; the emptiest of four files has at most a quarter of them. largestFile is the size of
// the largest file with messages.
func (r *Replica) keepSpare(needed, largestFile int64) {
	if r.o.Space != nil {
		toCompact, leftForOthers := min(needed/4, largestFile/2, r.o.fileBytes/2), r.o.fileBytes/spareShare/4
		size, maxGrowth := r.recordBytes()+toCompact, r.o.Space.Free()/2-leftForOthers
		r.spare.keep(size, maxGrowth)
	}
}
