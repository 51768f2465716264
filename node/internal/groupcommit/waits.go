package groupcommit

import (
	"sync/atomic"
	"time"
)

const (
	// slowWrite is the time from which a write holds a lone publisher back, to 500 messages a second or fewer.
	slowWrite = 2 * time.Millisecond

	// waitsPeriod is the least time over which writes are judged, and minSlowWrites the fewest that are more than a stall.
	waitsPeriod   = 3 * time.Second
	minSlowWrites = 5

	// waitsMemory is how long a finding outlasts its period, so that one can still look after a short run.
	waitsMemory = 10 * time.Second
)

// LoneWait describes a period that was mostly spent in slow writes of a single message each.
type LoneWait struct {
	// Stream got the last of those messages.
	Stream string

	// Each is the average time of those writes.
	Each time.Duration

	ended time.Time
}

// Waits notices when group commit cannot help, because a publisher awaits each answer and nobody shares its writes. The
// zero value is ready. Only the goroutine that writes may call Add.
type Waits struct {
	// since is the start of the period, and messages counts all that were written in it.
	since    time.Time
	messages int

	// slow counts the period's slow writes of one message, slowTime is their sum, and stream got the last.
	slow     int
	slowTime time.Duration
	stream   string

	// found is the verdict on the last period.
	found atomic.Pointer[LoneWait]
}

// Add records a write that has just ended. stream got the first of its messages.
func (w *Waits) Add(began time.Time, stream string, messages int) {
	now := time.Now()
	if w.messages == 0 {
		w.since = began
	}
	w.messages += messages
	if took := now.Sub(began); messages == 1 && took >= slowWrite {
		w.slow, w.slowTime, w.stream = w.slow+1, w.slowTime+took, stream
	}
	period := now.Sub(w.since)
	if period < waitsPeriod {
		return
	}
	var found *LoneWait
	if w.slow >= minSlowWrites && 2*w.slowTime > period && 2*w.slow > w.messages {
		found = &LoneWait{Stream: w.stream, Each: w.slowTime / time.Duration(w.slow), ended: now}
	}
	w.found.Store(found)
	w.messages, w.slow, w.slowTime = 0, 0, 0
}

// Lone returns the finding of the last period, or nil if there is none or it is old.
func (w *Waits) Lone() *LoneWait {
	if found := w.found.Load(); found != nil && time.Since(found.ended) < waitsMemory {
		return found
	}
	return nil
}
