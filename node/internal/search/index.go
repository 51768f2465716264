package search

import (
	"slices"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// entry describes a stored message. A round needs no more of those that belong to other pages.
type entry struct {
	at   uint64
	id   message.ID
	size int
}

func entryOf(at uint64, m *message.Message) entry {
	return entry{at, m.ID, message.HeaderSize + len(m.Body)}
}

// visitor takes the messages of a store in order, until it returns false. m is nil if the message was not read.
type visitor func(e entry, m *message.Message) bool

// slice identifies the part of a store that a round has read.
type slice struct {
	store    string
	from, to uint64

	// A journal skips messages by these parts of the question.
	channel      string
	withRetained bool
	since        int64
}

// index lists the messages of a slice, and the one at which the reading stopped. It only tells later pages which ones
// they can skip: every hit is read from its store, in its present state.
type index struct {
	slice
	entries []entry
}

// seekBytes is the size of unwanted messages from which it is cheaper to skip them than to read on.
const seekBytes = 64 << 10

// browse is like s.Browse from the start of the slice, but reads only the parts that have wanted ids, and the messages
// that have been appended since. Wanted ids must be above after, and without a gap.
func (x *index) browse(s Store, after message.ID, wants func(message.ID) bool, visit visitor) (next uint64, err error) {
	// A store in the order of ids may have gained wanted messages between the known ones.
	rest, mayHaveGained := x.entries, s.ByID
	for {
		for len(rest) > 0 && !wants(rest[0].id) && !(mayHaveGained && rest[0].id > after) {
			if !visit(rest[0], nil) {
				return rest[0].at, nil
			}
			rest = rest[1:]
		}
		from := x.to
		if mayHaveGained {
			from, mayHaveGained = min(max(x.from, uint64(after)+1), x.to), false
		} else if len(rest) > 0 {
			from = rest[0].at
		}
		if next, rest, err = readUntilGap(s, from, rest, wants, visit); len(rest) == 0 || err != nil {
			return next, err
		}
	}
}

// readUntilGap reads a store until the known entries have no wanted message nearby, and returns those from there on.
// It returns none if the store or visit has ended the reading.
func readUntilGap(s Store, from uint64, known []entry, wants func(message.ID) bool, visit visitor) (next uint64, rest []entry, err error) {
	goal := from
	next, err = s.Browse(from, func(at uint64, m *message.Message) bool {
		for len(known) > 0 && known[0].at < at {
			known = known[1:]
		}
		if at > goal && len(known) > 0 && known[0].at == at {
			var isNear bool
			if goal, isNear = nextWanted(known, wants); !isNear {
				rest = known
				return false
			}
		}
		return visit(entryOf(at, m), m)
	})
	return next, rest, err
}

// nextWanted returns the position of the first wanted entry, if that is within seekBytes.
func nextWanted(entries []entry, wants func(message.ID) bool) (at uint64, isNear bool) {
	for i, size := 0, 0; i < len(entries) && size < seekBytes; i++ {
		if wants(entries[i].id) {
			return entries[i].at, true
		}
		size += entries[i].size
	}
	return 0, false
}

const (
	// maxIndexed limits the entries of all indexes to 18 MB. That is enough for a round of the smallest messages.
	maxIndexed = 768 << 10

	maxIndexes = 256

	// indexLife is for how long indexes are kept after a search has last used one.
	indexLife = 30 * time.Second
)

// indexCache keeps the indexes that were used last. A page that misses one reads its whole slice again.
type indexCache struct {
	mu sync.Mutex

	// all has the latest index last.
	all []*index

	// expiry clears all. It is nil until the first put.
	expiry *time.Timer
}

// take removes the index of a slice and returns it, or nil if there is none.
func (c *indexCache) take(s slice) *index {
	c.mu.Lock()
	defer c.mu.Unlock()
	i := slices.IndexFunc(c.all, func(x *index) bool { return x.slice == s })
	if i < 0 {
		return nil
	}
	x := c.all[i]
	c.all = slices.Delete(c.all, i, i+1)
	return x
}

// put adds an index, and drops the oldest ones if there is no room.
func (c *indexCache) put(x *index) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.all = append(c.all, x)
	entries := 0
	for _, x := range c.all {
		entries += cap(x.entries)
	}
	for entries > maxIndexed || len(c.all) > maxIndexes {
		entries -= cap(c.all[0].entries)
		c.all = slices.Delete(c.all, 0, 1)
	}
	if c.expiry == nil {
		c.expiry = time.AfterFunc(indexLife, c.clear)
	}
	c.expiry.Reset(indexLife)
}

func (c *indexCache) clear() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.all = nil
}
