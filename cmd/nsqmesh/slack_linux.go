package main

import (
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// defaultSlack is by how much Linux may prolong a thread's sleep, unless somebody has chosen another limit.
	defaultSlack = 50 * time.Microsecond

	// timerSlack is that limit in a node. A larger one saves more CPU, but lets timers fire later, and keeps an
	// idle processor from new work for longer.
	timerSlack = 200 * time.Microsecond
)

// slackenTimers gives all threads, and so all later ones, timerSlack. It leaves a slack that the user has chosen, as
// with systemd's TimerSlackNSec.
//
// Go's runtime polls with sleeps of a few microseconds, which really last as long as the slack: its monitor does so
// throughout each fsync, and an idle processor before it takes over a goroutine. With the default, those wake-ups cost
// a lone publish more CPU than its fsync does.
func slackenTimers() {
	if currentSlack() == defaultSlack {
		_ = setSlack(timerSlack) // a failure, as in a build with cgo, only costs CPU
	}
}

// currentSlack returns the slack of the calling thread, or 0 if it is unknown.
func currentSlack() time.Duration {
	slack, _ := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
	return time.Duration(slack)
}

func setSlack(slack time.Duration) error {
	if _, _, errno := syscall.AllThreadsSyscall(unix.SYS_PRCTL, unix.PR_SET_TIMERSLACK, uintptr(slack), 0); errno != 0 {
		return errno
	}
	return nil
}
