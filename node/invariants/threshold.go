package invariants

import "sync/atomic"

var largestBatch atomic.Int64

// SetBatch makes Batch return at most n, until restore is called. 0 is no limit.
func SetBatch(n int) (restore func()) {
	largestBatch.Store(int64(n))
	return func() { largestBatch.Store(0) }
}

// Batch returns a limit for the messages that are handled together. That is n, unless a simulation lowers it so that its few messages
// reach the limit. No promise may depend on it.
func Batch(n int) int {
	if On && largestBatch.Load() > 0 {
		return min(n, int(largestBatch.Load()))
	}
	return n
}

// BatchBytes is like Batch for a limit in bytes.
func BatchBytes(n int) int {
	const messageBytes = 100
	if On && largestBatch.Load() > 0 {
		return min(n, messageBytes*int(largestBatch.Load()))
	}
	return n
}
