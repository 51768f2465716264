package journal

import (
	"cmp"
	"slices"
	"sort"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// Deferred messages lie among the others until a cursor reads them. They are indexed, so that they do not count as waiting meanwhile.

// dueIndex lists the messages of a topic that were published with a delay and that some channel has not read. Topic.mu guards it.
type dueIndex struct {
	list      []dueAt // by number
	earliest  int64   // no due time in list is before this
	nextPrune time.Time
}

type dueAt struct {
	number uint64
	due    int64
}

// add indexes the deferred messages of a batch that begins at a number.
func (x *dueIndex) add(first uint64, batch []message.Message) {
	for i := range batch {
		if due := batch[i].Due; due != 0 {
			x.list, x.earliest = append(x.list, dueAt{first + uint64(i), due}), min(x.earliest, due)
		}
	}
}

// search returns the index of the first entry with this number or a higher one.
func (x *dueIndex) search(number uint64) int {
	return sort.Search(len(x.list), func(i int) bool { return x.list[i].number >= number })
}

// remove forgets the messages with numbers in [from, to).
func (x *dueIndex) remove(from, to uint64) {
	if i, j := x.search(from), x.search(to); j-i == len(x.list) {
		x.list = nil
	} else if i == 0 {
		x.list = x.list[j:]
	} else {
		x.list = slices.Delete(x.list, i, j)
	}
}

// count returns how many messages with numbers in [from, to) are not due yet. A long list is pruned less often, so a message may count a
// moment longer.
func (x *dueIndex) count(from, to uint64, now time.Time) int64 {
	if wall := now.UnixNano(); len(x.list) > 0 && x.earliest <= wall && !now.Before(x.nextPrune) {
		x.list = slices.DeleteFunc(x.list, func(e dueAt) bool { return e.due <= wall })
		if len(x.list) > 0 {
			x.earliest = slices.MinFunc(x.list, func(a, b dueAt) int { return cmp.Compare(a.due, b.due) }).due
		}
		x.nextPrune = now.Add(time.Duration(len(x.list)) * prunePause)
	}
	return int64(x.search(to) - x.search(from))
}

// prunePause is the pause after pruning for each entry that is left, about 20 times what it took.
const prunePause = 50 * time.Nanosecond

// Counts are the messages that a cursor has for its channel.
type Counts struct {
	Waiting  int64  // could be delivered now
	Deferred int64  // not due yet, and not read by the channel
	Received uint64 // all that the topic has released to the cursor since it was opened
}

// Count returns the cursor's counts.
func (c *Cursor) Count() Counts {
	t := c.topic
	t.mu.Lock()
	defer t.mu.Unlock()
	n := Counts{Received: c.received}
	if !c.ended && len(t.deferred.list)+c.late > 0 {
		now := time.Now()
		due := sort.Search(c.late, func(i int) bool { return c.returned[i].due > now.UnixNano() })
		n.Deferred = int64(c.late-due) + t.deferred.count(min(c.next, t.released+1), t.released+1, now)
	}
	n.Waiting = c.depth() + c.underWay.Load() - n.Deferred
	return n
}

// setReturned replaces the messages to deliver again, and puts those that are not due yet first. Topic.mu is held.
func (c *Cursor) setReturned(list []*unfinished) {
	if c.ordered {
		c.returned = list
		c.sortReturned()
		return
	}
	now := time.Now().UnixNano()
	late := slices.DeleteFunc(slices.Clone(list), func(u *unfinished) bool { return u.due <= now })
	slices.SortStableFunc(late, func(a, b *unfinished) int { return cmp.Compare(a.due, b.due) })
	c.late, c.returned = len(late), append(late, slices.DeleteFunc(list, func(u *unfinished) bool { return u.due > now })...)
}

// PeekDeferred returns copies of up to n of the messages that Counts.Deferred counts, as far as they are in memory.
func (c *Cursor) PeekDeferred(n int) (batch []message.Message) {
	t := c.topic
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now().UnixNano()
	add := func(u unfinished) {
		for _, m := range t.peek(u.number, u.number, min(1, n-len(batch))) {
			if u.applyTo(&m); m.Due > now {
				batch = append(batch, m)
			}
		}
	}
	for _, u := range c.returned[:min(c.late, n)] {
		add(*u)
	}
	unread := t.deferred.list[t.deferred.search(min(c.next, t.released+1)):t.deferred.search(t.released+1)]
	for _, e := range unread[:min(len(unread), n)] {
		add(unfinished{number: e.number})
	}
	return batch
}
