package invariants

import "sync/atomic"

var largestBatch atomic.Int64

// SetBatch makes Batch return at most n, until restore is called. 0 is no limit.
func SetBatch(n int) (restore func()) {
	largestBatch.Store(int64(n))
	return func() { largestBatch.Store(0) }
}

// Batch returns the batch size n, unless a simulation has lowered it so that its few messages fill a batch. No
// guarantee may depend on the size.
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
