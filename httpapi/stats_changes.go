package httpapi

import (
	"crypto/rand"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/nsqmesh/nsqmesh/node/queue"
)

// changeTracker tracks when the counters of each topic last changed, so that clients that poll /stats get only the changed topics.
// Encoding 5,000 topics for each request was most of the cost of an open admin page.
type changeTracker struct {
	mu      sync.Mutex
	process string // makes the cursors of an earlier process invalid
	marks   queue.Marks
	number  uint64
	changed map[string]uint64
	deleted map[string]uint64
}

// maxDeleted limits the deleted topics that are tracked. Beyond it all cursors become invalid, and each client gets all topics once.
const maxDeleted = 10_000

func newChangeTracker() *changeTracker {
	return &changeTracker{process: rand.Text()[:8], marks: queue.Marks{}, changed: map[string]uint64{}, deleted: map[string]uint64{}}
}

// since returns the topics that were changed or deleted since a cursor of /stats, and the next cursor. known is false
// if the cursor is empty or invalid. A restart, or more than maxDeleted deletes, invalidates all cursors.
func (c *changeTracker) since(q Queues, cursor string) (changed map[string]bool, deleted []string, next string, known bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	moved, gone := q.Moved(c.marks)
	if len(moved)+len(gone) > 0 {
		c.number++
	}
	for i := range moved {
		c.changed[moved[i].Name] = c.number
		delete(c.deleted, moved[i].Name)
	}
	for _, name := range gone {
		delete(c.changed, name)
		c.deleted[name] = c.number
	}
	if len(c.deleted) > maxDeleted {
		c.process = rand.Text()[:8]
		clear(c.deleted)
	}
	next = c.process + "-" + strconv.FormatUint(c.number, 10)
	process, text, _ := strings.Cut(cursor, "-")
	from, err := strconv.ParseUint(text, 10, 64)
	if err != nil || process != c.process || from > c.number {
		return nil, nil, next, false
	}
	changed = map[string]bool{}
	for name, number := range c.changed {
		if number > from {
			changed[name] = true
		}
	}
	for name, number := range c.deleted {
		if number > from {
			deleted = append(deleted, name)
		}
	}
	slices.Sort(deleted)
	return changed, deleted, next, true
}
