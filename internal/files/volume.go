package files

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
)

// Volume adds the operations on whole files to a System.
type Volume struct{ System }

// On returns the Volume of a System. A nil System stands for the real file system.
func On(s System) Volume {
	if s == nil {
		return Volume{OS{}}
	}
	return Volume{s}
}

// Scale returns the size to use for a file limit of n bytes: n on a real disk, and less on a simulated one.
func (v Volume) Scale(n int) int {
	if s, ok := v.System.(Simulated); ok {
		return s.Scale(n)
	}
	return n
}

// IsShare reports whether other machines may have used the volume. A write that one of them began
// before it was cut off can still land, so nothing may be added to a file that it had open.
func (v Volume) IsShare() bool {
	s, ok := v.System.(interface{ IsShare() bool })
	return ok && s.IsShare()
}

// Stat describes a file or a directory. A System may have that method itself, if it is quicker than a listing.
func (v Volume) Stat(path string) (Entry, error) {
	if s, ok := v.System.(statter); ok {
		return s.Stat(path)
	}
	all, err := v.List(filepath.Dir(path))
	for _, e := range all {
		if e.Name == filepath.Base(path) {
			return e, nil
		}
	}
	return Entry{}, &fs.PathError{Op: "stat", Path: path, Err: cmp.Or(err, fs.ErrNotExist)}
}

// Stat describes a file or a directory.
func (OS) Stat(path string) (Entry, error) {
	info, err := os.Stat(path)
	if err != nil {
		return Entry{}, err
	}
	return Entry{info.Name(), info.Size(), info.IsDir()}, nil
}

func (v Volume) withFile(path string, flags int, use func(Handle) error) error {
	f, err := v.Open(path, flags)
	if err != nil {
		return err
	}
	return errors.Join(use(f), f.Close())
}

// osHandle returns the operating system's file behind f, if it has one.
func osHandle(f Handle) (handle, bool) {
	if wrapper, ok := f.(interface{ Unwrap() Handle }); ok {
		return osHandle(wrapper.Unwrap())
	}
	h, ok := f.(handle)
	return h, ok
}

// ReadFile returns the content of a file.
func (v Volume) ReadFile(path string) (content []byte, err error) {
	err = v.withFile(path, os.O_RDONLY, func(f Handle) error {
		content, err = io.ReadAll(io.NewSectionReader(f, 0, math.MaxInt64))
		return err
	})
	return content, err
}

// Replace writes a file in one step and returns when it is safe on disk. An existing file keeps its mode and owner (but see NodeOS);
// a new one has mode 0600 and, if root creates it, the directory's owner. A crash may leave PATH.<digits>.tmp behind.
func (v Volume) Replace(path string, content []byte) error {
	temporary := fmt.Sprintf("%s.%d.tmp", path, rand.Uint32())
	err := v.withFile(temporary, os.O_RDWR|os.O_CREATE|os.O_EXCL, func(f Handle) error {
		if real, ok := osHandle(f); ok {
			if err := real.inherit(real.File, path); err != nil {
				return err
			}
		}
		if _, err := f.WriteAt(content, 0); err != nil {
			return err
		}
		return f.Sync()
	})
	if err == nil {
		err = v.Rename(temporary, path)
	}
	if err != nil {
		_ = v.Remove(temporary)
		return err
	}
	return v.SyncDir(filepath.Dir(path))
}

// Overwrite writes a file in place, or creates it. It does not wait for the disk, and a crash may leave any mix of both contents.
func (v Volume) Overwrite(path string, content []byte) error {
	return v.withFile(path, os.O_RDWR|os.O_CREATE, func(f Handle) error {
		_, err := f.WriteAt(content, 0)
		return errors.Join(err, f.Truncate(int64(len(content))))
	})
}

// Append adds to the end of a file that has one writer, and creates it if it is missing. It does not wait for the disk.
func (v Volume) Append(path string, content []byte) error {
	return v.withFile(path, os.O_RDWR|os.O_CREATE, func(f Handle) error {
		e, err := v.Stat(path)
		if err == nil {
			_, err = f.WriteAt(content, e.Size)
		}
		return err
	})
}

// Sync makes what was written to a file survive a power cut.
func (v Volume) Sync(path string) error { return v.withFile(path, os.O_RDWR, Handle.Sync) }

// Rewrite writes a range of a file again as it reads now, which needs no new space.
// After a failed sync Linux takes the pages for clean, so another sync alone would succeed without writing them.
func Rewrite(f Handle, from, to int64) error {
	for b := make([]byte, min(to-from, 1<<20)); from < to; from += int64(len(b)) {
		n, err := f.ReadAt(b[:min(to-from, int64(len(b)))], from)
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		if _, err := f.WriteAt(b[:n], from); err != nil {
			return err
		}
	}
	return nil
}

// Truncate sets the size of a file.
func (v Volume) Truncate(path string, size int64) error {
	return v.withFile(path, os.O_RDWR, func(f Handle) error { return f.Truncate(size) })
}

// RemoveAll removes a file, or a directory with its content, if it exists. It does not follow links.
func (v Volume) RemoveAll(path string) error {
	err := v.Remove(path)
	if err == nil || (!errors.Is(err, fs.ErrExist) && !errors.Is(err, fs.ErrNotExist)) { // a directory with content is ErrExist
		return err
	}
	all, err := v.List(path)
	for _, e := range all {
		err = errors.Join(err, v.RemoveAll(filepath.Join(path, e.Name)))
	}
	if removeErr := v.Remove(path); !errors.Is(removeErr, fs.ErrNotExist) {
		return errors.Join(err, removeErr)
	}
	return err
}

// DirSize returns the size of all files below a directory, as far as they can be listed.
func (v Volume) DirSize(dir string) (bytes int64) {
	all, _ := v.List(dir)
	for _, e := range all {
		if e.IsDir {
			bytes += v.DirSize(filepath.Join(dir, e.Name))
		} else {
			bytes += e.Size
		}
	}
	return bytes
}

// A Volume finds these methods of its System by type assertion, and otherwise takes a slower way.
type (
	statter    interface{ Stat(string) (Entry, error) }
	nameLister interface {
		Names(string) ([]string, error)
	}
	usageReporter interface{ Usage(string) (Entry, error) }
)

var (
	_ statter       = OS{}
	_ nameLister    = OS{}
	_ usageReporter = OS{}
)
