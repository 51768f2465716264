package queue

import (
	"cmp"
	"container/heap"
	"slices"

	"github.com/nsqmesh/nsqmesh/node/internal/membudget"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// deferred holds the messages that are not due yet, by due time and by id where that is equal, so that messages deferred alike come in
// the order of their publishing. Due times are on the channel's monotonic clock here, so nothing changes when the wall clock is set. Its
// owner guards it.
type deferred struct {
	heap  dueHeap
	bytes int64 // of bodies
}

func (d *deferred) earliest() int64 {
	if len(d.heap) == 0 {
		return never
	}
	return d.heap[0].Due
}

func (d *deferred) push(m message.Message) {
	heap.Push(&d.heap, m)
	d.bytes += int64(len(m.Body))
}

// pop removes the message that is due first. There must be one.
func (d *deferred) pop() message.Message {
	m := heap.Pop(&d.heap).(message.Message)
	d.bytes -= int64(len(m.Body))
	d.shrink()
	return m
}

// extract removes up to n messages that are wanted, and returns them in order.
func (d *deferred) extract(n int, wants filter) (taken []message.Message) {
	// While the heap has more than n messages and the earliest is wanted, popping avoids a scan of the whole heap.
	for n < len(d.heap) && len(taken) < n && wants.passes(&d.heap[0]) {
		taken = append(taken, d.pop())
	}
	if len(taken) == n {
		return taken
	}
	kept := d.heap[:0]
	for i := range d.heap {
		if len(taken) < n && wants.passes(&d.heap[i]) {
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

// some returns copies of up to n wanted messages. For a small n it tries those that are due first, and returns them in
// order if all are wanted. Otherwise it searches the heap, in no order.
func (d *deferred) some(n int, wants filter) (some []message.Message) {
	if n <= MoveMessages {
		some, _ = split(d.first(n), wants.passes)
		if len(some) == min(n, len(d.heap)) {
			return some
		}
		some = some[:0]
	}
	for i := 0; i < len(d.heap) && len(some) < n; i++ {
		if wants.passes(&d.heap[i]) {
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
func (d *deferred) first(n int) []message.Message {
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

// shift adds delta nanoseconds to every due time. The heap order does not change.
func (d *deferred) shift(delta int64) {
	for i := range d.heap {
		d.heap[i].Due += delta
	}
}

// shrink frees the memory of a burst once three quarters of it are unused.
func (d *deferred) shrink() {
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

func hasDueTimes(batch []message.Message) bool {
	return slices.ContainsFunc(batch, func(m message.Message) bool { return m.Due != 0 })
}

// pushLoaded appends messages to memory, or defers them. q.mu is held.
func (q *contents) pushLoaded(batch []message.Message) {
	if hasDueTimes(batch) {
		batch = q.takeDeferred(batch)
	}
	q.memory.push(batch, nil)
}

// takeDeferred defers the messages that are not due yet and returns the others.
func (q *contents) takeDeferred(batch []message.Message) []message.Message {
	wall, now := q.clock()
	var others []message.Message
	for _, m := range batch {
		m.Due -= m.DueAhead(wall) // corrects a due time that was set by a clock ahead of this one
		if m.Due > wall {
			q.pushDeferred(m, now)
		} else {
			m.Due = 0
			others = append(others, m)
		}
	}
	return others
}

// onThisClock returns a copy of a batch for the disk queue, with the correction of due times that takeDeferred makes.
func onThisClock(batch []message.Message, wall int64) []message.Message {
	batch = slices.Clone(batch)
	for i := range batch {
		batch[i].Due -= batch[i].DueAhead(wall)
	}
	return batch
}

// splitUnloaded takes the deferred messages for which memory has no room out of a batch from the disk queue, where a
// stop has left them. The caller puts them there again, to wait beside it. q.mu is held.
func (q *contents) splitUnloaded(batch []message.Message) (load, toDisk []message.Message) {
	if q.options.budget == nil || !hasDueTimes(batch) {
		return batch, nil
	}
	wall, _ := q.clock()
	room := q.options.budget.Left(membudget.Waiting) + q.footprint.reading // which stands for this batch
	toDisk, load = split(batch, func(m *message.Message) bool {
		delay := m.Due - m.DueAhead(wall) - wall
		room -= int64(len(m.Body)) + waitingCost
		return q.mustUnload(delay) || (delay > shortDelay && room < 0)
	})
	return load, onThisClock(toDisk, wall)
}

// pushDeferred keeps a message in memory until it is due. A durable one may instead wait in its journal, if the delay
// is long or memory is short. m.Due is on the wall clock, and now is on the monotonic clock. q.mu is held.
func (q *contents) pushDeferred(m message.Message, now int64) {
	wall := now + q.clockDiff
	unload := q.mustUnload(m.Due - wall)
	if unload && m.Durable() && !q.hasKeys() {
		q.answerJournal(&m, Requeued)
	} else if m, kept := q.order.Delay(m, wall, unload); kept {
		m.Due -= q.clockDiff
		q.deferred.push(m)
		q.alarm.set(now, m.Due)
	}
}
