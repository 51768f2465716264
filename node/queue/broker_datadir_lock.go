package queue

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/nsqmesh/nsqmesh/node/files"
)

// A node locks its data directory twice. The lock of the directory itself keeps out all programs on this machine, stock
// nsqd included. NFS passes only the locks of files to its server, so other machines see the lock of lockFileName.
// That second lock is a precaution: a node that cannot have it says so, and starts.

const (
	// lockFileName is empty, and is never removed, because two nodes could then lock different files.
	lockFileName = "nsqmesh.lock"

	// lockPatience limits the wait for a share's lock service, which a firewall may hide.
	lockPatience = 5 * time.Second
)

var (
	errLocked        = errors.New("it is locked")
	errLockIsOverdue = errors.New("the volume's lock service does not answer")
)

// LockDir takes the lock of a data directory for a command that works on a stopped node. It fails if a node uses the
// directory, also on another machine, and changes no file. Closing the returned file releases it.
func LockDir(path string) (*os.File, error) {
	dir, err := lockDir(path)
	if err != nil {
		return nil, err
	}
	f, err := os.Open(filepath.Join(path, lockFileName))
	if err != nil { // as after a stock nsqd
		return dir, nil //nolint:nilerr // no node has locked what does not exist
	}
	l := requestLock(f, func() error { return flock(f, true) })
	defer l.release()
	if errors.Is(l.await(), errLocked) {
		return nil, errors.Join(inUseElsewhere(path), unlockAndClose(dir))
	}
	return dir, nil
}

func inUseElsewhere(dir string) error {
	return fmt.Errorf("a node on another machine uses %s; if that machine is gone for good, remove %s", dir, filepath.Join(dir, lockFileName))
}

// dataLock holds both locks of a running node.
type dataLock struct {
	dir *os.File

	// file is nil if it could not be opened, or the disk is not a real one.
	file *fileLock
}

// lockData locks the data directory of a node. lockFile is flock, except in tests.
func lockData(o *Options, lockFile func(f osFile, shared bool) error) (*dataLock, error) {
	dir, err := lockDir(o.DataPath)
	if err != nil {
		return nil, err
	}
	l := &dataLock{dir: dir}
	f, err := openLockFile(o)
	if f != nil {
		l.file = requestLock(f, func() error { return lockFile(f, false) })
		err = l.file.await()
	}
	if errors.Is(err, errLocked) {
		return nil, errors.Join(inUseElsewhere(o.DataPath), l.release())
	}
	if err != nil {
		o.Log.Warn("failed to lock a file; on a network volume, a node on another machine could use this data directory too",
			"file", lockFileName, "err", err)
	}
	if errors.Is(err, errLockIsOverdue) {
		go l.file.reportLateRefusal(o.DataPath, o.Log)
	}
	return l, nil
}

// osFile is an open file of the operating system.
type osFile interface {
	Fd() uintptr
	Close() error
}

// openLockFile opens or creates a node's lock file. It returns nil if the disk is not a real one.
func openLockFile(o *Options) (osFile, error) {
	if _, simulated := o.Disk.(files.Simulated); simulated {
		return nil, nil
	}
	h, err := files.On(o.Disk).Open(filepath.Join(o.DataPath, lockFileName), os.O_RDWR|os.O_CREATE)
	if err != nil {
		return nil, err
	}
	if wrapper, ok := h.(interface{ Unwrap() files.Handle }); ok {
		h = wrapper.Unwrap()
	}
	if f, ok := h.(osFile); ok {
		return f, nil
	}
	return nil, h.Close()
}

func (l *dataLock) release() error {
	if l.file != nil {
		l.file.release()
	}
	return unlockAndClose(l.dir)
}

// fileLock is a request for the lock of a file, which may never be answered.
type fileLock struct {
	file osFile

	// answered is closed once err holds the result.
	answered chan struct{}
	err      error
}

func requestLock(f osFile, lock func() error) *fileLock {
	l := &fileLock{file: f, answered: make(chan struct{})}
	go func() {
		defer close(l.answered)
		l.err = lock()
	}()
	return l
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
	if errors.Is(l.err, errLocked) {
		log.Error("a node on another machine uses this data directory too, which loses messages; stop one of them", "dir", dir)
	}
}

// release unlocks and closes the file once the request is answered. If that is so already, it waits
// for the unlock, so that a successor can start at once.
func (l *fileLock) release() {
	released := make(chan struct{})
	go func() {
		defer close(released)
		<-l.answered
		_ = unlockAndClose(l.file) // the lock ends with the process anyway
	}()
	select {
	case <-l.answered:
	default:
		return
	}
	select {
	case <-released:
	case <-time.After(lockPatience):
	}
}
