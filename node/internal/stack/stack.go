// Package stack makes goroutines cheap that are started for a few messages, so that idle topics and connections need none.
package stack

// Grow gives a new goroutine a stack of 8 kB in one step, while it has no frames to move. Growing it twice in the middle of deep calls took
// a ninth of a node's time with many topics.
//
//go:noinline
func Grow() {
	var frame [4 << 10]byte // just too large for a stack of 4 kB, and stack sizes are powers of two
	keep(frame[:])
}

// keep stops the compiler from optimizing away the array in Grow.
//
//go:noinline
func keep([]byte) {}
