package membudget

import (
	"slices"
	"sync"
)

// line lends some bytes beyond all levels, first come, first served. So a holder whose share is too small for a single
// piece of work waits only for those that asked before it, whatever fills the budget.
type line struct {
	size int64

	mu      sync.Mutex // also guards its turns
	lent    int64
	waiting []*Turn
}

// Turn is a place in the line, and then the right to hold some bytes until End.
type Turn struct {
	line    *line
	bytes   int64
	hasCome bool
}

// Enqueue asks for a turn to hold some bytes. b is not nil.
func (b *Budget) Enqueue(bytes int64) *Turn {
	l := &b.line
	l.mu.Lock()
	defer l.mu.Unlock()
	t := &Turn{line: l, bytes: min(bytes, l.size)}
	l.waiting = append(l.waiting, t)
	l.advance()
	return t
}

// HasCome reports whether the bytes may be taken.
func (t *Turn) HasCome() bool {
	t.line.mu.Lock()
	defer t.line.mu.Unlock()
	return t.hasCome
}

// End gives back the bytes, or the place in the line. It is called once.
func (t *Turn) End() {
	l := t.line
	l.mu.Lock()
	defer l.mu.Unlock()
	if t.hasCome {
		l.lent -= t.bytes
	} else {
		l.waiting = slices.DeleteFunc(l.waiting, func(other *Turn) bool { return other == t })
	}
	l.advance()
}

func (l *line) advance() {
	for len(l.waiting) > 0 && l.lent+l.waiting[0].bytes <= l.size {
		l.lent += l.waiting[0].bytes
		l.waiting[0].hasCome = true
		l.waiting = l.waiting[1:]
	}
}

func (l *line) isEmpty() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.lent == 0
}
