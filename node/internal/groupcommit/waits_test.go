package groupcommit

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestOnlyALonePublisherOnASlowDiskIsNoticed(t *testing.T) {
	const ms = time.Millisecond
	type write struct {
		pause, took time.Duration
		messages    int
	}
	for name, c := range map[string]struct {
		writes []write // are repeated
		want   time.Duration
	}{
		"a slow disk":                  {[]write{{ms, 10 * ms, 1}}, 10 * ms},
		"a fast disk":                  {[]write{{0, ms, 1}}, 0},
		"a publisher with few":         {[]write{{100 * ms, 10 * ms, 1}}, 0},
		"shared writes":                {[]write{{0, 10 * ms, 25}}, 0},
		"one of many that comes early": {[]write{{0, 11 * ms, 1}, {0, 10 * ms, 49}}, 0},
		"stalls":                       {[]write{{0, 2 * time.Second, 1}}, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			var w Waits
			for start := time.Now(); time.Since(start) < 2*waitsPeriod; {
				for _, write := range c.writes {
					time.Sleep(write.pause)
					began := time.Now()
					time.Sleep(write.took)
					w.Add(began, "orders", write.messages)
				}
			}
			if got := w.Lone(); (got != nil) != (c.want > 0) || (got != nil && (got.Each != c.want || got.Stream != "orders")) {
				t.Errorf("%s: got %+v, want a wait of %v", name, got, c.want)
			}
			time.Sleep(waitsMemory)
			if got := w.Lone(); got != nil {
				t.Errorf("%s: an idle journal reports %+v", name, got)
			}
		})
	}
}
