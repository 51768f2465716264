package server

import (
	"context"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/node/sleep"
)

// gcTuner tunes the garbage collector to keep a node with full memory queues close to their size limit. By default Go lets garbage
// grow to the size of the live heap. While any queue overflows to disk, the node is at a limit that the user chose, so garbage is
// cut to a fifth of the live heap, but not below minGarbage. A node at a limit of 80 MB peaked at 115 MB instead of 156 to 181,
// at the same cost per message.
//
// It runs only with Options.TuneGC. Setting GOGC or GOMEMLIMIT turns it off.
type gcTuner struct {
	overflowing atomic.Int64  // queues that overflow to disk
	began       chan struct{} // wakes run when the first queue overflows
	live        func() uint64 // bytes in use after the latest collection
	setPercent  func(int)
}

const (
	defaultGCPercent = 100      // Go's default GOGC
	tightGCPercent   = 20       // GOGC while queues overflow
	minGarbage       = 16 << 20 // bytes that are never worth a collection
	ballastSize      = 16 << 20 // bytes of ballast, see run
	gcTuneInterval   = time.Second
	startupTime      = 10 * time.Second // startup is assumed to be over after this time
)

func newGCTuner() *gcTuner {
	return &gcTuner{began: make(chan struct{}, 1), live: liveHeap, setPercent: func(n int) { debug.SetGCPercent(n) }}
}

// onOverflow is called whenever a queue starts or stops overflowing to disk.
func (g *gcTuner) onOverflow(begins bool) {
	if !begins {
		g.overflowing.Add(-1)
	} else if g.overflowing.Add(1) == 1 {
		select {
		case g.began <- struct{}{}:
		default:
		}
	}
}

// run adjusts GOGC until ctx ends. A node without waiting messages has almost no live heap, so Go would collect every 4 MB, which
// took a fifth of the CPU time per message. A ballast prevents that; it costs no memory because it is never touched.
func (g *gcTuner) run(ctx context.Context) error {
	if os.Getenv("GOGC") != "" || os.Getenv("GOMEMLIMIT") != "" {
		return nil
	}
	defer runtime.KeepAlive(make([]byte, ballastSize))
	for current := defaultGCPercent; ; {
		want := defaultGCPercent
		overflows := g.overflowing.Load() > 0 && ctx.Err() == nil
		if overflows {
			want = overflowGCPercent(g.live())
		}
		if want != current {
			g.setPercent(want)
			current = want
		}
		if ctx.Err() != nil {
			return nil
		}
		if !overflows { // a node at rest is not woken
			select {
			case <-ctx.Done():
			case <-g.began:
			}
		}
		sleep.For(ctx, gcTuneInterval)
	}
}

// releaseStartupMemory returns the memory used during startup to the OS, once the queues have been announced. Go would keep as much again as is
// in use.
func (s *Server) releaseStartupMemory() error {
	if !s.opts.TuneGC {
		return nil
	}
	s.life.run("memory", func(ctx context.Context) error {
		select {
		case <-ctx.Done():
		case <-time.After(startupTime):
			if liveHeap() > ballastSize+minGarbage {
				debug.FreeOSMemory()
			}
		}
		return nil
	})
	return nil
}

// overflowGCPercent returns the GOGC value for a live heap of that size while queues overflow.
func overflowGCPercent(live uint64) int {
	return int(min(max(minGarbage*100/max(live, 1), tightGCPercent), defaultGCPercent))
}

func liveHeap() uint64 {
	sample := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(sample)
	return sample[0].Value.Uint64()
}
