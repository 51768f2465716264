package dispatch

import "iter"

// line is a list of takers. The zero value is empty.
type line struct {
	head, tail *entry
	count      int
}

// entry is a taker's place in one line. It is part of the taker, so lines allocate nothing.
type entry struct {
	taker      *Taker
	line       *line // nil if it is in none
	prev, next *entry
}

// first returns the first taker, or nil.
func (l *line) first() *Taker {
	if l.head == nil {
		return nil
	}
	return l.head.taker
}

// upTo yields the first n takers. The line must not change meanwhile.
func (l *line) upTo(n int) iter.Seq[*Taker] {
	return func(yield func(*Taker) bool) {
		for e := l.head; e != nil && n > 0 && yield(e.taker); e = e.next {
			n--
		}
	}
}

func (l *line) append(e *entry) {
	e.line, e.prev, e.next = l, l.tail, nil
	if l.tail == nil {
		l.head = e
	} else {
		l.tail.next = e
	}
	l.tail = e
	l.count++
}

// remove takes the entry out of its line, if it is in one.
func (e *entry) remove() {
	l := e.line
	if l == nil {
		return
	}
	if e.prev == nil {
		l.head = e.next
	} else {
		e.prev.next = e.next
	}
	if e.next == nil {
		l.tail = e.prev
	} else {
		e.next.prev = e.prev
	}
	e.line, e.prev, e.next = nil, nil, nil
	l.count--
}
