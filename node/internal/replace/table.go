package replace

import (
	"cmp"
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

	// several holds the versions of each id that has more than one, sorted by number.
	several map[digest][]version

	// peak is the most ids that single has had. A map keeps that memory, so sweep rebuilds it when
	// under half are left.
	peak int
}

// version is one of the messages with an id.
type version struct {
	// number is its sequence number.
	number uint64

	// published is its timestamp, by which Find chooses among many versions without reading them. It is 0 if that is
	// unknown. The table does not keep it for an id's only version.
	published int64
}

func (v version) compare(other version) int { return cmp.Compare(v.number, other.number) }

func (t *table) shardOf(id digest) *shard { return &t.shards[int(id[0])%len(t.shards)] }

func (t *table) has(id digest) bool {
	s := t.shardOf(id)
	return s.single[id] != 0 || s.several[id] != nil
}

// add records that a message has an id, unless that is known.
func (t *table) add(id digest, v version) {
	versions := t.take(id)
	if i, known := slices.BinarySearchFunc(versions, v, version.compare); !known {
		versions = slices.Insert(versions, i, v)
	}
	t.put(id, versions)
}

// take removes an id, and returns its versions.
func (t *table) take(id digest) []version {
	s := t.shardOf(id)
	if number, found := s.single[id]; found {
		delete(s.single, id)
		t.len--
		return []version{{number: number}}
	}
	versions := s.several[id]
	delete(s.several, id)
	t.len -= len(versions)
	return versions
}

// put undoes take.
func (t *table) put(id digest, versions []version) {
	s := t.shardOf(id)
	if s.single == nil {
		s.single, s.several = map[digest]uint64{}, map[digest][]version{}
	}
	if len(versions) == 1 {
		s.single[id] = versions[0].number
	} else if len(versions) > 1 {
		s.several[id] = versions
	}
	s.peak = max(s.peak, len(s.single))
	t.len += len(versions)
}

// versionsOf returns the versions of an id, and leaves them in the table. The caller must not change them.
func (t *table) versionsOf(id digest) []version {
	s := t.shardOf(id)
	if number, found := s.single[id]; found {
		return []version{{number: number}}
	}
	return s.several[id]
}

// forget removes those versions of an id whose numbers are gone.
func (t *table) forget(id digest, gone func(number uint64) bool) {
	t.put(id, slices.DeleteFunc(t.take(id), func(v version) bool { return gone(v.number) }))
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
