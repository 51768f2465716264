package dispatch

import "time"

// handlers records how many messages a consumer has been seen to work on at once, which the protocol
// does not say. Uneven jobs show that by overtaking each other, even ones by taking no longer behind
// others than alone, and a batch by being answered all at once.
type handlers struct {
	// byOrder and the next two are the most messages that the consumer has been seen to work on at
	// once. byOrder comes from jobs that overtook others, byTime from jobs that took no longer behind
	// others than alone, and byBatch from jobs that were finished together.
	byOrder, byTime, byBatch int

	// basis is the duration of a job that byTime assumes. If jobs turn out to be much shorter,
	// byTime is forgotten.
	basis time.Duration

	// last is when the latest answer came.
	last time.Duration

	// batch counts the messages that were finished together with the latest FIN, that one included.
	batch int

	// misses counts the chances to show a further handler since the count last changed: answers to
	// messages beyond it, weighted by the length of the queue.
	misses int
}

// finished updates the estimate of how many messages the consumer works on at once, from a FIN. held
// is how many messages it had, and gap how long it had been silent.
func (h *handlers) finished(a Answer, held int, b *baseline, gap, now time.Duration) {
	before := h.count()
	h.byOrder = max(h.byOrder, a.Overtook+1)

	shortest := min(b.shortest, a.Took)
	if 3*shortest < 2*h.basis { // jobs can be shorter than it seemed, so that one may have queued
		h.byTime, h.basis = 0, 0
	}
	hasOverlapped := gap <= shortest/2 && a.Took <= shortest+shortest/8
	if hasOverlapped && a.Position > h.byTime {
		h.byTime, h.basis = a.Position, shortest
	}

	if !b.isBatched(a, now-h.last) {
		h.batch = 0
	}
	h.batch, h.last = h.batch+a.Count, now
	if h.byBatch = max(h.byBatch, h.batch); !b.inBatches() {
		h.byBatch = 0
	}

	if h.count() != before {
		h.misses = 0
	} else if a.Position > before && !h.isSettled() {
		h.misses += a.Count * ((max(a.Position, held) - 1) / before)
	}
}

// count returns how many messages the consumer has been seen to work on at once, which is at least
// 1.
func (h *handlers) count() int { return max(h.certain(), h.byTime) }

// certain returns how many messages the consumer has surely worked on at once, as shown by answers
// out of order or in batches, and at least 1. It leaves out byTime, which can mistake a very short
// wait for concurrency.
func (h *handlers) certain() int { return max(h.byOrder, h.byBatch, 1) }

// isSettled reports whether count is probably complete, because the consumer has had many chances to
// show a further handler. Uneven jobs need more of them, because only the newest job can overtake
// all others.
func (h *handlers) isSettled() bool { return h.misses > 8+2*h.count()+4*(h.byOrder-1) }

// mayHaveMore reports whether the consumer has been seen to work on several messages at once, and
// may be able to work on still more.
func (h *handlers) mayHaveMore() bool { return h.count() > 1 && !h.isSettled() }

// atOnce returns how many messages the consumer is expected to work on at once. That is a little
// more than it has shown while it may have more handlers, or the count could never rise.
func (h *handlers) atOnce() int {
	if h.mayHaveMore() {
		return h.count() + 1 + max(h.byOrder/8, h.byBatch/4) // a job rarely overtakes all others, and batches vary
	}
	return h.count()
}
