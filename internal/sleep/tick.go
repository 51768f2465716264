package sleep

import "time"

// ToTick returns the time until the wall clock shows the next multiple of period. That is more than
// 0 and at most period, even if the clock is set.
//
// Waking an idle process costs more than most periodic checks do. Loops that wait for such ticks
// wake it together, and so do the requests of other nodes whose clocks agree.
func ToTick(period time.Duration) time.Duration {
	now := time.Now()
	return TickAfter(now, period).Sub(now)
}

// TickAfter returns the first multiple of period after t. It keeps t's monotonic clock reading, so
// setting the wall clock does not prolong a wait for the result.
func TickAfter(t time.Time, period time.Duration) time.Time {
	return t.Add(period - t.Sub(t.Truncate(period)))
}
