package groupcommit

import (
	"testing"
	"testing/synctest"
	"time"
)

func (p *pacer) after(write time.Duration) time.Duration {
	p.wrote(time.Now().Add(-write), usualMaxWait)
	return p.left()
}

func TestWaitFollowsTheLastWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const ms = time.Millisecond
		var p pacer
		for write, want := range map[time.Duration]time.Duration{ms / 10: 0, ms: waitFactor * ms, 10 * ms: usualMaxWait, 40 * ms: 10 * ms, time.Minute: maxWait} {
			if got := p.after(write); got != want {
				t.Errorf("it waits %v after a write of %v, want %v", got, write, want)
			}
			time.Sleep(want)
			if p.left() != 0 {
				t.Error("it waits after a pause")
			}
		}
	})
}

func TestWaitsInVainBecomeRare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const writes = 1000
		waits := func(coming bool) (n int) {
			var p pacer
			for range writes {
				if p.after(time.Millisecond) > 0 {
					p.timedOut(coming)
					n++
				}
			}
			return n
		}
		if useful, wasted := waits(true), waits(false); useful != writes || wasted < 10 || wasted > writes/20 {
			t.Errorf("%d useful waits, and %d in vain", useful, wasted)
		}
	})
}
