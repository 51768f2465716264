// Package testkit holds what the tests of all packages share. Only tests import it.
//
// It imports nothing of the product, so the tests of the lowest packages can use it too. The waits and the client also work on
// the virtual time of testing/synctest.
package testkit

import (
	"testing"
	"time"
)

// Patience is how long a test waits for something that normally takes a moment. It allows for a very busy machine. Only a TestMain may
// change it.
var Patience = time.Minute

const (
	shortestPause = 200 * time.Microsecond
	longestPause  = 20 * time.Millisecond
)

// Wait polls until holds returns true, and returns how long that took. It ends the test after Patience.
func Wait(t testing.TB, what string, holds func() bool) time.Duration {
	t.Helper()
	return WaitWithin(t, Patience, what, holds)
}

// WaitWithin is like Wait with another limit. A limit below Patience is only safe on virtual time.
func WaitWithin(t testing.TB, limit time.Duration, what string, holds func() bool) time.Duration {
	t.Helper()
	begin := time.Now()
	if !poll(limit, backOff, holds) {
		t.Fatalf("timed out after %v waiting for: %s", limit, what)
	}
	return time.Since(begin)
}

// Retry calls try until it returns nil. After Patience it ends the test with the last error.
func Retry(t testing.TB, try func() error) {
	t.Helper()
	var err error
	succeeded := poll(Patience, backOff, func() bool {
		err = try()
		return err == nil
	})
	if !succeeded {
		t.Fatalf("still after %v: %v", Patience, err)
	}
}

// Poll calls holds after every pause, and reports whether it returned true within limit. It is for tests that measure, or that go on
// after a timeout.
func Poll(limit, pause time.Duration, holds func() bool) bool {
	return poll(limit, func(time.Duration) time.Duration { return pause }, holds)
}

// backOff returns a pause that grows with the wait, because polling takes CPU time from the nodes.
func backOff(waited time.Duration) time.Duration {
	return min(shortestPause+waited/5, longestPause)
}

func poll(limit time.Duration, pause func(waited time.Duration) time.Duration, holds func() bool) bool {
	begin := time.Now()
	for !holds() {
		waited := time.Since(begin)
		if waited > limit {
			return false
		}
		time.Sleep(pause(waited))
	}
	return true
}
