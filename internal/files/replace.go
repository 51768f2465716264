// Package files is the one way from a node to its disk: a System, and a Volume on it for whole files. After a crash or a power cut, a
// replaced file has the old content or the new one. A StateFile adds a checksum, a format and a response to damage.
package files

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"

	"github.com/nsqmesh/nsqmesh/internal/syserr"
)

// Replace is Volume.Replace for a file of the operating system, such as one that a command writes.
func Replace(path string, content []byte) error { return On(nil).Replace(path, content) }

// setModeAndOwner gives a new file the mode and the owner of the file at path, which it will replace. If there is none
// and root runs the program, the file gets the directory's owner.
func setModeAndOwner(f *os.File, path string) error {
	if old, err := os.Stat(path); err == nil {
		return errors.Join(f.Chmod(old.Mode().Perm()), keepOwner(f, old))
	}
	giveToDirectoryOwner(f, path)
	return nil
}

// tryModeAndOwner is setModeAndOwner as far as this user may. It never fails.
func tryModeAndOwner(f *os.File, path string) error {
	if old, err := os.Stat(path); err == nil {
		keepWhatIsAllowed(f, old)
	} else {
		giveToDirectoryOwner(f, path)
	}
	return nil
}

func giveToDirectoryOwner(f *os.File, path string) {
	if dir, err := os.Stat(filepath.Dir(path)); err == nil && os.Geteuid() == 0 {
		_ = keepOwner(f, dir) // fails if root lacks the privilege to chown
	}
}

// NoSpace reports whether an error says that a disk, or a quota on it, is full.
func NoSpace(err error) bool { return syserr.NoSpace(err) }

// SyncDir makes renamed, new and removed files of a directory survive a power cut.
func SyncDir(path string) error {
	if runtime.GOOS == "windows" {
		return nil // Windows cannot sync a directory
	}
	d, err := os.Open(path)
	if err != nil {
		return err
	}
	defer d.Close()
	if err := d.Sync(); err != nil && !syserr.CannotSyncDir(err) {
		return fmt.Errorf("sync directory %s: %w", path, err)
	}
	return nil
}
