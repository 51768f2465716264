package server

import (
	"context"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

func TestGCPercent(t *testing.T) {
	const busy = 1 << 40
	for name, test := range map[string]struct {
		live, allocated uint64
		overflows       bool
		want            int
	}{
		"quiet":                {3 << 20, 0, false, 40},
		"quiet with a backlog": {1 << 30, 0, false, 100},
		"some traffic":         {4 << 20, 8 << 20, false, 200},
		"busy and empty":       {0, busy, false, 500},
		"busy with a backlog":  {1 << 30, busy, false, 100},
		"at a low limit":       {16 << 20, busy, true, 100},
		"at a high limit":      {80 << 30, busy, true, 20},
	} {
		if got := gcPercent(test.live, test.allocated, test.overflows); got != test.want {
			t.Errorf("%s: got %d %%, want %d %%", name, got, test.want)
		}
	}
}

func TestGCFollowsLoadAndOverflow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		var allocated, percent atomic.Uint64
		g := newGCTuner()
		g.read = func() heapReading { return heapReading{4 << 20, allocated.Load()} }
		g.setPercent = func(n int) { percent.Store(uint64(n)) }
		go g.tune(ctx)
		step := func(what string, bytes uint64, event func(), want uint64) {
			t.Helper()
			time.Sleep(time.Second)
			allocated.Add(bytes)
			event()
			synctest.Wait()
			if got := percent.Load(); got != want {
				t.Errorf("%s: GOGC is %d, want %d", what, got, want)
			}
		}
		step("at rest", 0, g.signal, 40)
		step("busy", 1<<30, g.signal, 500)
		step("a queue is full", 1<<30, func() { g.onOverflow(true) }, 400)
		g.onOverflow(false)
		step("it is read", 1<<30, g.signal, 500)
		step("at rest again, without a collection", 0, func() { time.Sleep(gcPeriod) }, 40)
		step("the node stops", 0, cancel, 100)
	})
}

func TestEveryCollectionWakesTheTuner(t *testing.T) {
	g := newGCTuner()
	afterCollections(t.Context(), g.signal)
	for range 2 {
		<-g.wake
		testkit.Wait(t, "a signal", func() bool {
			runtime.GC()
			return len(g.wake) > 0
		})
	}
	if heap := readHeap(); heap.live == 0 || heap.allocated == 0 {
		t.Errorf("got %+v", heap)
	}
}

func TestGCEnvironmentDisablesTuning(t *testing.T) {
	for _, name := range []string{"GOGC", "GOMEMLIMIT"} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("GOGC", "")
			t.Setenv("GOMEMLIMIT", "")
			t.Setenv(name, "50")
			if err := newGCTuner().run(t.Context()); err != nil { // returns at once
				t.Error(err)
			}
		})
	}
}
