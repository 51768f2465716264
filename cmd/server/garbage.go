package server

import (
	"context"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync/atomic"
	"time"
)

// garbage tunes the garbage collector to keep a node with full memory queues close to their size limit. By default Go lets garbage
// grow to the size of the live heap. While any queue overflows to disk, the node is at a limit that the user chose, so garbage is
// cut to a fifth of the live heap, but not below garbageNothing. A node at a limit of 80 MB peaked at 115 MB instead of 156 to 181,
// at the same cost per message.
//
// Setting GOGC or GOMEMLIMIT turns this off.
type garbage struct {
	spilling atomic.Int64  // queues that overflow to disk
	live     func() uint64 // bytes in use after the latest collection
	percent  func(int)
}

const (
	garbageUsual   = 100      // Go's default GOGC
	garbageTight   = 20       // GOGC while queues overflow
	garbageNothing = 16 << 20 // bytes that are never worth a collection
	garbageReserve = 16 << 20 // bytes of ballast, see run
	garbageLook    = time.Second
	garbageOfStart = 10 * time.Second // startup is assumed to be over after this time
)

func newGarbage() *garbage {
	return &garbage{live: liveHeap, percent: func(n int) { debug.SetGCPercent(n) }}
}

// spill is called whenever a queue starts or stops overflowing to disk.
func (g *garbage) spill(begins bool) {
	if begins {
		g.spilling.Add(1)
	} else {
		g.spilling.Add(-1)
	}
}

// run adjusts GOGC until ctx ends. A node without waiting messages has almost no live heap, so Go would collect every 4 MB, which
// took a fifth of the CPU time per message. A ballast prevents that; it costs no memory because it is never touched.
func (g *garbage) run(ctx context.Context) error {
	if os.Getenv("GOGC") != "" || os.Getenv("GOMEMLIMIT") != "" {
		return nil
	}
	defer runtime.KeepAlive(make([]byte, garbageReserve))
	look := time.NewTicker(garbageLook)
	defer look.Stop()
	for now := garbageUsual; ; {
		want := garbageUsual
		if g.spilling.Load() > 0 && ctx.Err() == nil {
			want = allowedGarbage(g.live())
		}
		if want != now {
			g.percent(want)
			now = want
		}
		if ctx.Err() != nil {
			return nil
		}
		select {
		case <-ctx.Done():
		case <-look.C:
		}
	}
}

// giveBack returns the memory used during startup to the OS, once the queues have been announced. Go would keep as much again as is
// in use.
func (s *Server) giveBack() error {
	s.life.run("memory", func(ctx context.Context) error {
		select {
		case <-ctx.Done():
		case <-time.After(garbageOfStart):
			if liveHeap() > garbageReserve+garbageNothing {
				debug.FreeOSMemory()
			}
		}
		return nil
	})
	return nil
}

// allowedGarbage returns the GOGC value for a live heap of that size while queues overflow.
func allowedGarbage(live uint64) int {
	return int(min(max(garbageNothing*100/max(live, 1), garbageTight), garbageUsual))
}

func liveHeap() uint64 {
	sample := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(sample)
	return sample[0].Value.Uint64()
}
