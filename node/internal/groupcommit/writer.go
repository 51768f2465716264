package groupcommit

import (
	"runtime"
	"time"
)

// burstTurns is how many yields without a new publisher end a burst to many topics.
const burstTurns = 100

// Group counts who waits for one write.
type Group struct {
	Waiters  int // publishers and others
	Messages int
}

// isAsLargeAs reports whether g has as many waiters or as many messages as other. One count is enough, because the same
// clients may next publish to fewer topics, which makes fewer waiters, or in smaller batches.
func (g Group) isAsLargeAs(other Group) bool {
	return g.Waiters >= other.Waiters || (other.Messages > 0 && g.Messages >= other.Messages)
}

// Writer decides when a journal begins its next write. Only the goroutine that writes uses it.
type Writer struct {
	Next   func() (g Group, full bool) // returns the group of the next write
	Joined <-chan struct{}             // signals that it has grown
	Topics int                         // in the last write

	expected Group
	pacer    pacer
}

// Replicated notes the end of a write to other nodes. The next write will wait both for the publishers just answered
// and for those that came meanwhile. Otherwise they would form two halves that take turns, and each would pay two round
// trips.
func (w *Writer) Replicated(began time.Time, answered Group) {
	meanwhile, _ := w.Next()
	w.expected = Group{answered.Waiters + meanwhile.Waiters, answered.Messages + meanwhile.Messages}
	w.pacer.wrote(began)
}

// Gather waits for the publishers of the next write.
func (w *Writer) Gather() {
	if left := w.pacer.left(); left > 0 {
		w.awaitExpected(left)
	}
	w.awaitBurst()
}

// awaitExpected delays a write until the expected publishers have joined it, it is full, or limit has passed. After a
// timeout it tells the pacer whether publishers were still arriving.
func (w *Writer) awaitExpected(limit time.Duration) {
	var timeout <-chan time.Time
	var lastCame time.Duration
	for begin := time.Now(); ; {
		if g, full := w.Next(); full || g.isAsLargeAs(w.expected) {
			return
		}
		if timeout == nil {
			timeout = time.After(limit)
		}
		select {
		case <-w.Joined:
			lastCame = time.Since(begin)
		case <-timeout:
			w.pacer.timedOut(lastCame > limit/2)
			return
		}
	}
}

// awaitBurst yields the processor while that brings more publishers into the next write. A connection starts a
// goroutine for each topic, and the first wakes the writer before the others have run. Those may wait on another core,
// so a journal with many busy topics is more patient.
func (w *Writer) awaitBurst() {
	patience := 1
	if w.Topics > 2 {
		patience = burstTurns
	}
	var seen Group
	for begin, quiet := time.Now(), 0; time.Since(begin) < minWait; runtime.Gosched() {
		now, full := w.Next()
		quiet++
		if now != seen {
			seen, quiet = now, 0
		}
		if full || quiet == patience {
			return
		}
	}
}
