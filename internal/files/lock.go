package files

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/gofrs/flock"
)

// ErrLocked is returned for a file whose lock somebody else has.
var ErrLocked = errors.New("another process has the lock")

// Lock is the lock of a file of the operating system. It ends with its process. Network volumes
// pass it on to their server, so it also holds against other machines.
type Lock struct{ file *flock.Flock }

// TryLock tries once to lock a file, which it opens with flags. The lock is exclusive with
// os.O_RDWR, and shared with os.O_RDONLY. It returns ErrLocked if somebody else has the lock, and
// another error if the volume has no locks. A crash may leave PATH.<digits>.tmp behind.
func TryLock(path string, flags int) (*Lock, error) { return tryLockBy(lockFile, path, flags) }

// tryLockBy is TryLock with a replacement for lockFile.
func tryLockBy(lock func(path string, flags int) (*Lock, error), path string, flags int) (*Lock, error) {
	l, err := lock(path, flags)
	if !isDenied(err) {
		return l, err
	}
	// SMB denies a lock that is taken, and some other file systems deny every lock. A new file tells
	// them apart. Without one the lock counts as taken, because that guess loses no data.
	fresh, createErr := os.CreateTemp(filepath.Dir(path), filepath.Base(path)+".*.tmp")
	if createErr != nil {
		return nil, ErrLocked
	}
	fresh.Close()
	defer func() { _ = os.Remove(fresh.Name()) }()
	l, freshErr := lock(fresh.Name(), os.O_RDWR)
	if isDenied(freshErr) {
		return nil, err
	}
	if freshErr == nil {
		_ = l.Unlock() // its file is removed
	}
	return nil, ErrLocked
}

// isDenied reports whether a file could be opened, and the permission to lock it was denied.
func isDenied(err error) bool {
	_, ofOpen := errors.AsType[*fs.PathError](err)
	return !ofOpen && errors.Is(err, fs.ErrPermission)
}

func lockFile(path string, flags int) (*Lock, error) {
	file := flock.New(path, flock.SetFlag(flags))
	try := file.TryRLock
	if flags&os.O_RDWR != 0 {
		try = file.TryLock
	}
	switch granted, err := try(); {
	case err != nil:
		return nil, err
	case !granted:
		return nil, ErrLocked
	}
	return &Lock{file}, nil
}

// Unlock releases the lock and closes its file. After an error both may remain.
func (l *Lock) Unlock() error { return l.file.Unlock() }

// isAtItsPath reports whether the locked file has been neither removed nor replaced.
func (l *Lock) isAtItsPath() bool {
	opened, err := l.file.Stat()
	if err != nil {
		return false
	}
	present, err := os.Stat(l.file.Path())
	return err == nil && os.SameFile(opened, present)
}
