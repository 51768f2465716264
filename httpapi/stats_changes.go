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
	// mu guards all fields.
	mu sync.Mutex

	// epoch is a random text with which each cursor begins. A new one makes all earlier cursors invalid.
	epoch string

	// marks holds a hash of each topic's counters as of the last request.
	marks queue.Marks

	// revision rises with each request that finds a change. It is the second part of a cursor.
	revision uint64

	// changed and deleted map a topic to the revision of its last change or its delete. No topic is
	// in both.
	changed map[string]uint64
	deleted map[string]uint64
}

// maxDeleted limits the deleted topics that are tracked. Beyond it all cursors become invalid, and each client gets all topics once.
const maxDeleted = 10_000

func newChangeTracker() *changeTracker {
	return &changeTracker{epoch: rand.Text()[:8], marks: queue.Marks{}, changed: map[string]uint64{}, deleted: map[string]uint64{}}
}

// since returns the topics that were changed or deleted since a cursor of /stats, and the next cursor. known is false
// if the cursor is empty or invalid. A restart, or more than maxDeleted deletes, invalidates all cursors.
func (c *changeTracker) since(q Queues, cursor string) (changed map[string]bool, deleted []string, next string, known bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	updated, gone := q.Moved(c.marks)
	if len(updated)+len(gone) > 0 {
		c.revision++
	}
	for i := range updated {
		c.changed[updated[i].Name] = c.revision
		delete(c.deleted, updated[i].Name)
	}
	for _, name := range gone {
		delete(c.changed, name)
		c.deleted[name] = c.revision
	}
	if len(c.deleted) > maxDeleted {
		c.epoch = rand.Text()[:8]
		clear(c.deleted)
	}
	next = c.epoch + "-" + strconv.FormatUint(c.revision, 10)
	epoch, text, _ := strings.Cut(cursor, "-")
	from, err := strconv.ParseUint(text, 10, 64)
	if err != nil || epoch != c.epoch || from > c.revision {
		return nil, nil, next, false
	}
	changed = map[string]bool{}
	for name, revision := range c.changed {
		if revision > from {
			changed[name] = true
		}
	}
	for name, revision := range c.deleted {
		if revision > from {
			deleted = append(deleted, name)
		}
	}
	slices.Sort(deleted)
	return changed, deleted, next, true
}
