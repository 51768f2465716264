package files

import (
	"path/filepath"
	"sync"
)

// Nodes use nothing in this file. It stays for programs that were written against it.

// Disk is a simulated disk under a directory. The files are real ones, because libraries open some of them; a Disk sees what is written
// and synced, and can delay it, fail it, or take it back at a power cut.
type Disk interface {
	// Through returns a file whose writes and syncs pass through the disk on their way to f.
	Through(path string, f File) File
	// Space returns the free and total bytes that the disk pretends to have.
	Space() (free, total int64)
	// Scale returns the size that stands for n bytes, so that a few messages fill a file.
	Scale(n int) int
}

// mounts maps each directory to its Disk.
var mounts sync.Map

// Mount puts a simulated disk under dir, which is a clean path, until unmount is called.
//
// Deprecated: it affects only Mounted, Through and Scale. Pass a System instead.
func Mount(dir string, d Disk) (unmount func()) {
	mounts.Store(dir, d)
	return func() { mounts.Delete(dir) }
}

// Mounted returns the simulated disk under a path, or nil if the disk is real.
func Mounted(path string) Disk {
	for child := ""; path != child; path, child = filepath.Dir(path), path { // up to the root, which is its own parent
		if d, ok := mounts.Load(path); ok {
			return d.(Disk)
		}
	}
	return nil
}

// Through returns the file to use for f, which was opened at path. On a real disk that is f.
func Through(path string, f File) File {
	if d := Mounted(path); d != nil {
		return d.Through(path, f)
	}
	return f
}

// Scale returns the size to use for a limit of n bytes on the files under path. On a real disk that is n.
func Scale(path string, n int) int {
	if d := Mounted(path); d != nil {
		return d.Scale(n)
	}
	return n
}

// Append is Volume.Append for a file of the operating system.
func Append(path string, content []byte) error { return On(nil).Append(path, content) }

// Sync is Volume.Sync for a file of the operating system.
func Sync(path string) error { return On(nil).Sync(path) }

// Doubt is a SuspectPolicy.
//
// Deprecated: Use SuspectPolicy.
type Doubt = SuspectPolicy

// The former names of the values of SuspectPolicy.
//
// Deprecated: Use FailOnSuspect, WaitOnSuspect and SkipOnSuspect.
const (
	FailInDoubt = FailOnSuspect
	WaitInDoubt = WaitOnSuspect
	SkipInDoubt = SkipOnSuspect
)
