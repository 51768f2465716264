// Package testdisk is a disk for tests that need real files, as go-diskqueue does, but cut no power. It
// skips the syncs, which would take most of their time, and fails on demand.
package testdisk

import (
	"errors"
	"os"
	"path/filepath"
	"sync/atomic"

	"github.com/nsqmesh/nsqmesh/internal/files"
)

// Op is a kind of operation on a file or directory.
type Op string

// The operations. Write includes truncating a file, and creating a directory.
const (
	Open   Op = "open"
	Read   Op = "read"
	Write  Op = "write"
	Sync   Op = "sync"
	List   Op = "list"
	Rename Op = "rename"
	Remove Op = "remove"
)

// Err is the error of the operations that Fail names.
var Err = errors.New("the test's disk has failed")

// Disk is a files.System. The zero value never fails.
type Disk struct {
	files.OS
	hook atomic.Pointer[func(Op, string) error]
}

// Before calls hook before each operation, with the last element of its path. An error fails the
// operation. It replaces the previous hook.
func (d *Disk) Before(hook func(op Op, name string) error) { d.hook.Store(&hook) }

// Fail makes one kind of operation fail for the names that match a pattern, until Mend.
func (d *Disk) Fail(failing Op, pattern string) {
	d.Before(func(op Op, name string) error {
		if matches, _ := filepath.Match(pattern, name); matches && op == failing {
			return Err
		}
		return nil
	})
}

// Mend undoes Before and Fail.
func (d *Disk) Mend() { d.hook.Store(nil) }

func (d *Disk) check(op Op, path string) error {
	if hook := d.hook.Load(); hook != nil {
		return (*hook)(op, filepath.Base(path))
	}
	return nil
}

// Open implements files.System.
func (d *Disk) Open(path string, flags int) (files.Handle, error) {
	if err := d.check(Open, path); err != nil {
		return nil, err
	}
	h, err := d.OS.Open(path, flags)
	if err != nil {
		return nil, err
	}
	return file{h, d, path}, nil
}

// List implements files.System.
func (d *Disk) List(dir string) ([]files.Entry, error) {
	if err := d.check(List, dir); err != nil {
		return nil, err
	}
	return d.OS.List(dir)
}

// Names returns the names in a directory.
func (d *Disk) Names(dir string) ([]string, error) {
	if err := d.check(List, dir); err != nil {
		return nil, err
	}
	return d.OS.Names(dir)
}

// MakeDir implements files.System.
func (d *Disk) MakeDir(dir string) error {
	if err := d.check(Write, dir); err != nil {
		return err
	}
	return os.MkdirAll(dir, 0o700)
}

// SyncDir implements files.System.
func (d *Disk) SyncDir(dir string) error {
	if _, err := os.Stat(dir); err != nil {
		return err
	}
	return d.check(Sync, dir)
}

// Rename implements files.System. The hook gets the new name.
func (d *Disk) Rename(from, to string) error {
	if err := d.check(Rename, to); err != nil {
		return err
	}
	return d.OS.Rename(from, to)
}

// Remove implements files.System.
func (d *Disk) Remove(path string) error {
	if err := d.check(Remove, path); err != nil {
		return err
	}
	return d.OS.Remove(path)
}

type file struct {
	files.Handle
	disk *Disk
	path string
}

// Unwrap lets a replaced file keep its mode and owner.
func (f file) Unwrap() files.Handle { return f.Handle }

func (f file) ReadAt(b []byte, offset int64) (int, error) {
	if err := f.disk.check(Read, f.path); err != nil {
		return 0, err
	}
	return f.Handle.ReadAt(b, offset)
}

func (f file) WriteAt(b []byte, offset int64) (int, error) {
	if err := f.disk.check(Write, f.path); err != nil {
		return 0, err
	}
	return f.Handle.WriteAt(b, offset)
}

func (f file) Truncate(size int64) error {
	if err := f.disk.check(Write, f.path); err != nil {
		return err
	}
	return f.Handle.Truncate(size)
}

func (f file) Sync() error { return f.disk.check(Sync, f.path) }
