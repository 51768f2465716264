// Package attempts remembers how recent deliveries have ended, so that users can ask what became of
// a job. It keeps no bodies and writes nothing to disk, and no delivery depends on it.
//
// A node has one Log, in which each channel has its Records. The Log divides its memory into three
// pools: for failures, for other repeated deliveries, and for first successes. So a success never
// pushes out a failure. In a full pool, the channel that uses most forgets its oldest records.
//
// A relayed delivery is recorded twice: by its worker's node, and by the node that stores its message.
// Either may be down or have restarted when a user asks. Merge makes one attempt of their reports.
//
//	log.go      the pools, and which channel must forget when one is full
//	series.go   the records of one channel in one pool
//	records.go  what a channel writes and reads
//	errors.go   sums up the failures of a channel as its latest errors
//	workers.go  counts the workers that have had one error
//	merge.go    joins the reports of several nodes
package attempts

import (
	"cmp"
	"container/heap"
	"sync"
	"time"
)

const (
	// maxBytes limits the records of a node.
	maxBytes = 4 << 20

	// memoryDivisor limits them to this fraction of the node's memory as well.
	memoryDivisor = 64

	// smallSeries is the size in bytes up to which series count as equally large. Among those, the one
	// that was written longest ago forgets first. Otherwise thousands of idle channels could fill a
	// pool for good.
	smallSeries = 2 << 10
)

// class says which pool has a record.
type class uint8

const (
	failures       class = iota
	repeats              // postponed deliveries, and successes after the first attempt
	firstSuccesses       // only topics with retain record these
	classes
)

// Log holds the records of all channels of a node.
type Log struct {
	started time.Time

	// mu guards the pools and all Records. Channels take it with their own lock held, and no other
	// lock follows it.
	mu sync.Mutex

	pools [classes]pool
}

// NewLog returns an empty Log for a node that may use memoryLimit bytes in all. 0 is no limit.
func NewLog(memoryLimit int64) *Log {
	size := maxBytes
	if memoryLimit > 0 {
		size = int(min(memoryLimit/memoryDivisor, maxBytes))
	}
	return &Log{started: time.Now(), pools: [classes]pool{
		failures:       {limit: size / 2},
		repeats:        {limit: size / 4, reusesBlocks: true},
		firstSuccesses: {limit: size / 4, reusesBlocks: true},
	}}
}

// Reach returns how far back the records of a channel go that has not had to forget any.
func (l *Log) Reach() Reach {
	age := time.Since(l.started)
	return Reach{Failures: age, FirstSuccesses: age}
}

// pool is the memory for one class of records.
type pool struct {
	// limit and used are in bytes. used is the sum over members.
	limit, used int

	// members holds the series that use any memory.
	members largestFirst

	// growths counts the calls of grow, and so serves as a clock.
	growths uint64

	// reusesBlocks spares a busy channel from making garbage. It is not set for failures, whose blocks
	// Records.Failures reads without the lock.
	reusesBlocks bool

	// spare is a forgotten block of full size, or nil.
	spare *block
}

// resize adds delta bytes to what a series uses.
func (p *pool) resize(s *series, delta int) {
	wasMember := s.bytes > 0
	s.bytes += delta
	p.used += delta
	switch {
	case delta == 0:
	case !wasMember:
		heap.Push(&p.members, s)
	case s.bytes == 0:
		heap.Remove(&p.members, s.index)
	default:
		heap.Fix(&p.members, s.index)
	}
}

// grow charges a series for more bytes, and makes the largest ones forget until the pool fits.
func (p *pool) grow(s *series, bytes int) {
	p.growths++
	s.grownAt = p.growths
	p.resize(s, bytes)
	for p.used > p.limit {
		largest := p.members[0]
		p.resize(largest, -largest.forgetOldest(p))
	}
}

// largestFirst is a heap whose first series is the next to forget.
type largestFirst []*series

func (h *largestFirst) Len() int { return len(*h) }

func (h *largestFirst) Less(i, j int) bool {
	a, b := (*h)[i], (*h)[j]
	bySize := cmp.Compare(max(b.bytes, smallSeries), max(a.bytes, smallSeries))
	return cmp.Or(bySize, cmp.Compare(a.grownAt, b.grownAt)) < 0
}

func (h *largestFirst) Swap(i, j int) {
	all := *h
	all[i], all[j] = all[j], all[i]
	all[i].index, all[j].index = i, j
}

func (h *largestFirst) Push(x any) {
	s := x.(*series)
	s.index = len(*h)
	*h = append(*h, s)
}

func (h *largestFirst) Pop() any {
	last := len(*h) - 1
	s := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	return s
}
