package server

import (
	"context"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

// gcTuner decides after each collection how much garbage may pile up before the next. By default Go allows as much as
// the live heap, which suits none of these:
//
//   - A busy node without waiting messages has almost no live heap. Go would collect every 4 MB, which took a fifth of
//     the CPU time per message, so the node gets up to busyGarbage more.
//   - A quiet node, like most sidecars, collects so seldom that it can do with less.
//   - While any queue overflows to disk, the node is at a limit that the user chose, so garbage is cut to a fifth of the
//     live heap. A node at a limit of 80 MB peaked at 115 MB instead of 156 to 181, at the same cost per message.
//     The same holds while the memory budget is full.
//
// It runs only with Options.TuneGC. Setting GOGC or GOMEMLIMIT turns it off.
type gcTuner struct {
	// overflowing counts the queues that currently overflow to disk.
	overflowing atomic.Int64

	// wake is signalled after each collection, and when the first queue begins to overflow.
	wake chan struct{}

	// isFull reports whether the memory budget is nearly used up.
	isFull func() bool

	// read and setPercent measure the heap and set GOGC. Tests replace them.
	read       func() heapReading
	setPercent func(int)
}

const (
	defaultGCPercent = 100 // Go's default GOGC

	// gcPercentStep is the unit to which GOGC is rounded. Each change stops the world, so finer steps
	// cost pauses, while coarser ones miss the target by more.
	gcPercentStep = 20

	smallestHeap = 4 << 20 // Go applies GOGC to at least this many bytes

	// busyGarbage is how many more bytes of garbage a busy node may keep. It trades memory for CPU
	// time.
	busyGarbage = 16 << 20

	// quietSaving is the most bytes that a quiet node saves by collecting early. Saving more would
	// cost too much CPU time with a large heap.
	quietSaving = 8 << 20

	// gcPeriod is the time between two collections that the tuner aims at, within these limits. A
	// shorter one costs CPU time, and a longer one memory.
	gcPeriod = 5 * time.Second

	// startupTime is when the start is taken to be over, and its garbage is returned to the system.
	startupTime = 10 * time.Second
)

func newGCTuner() *gcTuner {
	return &gcTuner{wake: make(chan struct{}, 1), isFull: func() bool { return false },
		read: readHeap, setPercent: func(n int) { debug.SetGCPercent(n) }}
}

func (g *gcTuner) signal() { sleep.Signal(g.wake) }

// onOverflow counts a queue that starts or stops overflowing to disk. The first one to start wakes
// the tuner, which then allows less garbage.
func (g *gcTuner) onOverflow(begins bool) {
	if !begins {
		g.overflowing.Add(-1)
	} else if g.overflowing.Add(1) == 1 {
		g.signal()
	}
}

// run adjusts GOGC until ctx ends, unless the user has configured the collector.
func (g *gcTuner) run(ctx context.Context) error {
	if os.Getenv("GOGC") == "" && os.Getenv("GOMEMLIMIT") == "" {
		afterCollections(ctx, g.signal)
		g.tune(ctx)
	}
	return nil
}

// afterCollections calls f now, and after each garbage collection until ctx ends. To notice the next
// collection, it registers itself as the cleanup of an unreachable object.
func afterCollections(ctx context.Context, f func()) {
	if ctx.Err() == nil {
		runtime.AddCleanup(new(*byte), func(f func()) { afterCollections(ctx, f) }, f) // a tiny object without a pointer may never be freed
		f()
	}
}

// tune recomputes GOGC from the live heap and the allocation rate after each collection. While GOGC is above its idle
// value, a timer does so too, because a node that falls quiet may not collect for a long time.
func (g *gcTuner) tune(ctx context.Context) {
	defer g.setPercent(defaultGCPercent)
	current, last, lastAt := defaultGCPercent, g.read(), time.Now()
	for {
		var recheck <-chan time.Time
		if idlePercent := gcPercent(last.live, 0, false); current > idlePercent {
			recheck = time.After(gcPeriod)
		}
		select {
		case <-ctx.Done():
			return
		case <-g.wake:
		case <-recheck:
		}
		heap, elapsed := g.read(), max(time.Since(lastAt), time.Millisecond)
		allocatedPerPeriod := float64(heap.allocated-last.allocated) * gcPeriod.Seconds() / elapsed.Seconds()
		if want := gcPercent(heap.live, uint64(allocatedPerPeriod), g.overflowing.Load() > 0 || g.isFull()); want != current {
			g.setPercent(want)
			current = want
		}
		last, lastAt = heap, time.Now()
	}
}

// gcPercent returns the GOGC value that lets the bytes allocated in one gcPeriod pile up between collections, within
// bounds that depend on the live heap. While a queue overflows to disk, the upper bound is lower, to save memory.
func gcPercent(live, allocated uint64, overflows bool) int {
	live = max(live, smallestHeap)
	// Go's default allows as much garbage as live heap. A quiet node gets up to 60% less, and a busy one gets more.
	minGarbage, maxGarbage := live-min(live*3/5, quietSaving), live+busyGarbage
	if overflows {
		maxGarbage = max(live/5, busyGarbage)
	}
	percent := int(min(max(allocated, minGarbage), maxGarbage) * 100 / live)
	return (percent + gcPercentStep/2) / gcPercentStep * gcPercentStep
}

// releaseStartupMemory returns free memory to the OS once the start is over. Go would otherwise keep about twice the
// live heap.
func releaseStartupMemory(ctx context.Context) error {
	if sleep.For(ctx, startupTime) {
		debug.FreeOSMemory()
	}
	return nil
}

// heapReading is a measurement of the heap, in bytes.
type heapReading struct {
	// live is what the latest collection has left. It includes the stacks, to which GOGC applies too.
	live uint64

	// allocated is the total of all allocations since the process started.
	allocated uint64
}

func readHeap() heapReading {
	s := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/stack:bytes"}, {Name: "/gc/heap/allocs:bytes"}}
	metrics.Read(s)
	return heapReading{live: s[0].Value.Uint64() + s[1].Value.Uint64(), allocated: s[2].Value.Uint64()}
}
