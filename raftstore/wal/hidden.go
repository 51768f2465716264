package wal

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/nsqmesh/nsqmesh/internal/files"
)

// The directory of an open store can be renamed, or hidden by a mount. Its files are not lost then,
// and new ones must not be created in its place.

// checkDir returns ErrUnreadable if the store's path no longer leads to its state file.
func (s *Store) checkDir() error {
	if s.o.ReadOnly { // it gives nothing up, and may have no such file
		return nil
	}
	state, err := s.o.Disk.Open(s.logPath(stateName), os.O_RDONLY)
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w: %s is missing", ErrUnreadable, s.logPath(stateName))
	}
	if err != nil {
		return err
	}
	return state.Close()
}

// unlessHidden replaces the error for a missing file if the whole directory is missing.
func (s *Store) unlessHidden(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return cmp.Or(s.checkDir(), err)
	}
	return err
}

// openStored opens a file with messages. It returns fs.ErrNotExist only if that is gone for good.
func (s *Store) openStored(name string) (files.Handle, error) {
	if s.o.ReadOnly {
		return s.o.Disk.Open(s.path(name), os.O_RDONLY)
	}
	file, err := s.o.Suspects.Open(s.o.Disk, s.path(name))
	return file, s.unlessHidden(err)
}

func (s *Store) makeDir(name string) error {
	if err := s.checkDir(); err != nil {
		return err
	}
	return s.o.Disk.MakeDir(s.path(name))
}
