package files

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// uncache drops a file from the page cache. It syncs first, because pages that have yet to be written would stay.
func uncache(f *os.File) error {
	return errors.Join(f.Sync(), unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED))
}
