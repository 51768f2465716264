package files

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"
)

const (
	lockPatience = 30 * time.Second
	lockPause    = 10 * time.Millisecond
	maxLinks     = 40
)

var errLocked = errors.New("another command is editing the file")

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
		unlock, err := tryLock(lock)
		if err == nil {
			defer unlock()
			return edit(target)
		}
		if !errors.Is(err, errLocked) || time.Since(began) > lockPatience {
			return fmt.Errorf("lock %s: %w", path, err)
		}
	}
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
