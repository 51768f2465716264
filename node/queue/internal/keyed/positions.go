package keyed

import (
	"iter"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// positionLists hold a list of positions for each key, by its hash. There may be millions, so
// nothing here has a pointer.
type positionLists struct {
	byKey map[uint64]positionList

	// positions holds the elements of all lists. Index 0 is never used, so that 0 means none.
	positions []position

	// free is the index of the first unused element, or 0. They are linked by next.
	free uint32

	// counts holds the number of positions in each journal, which isOutdated compares with the
	// journal's own.
	counts map[message.Origin]int
}

// positionList has the indexes of a key's first and last position, and their number.
type positionList struct{ first, last, length uint32 }

// position names a message that is set aside in a store.
type position struct {
	// number is what the journal's SetAside has returned for the message.
	number uint64

	// next is the index of the key's following position, or 0.
	next uint32

	// origin names the journal.
	origin message.Origin
}

func newPositionLists() positionLists {
	positions := make([]position, 1) // slot 0 means none
	return positionLists{byKey: map[uint64]positionList{}, positions: positions, counts: map[message.Origin]int{}}
}

// allocate stores a position in an unused element, and returns its index.
func (ls *positionLists) allocate(p position) (slot uint32) {
	ls.counts[p.origin]++
	if ls.free == 0 {
		ls.positions = append(ls.positions, p)
		return uint32(len(ls.positions) - 1)
	}
	slot, ls.free = ls.free, ls.positions[ls.free].next
	ls.positions[slot] = p
	return slot
}

// pushFront puts the journal position of an evicted message at the head of its key's list.
func (ls *positionLists) pushFront(key uint64, p position) {
	l := ls.byKey[key]
	p.next = l.first
	l.first = ls.allocate(p)
	l.length++
	if l.last == 0 {
		l.last = l.first
	}
	ls.byKey[key] = l
}

// pushBack appends the journal position of an evicted message to its key's list, which must exist.
func (ls *positionLists) pushBack(key uint64, p position) {
	l, slot := ls.byKey[key], ls.allocate(p)
	ls.positions[l.last].next = slot
	ls.byKey[key] = positionList{l.first, slot, l.length + 1}
}

// remove forgets the journal position of one evicted message of a key, and reports whether it was there.
func (ls *positionLists) remove(key uint64, origin message.Origin, number uint64) bool {
	l := ls.byKey[key]
	link, before := &l.first, uint32(0)
	for *link != 0 && (ls.positions[*link].number != number || ls.positions[*link].origin != origin) {
		before = *link
		link = &ls.positions[before].next
	}
	slot := *link
	if slot == 0 {
		return false
	}
	*link = ls.positions[slot].next
	if l.last == slot {
		l.last = before
	}
	ls.positions[slot].next, ls.free = ls.free, slot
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
func (ls *positionLists) in(l positionList) iter.Seq2[int, position] {
	return func(yield func(int, position) bool) {
		for i, slot := 0, l.first; slot != 0 && yield(i, ls.positions[slot]); i++ {
			slot = ls.positions[slot].next
		}
	}
}
