package journal

import (
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
)

const (
	// cacheBytes limits the cache. A larger one takes memory from queues, and with a smaller one
	// channels that lag a little read from the disk.
	cacheBytes = 32 << 20

	// cacheShare limits the cache to that fraction of the node's memory, as a node may have several
	// journals.
	cacheShare = 32

	// cacheTime is the interval of evictions, so a run stays for up to twice as long. A longer one
	// keeps the memory of an idle journal, and a shorter one makes slow channels read again.
	cacheTime = time.Second

	// messageOverhead is about how many bytes a message takes in memory beside its body.
	messageOverhead = 64
)

// cache keeps the messages of the runs that were published or read last: a channel takes a few hundred at a time, and several channels
// often need the same ones. They are all the bodies that a journal has in memory.
type cache struct {
	// limit is the most memory that the cached messages may take, in bytes. The newest run (stored
	// batch) stays even if it is larger.
	limit int64

	// mu guards the fields below.
	mu sync.Mutex

	// runs are in the order in which they were added, and are evicted from the front.
	runs []cachedRun

	// expiring is how many of the oldest runs the timer will evict: those that were there when it was
	// set.
	expiring int

	// bytes is the estimated memory of all runs.
	bytes int64

	// timerSet says that an eviction is scheduled.
	timerSet bool
}

type cachedRun struct {
	*run

	// piece is what this entry has put into run.cached. The run may have a later piece by now, which
	// the eviction of this entry must leave.
	piece *piece

	bytes int64
}

// sizeOf returns about how much memory messages take.
func sizeOf(batch []message.Message) int64 {
	size := int64(len(batch)) * messageOverhead
	for i := range batch {
		size += int64(len(batch[i].Body))
	}
	return size
}

// add caches p as the messages of a run (a stored batch). It evicts the oldest entries while the
// cache exceeds its limit, but never the new one.
func (c *cache) add(r *run, p *piece) {
	const entryOverhead = 4 * messageOverhead
	one := cachedRun{r, p, sizeOf(p.messages) + entryOverhead}
	c.mu.Lock()
	defer c.mu.Unlock()
	r.cached.Store(p)
	c.runs, c.bytes = append(c.runs, one), c.bytes+one.bytes
	for c.bytes > c.limit && len(c.runs) > 1 {
		c.dropOldest()
	}
	c.expireLater()
}

func (c *cache) dropOldest() {
	c.runs[0].cached.CompareAndSwap(c.runs[0].piece, nil) // a newer piece of the same run stays cached
	c.bytes -= c.runs[0].bytes
	c.runs[0] = cachedRun{}
	c.runs, c.expiring = c.runs[1:], max(c.expiring-1, 0)
}

// expireLater schedules the eviction of the runs that are cached now, unless one is scheduled. c.mu is held.
func (c *cache) expireLater() {
	if c.timerSet {
		return
	}
	c.timerSet, c.expiring = true, len(c.runs)
	time.AfterFunc(cacheTime, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		for c.expiring > 0 {
			c.dropOldest()
		}
		if c.timerSet = false; len(c.runs) == 0 {
			c.runs = nil
			return
		}
		c.expireLater()
	})
}

// cachedAt returns the run's cached messages if a read that starts at number can use them, and otherwise nil.
func (r *run) cachedAt(number uint64) *piece {
	p := r.cached.Load()
	if p == nil || len(p.messages) == r.count { // nothing is cached, or the whole run is
		return p
	}
	number = max(number, r.first)
	if number < p.number(0) || p.search(number) == len(p.messages) {
		return nil
	}
	return p
}

// streakBefore returns how many messages were read in a row up to a sequence number, if the last of them are still in
// the cache. The next read takes as many again, so a quick reader makes few reads, and a slow one wastes little.
func (s *runTable) streakBefore(number uint64) int {
	before := s.find(number - 1)
	if before == nil {
		return 0
	}
	p := before.cached.Load()
	if p == nil || number != p.number(len(p.messages)-1)+1 {
		return 0
	}
	return p.streak
}

// maxReads bounds the calls of readIntoCache that read at once. Each needs a large buffer and a thread, and a thousand channels may
// want to read together.
const maxReads = 16

// readIntoCache reads the messages that w asks for from target, a stored batch, and caches and
// returns them. It also prefetches the batches in ahead, and ignores their errors.
func (r *Replica) readIntoCache(table *runTable, target *run, w readHint, ahead []*run) (*piece, error) {
	r.reads <- struct{}{}
	defer func() { <-r.reads }()
	files := r.files.NewReader()
	defer files.Close()
	streak := table.streakBefore(w.from) // messages read in a row so far; read ahead by as many again
	p, err := target.readToKeep(files, readHint{from: w.from, count: max(w.count, streak)})
	if err != nil {
		return nil, err
	}
	p.streak = min(streak+len(p.messages), runBytes/messageOverhead) // no run has more messages than this
	r.cache.add(target, p)
	for _, next := range ahead {
		if p, err := next.readToKeep(files, readHint{count: allMessages}); err == nil { // an error comes again when the run is needed
			r.cache.add(next, p)
		}
	}
	return p, nil
}
