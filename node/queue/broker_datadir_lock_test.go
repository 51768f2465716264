//go:build darwin || dragonfly || freebsd || linux || netbsd || openbsd

package queue

import (
	"bytes"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func lockOptions(dir string, log *bytes.Buffer) *Options {
	return &Options{DataPath: dir, Log: slog.New(slog.NewTextHandler(log, nil))}
}

// Two directories with one lock file are like two mounts of a share.
func TestDirectoryOfAnotherMachinesNodeIsRefused(t *testing.T) {
	here, there := testOptions(t), testOptions(t)
	first := loadBroker(t, there)
	if err := os.Link(filepath.Join(there.DataPath, lockFileName), filepath.Join(here.DataPath, lockFileName)); err != nil {
		t.Fatal(err)
	}
	startHere := func() error {
		b := New(*here)
		return errors.Join(b.Load(), b.Close())
	}
	runCommandHere := func() error {
		lock, err := LockDir(here.DataPath)
		if err != nil {
			return err
		}
		return unlockAndClose(lock)
	}
	for _, use := range []func() error{startHere, runCommandHere} {
		if err := use(); err == nil || !strings.Contains(err.Error(), "another machine") {
			t.Errorf("beside the other node: %v", err)
		}
	}
	if err := errors.Join(first.Close(), runCommandHere(), startHere(), startHere()); err != nil {
		t.Errorf("after its stop: %v", err)
	}
}

func TestCommandsLeaveNoLockFile(t *testing.T) {
	dir := t.TempDir()
	lock, err := LockDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer lock.Close()
	if found, _ := os.ReadDir(dir); len(found) > 0 {
		t.Errorf("the directory has %v", found)
	}
}

func TestNodeStartsWithoutTheLockOfItsFile(t *testing.T) {
	for name, c := range map[string]struct {
		lock  func(osFile, bool) error
		wants string
	}{
		"it cannot be created": {nil, "failed to lock a file"},
		"there are no locks":   {func(osFile, bool) error { return syscall.ENOLCK }, "no locks"},
		"the answer is overdue": {func(osFile, bool) error {
			time.Sleep(time.Hour)
			return errLocked
		}, "stop one of them"},
	} {
		synctest.Test(t, func(t *testing.T) {
			var log bytes.Buffer
			dir, began := t.TempDir(), time.Now()
			if c.lock == nil {
				_ = os.Mkdir(filepath.Join(dir, lockFileName), 0o700)
			}
			l, err := lockData(lockOptions(dir, &log), c.lock)
			if err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			if err := l.release(); err != nil || time.Since(began) > lockPatience {
				t.Errorf("%s: the start and the stop took %v: %v", name, time.Since(began), err)
			}
			time.Sleep(2 * time.Hour)
			synctest.Wait()
			if !strings.Contains(log.String(), c.wants) {
				t.Errorf("%s: the log has %s", name, &log)
			}
		})
	}
}
