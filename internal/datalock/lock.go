// Package datalock keeps a second node, or a command, out of a data directory.
//
// A node locks its data directory twice. The lock of the directory itself keeps out all programs on this machine, stock
// nsqd included. NFS passes only the locks of files to its server, so other machines see the lock of FileName.
// A node that cannot have that second lock says so, and starts. A share may also drop it. In both cases a second node
// can start, and Options.Lease then ends the first.
package datalock

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/internal/syserr"
)

const (
	// FileName is empty, and is never removed, because two nodes could then lock different files.
	FileName = "nsqmesh.lock"

	// lockPatience limits the wait for a share's lock service, which a firewall may hide.
	lockPatience = 5 * time.Second
)

var errLockIsOverdue = errors.New("the volume's lock service does not answer")

// ForCommand takes the lock of a data directory for a command that works on a stopped node. It fails if a node uses the
// directory, also on another machine. It changes no file, except to end the lease of a node that has lost its lock.
// Closing the result releases the lock.
func ForCommand(path string) (io.Closer, error) {
	dir, err := lockDir(path)
	if err != nil {
		return nil, err
	}
	l := &Lock{dir: dir}
	l.file = requestLock(func() (*files.Lock, error) { return files.TryLock(filepath.Join(path, FileName), os.O_RDONLY) })
	switch err := l.file.await(); { // after a stock nsqd the file is missing
	case errors.Is(err, files.ErrLocked):
		return nil, errors.Join(inUseElsewhere(path), l.Close())
	case err == nil:
		// A command that may not write the lease cannot change the data either.
		if err := files.EndLease(path); err != nil && !errors.Is(err, os.ErrPermission) && !syserr.ReadOnly(err) {
			return nil, errors.Join(err, l.Close())
		}
	}
	return l, nil
}

func inUseElsewhere(dir string) error {
	return fmt.Errorf("a node uses %s, perhaps on another machine; if that machine is gone for good, remove %s",
		dir, filepath.Join(dir, FileName))
}

// Lock holds the locks of a data directory.
type Lock struct {
	dir *os.File

	// file is nil if the disk is not a real one. While the lease is held, only its checks use file.
	file *fileLock

	// lease is nil unless a node has taken one.
	lease *files.Lease
}

// Options says which directory a node locks.
type Options struct {
	DataPath string

	// Disk is nil for the real one, and Lease if the node takes none.
	Disk  files.System
	Lease *files.Lease

	Log *slog.Logger
}

// ForNode locks the data directory of a node, and takes its lease.
func ForNode(o Options) (*Lock, error) { return lockData(&o, files.TryLock) }

// lockData is ForNode with the function that locks a file, which tests replace.
func lockData(o *Options, tryLock func(path string, flags int) (*files.Lock, error)) (*Lock, error) {
	dir, err := lockDir(o.DataPath)
	if err != nil {
		return nil, err
	}
	l := &Lock{dir: dir}
	if _, simulated := o.Disk.(files.Simulated); simulated {
		return l, nil
	}
	lock := func() (*files.Lock, error) {
		return tryLock(filepath.Join(o.DataPath, FileName), os.O_RDWR|os.O_CREATE)
	}
	if l.lockFile(o, lock) != nil {
		return nil, errors.Join(inUseElsewhere(o.DataPath), l.Close())
	}
	if o.Lease != nil {
		if err := o.Lease.Take(func() error { return l.relockFile(o, lock) }); err != nil {
			return nil, errors.Join(err, l.Close())
		}
		l.lease = o.Lease
	}
	return l, nil
}

// lockFile requests the lock of FileName. It returns files.ErrLocked, and only logs other errors.
func (l *Lock) lockFile(o *Options, lock func() (*files.Lock, error)) error {
	l.file = requestLock(lock)
	err := l.file.await()
	if err == nil || errors.Is(err, files.ErrLocked) {
		return err
	}
	o.Log.Warn("failed to lock a file; on a network volume, a node on another machine could use this data directory too",
		"file", FileName, "err", err)
	if errors.Is(err, errLockIsOverdue) {
		go l.file.reportLateRefusal(o.DataPath, o.Log)
	}
	return nil
}

// relockFile gives up the lock and requests it again, because nothing else tells whether the share
// has dropped it. It does nothing if the node has no lock.
func (l *Lock) relockFile(o *Options, lock func() (*files.Lock, error)) error {
	old := l.file
	if !old.isAnswered() || old.err != nil {
		return nil
	}
	return l.lockFile(o, func() (*files.Lock, error) {
		isStuck := old.lock.Unlock() != nil // as with a handle that a failover has left stale
		fresh, err := lock()
		if isStuck && err != nil { // the lock that is in the way may be our own
			return old.lock, nil
		}
		return fresh, err
	})
}

// Close releases the lease and the locks.
func (l *Lock) Close() error {
	if l.lease != nil {
		l.lease.Release()
	}
	if l.file != nil {
		l.file.release()
	}
	return unlockAndClose(l.dir)
}

// fileLock is a request for the lock of a file, which may never be answered.
type fileLock struct {
	// answered is closed once lock and err hold the result.
	answered chan struct{}
	lock     *files.Lock
	err      error
}

func requestLock(lock func() (*files.Lock, error)) *fileLock {
	l := &fileLock{answered: make(chan struct{})}
	go func() {
		defer close(l.answered)
		l.lock, l.err = lock()
	}()
	return l
}

func (l *fileLock) isAnswered() bool {
	select {
	case <-l.answered:
		return true
	default:
		return false
	}
}

// await returns the result of the request, or errLockIsOverdue.
func (l *fileLock) await() error {
	select {
	case <-l.answered:
		return l.err
	case <-time.After(lockPatience):
		return errLockIsOverdue
	}
}

// reportLateRefusal waits for an overdue answer. The node has messages by then, which a stop would write all the same.
func (l *fileLock) reportLateRefusal(dir string, log *slog.Logger) {
	<-l.answered
	if errors.Is(l.err, files.ErrLocked) {
		log.Error("a node on another machine uses this data directory too, which loses messages; stop one of them", "dir", dir)
	}
}

// release unlocks the file once the request is answered. If that is so already, it waits for the
// unlock, so that a successor can start at once.
func (l *fileLock) release() {
	released := make(chan struct{})
	go func() {
		defer close(released)
		<-l.answered
		if l.err == nil {
			_ = l.lock.Unlock() // the lock ends with the process anyway
		}
	}()
	if !l.isAnswered() {
		return
	}
	select {
	case <-released:
	case <-time.After(lockPatience):
	}
}
