package keyed

import (
	"container/heap"
	"maps"
	"slices"

	"github.com/nsqmesh/nsqmesh/internal/minheap"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// This file lists, removes and counts the parked messages of all lanes together.

// First returns copies of the n oldest parked messages that are wanted. Each key keeps its order,
// whatever its timestamps say.
func (ls *lanes) First(n int, among []message.ID, wants Filter) (some []message.Message) {
	fromWanted := func(rest []message.Message) []message.Message {
		for len(rest) > 0 && (isGap(&rest[0]) || !wants(&rest[0])) {
			rest = rest[1:]
		}
		return rest
	}
	var lines minheap.Of[laneTail]
	for _, line := range ls.linesWith(among) {
		if rest := fromWanted(line); len(rest) > 0 {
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

// linesWith returns the parked messages of each lane. It may leave out those whose ids are not among the given ones,
// unless that is nil.
func (ls *lanes) linesWith(among []message.ID) [][]message.Message {
	spots, found := ls.find(among)
	if !found {
		lines := make([][]message.Message, 0, min(len(ls.byKey), ls.parked))
		for _, l := range ls.byKey {
			if len(l.parked) > 0 {
				lines = append(lines, l.parked)
			}
		}
		return lines
	}
	lines := map[*lane][]message.Message{}
	for _, s := range spots {
		lines[s.lane] = append(lines[s.lane], *s.message())
	}
	return slices.Collect(maps.Values(lines))
}

// Extract removes up to n wanted messages that wait behind their keys. It searches the fronts of all
// keys before it goes deeper into any. Each key keeps its order, but the keys have none, so a caller
// that wants the oldest chooses them with First.
func (ls *lanes) Extract(n int, among []message.ID, wants Filter) (taken []message.Message) {
	if spots, found := ls.find(among); found {
		return ls.extractAt(spots, n, wants)
	}
	for depth, deeper := 1, true; deeper; depth *= 16 {
		deeper = false
		for _, l := range ls.byKey {
			taken = append(taken, ls.extractFrom(l, n-len(taken), depth, wants)...)
			if len(taken) == n {
				return taken
			}
			deeper = deeper || l.waiting() > depth
		}
	}
	return taken
}

// extractFrom removes up to n wanted messages from one lane. It gives up after it has skipped depth others.
func (ls *lanes) extractFrom(l *lane, n, depth int, wants Filter) (taken []message.Message) {
	skipped := 0
	for i := 0; i < len(l.parked) && len(taken) < n && skipped < depth; i++ {
		switch m := &l.parked[i]; {
		case isGap(m):
		case wants(m):
			taken = append(taken, ls.cut(l.spot(i)))
		default:
			skipped++
		}
	}
	if len(taken) > 0 {
		ls.closeGaps(l)
		ls.markChanged(l)
	}
	return taken
}

// extractAt removes up to n wanted messages from some spots.
func (ls *lanes) extractAt(spots []spot, n int, wants Filter) (taken []message.Message) {
	for _, s := range spots {
		if len(taken) < n && wants(s.message()) {
			taken = append(taken, ls.cut(s))
			ls.markChanged(s.lane)
		}
	}
	for _, s := range spots { // only now, because it moves messages away from their spots
		ls.closeGaps(s.lane)
	}
	return taken
}

// Release ends the delays of the wanted parked messages, and returns them.
func (ls *lanes) Release(wants Filter) (released []message.Message) {
	wall := ls.clock.Now()
	for _, l := range ls.byKey {
		for i := range l.parked {
			if m := &l.parked[i]; m.Due > wall && wants(m) {
				ls.notDue.remove(m.Due)
				m.Due = 0
				released = append(released, *m)
			}
		}
	}
	return released
}

// laneTail is the rest of a lane.
type laneTail []message.Message

func (r laneTail) Before(other laneTail) bool { return message.ByAge(r[0], other[0]) < 0 }

// dueTimes counts the due times of a changing set that are still to come. A heap cannot find a time,
// so removed ones go into a second.
type dueTimes struct {
	added, removed minheap.Of[minheap.Time]

	// passed is the wall clock at the last count. Neither heap has a time up to it.
	passed int64
}

func (d *dueTimes) add(due int64) {
	if due > d.passed {
		heap.Push(&d.added, minheap.Time(due))
	}
}

// remove deletes a time lazily, and compacts both heaps once half of the times are deleted.
func (d *dueTimes) remove(due int64) {
	if due <= d.passed {
		return
	}
	heap.Push(&d.removed, minheap.Time(due))
	if 2*len(d.removed) < len(d.added) {
		return
	}
	slices.Sort(d.added) // a sorted slice is a valid heap
	slices.Sort(d.removed)
	var kept minheap.Of[minheap.Time]
	for _, at := range d.added {
		if len(d.removed) > 0 && d.removed[0] == at {
			d.removed = d.removed[1:]
		} else {
			kept = append(kept, at)
		}
	}
	d.added, d.removed = kept, nil
}

// count forgets the times that have passed, and returns how many are left.
func (d *dueTimes) count(clock *message.Clock) int64 {
	if len(d.added) == 0 {
		return 0
	}
	d.passed = max(d.passed, clock.Now())
	for _, h := range []*minheap.Of[minheap.Time]{&d.added, &d.removed} {
		for len(*h) > 0 && (*h)[0] <= minheap.Time(d.passed) {
			heap.Pop(h)
		}
	}
	return int64(len(d.added) - len(d.removed))
}
