package files

import (
	"os"
	"syscall"
)

// reserve gives a file the space for a range, so that syncs there need not change its size.
func reserve(f *os.File, offset, length int64) error {
	return syscall.Fallocate(int(f.Fd()), 0, offset, length)
}
