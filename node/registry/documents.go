package registry

import (
	"cmp"
	"encoding/binary"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/seeded"
)

const (
	// maxAnswer is the size in bytes from which Answer adds no further document; the peer asks for
	// the rest in its next round. More takes memory and holds the lock longer, and less makes a
	// joining node need more rounds.
	maxAnswer = 8 << 20

	// maxOwners limits the documents that peers can make this node keep. It is far above any mesh.
	maxOwners = 1 << 16
)

// documents holds the newest known copy of every node's document. An older (generation, version) is refused, so an old copy never
// restores removed entries.
type documents struct {
	// unadvertised hides this node's own document from the others, from Options.Hold until
	// Advertise.
	unadvertised bool

	// all holds the documents by the id of their owner, including this node's own.
	all map[string]*document

	// unchecked holds, by owner, the documents that have a new generation, or changed while their node
	// counted as dead. Run asks gossip about those nodes again.
	unchecked map[string]*document

	// sum is the XOR of the hashes of all visible documents. It is written with Registry.mu held,
	// and Hash reads it without.
	sum atomic.Uint64

	registry *Registry
}

// visible reports whether other nodes may see a document: it has content, is not removed, and is not this node's own
// before Advertise.
func (ds *documents) visible(d *document) bool {
	return d.version > 0 && !(d == ds.registry.own && ds.unadvertised) && ds.all[d.owner] == d
}

// rehash updates, after one document has changed, the hash by which nodes detect that their registries differ.
func (ds *documents) rehash(d *document) {
	var hashPart uint64
	if ds.visible(d) {
		hashPart = d.hash()
		if !d.alive { // the new version may say how its node stopped
			ds.recheckLiveness(d)
		}
	}
	ds.sum.Store(ds.sum.Load() ^ d.hashPart ^ hashPart)
	d.hashPart = hashPart
}

// decodeDigest parses a digest. It returns nil if any part is malformed.
func decodeDigest(b []byte) []digestEntry {
	r := reader{b: b}
	if r.octet() != wireVersion {
		return nil
	}
	var all []digestEntry
	for len(r.b) > 0 {
		all = append(all, digestEntry{r.owner(), r.number(), r.number()})
	}
	if r.bad {
		return nil
	}
	return all
}

// request collects which documents to ask another node for.
type request struct {
	// b is the encoded request: a digest of the versions that this node has of the wanted
	// documents. It is nil if none is wanted.
	b []byte

	// own is the newest version of this node's own document that the peer has shown. If it is newer
	// than the original, refute raises this node's generation above it.
	own digestEntry
}

func (q *request) isEmpty() bool { return q.b == nil }

// request adds a document to q if the given version is newer than the local copy. A version of this node's own document
// is only noted in q.own, for refute.
func (ds *documents) request(q *request, theirs digestEntry) {
	if theirs.owner == ds.registry.own.owner {
		if q.own.behind(theirs) {
			q.own = theirs
		}
		return
	}
	d := ds.all[theirs.owner]
	if ds.refused(theirs.owner) || (d != nil && !d.behind(theirs)) {
		return
	}
	if d == nil {
		d = newDocument(theirs.owner) // an empty copy asks for everything
	}
	if q.isEmpty() {
		q.b = []byte{wireVersion}
	}
	q.b = appendHead(q.b, d.owner, d.generation, d.version)
}

// answer packs a document into chunks: a delta if one leads from the version that the other node has, otherwise a snapshot.
func (ds *documents) answer(a *answer, theirs digestEntry) {
	d := ds.all[theirs.owner]
	if d == nil || !ds.visible(d) || !theirs.behind(d.digestEntry) {
		return
	}
	now := ds.registry.clock.now()
	if theirs.generation == d.generation && theirs.version >= d.floor {
		d.deltas(theirs.version, now, maxRecord, a.add)
	} else {
		d.snapshot(now, maxRecord, a.add)
	}
	if since, away := a.missing[d.owner]; away { // a joining node learns here for how long the owner has been down
		a.add(recordDead, appendHead(nil, d.owner, d.generation, uint64(time.Since(since).Milliseconds())))
	}
}

