package login

import (
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestFailedLoginsBlockTemporarily(t *testing.T) {
	now := time.Now()
	g := newLimiter()
	for i := range nameTries {
		if !g.allows(now, "anna", fmt.Sprint(i)) {
			t.Fatal("blocked too soon")
		}
		g.record(now, false, "anna", fmt.Sprint(i))
	}
	if g.allows(now, "anna", "elsewhere") || !g.allows(now, "bert", "1") || !g.allows(now.Add(window), "anna", "elsewhere") {
		t.Error("want only anna blocked, and only for a minute")
	}
	for i := range 3 * maxFailedLogins {
		g.record(now, false, "anna", fmt.Sprint(i))
	}
	if len(g.failed) > maxFailedLogins+3 {
		t.Errorf("%d failures are remembered", len(g.failed))
	}
}

func TestSimultaneousAttemptsSeeEachOthersFailures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newLimiter()
		for range cap(g.busy) {
			g.busy <- struct{}{}
		}
		var checked atomic.Int64
		for range 5 * Tries {
			go g.try("anna", "10.0.0.1", func() bool { return checked.Add(1) < 0 })
		}
		synctest.Wait()
		<-g.busy
		synctest.Wait()
		if n := checked.Load(); n != Tries {
			t.Errorf("%d passwords were checked, want %d", n, Tries)
		}
	})
}
