package server

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestOverflowGCPercent(t *testing.T) {
	for name, test := range map[string]struct {
		live uint64
		want int
	}{
		"nothing in use": {0, 100},
		"little in use":  {16 << 20, 100},
		"more":           {32 << 20, 50},
		"much":           {80 << 20, 20},
		"very much":      {80 << 30, 20},
	} {
		t.Run(name, func(t *testing.T) {
			if got := overflowGCPercent(test.live); got != test.want {
				t.Errorf("got %d %%, want %d %%", got, test.want)
			}
		})
	}
	if liveHeap() > 1<<40 {
		t.Error("the heap cannot be so large")
	}
}

func TestGCTightensWhileQueuesOverflow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		live, set := uint64(32<<20), []int(nil)
		g := newGCTuner()
		g.live, g.setPercent = func() uint64 { return live }, func(n int) { set = append(set, n) }
		t.Setenv("GOGC", "")
		t.Setenv("GOMEMLIMIT", "")
		go func() { _ = g.run(ctx) }()
		want := func(what string, percents ...int) {
			t.Helper()
			time.Sleep(10 * gcTuneInterval)
			if synctest.Wait(); !slices.Equal(set, percents) {
				t.Fatalf("%s: set to %v, want %v", what, set, percents)
			}
		}
		want("before")
		g.onOverflow(true)
		want("a queue is full", 50)
		live = 1 << 30
		g.onOverflow(true)
		want("two are, and hold more", 50, 20)
		g.onOverflow(false)
		want("one is read", 50, 20)
		g.onOverflow(false)
		want("both are", 50, 20, 100)
		g.onOverflow(true)
		want("one is full again", 50, 20, 100, 20)
		cancel()
		want("the node stops", 50, 20, 100, 20, 100)
	})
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
