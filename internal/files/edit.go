package files

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"time"
)

const (
	lockPatience = 30 * time.Second
	lockPause    = 10 * time.Millisecond
	maxLinks     = 40
)

// Edit calls edit while no other process edits a file of the operating system, which need not exist. edit gets the path behind all
// symbolic links, and is to read and Replace that.
func Edit(path string, edit func(target string) error) error {
	target, err := followLinks(path)
	if err != nil {
		return err
	}
	// The file itself cannot hold the lock, because it is replaced. Its directory may be locked by a node.
	lock := target + ".lock"
	for began := time.Now(); ; time.Sleep(lockPause) {
		unlock, err := lockForEdit(lock)
		switch {
		case err == nil:
			defer unlock()
			return edit(target)
		case !errors.Is(err, ErrLocked):
			return fmt.Errorf("lock %s: %w", path, err)
		case time.Since(began) > lockPatience:
			return fmt.Errorf("lock %s: another command is editing the file", path)
		}
	}
}

// lockForEdit takes a lock file that unlock removes, or returns ErrLocked. One that a killed process leaves behind is free.
func lockForEdit(path string) (unlock func(), err error) {
	l, err := TryLock(path, os.O_RDWR|os.O_CREATE|noFollow)
	if err != nil {
		return nil, err
	}
	if !l.isAtItsPath() { // its last holder has removed the file since the open
		_ = l.Unlock()
		return nil, ErrLocked
	}
	return func() { // a file that stays does no harm
		if runtime.GOOS == "windows" { // it removes no file that is open, here or in the next holder
			_ = l.Unlock()
			_ = os.Remove(path)
			return
		}
		_ = os.Remove(path)
		_ = l.Unlock()
	}, nil
}

// followLinks is filepath.EvalSymlinks for a file that may be missing.
func followLinks(path string) (string, error) {
	for range maxLinks {
		dir, name := filepath.Split(path)
		dir, err := filepath.EvalSymlinks(dir + ".")
		if err != nil {
			return "", err
		}
		path = filepath.Join(dir, name)
		next, err := os.Readlink(path)
		if err != nil { // it is no link
			return path, nil
		}
		path = next
		if !filepath.IsAbs(next) {
			path = dir + string(filepath.Separator) + next // Join would remove a ".." that follows a link
		}
	}
	return "", fmt.Errorf("%s: too many symbolic links", path)
}