// answer packs records into chunks.
type answer struct {
	// missing says since when each absent node has been away, by its id.
	missing map[string]time.Time

	chunks [][]byte

	// size counts the bytes of the records so far, for maxAnswer.
	size int
}

// add appends a record to the last chunk, or to a new one if it would not fit.
func (a *answer) add(kind byte, body []byte) {
	last := len(a.chunks) - 1
	if last < 0 || len(a.chunks[last])+len(body)+binary.MaxVarintLen64+1 > maxChunk {
		a.chunks = append(a.chunks, []byte{wireVersion})
		last++
	}
	a.chunks[last] = appendRecord(a.chunks[last], kind, body)
	a.size += len(body)
}

// merge applies a received delta or snapshot of one node's document, unless it is stale. If versions in between are
// missing, it adds the document to q, to be fetched.
func (ds *documents) merge(q *request, rec record) {
	d := ds.all[rec.owner]
	follows := d != nil && rec.kind == recordDelta && rec.generation == d.generation && rec.from <= d.version
	switch {
	case rec.kind == recordDead:
		if d != nil && !d.alive && ds.registry.members != nil { // a joining node has no other way to learn of earlier deaths
			deadFor := time.Duration(min(rec.version, maxAway)) * time.Millisecond // this kind of record has a time in place of the version
			ds.registry.members.Expect(rec.owner, time.Now().Add(-deadFor))
		}
	case rec.owner == ds.registry.own.owner || ds.refused(rec.owner): // never applied; request only notes a version of this node's own
		ds.request(q, rec.digestEntry)
	case d != nil && !d.behind(rec.digestEntry): // nothing new
	case d == nil && len(ds.all) >= maxOwners: // no room for another document
	case follows:
		ds.applyDelta(d, rec)
	case rec.kind == recordDelta && rec.from == 0 && d == nil: // a new document, from its beginning
		ds.applyDelta(ds.add(rec.owner, rec.generation), rec)
	case rec.kind == recordSnapshot:
		if d == nil {
			d = ds.add(rec.owner, 0)
		}
		ds.applySnapshot(q, d, rec)
	default:
		ds.request(q, rec.digestEntry)
	}
}

// add starts the copy of a document that was not known here.
func (ds *documents) add(owner string, generation uint64) *document {
	d := newDocument(owner)
	d.generation, d.updatedAt = generation, time.Now()
	ds.all[owner] = d
	ds.setAlive(d, ds.registry.members != nil && ds.registry.members.Alive(owner))
	ds.recheckLiveness(d)
	return d
}

// refused reports whether a document is rejected because its owner is gone for good.
func (ds *documents) refused(owner string) bool {
	members := ds.registry.members
	return ds.all[owner] == nil && members != nil && !members.Alive(owner) && members.Forgotten(owner)
}

// applyDelta applies, in the order of their versions, those entries of a delta that the document lacks.
func (ds *documents) applyDelta(d *document, rec record) {
	slices.SortFunc(rec.entries, func(a, b keyedEntry) int { return cmp.Compare(a.version, b.version) })
	now := ds.registry.clock.now()
	for _, k := range rec.entries {
		if k.version <= d.version || seeded.Sometimes(seeded.LoseDelta, 10) {
			continue
		}
		e := k.toLocalClock(now)
		d.set(k.key, e)
		ds.registry.entryChanged(d, k.key, e)
	}
	d.version, d.updatedAt = rec.version, time.Now()
	ds.rehash(d)
}

// toLocalClock converts the remaining time of a received entry to this node's clock.
func (k keyedEntry) toLocalClock(now instant) entry {
	if k.expires != 0 {
		k.expires += now
	}
	return k.entry
}

