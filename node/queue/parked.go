package queue

import (
	"container/heap"
	"slices"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// This file lists, removes and counts the parked messages of all lanes together.

// first returns copies of the n oldest parked messages that are wanted. Each key keeps its order, whatever its timestamps say.
func (ls *lanes) first(n int, wants filter) (some []message.Message) {
	fromWanted := func(rest []message.Message) []message.Message {
		for len(rest) > 0 && !wants(&rest[0]) {
			rest = rest[1:]
		}
		return rest
	}
	var lines lineHeap
	for _, l := range ls.byKey {
		if rest := fromWanted(l.parked); len(rest) > 0 {
			lines = append(lines, rest)
		}
	}
	heap.Init(&lines)
	for len(some) < n && len(lines) > 0 {
		some = append(some, lines[0][0])
		lines[0] = fromWanted(lines[0][1:])
		if len(lines[0]) == 0 {
			heap.Pop(&lines)
		} else {
			heap.Fix(&lines, 0)
		}
	}
	return some
}

// extract removes up to n parked messages that are wanted. It looks at the fronts of all lanes before it goes deeper into any.
// Each key keeps its order, but the keys have none. So a caller that wants the oldest chooses them with first.
func (ls *lanes) extract(n int, wants filter) (taken []message.Message) {
	for depth, deeper := 1, true; deeper; depth *= 16 {
		deeper = false
		for _, l := range ls.byKey {
			taken = append(taken, ls.extractFrom(l, n-len(taken), depth, wants)...)
			if len(taken) == n {
				return taken
			}
			deeper = deeper || len(l.parked) > depth
		}
	}
	return taken
}

// extractFrom is extract for one lane, until it has passed depth other messages. It moves only those.
func (ls *lanes) extractFrom(l *lane, n, depth int, wants filter) (taken []message.Message) {
	passed := 0
	for i := 0; i < len(l.parked) && len(taken) < n && passed < depth; i++ {
		if m := &l.parked[i]; wants(m) {
			ls.uncount(m)
			taken = append(taken, *m)
		} else {
			l.parked[passed] = *m
			passed++
		}
	}
	if len(taken) > 0 {
		copy(l.parked[len(taken):], l.parked[:passed])
		clear(l.parked[:len(taken)])
		l.parked = l.parked[len(taken):]
		ls.markChanged(l)
	}
	return taken
}

// uncount notes that a message is no longer parked.
func (ls *lanes) uncount(m *message.Message) {
	ls.parked--
	ls.bodyBytes -= len(m.Body)
	ls.notDue.remove(m.Due)
}

// lineHeap implements heap.Interface for lists of messages, by the age of their first.
type lineHeap [][]message.Message

func (h lineHeap) Len() int           { return len(h) }
func (h lineHeap) Less(i, j int) bool { return byAge(&h[i][0], &h[j][0]) < 0 }
func (h lineHeap) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *lineHeap) Push(line any)     { *h = append(*h, line.([]message.Message)) }

func (h *lineHeap) Pop() any {
	*h = (*h)[:len(*h)-1]
	return nil
}

// dueTimes counts the due times of a changing set that are still to come. A heap cannot find a time, so removed ones go into a second.
type dueTimes struct {
	added, removed timeHeap
	passed         int64 // no time up to this one is in either
}

func (d *dueTimes) add(due int64) {
	if due > d.passed {
		heap.Push(&d.added, due)
	}
}

func (d *dueTimes) remove(due int64) {
	if due <= d.passed {
		return
	}
	heap.Push(&d.removed, due)
	if 2*len(d.removed) < len(d.added) {
		return
	}
	slices.Sort(d.added) // which is a heap too
	slices.Sort(d.removed)
	var kept timeHeap
	for _, at := range d.added {
		if len(d.removed) > 0 && d.removed[0] == at {
			d.removed = d.removed[1:]
		} else {
			kept = append(kept, at)
		}
	}
	d.added, d.removed = kept, nil
}

func (d *dueTimes) count(clock *message.Clock) int64 {
	if len(d.added) == 0 {
		return 0
	}
	d.passed = max(d.passed, clock.Now())
	d.added.dropThrough(d.passed)
	d.removed.dropThrough(d.passed)
	return int64(len(d.added) - len(d.removed))
}

// timeHeap implements heap.Interface.
type timeHeap []int64

func (h timeHeap) Len() int           { return len(h) }
func (h timeHeap) Less(i, j int) bool { return h[i] < h[j] }
func (h timeHeap) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *timeHeap) Push(at any)       { *h = append(*h, at.(int64)) }

func (h *timeHeap) Pop() any {
	*h = (*h)[:len(*h)-1]
	return nil
}

func (h *timeHeap) dropThrough(last int64) {
	for len(*h) > 0 && (*h)[0] <= last {
		heap.Pop(h)
	}
}
