// Package sleep has two ways to wait: for a while, unless a context ends first, and for a lock whose holder may wait itself.
// Signal wakes a loop that waits for work in Until.
package sleep

import (
	"context"
	"time"
)

// For waits for d, or until ctx ends. It reports whether the whole time has passed.
func For(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

// Until waits for a signal or a tick, or until ctx ends. It reports whether one has come.
func Until[T any](ctx context.Context, c <-chan T) bool {
	select {
	case <-c:
		return true
	case <-ctx.Done():
		return false
	}
}

// Signal wakes the receiver of a channel with a buffer of one. It never blocks, and calls may coalesce.
func Signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
