package dedupe

import (
	"encoding/binary"
	"math/bits"
	"math/rand/v2"
	"sort"
	"time"
)

// table holds digests in the order of their arrival, which numbers them from 1.
//
// Each one links to the one before it in its bucket, so a search goes from new to old and ends at the first that is gone. Forgetting
// therefore only moves a number, and an id costs 20 bytes and its share of a bucket, none of which the garbage collector reads.
type table struct {
	// window is how long an id is remembered, and limit is the most ids to hold.
	window time.Duration
	limit  uint64

	// first is the number of the oldest entry, and next is the one that the next entry gets.
	first, next uint64

	// blocks holds the entries, beginning with the block that has first.
	blocks []*block

	// buckets holds the number of each bucket's newest entry. A number below first means that it is empty.
	buckets []uint64

	// mix is the factor of the hash. It is random and odd, so that a publisher cannot aim at one bucket.
	mix uint64

	// periods holds the times of the entries, beginning with the period that has first.
	periods []period
}

// entry is one remembered id. The entries of a bucket form a chain, from the newest to the oldest.
type entry struct {
	Digest

	// back is the distance to the previous entry of the same bucket, or 0 if there is none.
	back uint32
}

const (
	blockSize = 1024

	// maxChain is the mean number of entries in a bucket above which the table gets more buckets.
	maxChain = 4

	// periodsInWindow says how exact ages are. An id is remembered for up to one period too long.
	periodsInWindow = 1 << 14
)

// block is the unit in which the memory for entries is allocated and released.
type block [blockSize]entry

// period gives a time to entries that follow each other. Times need not rise from one period to the next.
type period struct {
	// end is the number after the period's last entry.
	end uint64

	// earliest and latest bound the times at which the entries were stored. All of them expire a
	// window after latest.
	earliest, latest time.Duration
}

func newTable(window time.Duration, limit int64) *table {
	// Numbers begin at 1, because 0 marks an empty bucket.
	const first = 1
	oddFactor := rand.Uint64() | 1
	return &table{window: window, limit: uint64(limit), first: first, next: first, buckets: make([]uint64, 1), mix: oddFactor}
}

func (t *table) len() uint64 { return t.next - t.first }

func (t *table) at(number uint64) *entry {
	return &t.blocks[number/blockSize-t.first/blockSize][number%blockSize]
}

func (t *table) bucket(id ID) *uint64 {
	i, _ := bits.Mul64(binary.LittleEndian.Uint64(id[:])*t.mix, uint64(len(t.buckets))) // scales the hash without a division
	return &t.buckets[i]
}

// find returns the digest with an id, if it was stored less than a window before now.
func (t *table) find(id ID, now time.Duration) (Digest, bool) {
	for number := *t.bucket(id); number >= t.first; {
		e := t.at(number)
		if e.ID == id && now-t.timeOf(number) < t.window {
			return e.Digest, true
		}
		if e.back == 0 {
			break
		}
		number -= uint64(e.back)
	}
	return Digest{}, false
}

// timeOf returns about when an entry was stored. To save memory, neighbouring entries share the time of their period.
func (t *table) timeOf(number uint64) time.Duration {
	return t.periods[sort.Search(len(t.periods), func(i int) bool { return t.periods[i].end > number })].latest
}

// add remembers a digest, and reports whether the oldest one was evicted.
func (t *table) add(d Digest, stored time.Duration) (displaced bool) {
	displaced = t.push(d, stored)
	t.addToBucket(t.next - 1)
	if t.len() > maxChain*uint64(len(t.buckets)) {
		t.rehash()
	}
	return displaced
}

// push appends a digest without indexing it, and reports whether the oldest one was evicted to keep to the limit.
func (t *table) push(d Digest, stored time.Duration) (displaced bool) {
	if t.next%blockSize == 0 || len(t.blocks) == 0 {
		t.blocks = append(t.blocks, new(block))
	}
	t.at(t.next).Digest = d
	t.next++
	t.dateLast(stored)
	if t.len() <= t.limit {
		return false
	}
	t.forgetBefore(t.first + 1)
	return true
}

// dateLast records when the newest entry was stored. Entries that are close in time share a period, to save memory.
func (t *table) dateLast(stored time.Duration) {
	if len(t.periods) > 0 {
		last := &t.periods[len(t.periods)-1]
		wider := period{t.next, min(last.earliest, stored), max(last.latest, stored)}
		if wider.latest-wider.earliest <= t.window/periodsInWindow {
			*last = wider
			return
		}
	}
	t.periods = append(t.periods, period{t.next, stored, stored})
}

// addToBucket makes an entry the head of its hash chain. It links to the previous head by distance, unless that is
// gone.
func (t *table) addToBucket(number uint64) {
	e := t.at(number)
	newest := t.bucket(e.ID)
	e.back = 0
	if *newest >= t.first {
		e.back = uint32(number - *newest)
	}
	*newest = number
}

// rehash rebuilds the hash index with a bucket for each entry, up to half as many as a full table has entries.
func (t *table) rehash() {
	t.buckets = make([]uint64, min(t.len(), t.limit/2)+1)
	for number := t.first; number < t.next; number++ {
		t.addToBucket(number)
	}
}

// expire forgets the oldest entries whose window has ended, and shrinks the buckets if few remain.
func (t *table) expire(now time.Duration) {
	for len(t.periods) > 0 && now-t.periods[0].latest >= t.window {
		t.forgetBefore(t.periods[0].end)
	}
	if uint64(len(t.buckets)) > 16*(t.len()+1) {
		t.rehash()
	}
}

// forgetBefore drops the oldest entries, up to but without number. They must all be in the first of t.periods.
func (t *table) forgetBefore(number uint64) {
	gone := number/blockSize - t.first/blockSize
	clear(t.blocks[:gone])
	t.blocks, t.first = t.blocks[gone:], number
	if t.periods[0].end == number {
		t.periods = t.periods[1:]
	}
}
