package files

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// mount is one machine's view of a share.
type mount struct {
	OS

	// outage fails all opens, and full all writes.
	outage, full error

	// duringSync may stand for a long wait.
	duringSync func()

	opens, syncs int
}

type mountedFile struct {
	Handle
	m *mount
}

func (m *mount) Open(path string, flags int) (Handle, error) {
	if m.opens++; m.outage != nil {
		return nil, m.outage
	}
	f, err := m.OS.Open(path, flags)
	return mountedFile{f, m}, err
}

func (f mountedFile) WriteAt(b []byte, offset int64) (int, error) {
	if f.m.full != nil {
		return 0, f.m.full
	}
	return f.Handle.WriteAt(b, offset)
}

func (f mountedFile) Sync() error {
	if f.m.syncs++; f.m.duringSync != nil {
		f.m.duringSync()
	}
	return nil
}

// owner is a node that has taken the lease, and has a file open.
type owner struct {
	*Lease
	*mount
	file Handle

	// lockErr is the result of relock, whose calls relocks counts.
	lockErr error
	relocks int
}

func takeLease(t *testing.T, dir string, m *mount) *owner {
	t.Helper()
	o := &owner{Lease: NewLease(m, dir), mount: m}
	err := o.Take(func() error {
		o.relocks++
		return o.lockErr
	})
	if err == nil {
		o.file, err = o.Disk().Open(filepath.Join(dir, "log"), os.O_RDWR|os.O_CREATE)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { o.file.Close() })
	return o
}

func (o *owner) write() error {
	_, err := o.file.WriteAt([]byte("x"), 0)
	return err
}

func TestReplacedOwnerChangesNothing(t *testing.T) {
	for name, takeOver := range map[string]func(t *testing.T, dir string){
		"a node runs":        func(t *testing.T, dir string) { takeLease(t, dir, new(mount)) },
		"a node has stopped": func(t *testing.T, dir string) { takeLease(t, dir, new(mount)).Release() },
		"a command has run":  func(_ *testing.T, dir string) { EndLease(dir) },
	} {
		synctest.Test(t, func(t *testing.T) {
			dir := t.TempDir()
			first := takeLease(t, dir, new(mount))
			takeOver(t, dir)
			disk, log, other := first.Disk(), filepath.Join(dir, "log"), filepath.Join(dir, "other")
			os.WriteFile(log, []byte("new"), 0o600)
			state, _ := os.ReadFile(first.path)
			_, created := disk.Open(other, os.O_RDWR|os.O_CREATE)
			_, emptied := disk.Open(log, os.O_RDWR|os.O_TRUNC)
			for i, err := range []error{
				created, emptied, first.write(), first.file.Sync(), first.file.Truncate(0), first.file.Reserve(0, 9),
				disk.MakeDir(other), disk.SyncDir(dir), disk.Rename(log, other), disk.Remove(log), first.Run(t.Context()),
			} {
				if !errors.Is(err, ErrTakenOver) {
					t.Errorf("%s: operation %d returns %v", name, i, err)
				}
			}
			first.Release()
			content, _ := os.ReadFile(log)
			stateAfter, _ := os.ReadFile(first.path)
			if all, _ := os.ReadDir(dir); len(all) != 2 || string(content) != "new" || string(stateAfter) != string(state) {
				t.Errorf("%s: the directory has %v, with %q and %q", name, all, content, stateAfter)
			}
		})
	}
}

func TestSyncThatOutlastsTheLeaseFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		first := takeLease(t, dir, new(mount))
		first.duringSync = func() { takeLease(t, dir, new(mount)) }
		if err := first.file.Sync(); !errors.Is(err, ErrTakenOver) {
			t.Errorf("got %v", err)
		}
	})
}

func TestSuccessorOfAStoppedNodeDoesNotWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, began := t.TempDir(), time.Now()
		first := takeLease(t, dir, new(mount))
		first.Release()
		if err := errors.Join(EndLease(dir), takeLease(t, dir, new(mount)).write()); err != nil || time.Since(began) > 0 {
			t.Errorf("got %v after %v", err, time.Since(began))
		}
		if first.write() == nil {
			t.Error("the stopped node still writes")
		}
	})
}

func TestRenewalsNeitherSyncNorHoldUpWriters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := takeLease(t, t.TempDir(), new(mount))
		syncs := o.syncs
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute+leaseTerm/4)
		defer cancel()
		ran := o.Run(ctx)
		opens := o.opens
		if err := errors.Join(ran, o.write()); err != nil || o.syncs != syncs || o.opens != opens || o.relocks > 0 {
			t.Errorf("got %v after %d syncs, %d opens and %d new locks", err, o.syncs-syncs, o.opens-opens, o.relocks)
		}
	})
}

func TestOutageEndsTheLeaseOnlyIfAnotherHasTheLock(t *testing.T) {
	for lockErr, wants := range map[error]error{nil: nil, ErrLocked: ErrTakenOver} {
		synctest.Test(t, func(t *testing.T) {
			o := takeLease(t, t.TempDir(), new(mount))
			o.outage, o.lockErr = syscall.EIO, lockErr
			time.Sleep(longOutage)
			if err := o.write(); err == nil || errors.Is(err, ErrTakenOver) || IOError(err) {
				t.Errorf("during the outage: %v", err)
			}
			o.outage = nil
			if err := o.write(); !errors.Is(err, wants) || o.relocks != 1 {
				t.Errorf("got %v after %d new locks, want %v", err, o.relocks, wants)
			}
		})
	}
}

func TestOwnerWritesItsTokenAsSoonAsItCan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		takeLease(t, dir, new(mount)).Release()
		o := takeLease(t, dir, &mount{full: &fs.PathError{Err: syscall.ENOSPC}})
		o.full = nil
		for _, after := range []string{"a full disk", "a removal"} {
			time.Sleep(leaseTerm)
			err := o.write()
			if token, _, _ := o.readOwner(); err != nil || token != o.token {
				t.Errorf("after %s the token is %q: %v", after, token, err)
			}
			os.Remove(o.path)
		}
	})
}

func TestDamagedOwnerFileIsReplaced(t *testing.T) {
	for _, content := range []string{"", "cut", string(make([]byte, 100))} {
		synctest.Test(t, func(t *testing.T) {
			dir := t.TempDir()
			os.WriteFile(filepath.Join(dir, ownerFile), []byte(content), 0o600)
			o := takeLease(t, dir, new(mount))
			if got, _ := os.ReadFile(o.path); string(got) != o.token+ownerRuns {
				t.Errorf("%q became %q", content, got)
			}
		})
	}
}
