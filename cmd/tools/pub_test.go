package tools

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestPacerLimitsRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := pacer{perSecond: 100}
		begin, left := time.Now(), 300
		for left > 0 {
			n := p.batchSize(left)
			p.wait(t.Context(), n)
			left -= n
		}
		if took := time.Since(begin); took < 2900*time.Millisecond || took > 3*time.Second {
			t.Errorf("300 at 100 a second took %v, want about 3s", took)
		}
		time.Sleep(time.Hour)
		begin = time.Now()
		for range 10 {
			p.wait(t.Context(), 10)
		}
		if took := time.Since(begin); took < 900*time.Millisecond {
			t.Errorf("after a pause 100 took %v, want at least 900ms", took)
		}
		free := pacer{}
		if begin = time.Now(); free.batchSize(7) != 7 {
			t.Error("a pacer without a rate limits the batch")
		}
		if free.wait(t.Context(), 1000); time.Since(begin) > 0 {
			t.Error("a pacer without a rate waits")
		}
		if slow := (&pacer{perSecond: 3}); slow.batchSize(500) != 1 {
			t.Error("want batches of one at a slow rate")
		}
	})
}
