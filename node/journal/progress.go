package journal

import (
	"cmp"
	"slices"
	"sync/atomic"
)

// Progress says which of a topic's messages a cursor has not finished.
type Progress struct {
	// Next is the sequence number of the cursor's first unread message.
	Next uint64

	// Unfinished has the unfinished messages before Next, by sequence number. CompactPlaces leaves it
	// nil; use Lookup.
	Unfinished map[uint64]Unfinished

	// lent has the unfinished messages that the channel holds, by sequence number. It is a plain list,
	// because each page of a search makes one.
	lent []pending

	// returned has those that wait in the cursor for another delivery.
	returned *setReader
}

// Unfinished is the state of a message that a cursor has delivered.
type Unfinished struct {
	Attempts uint16

	// Due is long past if the delay was ended. If it and Attempts are 0, the due time of the publish
	// applies.
	Due int64

	// Lent is set if the channel holds the message. Otherwise it waits to be delivered again.
	Lent bool
}

func newProgress(next uint64, lent []pending, returned pendingSet) Progress {
	return Progress{Next: next, lent: lent, returned: &setReader{set: returned}}
}

// Lookup returns the state of an unfinished message before Next. It is quickest for rising numbers.
func (p Progress) Lookup(number uint64) (_ Unfinished, found bool) {
	if u := p.returned.firstFrom(number); u.number == number {
		return Unfinished{Attempts: u.attempts, Due: u.due}, true
	}
	if u := p.firstLent(number); u.number == number {
		return Unfinished{Attempts: u.attempts, Due: u.due, Lent: true}, true
	}
	return Unfinished{}, false
}

// FirstFrom returns the first sequence number at or after number that the cursor has not finished.
func (p Progress) FirstFrom(number uint64) uint64 {
	return min(p.returned.firstFrom(number).number, p.firstLent(number).number, max(number, p.Next))
}

// firstLent is like setReader.firstFrom for the lent messages.
func (p Progress) firstLent(number uint64) pending {
	if i, _ := slices.BinarySearchFunc(p.lent, number, byNumber); i < len(p.lent) {
		return p.lent[i]
	}
	return pending{number: noNumber}
}

// progress captures the cursor's state under Topic.mu. The returned function does the slow part, and needs no lock.
func (c *Cursor) progress() func() Progress {
	next, returned, lent := c.next, c.returned(), c.lent.appendTo(nil)
	return func() Progress {
		slices.SortFunc(lent, func(a, b pending) int { return cmp.Compare(a.number, b.number) })
		return newProgress(next, lent, returned)
	}
}

// setReader searches a set that no longer changes, and keeps one block decoded. Several goroutines may use it.
type setReader struct {
	set pendingSet

	// decoded caches the block that was searched last.
	decoded atomic.Pointer[[]pending]
}

// firstFrom returns the set's first message at or after number. If there is none, the result's number is noNumber.
func (r *setReader) firstFrom(number uint64) pending {
	i := r.set.search(number)
	if i == len(r.set.blocks) {
		return pending{number: noNumber}
	}
	b, list := r.set.blocks[i], r.decoded.Load()
	if list == nil || (*list)[0].number != b.first {
		list = new(b.appendTo(nil))
		r.decoded.Store(list)
	}
	at, _ := slices.BinarySearchFunc(*list, number, byNumber)
	return (*list)[at]
}