// applySnapshot collects the parts of a snapshot, and replaces the document when the last one has come.
func (ds *documents) applySnapshot(q *request, d *document, rec record) {
	sameSnapshot := func(s *staging) bool { return s != nil && s.digestEntry == rec.digestEntry }
	if firstPart := rec.after == ""; firstPart && !sameSnapshot(d.staged) {
		d.staged = &staging{digestEntry: rec.digestEntry, entries: map[string]entry{}}
	}
	s := d.staged
	if !sameSnapshot(s) || s.after < rec.after {
		ds.request(q, rec.digestEntry) // a part before this one was lost
		return
	}
	now := ds.registry.clock.now()
	for _, k := range rec.entries {
		s.entries[k.key] = k.toLocalClock(now)
		s.after = max(s.after, k.key)
	}
	if rec.last {
		ds.replace(d, s)
	}
}

// replace gives the document the entries of a snapshot, and no others.
func (ds *documents) replace(d *document, s *staging) {
	old, sameGeneration := d.entries, d.generation == s.generation
	if !sameGeneration {
		ds.registry.Intents.inheritLostIntents(d, s.entries)
	}
	d.entries, d.generation, d.version = s.entries, s.generation, s.version
	d.floor, d.recent, d.staged = s.version, nil, nil
	d.updatedAt = time.Now()
	for k, e := range old {
		if _, kept := s.entries[k]; !kept && !e.deleted {
			ds.registry.entryChanged(d, k, entry{deleted: true})
		}
	}
	for k, e := range s.entries {
		before, had := old[k]
		if had && sameGeneration && before.version == e.version && before.expires <= e.expires {
			s.entries[k] = before // receiving an entry again must not extend its life
			continue
		}
		ds.registry.entryChanged(d, k, e)
	}
	d.live = len(d.entries) // a snapshot has no deleted ones
	if !sameGeneration {
		// Even unchanged entries are affected, because a tombstone hides a registration only within one generation.
		ds.registry.documentChanged(d)
		ds.recheckLiveness(d)
	}
	ds.rehash(d)
}

// Hash is equal on two nodes when they have the same versions of all documents.
func (r *Registry) Hash() uint64 { return r.docs.sum.Load() }

// Digest lists which version of each document this node has.
func (r *Registry) Digest() []byte {
	r.mu.Lock()
	defer r.mu.Unlock()
	b := []byte{wireVersion}
	for _, d := range r.docs.all {
		if r.docs.visible(d) {
			b = appendHead(b, d.owner, d.generation, d.version)
		}
	}
	return b
}

// Missing returns a request for the documents that are newer in a digest than here, or nil if there are none.
func (r *Registry) Missing(digest []byte) []byte {
	q := request{}
	theirs := decodeDigest(digest)
	r.mu.Lock()
	defer r.commitAndUnlock()
	for _, m := range theirs {
		r.docs.request(&q, m)
	}
	r.refute(q.own)
	return q.b
}

// Answer returns the deltas and snapshots that a peer has requested with the result of its Missing,
// as chunks for Merge. Beyond maxAnswer bytes it leaves further documents for a later request.
func (r *Registry) Answer(want []byte) [][]byte {
	wanted := decodeDigest(want)
	r.mu.Lock()
	defer r.mu.Unlock()
	a := answer{missing: r.missing()}
	for _, m := range wanted {
		if a.size < maxAnswer {
			r.docs.answer(&a, m)
		}
	}
	return a.chunks
}

// Merge applies a chunk, or a hint that came by broadcast. It reports whether the chunk refers to versions that this node lacks. A
// malformed chunk changes nothing.
func (r *Registry) Merge(chunk []byte) (lacking bool, err error) {
	records, skipped, err := decodeChunk(chunk)
	r.rejected.unknown.Add(uint64(skipped))
	if errors.Is(err, errUnknownVersion) {
		r.rejected.unknown.Add(1)
		return false, nil // of a newer release, which sends the older form as well
	}
	if err != nil {
		r.rejected.malformed.Add(1)
		return false, err
	}
	q := request{}
	r.mu.Lock()
	defer r.commitAndUnlock()
	for _, rec := range records {
		r.docs.merge(&q, rec)
	}
	r.refute(q.own) // in case the chunk had a newer copy of this node's own document
	return !q.isEmpty(), nil
}
