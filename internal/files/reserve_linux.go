package files

import (
	"cmp"
	"errors"
	"os"
	"syscall"
)

// reserve gives a file the space for a range, so that syncs there need not change its size.
func reserve(f *os.File, offset, length int64) error {
	return syscall.Fallocate(int(f.Fd()), 0, offset, length)
}

// syncData makes the bytes and the size of a file durable. Its times may be lost, which saves a write.
func syncData(f *os.File) error {
	raw, err := f.SyscallConn()
	if err != nil {
		return err
	}
	closed := raw.Control(func(fd uintptr) {
		for err = syscall.EINTR; errors.Is(err, syscall.EINTR); {
			err = syscall.Fdatasync(int(fd))
		}
	})
	if err := cmp.Or(closed, err); err != nil {
		return &os.PathError{Op: "sync", Path: f.Name(), Err: err}
	}
	return nil
}
