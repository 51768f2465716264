package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"sync"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// slowFsync is about the time of an fsync on a network disk in a cloud.
const slowFsync = 2 * time.Millisecond

// fsyncDelay is measured once, so that all systems get the same.
var fsyncDelay = sync.OnceValue(func() time.Duration { return slowFsync - fsyncTime() })

// startWithSlowDisk starts a program whose every fsync and fdatasync is delayed, by seccomp_unotify(2). That needs Linux 5.19 but no root,
// and unlike LD_PRELOAD it reaches Go programs too. Writes to a file that was opened with O_SYNC are not delayed.
func startWithSlowDisk(c *exec.Cmd, delay time.Duration) error {
	started := make(chan error)
	go func() {
		// The program inherits the filter of this thread. A filter cannot be removed, so the thread is never used for anything else.
		runtime.LockOSThread()
		listener, err := interceptSyncs()
		if err != nil {
			started <- fmt.Errorf("intercept fsync: %w", err)
			return
		}
		defer listener.Close()
		started <- c.Start()
		delaySyncs(listener.Fd(), delay)
	}()
	return <-started
}

// interceptSyncs makes the syncs of this thread and its future children wait for an answer from the returned file.
func interceptSyncs() (*os.File, error) {
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // the number of the system call
		{Code: unix.BPF_JMP | unix.BPF_JEQ, K: unix.SYS_FSYNC, Jt: 2},
		{Code: unix.BPF_JMP | unix.BPF_JEQ, K: unix.SYS_FDATASYNC, Jt: 1},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_USER_NOTIF},
	}
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return nil, err
	}
	const flags = unix.SECCOMP_FILTER_FLAG_NEW_LISTENER | unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV // or a signal would restart the delay
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	fd, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flags, uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return nil, errno
	}
	return os.NewFile(fd, "seccomp"), nil
}

// delaySyncs lets each intercepted call continue after the delay. It runs until this process ends.
func delaySyncs(listener uintptr, delay time.Duration) {
	type notification struct { // struct seccomp_notif
		id uint64
		_  [72]byte
	}
	type response struct { // struct seccomp_notif_resp
		id    uint64
		_     [12]byte
		flags uint32
	}
	for {
		var call notification
		_, _, errno := unix.Syscall(unix.SYS_IOCTL, listener, unix.SECCOMP_IOCTL_NOTIF_RECV, uintptr(unsafe.Pointer(&call)))
		if errors.Is(errno, unix.EINTR) || errors.Is(errno, unix.ENOENT) { // a signal here or at the caller
			continue
		}
		if errno != 0 {
			return
		}
		due := time.Now().Add(delay)
		go func() {
			sleepUntil(due)
			answer := response{id: call.id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
			for errno := unix.EINTR; errno == unix.EINTR; {
				_, _, errno = unix.Syscall(unix.SYS_IOCTL, listener, unix.SECCOMP_IOCTL_NOTIF_SEND, uintptr(unsafe.Pointer(&answer)))
			}
		}()
	}
}

// sleepUntil replaces time.Sleep, which may be late by a millisecond.
func sleepUntil(due time.Time) {
	for time.Now().Before(due) {
		rest := unix.NsecToTimespec(int64(time.Until(due)))
		_ = unix.Nanosleep(&rest, nil)
	}
}
