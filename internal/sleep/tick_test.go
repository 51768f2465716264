package sleep

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestLoopsThatBeginApartShareTheirTicks(t *testing.T) {
	for _, begin := range []time.Duration{0, 1, 300 * time.Millisecond, time.Second - 1} {
		synctest.Test(t, func(t *testing.T) {
			midnight := time.Now()
			time.Sleep(begin)
			for _, want := range []time.Duration{time.Second, 2 * time.Second} {
				time.Sleep(ToTick(time.Second))
				if got := time.Since(midnight); got != want {
					t.Errorf("a loop that began at %v woke at %v, want %v", begin, got, want)
				}
			}
		})
	}
}

func TestTickKeepsTheMonotonicClock(t *testing.T) {
	if tick := TickAfter(time.Now(), time.Second); tick == tick.Round(0) {
		t.Errorf("%v has no monotonic clock reading", tick)
	}
}
