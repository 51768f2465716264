// Package timing counts durations in fixed buckets, without a lock or an allocation.
package timing

import (
	"slices"
	"sync/atomic"
	"time"
)

const us, ms = time.Microsecond, time.Millisecond

// bounds reach from a publish into memory to one that waits for an election.
var bounds = [...]time.Duration{10 * us, 100 * us, 250 * us, 500 * us, ms, 2500 * us, 5 * ms, 10 * ms, 25 * ms, 50 * ms, 100 * ms, 250 * ms, 1000 * ms, 5000 * ms}

// Histogram counts durations. Its zero value is ready.
type Histogram struct {
	// buckets counts the durations up to each bound and above the one before. The last has those above
	// all bounds.
	buckets [len(bounds) + 1]atomic.Uint64

	// sum is the total of all durations, in nanoseconds.
	sum atomic.Int64
}

// Add counts one duration.
func (h *Histogram) Add(d time.Duration) {
	i, _ := slices.BinarySearch(bounds[:], d)
	h.buckets[i].Add(1)
	h.sum.Add(int64(d))
}

// Reading is a Histogram at one moment.
type Reading struct {
	// AtMost counts, for each bound, the durations that were no longer.
	AtMost map[time.Duration]uint64

	Count uint64
	Sum   time.Duration
}

// Read returns the counts so far.
func (h *Histogram) Read() Reading {
	r := Reading{AtMost: map[time.Duration]uint64{}, Sum: time.Duration(h.sum.Load())}
	for i, bound := range bounds {
		r.Count += h.buckets[i].Load()
		r.AtMost[bound] = r.Count
	}
	r.Count += h.buckets[len(bounds)].Load()
	return r
}
