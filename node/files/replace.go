// Package files writes small files. After a crash or a power cut, a replaced one has the old content or the new one.
//
// This package is a part of the program and may change.
package files

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"syscall"
)

// Replace writes a file in one step and returns when it is safe on disk. An existing file keeps its mode and owner; a new one has mode
// 0600 and, if root creates it, the directory's owner. A crash may leave PATH.<digits>.tmp behind.
func Replace(path string, content []byte) error {
	f, err := os.CreateTemp(filepath.Dir(path), filepath.Base(path)+".*.tmp") // has mode 0600
	if err != nil {
		return err
	}
	if old, statErr := os.Stat(path); statErr == nil {
		err = errors.Join(f.Chmod(old.Mode().Perm()), keepOwner(f, old))
	} else if dir, dirErr := os.Stat(filepath.Dir(path)); dirErr == nil && os.Geteuid() == 0 {
		_ = keepOwner(f, dir) // fails if root lacks the privilege to chown
	}
	file := Through(f.Name(), f)
	if err == nil {
		_, err = file.WriteAt(content, 0)
	}
	if err == nil {
		err = file.Sync()
	}
	if err = errors.Join(err, file.Close()); err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		_ = os.Remove(f.Name())
		return err
	}
	return SyncDir(filepath.Dir(path))
}

// Append adds to the end of a file, which it creates if it is missing. It does not wait for the disk.
func Append(path string, content []byte) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	return errors.Join(err, f.Close())
}

// Sync makes what was written to a file survive a power cut.
func Sync(path string) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// NoSpace reports whether an error says that a disk, or a quota on it, is full.
func NoSpace(err error) bool {
	const windowsDiskFull = syscall.Errno(112)
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) || runtime.GOOS == "windows" && errors.Is(err, windowsDiskFull)
}

// cannotSync reports whether an error says that a file system never syncs directories, as those that Windows shares with other systems.
func cannotSync(err error) bool {
	return errors.Is(err, errors.ErrUnsupported) || errors.Is(err, syscall.EINVAL) || errors.Is(err, syscall.EACCES)
}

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
	if err := d.Sync(); err != nil && !cannotSync(err) {
		return fmt.Errorf("sync directory %s: %w", path, err)
	}
	return nil
}
