package keyed

import (
	"iter"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// lines hold a list of tickets for each key, by its hash. There may be millions, so nothing here has a pointer.
type lines struct {
	byKey   map[uint64]ticketLine
	tickets []ticket // tickets[0] is never used, so that 0 means none
	free    uint32   // the list of unused ones
	counts  map[message.Origin]int
}

type ticketLine struct{ first, last, length uint32 }

// ticket names a message that is set aside in a store.
type ticket struct {
	number uint64
	next   uint32
	origin message.Origin
}

func newLines() lines {
	tickets := make([]ticket, 1) // slot 0 means none
	return lines{byKey: map[uint64]ticketLine{}, tickets: tickets, counts: map[message.Origin]int{}}
}

func (ls *lines) allocate(t ticket) (slot uint32) {
	ls.counts[t.origin]++
	if ls.free == 0 {
		ls.tickets = append(ls.tickets, t)
		return uint32(len(ls.tickets) - 1)
	}
	slot, ls.free = ls.free, ls.tickets[ls.free].next
	ls.tickets[slot] = t
	return slot
}

// pushFront puts the journal position of an evicted message at the head of its key's list.
func (ls *lines) pushFront(key uint64, t ticket) {
	l := ls.byKey[key]
	t.next = l.first
	l.first = ls.allocate(t)
	l.length++
	if l.last == 0 {
		l.last = l.first
	}
	ls.byKey[key] = l
}

// pushBack appends the journal position of an evicted message to its key's list, which must exist.
func (ls *lines) pushBack(key uint64, t ticket) {
	l, slot := ls.byKey[key], ls.allocate(t)
	ls.tickets[l.last].next = slot
	ls.byKey[key] = ticketLine{l.first, slot, l.length + 1}
}

// remove forgets the journal position (ticket) of one evicted message of a key, and reports whether it was there.
func (ls *lines) remove(key uint64, origin message.Origin, number uint64) bool {
	l := ls.byKey[key]
	link, before := &l.first, uint32(0)
	for *link != 0 && (ls.tickets[*link].number != number || ls.tickets[*link].origin != origin) {
		before = *link
		link = &ls.tickets[before].next
	}
	slot := *link
	if slot == 0 {
		return false
	}
	*link = ls.tickets[slot].next
	if l.last == slot {
		l.last = before
	}
	ls.tickets[slot].next, ls.free = ls.free, slot
	ls.counts[origin]--
	l.length--
	if l.first == 0 {
		delete(ls.byKey, key)
	} else {
		ls.byKey[key] = l
	}
	return true
}

// in yields the journal positions of one key's evicted messages in order, each with its index.
func (ls *lines) in(l ticketLine) iter.Seq2[int, ticket] {
	return func(yield func(int, ticket) bool) {
		for i, slot := 0, l.first; slot != 0 && yield(i, ls.tickets[slot]); i++ {
			slot = ls.tickets[slot].next
		}
	}
}
