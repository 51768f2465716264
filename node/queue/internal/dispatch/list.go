package dispatch

import "iter"

// list is a list of recipients. The zero value is empty.
type list struct {
	head, tail *entry
	count      int
}

// entry is a recipient's place in one list. It is part of the recipient, so lists allocate nothing.
type entry struct {
	recipient  *Recipient
	list       *list // nil if it is in none
	prev, next *entry
}

// first returns the first recipient, or nil.
func (l *list) first() *Recipient {
	if l.head == nil {
		return nil
	}
	return l.head.recipient
}

// upTo yields the first n recipients. The list must not change meanwhile.
func (l *list) upTo(n int) iter.Seq[*Recipient] {
	return func(yield func(*Recipient) bool) {
		for e := l.head; e != nil && n > 0 && yield(e.recipient); e = e.next {
			n--
		}
	}
}

func (l *list) append(e *entry) {
	e.list, e.prev, e.next = l, l.tail, nil
	if l.tail == nil {
		l.head = e
	} else {
		l.tail.next = e
	}
	l.tail = e
	l.count++
}

// remove takes the entry out of its list, if it is in one.
func (e *entry) remove() {
	l := e.list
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
	e.list, e.prev, e.next = nil, nil, nil
	l.count--
}
