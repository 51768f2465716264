package registry

import (
	"cmp"
	"hash/fnv"
	"slices"
	"time"
)

// A small document remembers this many changes, and with them its deleted entries; a large one remembers half as many as
// it has entries. A node that lacks more of them gets the whole document. Copies keep few: there is one for each node.
const (
	maxRecent       = 4096
	maxRecentOfCopy = 32
)

// document is everything that one node publishes about itself. Only that node changes it; all others keep a copy.
type document struct {
	digestEntry

	// node is the owner's description, decoded from the entry of kindNode.
	node Node

	// floor is the oldest version from which a delta can lead to the present one. A peer with an
	// older version gets a snapshot.
	floor uint64

	// entries holds the entries by key. A deleted one stays as long as recent has its deletion.
	entries map[string]entry

	// live counts the entries that are not deleted. It is kept up to date, because every forwarded
	// publish lists the documents.
	live int

	// recent lists the changes above floor, oldest first. Deltas are built from it.
	recent []change

	// recentLimit is the length beyond which a small document trims recent: maxRecent for this
	// node's own, and maxRecentOfCopy for the others.
	recentLimit int

	// staged collects a snapshot that is arriving in parts. It is nil at other times.
	staged *staging

	// alive is set if gossip counted the owner as alive at the last check, and always in this
	// node's own document.
	alive bool

	// inheritedGeneration is the generation in which the owner last stopped without data, as
	// inheritEarly has seen it. It makes this node take over the owner's entries at most once for
	// each stop.
	inheritedGeneration uint64

	// hashPart is the hash that this document has last contributed to documents.sum. It is kept so
	// that rehash can remove it from the sum.
	hashPart uint64

	// updatedAt is when this copy was created or last received a change. Only /debug shows it.
	updatedAt time.Time
}

// digestEntry identifies one version of a document.
type digestEntry struct {
	owner      string
	generation uint64 // rises with each start of the owner
	version    uint64 // rises with each change
}

// behind reports whether the copy is older than another.
func (m digestEntry) behind(other digestEntry) bool {
	return cmp.Or(cmp.Compare(m.generation, other.generation), cmp.Compare(m.version, other.version)) < 0
}

// entry is the state of one key in a document.
type entry struct {
	// version is the version of the document in which the entry last changed.
	version uint64

	value string

	// expires is when the entry ends, or 0 for never. In a received record it is the remaining
	// time, until toLocalClock converts it.
	expires instant

	// deleted marks a removed entry, which is kept so that deltas can pass the removal on.
	deleted bool
}

type keyedEntry struct {
	key string
	entry
}

// change records which key was written in one version of a document.
type change struct {
	version uint64
	key     string
}

// staging collects the parts of a snapshot until the last one has come.
type staging struct {
	digestEntry

	// after is the highest key so far. A part that begins beyond it shows that one was lost.
	after string

	entries map[string]entry
}

func newDocument(owner string) *document {
	return &document{digestEntry: digestEntry{owner: owner}, entries: map[string]entry{}, recentLimit: maxRecentOfCopy}
}

func (d *document) has(key string) bool {
	e, found := d.entries[key]
	return found && !e.deleted
}

// set writes an entry whose version is above all others, and adds it to the history that deltas are built from. A large
// document keeps a longer history, because a peer that falls behind it needs the whole document.
func (d *document) set(key string, e entry) {
	if d.has(key) {
		d.live--
	}
	if !e.deleted {
		d.live++
	}
	d.entries[key] = e
	d.version = e.version
	d.recent = append(d.recent, change{e.version, key})
	if len(d.recent) > max(d.recentLimit, d.live/2) {
		d.trimRecent(len(d.recent) / 2)
	}
}

// trimRecent drops the n oldest changes from the history that deltas are built from, with their deletion markers. A
// peer that still lacks them gets a full snapshot.
func (d *document) trimRecent(n int) {
	for _, c := range d.recent[:n] {
		if e := d.entries[c.key]; e.deleted && e.version == c.version {
			delete(d.entries, c.key)
		}
		d.floor = c.version
	}
	d.recent = slices.Delete(d.recent, 0, n)
}

// restart gives the document a new generation, as a restart of its node would, so that peers fetch all of it again.
func (d *document) restart(generation uint64) {
	d.trimRecent(len(d.recent))
	d.generation, d.floor, d.staged = generation, d.version, nil
}

// changesAfter returns the keys that changed after a version, ordered by their latest change. The version must not be
// below d.floor.
func (d *document) changesAfter(version uint64) (keys []string) {
	i, _ := slices.BinarySearchFunc(d.recent, version+1, func(c change, v uint64) int { return cmp.Compare(c.version, v) })
	for _, c := range d.recent[i:] {
		if d.entries[c.key].version == c.version {
			keys = append(keys, c.key)
		}
	}
	return keys
}

// deltas calls emit with the delta records that lead from a version to the newest. No record is larger than limit.
func (d *document) deltas(from uint64, now instant, limit int, emit func(kind byte, body []byte)) {
	keys := d.changesAfter(from)
	d.encode(keys, now, limit, func(entries []byte, _, done int) {
		to := d.version
		if done < len(keys) {
			to = d.entries[keys[done-1]].version
		}
		emit(recordDelta, append(appendHead(nil, d.owner, d.generation, from, to), entries...))
		from = to
	})
}

// snapshot calls emit with records that hold all live entries. No record is larger than limit.
func (d *document) snapshot(now instant, limit int, emit func(kind byte, body []byte)) {
	keys := d.liveKeys()
	d.encode(keys, now, limit, func(entries []byte, start, end int) {
		previousKey := "" // lets the receiver notice a missing record
		if start > 0 {
			previousKey = keys[start-1]
		}
		isLast := uint64(bit(end == len(keys)))
		head := appendText(appendHead(nil, d.owner, d.generation, d.version, isLast), previousKey)
		emit(recordSnapshot, append(head, entries...))
	})
}

// encode encodes the entries of keys in parts that fit into limit, and calls emit for each, at least once. The part holds
// keys[start:end].
func (d *document) encode(keys []string, now instant, limit int, emit func(entries []byte, start, end int)) {
	for start, end := 0, 0; ; start = end {
		var entries []byte
		for end < len(keys) && len(entries) < limit-2*maxValue { // leaves room for the largest entry
			entries = appendEntry(entries, keys[end], d.entries[keys[end]], now)
			end++
		}
		emit(entries, start, end)
		if end == len(keys) {
			return
		}
	}
}

func (d *document) liveKeys() []string {
	keys := make([]string, 0, len(d.entries))
	for key, e := range d.entries {
		if !e.deleted {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}

// hash returns the document's contribution to Registry.Hash. It is the same on every node, in every release.
func (d *document) hash() uint64 {
	h := fnv.New64a()
	_, _ = h.Write([]byte(d.owner))
	return mix(mix(h.Sum64()^d.generation) + d.version)
}

// mix spreads every bit over all 64: hashes of documents are combined by XOR.
func mix(x uint64) uint64 {
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}
