package sim

import (
	"cmp"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/internal/invariants"
	"github.com/nsqmesh/nsqmesh/internal/seeded"
)

// A file that is created, renamed or removed is so for good only when its directory is synced. A power cut keeps the oldest of the other
// changes of each directory, and undoes the rest.

// nameChange is such a change. Its paths are below the disk's directory.
type nameChange struct {
	path     string
	from     string // of a rename
	replaced []byte // what had the path before; nil if nothing had
}

// changeName does something to a path, and remembers how to undo it. d.mu is held.
func (d *disk) changeName(path, from string, do func() error) error {
	if d.fault == "names" {
		invariants.Sometimes("fault: a file cannot be created, renamed or removed")
		return &os.PathError{Op: "change", Path: path, Err: syscall.EIO}
	}
	c := nameChange{path: strings.TrimPrefix(path, d.dir), from: strings.TrimPrefix(from, d.dir)}
	if content, err := os.ReadFile(path); err == nil { // it may be missing, or a directory
		c.replaced = content
	}
	clear(d.listed)
	err := do()
	if err == nil && !strings.Contains(path, ".diskqueue.") { // go-diskqueue changes those names too, unseen
		d.names[filepath.Dir(c.path)] = append(d.names[filepath.Dir(c.path)], c)
	}
	return err
}

// Open implements files.System.
func (d *disk) Open(path string, flags int) (files.Handle, error) {
	if err := d.errorOf("open", path); err != nil {
		return nil, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.forbidden != "" && strings.HasPrefix(path, d.dir+d.forbidden) {
		return nil, &os.PathError{Op: "open", Path: path, Err: syscall.EACCES}
	}
	var f files.Handle
	open := func() (err error) {
		f, err = d.OS.Open(path, flags)
		return err
	}
	if flags&os.O_TRUNC != 0 {
		clear(d.listed)
	}
	var err error
	if flags&os.O_CREATE != 0 && !exists(path) {
		err = d.changeName(path, "", open)
	} else {
		err = open()
	}
	if err != nil {
		return nil, err
	}
	return &diskFile{f, d.stateOf(path), d, path, filepath.Base(filepath.Dir(path)) == "log"}, nil
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// Rename implements files.System.
func (d *disk) Rename(from, to string) error {
	if err := d.errorOf("rename", to); err != nil {
		return err
	}
	d.springAtName(to)
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.changeName(to, from, func() error { return d.OS.Rename(from, to) })
}

// Remove implements files.System.
func (d *disk) Remove(path string) error {
	if err := d.errorOf("remove", path); err != nil {
		return err
	}
	d.springAtName(path)
	d.mu.Lock()
	defer d.mu.Unlock()
	if seeded.Sometimes(keepFiles, 1) {
		_ = os.Link(path, filepath.Join(d.dir, "journal", "kept-"+filepath.Base(path))) // it may be a directory
	}
	return d.changeName(path, "", func() error { return d.OS.Remove(path) })
}

// SyncDir implements files.System.
func (d *disk) SyncDir(dir string) error {
	if err := d.errorOf("sync", dir); err != nil {
		return err
	}
	d.springAtName(dir)
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.names, cmp.Or(strings.TrimPrefix(dir, d.dir), string(filepath.Separator)))
	return nil
}

func (d *disk) springAtName(path string) {
	if d.spring(atName, path) {
		invariants.Sometimes("fault: a crash at a change of a directory")
	}
}

// MakeDir implements files.System.
func (d *disk) MakeDir(dir string) error {
	if err := d.errorOf("mkdir", dir); err != nil {
		return err
	}
	d.mu.Lock()
	clear(d.listed)
	err := os.MkdirAll(dir, 0o700)
	d.mu.Unlock()
	return errors.Join(err, d.SyncDir(filepath.Dir(dir)))
}

// List implements files.System. Journals list their files several times a second, which took an eighth of a search, so it keeps its answers to
// them until anything changes.
func (d *disk) List(dir string) (all []files.Entry, err error) {
	if err := d.errorOf("list", dir); err != nil {
		return nil, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	all, known := d.listed[dir]
	if !known {
		all, err = d.OS.List(dir)
	}
	if err == nil && strings.HasPrefix(dir, filepath.Join(d.dir, "journal")) {
		d.listed[dir] = all
	}
	return slices.Clone(all), err
}

// passNames gives a copy of the disk the changes that are not synced or, after a power cut, undoes some of them there. d.mu is held.
func (d *disk) passNames(next *disk, powerCut bool) {
	for _, dir := range slices.Sorted(maps.Keys(d.names)) {
		changes := d.names[dir]
		if !powerCut {
			next.names[dir] = slices.Clone(changes)
			continue
		}
		for _, c := range slices.Backward(changes[d.rng.IntN(len(changes)+1):]) {
			invariants.Sometimes("fault: a power cut undoes a change of a directory")
			c.undo(next.dir)
		}
	}
}

// undo does nothing if the directory itself is gone by now.
func (c nameChange) undo(root string) {
	if c.from != "" {
		_ = os.Rename(root+c.path, root+c.from)
	} else {
		_ = os.Remove(root + c.path)
	}
	if c.replaced != nil && exists(filepath.Dir(root+c.path)) {
		must(os.WriteFile(root+c.path, c.replaced, 0o600))
	}
}
