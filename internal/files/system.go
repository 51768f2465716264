package files

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
)

// System is the file system under a node. Tests put one in its place that can fail and lose power.
type System interface {
	// Open opens a file with os.O_RDONLY or os.O_RDWR, and perhaps os.O_CREATE, os.O_EXCL and os.O_TRUNC.
	Open(path string, flags int) (Handle, error)
	// List returns the content of a directory. One that does not exist is empty.
	List(dir string) ([]Entry, error)
	// MakeDir creates a directory and its parents, so that they survive a power cut.
	MakeDir(dir string) error
	// SyncDir makes new, renamed and removed files of a directory survive a power cut.
	SyncDir(dir string) error
	Rename(from, to string) error
	// Remove removes a file or an empty directory.
	Remove(path string) error
}

// Simulated is a System that has another size than the disk under it.
type Simulated interface {
	System
	// Space returns its free and total bytes.
	Space() (free, total int64)
	// Scale returns the size that stands for n bytes, so that a few messages fill a file.
	Scale(n int) int
}

// File is a file that is open for reading and writing.
type File interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
	Sync() error
}

// Handle is an open file of a System.
type Handle interface {
	File
	// Reserve gives the file the space for a range, so that syncs there need not change its size.
	Reserve(offset, length int64) error
	Truncate(size int64) error
}

// Entry is a file or a directory in a directory.
type Entry struct {
	Name  string
	Size  int64
	IsDir bool
}

// OS is the System of the operating system.
type OS struct{}

// Open implements System.
func (OS) Open(path string, flags int) (Handle, error) { return open(path, flags, setModeAndOwner) }

// NodeOS is OS for a running node, which may write files that it does not own, as on an SMB share or
// with Kubernetes' fsGroup. Volume.Replace succeeds there even if a file cannot keep its mode or
// owner. Commands use OS, because a file that became theirs would lock the node out.
type NodeOS struct{ OS }

// Open implements System.
func (NodeOS) Open(path string, flags int) (Handle, error) { return open(path, flags, tryModeAndOwner) }

func open(path string, flags int, inherit func(*os.File, string) error) (Handle, error) {
	f, err := os.OpenFile(path, flags, 0o600)
	if err != nil {
		return nil, err
	}
	return handle{f, inherit}, nil
}

type handle struct {
	*os.File

	// inherit gives a new file the mode and owner of the one at path, which it will replace.
	inherit func(f *os.File, path string) error
}

func (h handle) Reserve(offset, length int64) error { return reserve(h.File, offset, length) }

// List implements System.
func (OS) List(dir string) (all []Entry, err error) {
	found, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, one := range found {
		info, err := os.Stat(filepath.Join(dir, one.Name())) // on Windows a directory's own list has old sizes
		if err == nil {
			all = append(all, Entry{one.Name(), info.Size(), info.IsDir()})
		} else if one.Type() == fs.ModeSymlink { // the link's target is gone or forbidden
			all = append(all, Entry{Name: one.Name()})
		} else if !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
	return all, err
}

// MakeDir implements System.
func (s OS) MakeDir(dir string) error {
	parent := filepath.Dir(dir)
	if _, err := os.Stat(parent); errors.Is(err, fs.ErrNotExist) && parent != dir {
		if err := s.MakeDir(parent); err != nil {
			return err
		}
	}
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return SyncDir(parent)
}

// SyncDir implements System.
func (OS) SyncDir(dir string) error { return SyncDir(dir) }

// Rename implements System.
func (OS) Rename(from, to string) error { return os.Rename(from, to) }

// Remove implements System.
func (OS) Remove(path string) error { return os.Remove(path) }
