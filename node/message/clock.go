package message

import (
	"sync/atomic"
	"time"
)

// Clock is the wall clock of a node. Code that sets a Timestamp or a Due, or compares one with the present, reads it instead of time.Now, so
// that the nodes of a test can disagree about the time. Timeouts and other durations do not. A nil Clock is the machine's.
type Clock struct {
	// ahead is by how many nanoseconds Set has put this clock ahead of the machine's.
	ahead atomic.Int64

	skews
}

// Now returns the time in nanoseconds since the Unix epoch.
func (c *Clock) Now() int64 { return c.At(time.Now()) }

// At returns the clock's time in nanoseconds since the Unix epoch, for a caller that has just read
// time.Now.
func (c *Clock) At(now time.Time) int64 {
	if c == nil {
		return now.UnixNano()
	}
	return now.UnixNano() + c.ahead.Load()
}

// Time returns the clock's current time, without a monotonic reading.
func (c *Clock) Time() time.Time { return time.Unix(0, c.Now()) }

// Set puts the clock ahead of the machine's or, with a negative duration, behind it.
func (c *Clock) Set(ahead time.Duration) { c.ahead.Store(int64(ahead)) }
