package replace

import (
	"crypto/sha256"
	"maps"
	"slices"
	"unsafe"
)

// digest stands for an id, however long that is. The zero value is none.
type digest [16]byte

func digestOf(id string) digest {
	sum := sha256.Sum256(unsafe.Slice(unsafe.StringData(id), len(id)))
	return digest(sum[:])
}

// idBytes is the most that an id takes in a table, whose maps may be less than half full (TestMemoryOfAnID).
const idBytes = 64

// table maps ids to the sequence numbers of their messages in one log. The zero value is empty.
type table struct {
	// shards divides the ids, so that a sweep holds the lock only briefly.
	shards [64]shard

	// len counts the sequence numbers of all ids.
	len int
}

// shard has each of its ids in one of two maps. Several messages have the same id only after a replay, for example.
type shard struct {
	single map[digest]uint64

	// several holds the sorted numbers of each id that has more than one.
	several map[digest][]uint64

	// peak is the most ids that single has had. A map keeps that memory, so sweep rebuilds it when
	// under half are left.
	peak int
}

func (t *table) shardOf(id digest) *shard { return &t.shards[int(id[0])%len(t.shards)] }

func (t *table) has(id digest) bool {
	s := t.shardOf(id)
	return s.single[id] != 0 || s.several[id] != nil
}

// add records that a message has an id, unless that is known.
func (t *table) add(id digest, number uint64) {
	numbers := t.take(id)
	if i, known := slices.BinarySearch(numbers, number); !known {
		numbers = slices.Insert(numbers, i, number)
	}
	t.put(id, numbers)
}

// take removes an id, and returns its numbers.
func (t *table) take(id digest) []uint64 {
	s := t.shardOf(id)
	if number, found := s.single[id]; found {
		delete(s.single, id)
		t.len--
		return []uint64{number}
	}
	numbers := s.several[id]
	delete(s.several, id)
	t.len -= len(numbers)
	return numbers
}

// put undoes take.
func (t *table) put(id digest, numbers []uint64) {
	s := t.shardOf(id)
	if s.single == nil {
		s.single, s.several = map[digest]uint64{}, map[digest][]uint64{}
	}
	if len(numbers) == 1 {
		s.single[id] = numbers[0]
	} else if len(numbers) > 1 {
		s.several[id] = numbers
	}
	s.peak = max(s.peak, len(s.single))
	t.len += len(numbers)
}

// forget removes those numbers of an id that are gone.
func (t *table) forget(id digest, gone func(number uint64) bool) {
	t.put(id, slices.DeleteFunc(t.take(id), gone))
}

// sweep is like forget for all ids of a shard, and frees its memory if most are gone.
func (t *table) sweep(s *shard, gone func(number uint64) bool) {
	t.len -= len(s.single)
	maps.DeleteFunc(s.single, func(_ digest, number uint64) bool { return gone(number) })
	t.len += len(s.single)
	for _, id := range slices.Collect(maps.Keys(s.several)) {
		t.forget(id, gone)
	}
	if len(s.single) < s.peak/2 {
		*s = shard{maps.Collect(maps.All(s.single)), maps.Collect(maps.All(s.several)), len(s.single)}
	}
}
