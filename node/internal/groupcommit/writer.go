package groupcommit

import (
	"runtime"
	"time"
)

// Group counts who waits for one write.
type Group struct {
	// Waiters counts the publishers, and others that wait for the write.
	Waiters int

	// Messages counts the messages of all waiters.
	Messages int
}

// isAsLargeAs reports whether g has as many waiters or as many messages as other. One count is enough, because the same
// clients may next publish to fewer topics, which makes fewer waiters, or in smaller batches.
func (g Group) isAsLargeAs(other Group) bool {
	return g.Waiters >= other.Waiters || (other.Messages > 0 && g.Messages >= other.Messages)
}

// Writer decides when a journal begins its next write. Only one goroutine uses it at a time.
type Writer struct {
	// Next returns the group of the next write so far, and whether that write is full.
	Next func() (g Group, full bool)

	// Joined signals that the group has grown.
	Joined <-chan struct{}

	// expected is the size of the group at which the next write stops waiting.
	expected Group

	pacer pacer
}

// Replicated notes the end of a write to other nodes. The next write will wait both for the publishers just answered
// and for those that came meanwhile. Otherwise they would form two halves that take turns, and each would pay two round
// trips.
func (w *Writer) Replicated(began time.Time, answered Group) {
	w.expect(answered)
	w.pacer.wrote(began, usualMaxWait)
}

// Local is like Replicated for a write to this node's disk, but the next one waits only for publishers of single messages.
// Those of batches do better in two halves, because one then uses the processor while the other waits for the disk.
func (w *Writer) Local(began time.Time, answered Group) {
	w.expect(answered)
	if answered.Messages == answered.Waiters {
		w.pacer.wrote(began, localMaxWait)
	}
}

func (w *Writer) expect(answered Group) {
	meanwhile, _ := w.Next()
	w.expected = Group{answered.Waiters + meanwhile.Waiters, answered.Messages + meanwhile.Messages}
}

// IsUnshared reports whether the last write had a single waiter, and no other came during it.
func (w *Writer) IsUnshared() bool { return w.expected.Waiters == 1 }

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

// awaitBurst yields the processor while that brings more publishers into the next write. The first goroutine of a burst wakes
// the writer before the others have run.
func (w *Writer) awaitBurst() {
	var seen Group
	for begin := time.Now(); time.Since(begin) < minWait; runtime.Gosched() {
		now, full := w.Next()
		if full || now == seen {
			return
		}
		seen = now
	}
}
