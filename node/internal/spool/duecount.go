package spool

import (
	"container/heap"
	"slices"
	"sync"

	"github.com/nsqmesh/nsqmesh/internal/minheap"
)

// dueCount counts the messages on disk that are not due yet. It has a lock of its own, so that counting never waits for the disk.
type dueCount struct {
	mu sync.Mutex

	// added and removed are min-heaps of due times, and the count is the difference of their lengths.
	// A heap cannot find a time to delete it, so a removed one stays in both for a while.
	added, removed times
}

func (c *dueCount) add(due, now int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.dropPassed(now)
	heap.Push(&c.added, minheap.Time(due))
}

// remove undoes an add.
func (c *dueCount) remove(due int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	heap.Push(&c.removed, minheap.Time(due))
	if len(c.removed) > dueSurplus && 3*len(c.removed) > len(c.added) {
		c.subtractRemoved()
	}
}

// dueSurplus is the number of removed times that are not worth sorting.
const dueSurplus = 32

// subtractRemoved drops all times that cancel each other. A message that moves to the end of its queue leaves such a pair each time.
func (c *dueCount) subtractRemoved() {
	slices.Sort(c.added) // a sorted list is a heap too
	slices.Sort(c.removed)
	kept, removed := c.added[:0], c.removed
	for _, due := range c.added {
		for len(removed) > 0 && removed[0] < due { // it has passed, and has left added
			removed = removed[1:]
		}
		if len(removed) > 0 && removed[0] == due {
			removed = removed[1:]
		} else {
			kept = append(kept, due)
		}
	}
	c.added, c.removed = kept, nil
}

func (c *dueCount) reset() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.added, c.removed = nil, nil
}

// after returns how many messages are due after now.
func (c *dueCount) after(now int64) int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.dropPassed(now)
	return int64(max(len(c.added)-len(c.removed), 0))
}

// dropPassed drops the times that have passed, and those at the front that cancel each other.
func (c *dueCount) dropPassed(now int64) {
	for _, h := range []*times{&c.added, &c.removed} {
		for len(*h) > 0 && (*h)[0] <= minheap.Time(now) {
			heap.Pop(h)
		}
	}
	for len(c.added) > 0 && len(c.removed) > 0 && c.added[0] == c.removed[0] {
		heap.Pop(&c.added)
		heap.Pop(&c.removed)
	}
	for _, h := range []*times{&c.added, &c.removed} {
		if cap(*h) > 4*len(*h)+dueObsolete {
			*h = slices.Clone(*h)
		}
	}
}

type times = minheap.Of[minheap.Time]
