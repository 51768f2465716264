package sim

import (
	"os"
	"strings"
	"sync"
	"syscall"

	"github.com/nsqmesh/nsqmesh/internal/files"
)

// extent says which operations fail together with the one that a diskError picks.
type extent string

const (
	// failsOnce spares all others.
	failsOnce extent = "once"

	// failsDisk fails all later operations of that disk.
	failsDisk extent = "disk"

	// failsFile forbids that file or directory on all nodes, as after a copy by the wrong user. Only
	// the first operation on each path counts.
	failsFile extent = "file"
)

// diskError fails the nth file operation of a disk. All disks of a mesh share it.
type diskError struct {
	extent extent

	// victim is the disk whose operations count, if their path contains only.
	victim *disk
	only   string

	// mu guards the fields below.
	mu sync.Mutex

	// skip counts the operations that are yet to pass. It is negative once no more count.
	skip int

	// seen holds the paths of the operations so far.
	seen map[string]bool

	// operation and path are those of the first failure, and empty before it.
	operation, path string
}

// check returns the error of an operation on a disk, or nil.
func (e *diskError) check(d *disk, operation, path string) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	name := strings.TrimPrefix(path, d.dir) + "/"
	isNth := false
	if counts := d == e.victim && strings.Contains(name, e.only); counts && (e.extent != failsFile || !e.seen[name]) {
		e.seen[name], isNth = true, e.skip == 0
		e.skip--
	}
	if isNth {
		e.operation, e.path = operation, name
	}
	switch {
	case e.operation == "":
	case e.extent == failsFile && strings.HasPrefix(name, e.path):
		return &os.PathError{Op: operation, Path: path, Err: syscall.EACCES}
	case isNth, e.extent == failsDisk && d == e.victim:
		return &os.PathError{Op: operation, Path: path, Err: syscall.EIO}
	}
	return nil
}

// stopCounting returns the operation that has failed. If it returns "", none will.
func (e *diskError) stopCounting() string {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.skip = -1
	return strings.Trim(e.operation+" "+e.path, " /")
}

// errorOf returns the error that a diskError gives an operation, or nil.
func (d *disk) errorOf(operation, path string) error {
	if e := d.erring.Load(); e != nil {
		return e.check(d, operation, path)
	}
	return nil
}

// Stat is that of files.OS, and can fail.
func (d *disk) Stat(path string) (files.Entry, error) {
	if err := d.errorOf("stat", path); err != nil {
		return files.Entry{}, err
	}
	return d.OS.Stat(path)
}

// Names is that of files.OS, and can fail.
func (d *disk) Names(dir string) ([]string, error) {
	if err := d.errorOf("list", dir); err != nil {
		return nil, err
	}
	return d.OS.Names(dir)
}
