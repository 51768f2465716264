package memqueue

import (
	"cmp"
	"container/heap"
	"math"
	"slices"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// Deferred holds the messages that are not due yet, by due time and by id where that is equal, so
// that messages deferred alike come in the order of their publishing. Due times are on the channel's
// monotonic clock here, so nothing changes when the wall clock is set.
type Deferred struct {
	heap dueHeap

	// bytes is the total size of the bodies.
	bytes int64
}

// Len counts the messages.
func (d *Deferred) Len() int { return len(d.heap) }

// Bytes returns the total size of their bodies.
func (d *Deferred) Bytes() int64 { return d.bytes }

// At returns a message by its index in the heap. A caller that changes due times must call Reorder.
func (d *Deferred) At(i int) *message.Message { return &d.heap[i] }

// Reorder restores the order of the heap after due times have changed.
func (d *Deferred) Reorder() { heap.Init(&d.heap) }

const never = math.MaxInt64

// Earliest returns the first due time, or math.MaxInt64 if nothing is deferred.
func (d *Deferred) Earliest() int64 {
	if len(d.heap) == 0 {
		return never
	}
	return d.heap[0].Due
}

// Push adds a message.
func (d *Deferred) Push(m message.Message) {
	heap.Push(&d.heap, m)
	d.bytes += int64(len(m.Body))
}

// Pop removes the message that is due first. There must be one.
func (d *Deferred) Pop() message.Message {
	m := heap.Pop(&d.heap).(message.Message)
	d.bytes -= int64(len(m.Body))
	d.shrink()
	return m
}

// Extract removes up to n messages that are wanted, and returns them in order.
func (d *Deferred) Extract(n int, wants Filter) (taken []message.Message) {
	// While the heap has more than n messages and the earliest is wanted, popping avoids a scan of
	// the whole heap.
	for n < len(d.heap) && len(taken) < n && wants.Passes(&d.heap[0]) {
		taken = append(taken, d.Pop())
	}
	if len(taken) == n {
		return taken
	}
	kept := d.heap[:0]
	for i := range d.heap {
		if len(taken) < n && wants.Passes(&d.heap[i]) {
			taken = append(taken, d.heap[i])
			d.bytes -= int64(len(d.heap[i].Body))
		} else {
			kept = append(kept, d.heap[i])
		}
	}
	if len(kept) < len(d.heap) {
		clear(d.heap[len(kept):])
		d.heap = kept
		heap.Init(&d.heap)
		d.shrink()
	}
	slices.SortFunc(taken, byDue)
	return taken
}

// Some returns copies of up to n wanted messages. For a small n it tries those that are due first,
// and returns them in order if all are wanted. Otherwise it searches the heap, in no order.
func (d *Deferred) Some(n int, wants Filter) (some []message.Message) {
	const small = 1000 // covers one batch of a move; the cost of first grows with the square of n
	if n <= small {
		some, _ = Split(d.first(n), wants.Passes)
		if len(some) == min(n, len(d.heap)) {
			return some
		}
		some = some[:0]
	}
	for i := 0; i < len(d.heap) && len(some) < n; i++ {
		if wants.Passes(&d.heap[i]) {
			some = append(some, d.heap[i])
		}
	}
	return some
}

func byDue(a, b message.Message) int {
	return cmp.Or(cmp.Compare(a.Due, b.Due), cmp.Compare(a.ID, b.ID))
}

// dueHeap implements heap.Interface.
type dueHeap []message.Message

func (h dueHeap) Len() int           { return len(h) }
func (h dueHeap) Less(i, j int) bool { return sooner(&h[i], &h[j]) }
func (h dueHeap) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *dueHeap) Push(m any)        { *h = append(*h, m.(message.Message)) }

func (h *dueHeap) Pop() any {
	last := len(*h) - 1
	m := (*h)[last]
	(*h)[last] = message.Message{}
	*h = (*h)[:last]
	return m
}

// first returns copies of the first n messages in order. It looks at no more than 2n.
func (d *Deferred) first(n int) []message.Message {
	some := make([]message.Message, 0, min(n, len(d.heap)))
	next := []int{0} // candidates in order: the children of those taken
	for len(some) < cap(some) {
		i := next[0]
		next = next[1:]
		some = append(some, d.heap[i])
		for child := 2*i + 1; child <= 2*i+2 && child < len(d.heap); child++ {
			at, _ := slices.BinarySearchFunc(next, child, func(a, b int) int { return byDue(d.heap[a], d.heap[b]) })
			next = slices.Insert(next, at, child)
		}
	}
	return some
}

// Shift adds delta nanoseconds to every due time. The heap order does not change.
func (d *Deferred) Shift(delta int64) {
	for i := range d.heap {
		d.heap[i].Due += delta
	}
}

// shrink frees the memory of a burst once three quarters of it are unused.
func (d *Deferred) shrink() {
	const small = 16
	if len(d.heap) == 0 && cap(d.heap) > small {
		d.heap = nil
	} else if cap(d.heap) > 1024 && len(d.heap) < cap(d.heap)/4 {
		d.heap = append(make([]message.Message, 0, cap(d.heap)/2), d.heap...)
	}
}

func sooner(a, b *message.Message) bool {
	return a.Due < b.Due || (a.Due == b.Due && a.ID < b.ID)
}
