package registry

import (
	"encoding/binary"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/seeded"
)

// Stamps order the changes of one mesh only. Gossip therefore calls JoinMesh before this node exchanges anything with a
// mesh that it has not been in, and no stamp of the time before remains in a document. The two places that one node
// cannot rewrite are covered otherwise: intents in the catalog name their mesh, and journals are raised to JoinedAt.

// Counter returns the time of this node's Lamport clock.
func (r *Registry) Counter() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.counter
}

var errUntaggedDeletes = errors.New("its own catalog group has deletes of an earlier release, which could remove " +
	"topics of the mesh: stop it, run nsqmesh raft discard --data-path=DIR catalog, " +
	"and start it without --raft-bootstrap-expect")

// CheckJoin returns an error if the catalog has deletes that name no mesh. They are in raft's log, so JoinMesh cannot
// withdraw them.
func (r *Registry) CheckJoin() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if slices.ContainsFunc(r.index.catalog.deletes, func(i Intent) bool { return i.mesh == anyMesh }) {
		return errUntaggedDeletes
	}
	return nil
}

// JoinMesh prepares for a mesh whose logical clock is at counter, so that neither side's old deletes hit the other's
// queues: it redates this node's queues and drops the deletes it knows, in one write. Unless this node founds the mesh,
// its pauses become local, and its policies yield to those of the mesh.
func (r *Registry) JoinMesh(counter uint64, founder bool) error {
	r.mu.Lock()
	hasPast := r.counter > 0            // saved for JoinedAt
	counter = min(counter, maxNumber/2) // leaves room to count on, since nodes reject stamps above maxNumber
	r.counter = safeCounter(max(r.counter, counter))
	joined := r.nextStamp()
	for _, d := range r.docs.all {
		if d != r.own {
			r.docs.withdraw(d)
		}
	}
	for _, left := range r.Intents.orphans {
		r.docs.withdraw(left.document)
	}
	r.Intents.dropAllAhead(r.Intents.ahead.entries)
	clear(r.Intents.copying)
	r.Intents.cache.isOfOtherMesh = true
	for _, k := range r.own.liveKeys() {
		r.rewriteForJoin(k, joined, founder)
	}
	if founder {
		r.keepCatalogPauses()
	}
	r.putStamped(key(kindJoined), stamped{stamp: joined, flag: hasPast}, noExpiry)
	r.commitAndUnlock()
	return r.Persist()
}

// safeCounter returns a logical time that is ahead of the whole mesh, even if counter lags behind it. The Unix time in
// milliseconds serves, because no mesh keeps up a thousand changes a second.
func safeCounter(counter uint64) uint64 { return max(counter, uint64(max(0, time.Now().UnixMilli()))) }

// rewriteForJoin adapts one entry of this node to a mesh that it joins, so that neither side's old deletes hit the
// other: queues count as created at joined, and deletes are dropped. Unless this node founds the mesh, its pauses are
// dropped too, and its policies are backdated so that the mesh's win. r.mu is held.
func (r *Registry) rewriteForJoin(k string, joined Stamp, founder bool) {
	s, _ := parseKey(k)
	v, _ := r.ownValue(k)
	switch {
	case s.kind == kindDelete && seeded.Sometimes(seeded.BringDeletes, 1): // as if it had counted further than the mesh
		r.putStamped(k, stamped{stamp: Stamp{joined.Counter - 1, joined.Node}}, intentLife)
	case isRegistration(s.kind) && seeded.Sometimes(seeded.KeepStamps, 1):
	case founder && (s.kind == kindPause || s.kind == kindPolicy || s.kind == kindEdit):
	case s.kind == kindDelete, s.kind == kindPause, s.kind == kindEdit:
		r.remove(k)
	case s.kind == kindPolicy && v.text == "": // the removal of a policy
		r.Policies.drop(s.pattern)
		r.remove(k)
	case s.kind == kindPolicy:
		r.Policies.drop(s.pattern)
		r.Policies.adopt(s.pattern, stamped{stamp: Stamp{Node: r.own.owner}, text: v.text})
	case s.hasStamp():
		v.stamp = joined
		r.putStamped(k, v, noExpiry)
	}
}

// withdraw prepares the copy of another node's document for joining a new mesh. It drops the creates, deletes and
// pauses, which must not apply there, and zeroes the version to stop gossiping it. Lookups use the rest until that node
// has joined too.
func (ds *documents) withdraw(d *document) {
	maps.DeleteFunc(d.entries, func(k string, _ entry) bool {
		s, valid := parseKey(k)
		if !valid || !s.isIntent() {
			return false
		}
		ds.registry.entryChanged(d, k, entry{deleted: true})
		return true
	})
	d.generation, d.version, d.staged, d.live = 0, 0, nil, len(d.liveKeys())
	ds.rehash(d)
}

// JoinedAt returns the logical time at which this node joined its mesh, or 0 if it had no history before. Creation
// times in its journals are raised to that, so that the mesh's earlier deletes do not remove their messages.
func (r *Registry) JoinedAt() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	if v, _ := r.ownValue(key(kindJoined)); v.flag {
		return v.stamp.Counter
	}
	return 0
}

// keepCatalogPauses copies the pauses in force from the catalog into this node's document. They were made outside any
// mesh, so the catalog's would stop counting once the node is in one. r.mu is held.
func (r *Registry) keepCatalogPauses() {
	for _, list := range r.index.catalog.intents.all() {
		for _, i := range list.current {
			if inForce, _ := r.Intents.findIntent(Pause, i.Topic, i.Channel); i.Paused && i == inForce {
				r.Intents.putIntent(Intent{Kind: Pause, Paused: true, Topic: i.Topic, Channel: i.Channel})
			}
		}
	}
}

// SetMesh sets the id of this node's mesh. Deletes and pauses in the catalog that were made in another mesh stop
// counting.
func (r *Registry) SetMesh(id uint64) {
	r.mu.Lock()
	defer r.commitAndUnlock()
	r.index.mesh = meshTag(id)
	for topic := range r.index.catalog.intents.all() {
		r.index.intentsChanged(topic, "")
	}
}

// meshTag is the id of the mesh in which an intent was made.
type meshTag uint64

const (
	anyMesh meshTag = iota // as in documents, and in the commands of earlier releases
	noMesh                 // its node has always been alone
)

// countsIn reports whether a change made in mesh t applies in the given mesh. An untagged one applies in all.
func (t meshTag) countsIn(mesh meshTag) bool { return t == anyMesh || t == mesh }

func (t meshTag) encode() string {
	if t == anyMesh {
		return ""
	}
	return string(binary.AppendUvarint(nil, uint64(t)))
}

func decodeMeshTag(text string) meshTag {
	t, _ := binary.Uvarint([]byte(text))
	return meshTag(t)
}
