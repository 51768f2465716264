package membudget

import (
	"slices"
	"sync"
)

// turnQueue lends some bytes beyond all levels, first come, first served. So a holder whose share is too small for a single
// piece of work waits only for those that asked before it, whatever fills the budget.
type turnQueue struct {
	// size is the most bytes that may be lent at once.
	size int64

	// mu guards the fields below, and Turn.hasCome.
	mu sync.Mutex

	// lent is the bytes of the turns that have come and not ended.
	lent int64

	waiting []*Turn
}

// Turn is a place in the queue, and then the right to hold some bytes until End.
type Turn struct {
	queue *turnQueue
	bytes int64

	// hasCome is set once the wait is over, so that the bytes may be held.
	hasCome bool
}

// Enqueue asks for a turn to hold some bytes. b is not nil.
func (b *Budget) Enqueue(bytes int64) *Turn {
	q := &b.turns
	q.mu.Lock()
	defer q.mu.Unlock()
	t := &Turn{queue: q, bytes: min(bytes, q.size)}
	q.waiting = append(q.waiting, t)
	q.advance()
	return t
}

// HasCome reports whether the bytes may be taken.
func (t *Turn) HasCome() bool {
	t.queue.mu.Lock()
	defer t.queue.mu.Unlock()
	return t.hasCome
}

// End gives back the bytes, or the place in the queue. It is called once.
func (t *Turn) End() {
	q := t.queue
	q.mu.Lock()
	defer q.mu.Unlock()
	if t.hasCome {
		q.lent -= t.bytes
	} else {
		q.waiting = slices.DeleteFunc(q.waiting, func(other *Turn) bool { return other == t })
	}
	q.advance()
}

// advance grants waiting turns in order, as long as their bytes fit. q.mu is held.
func (q *turnQueue) advance() {
	for len(q.waiting) > 0 && q.lent+q.waiting[0].bytes <= q.size {
		q.lent += q.waiting[0].bytes
		q.waiting[0].hasCome = true
		q.waiting = q.waiting[1:]
	}
}

func (q *turnQueue) isEmpty() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.lent == 0
}
