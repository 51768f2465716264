//go:build darwin || dragonfly || freebsd || linux || netbsd || openbsd

package datalock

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

	"github.com/nsqmesh/nsqmesh/internal/files"
)

func lockOptions(dir string, log *bytes.Buffer) *Options {
	return &Options{DataPath: dir, Log: slog.New(slog.NewTextHandler(log, nil))}
}

// Two directories with one lock file are like two mounts of a share.
func TestDirectoryOfAnotherMachinesNodeIsRefused(t *testing.T) {
	here, there := lockOptions(t.TempDir(), new(bytes.Buffer)), lockOptions(t.TempDir(), new(bytes.Buffer))
	first, err := ForNode(*there)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Link(filepath.Join(there.DataPath, FileName), filepath.Join(here.DataPath, FileName)); err != nil {
		t.Fatal(err)
	}
	startHere := func() error {
		lock, err := ForNode(*here)
		if err != nil {
			return err
		}
		return lock.Close()
	}
	runCommandHere := func() error {
		lock, err := ForCommand(here.DataPath)
		if err != nil {
			return err
		}
		return lock.Close()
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
	lock, err := ForCommand(dir)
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
		lock  func(string, int) (*files.Lock, error)
		wants string
	}{
		"it cannot be created": {files.TryLock, "failed to lock a file"},
		"there are no locks":   {func(string, int) (*files.Lock, error) { return nil, syscall.ENOLCK }, "no locks"},
		"the answer is overdue": {func(string, int) (*files.Lock, error) {
			time.Sleep(time.Hour)
			return nil, files.ErrLocked
		}, "stop one of them"},
	} {
		synctest.Test(t, func(t *testing.T) {
			var log bytes.Buffer
			dir, began := t.TempDir(), time.Now()
			_ = os.Mkdir(filepath.Join(dir, FileName), 0o700)
			l, err := lockData(lockOptions(dir, &log), c.lock)
			if err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			if err := l.Close(); err != nil || time.Since(began) > lockPatience {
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

func TestCommandKeepsOtherMachinesOutUntilItEnds(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, FileName)
	_ = os.WriteFile(path, nil, 0o600)
	lock, err := ForCommand(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer lock.Close()
	if _, err := files.TryLock(path, os.O_RDWR); !errors.Is(err, files.ErrLocked) {
		t.Errorf("a node's lock returns %v", err)
	}
}

func TestNodeThatHasLostItsLockGoesOnOnlyIfNobodyElseCame(t *testing.T) {
	for name, c := range map[string]struct {
		meanwhile func(t *testing.T, dir string) error
		wants     error
	}{
		"nobody came": {func(*testing.T, string) error { return nil }, nil},
		"a node without a lease runs": {func(t *testing.T, dir string) error {
			lock, err := files.TryLock(filepath.Join(dir, FileName), os.O_RDWR)
			t.Cleanup(func() { lock.Unlock() })
			return err
		}, files.ErrTakenOver},
		"a command has run": {func(_ *testing.T, dir string) error {
			lock, err := ForCommand(dir)
			if err != nil {
				return err
			}
			return lock.Close()
		}, files.ErrTakenOver},
	} {
		synctest.Test(t, func(t *testing.T) {
			dir := t.TempDir()
			o := lockOptions(dir, new(bytes.Buffer))
			o.Lease = files.NewLease(nil, dir)
			l, err := lockData(o, files.TryLock)
			if err != nil {
				t.Fatal(err)
			}
			defer l.Close()
			// The share drops the lock of the file, and other machines never see that of the directory.
			if err := errors.Join(l.file.lock.Unlock(), unlockAndClose(l.dir), c.meanwhile(t, dir)); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Minute)
			if err := o.Lease.Disk().SyncDir(dir); !errors.Is(err, c.wants) {
				t.Errorf("%s: got %v, want %v", name, err, c.wants)
			}
			if _, err := ForCommand(dir); c.wants == nil && err == nil {
				t.Errorf("%s: the node has not locked the file again", name)
			}
		})
	}
}
