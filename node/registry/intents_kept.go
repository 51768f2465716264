package registry

import (
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/seeded"
)

// A node that has missed a delete fills the deleted queue until it learns of it, and those messages then become
// dead letters. One that has missed the create of a channel leaves that channel out. It must therefore learn
// of both from any node that it meets, also if they have all restarted and the author is away. So each node
// keeps such intents of the others on its disk, for as long as some node may not have applied them.
//
// That costs no gossip. While the node runs, it passes on the author's document anyway. Only after a
// restart is the copy an entry of its own document, and only until the author is back.

// keptIntents holds the intents of other nodes that this node saves with its own entries.
type keptIntents struct {
	byKey map[string]keptIntent

	// unchecked holds the intents for which the next save must decide again whether to keep them.
	unchecked map[subject]struct{}

	// inDoubt is set if some are kept only because it was unknown what a member has.
	inDoubt bool
}

// keptIntent is a delete or create with its original stamp and expiry.
type keptIntent struct {
	stamped
	expires instant // 0 in a create
}

// toSave returns the form on disk. There a delete never counts as recent, because the time of a crash is
// unknown, and a start must not refuse consumers for a delete that is long past.
func (i keptIntent) toSave(k string, now instant) savedEntry {
	saved := savedEntry{Key: k, Stamp: i.stamp, Paused: i.flag, Policy: i.text}
	if i.expires != 0 {
		saved.Remaining = max(time.Millisecond, min(i.expires-now, intentLife-recentDelete)).Milliseconds()
	}
	return saved
}

// mayBeKept reports whether an entry is a delete or create that outlives a restart.
func (s subject) mayBeKept() bool {
	return (s.kind == kindDelete || s.kind == kindCreate) && !s.ephemeral()
}

// isTopicCreate reports whether an entry is the create of a topic. A node that misses one loses nothing, so it
// is kept only for an author that has failed to save it.
func (s subject) isTopicCreate() bool { return s.kind == kindCreate && s.channel == "" }

// recheckIntentsAfter schedules the decision whether to keep the intents that a changed entry concerns. r.mu is held.
func (in *Intents) recheckIntentsAfter(changed subject) {
	if changed.kind == kindNode && in.kept.inDoubt {
		in.kept.inDoubt = false
		for k := range in.kept.byKey {
			intent, _ := parseKey(k)
			in.recheck(intent)
		}
	}
	in.recheck(changed)
	t := in.r.index.topics[changed.topic]
	if t == nil || changed.ephemeral() {
		return
	}
	recheckIfAny := func(kind byte, channel string) {
		if len(t.statements(kind, channel)) > 0 {
			in.recheck(subject{kind: kind, topic: t.topic, channel: channel})
		}
	}
	recheckIfAny(kindDelete, "")
	if changed.channel != "" {
		recheckIfAny(kindDelete, changed.channel)
		recheckIfAny(kindCreate, changed.channel)
		return
	}
	for _, n := range t.names {
		recheckIfAny(kindCreate, n.channel)
	}
}

func (in *Intents) recheck(intent subject) {
	if intent.isTopicCreate() && len(in.r.noteOwners[failedSaveNote]) == 0 {
		if _, isKept := in.kept.byKey[key(kindCreate, intent.topic)]; !isKept {
			return
		}
	}
	if intent.mayBeKept() && in.r.opts.DataPath != "" && !seeded.Sometimes(seeded.ForgetDeletes, 1) {
		in.kept.unchecked[intent] = struct{}{}
		in.r.saveWithin(saveDelay)
		if in.away || in.r.clock.now() < in.retiredUntil {
			in.r.saveWithin(saveSoon)
		}
	}
}

// checkKeptIntents makes the scheduled decisions, and adds their changes to the save that is beginning. r.mu is held.
func (in *Intents) checkKeptIntents() {
	if len(in.kept.unchecked) == 0 {
		return
	}
	// A member whose document is missing may have any queue. One that is away may create any, with a
	// stamp that is older than the deletes that it has missed.
	someUnknown, someAway := len(in.r.remembered()) > 0, in.isPermanentNodeAway()
	in.kept.inDoubt = in.kept.inDoubt || someUnknown || someAway
	for intent := range in.kept.unchecked {
		k := key(intent.kind, intent.topic, intent.channel)
		i, found := in.foreignIntent(intent, k)
		inDoubt := someUnknown || (someAway && intent.kind == kindDelete)
		old, wasKept := in.kept.byKey[k]
		mayBeMissed := found && !intent.isTopicCreate() && (inDoubt || in.r.index.isPending(intent, i.stamp))
		isUnsaved := found && intent.kind == kindCreate && in.savesForAuthor(intent, k)
		switch keep := mayBeMissed || isUnsaved; {
		case keep && i != old:
			in.kept.byKey[k] = i
			in.r.store.changed[k] = struct{}{}
		case !keep && wasKept:
			delete(in.kept.byKey, k)
			in.r.store.changed[k] = struct{}{}
		}
		if intent.kind == kindCreate && !intent.isTopicCreate() {
			in.checkCachedCreate(intent)
		}
	}
	in.kept.unchecked = map[subject]struct{}{}
}

// isPermanentNodeAway also counts a node that was drained or forgotten, while it may return. It leaves
// out sidecars, because in a fleet some are always away.
func (in *Intents) isPermanentNodeAway() bool {
	for id := range in.r.missing() {
		if d := in.r.docs.all[id]; d == nil || !d.node.Sidecar {
			return true
		}
	}
	return in.r.clock.now() < in.retiredUntil
}

// foreignIntent returns the intent with the key k that is in force, if only the documents of other nodes have it.
// It leaves out the echo of a delete.
func (in *Intents) foreignIntent(intent subject, k string) (i keptIntent, found bool) {
	for _, d := range in.r.index.state(intent.topic).copiesOfIntent(intent.kind, intent.channel) {
		if d == in.r.own || isEchoedDelete(intent.kind, d.entries[k]) {
			return keptIntent{}, false
		}
		if e := d.entries[k]; !found || e.expires < i.expires {
			i, found = keptIntent{decodeStamped(e.value, d.owner), e.expires}, true
		}
	}
	return i, found
}

// isPending reports whether some node has yet to apply a delete, or the create of a channel.
func (x *index) isPending(intent subject, stamp Stamp) bool {
	if intent.kind == kindDelete {
		return x.hidesEntries(intent, stamp)
	}
	s := x.state(intent.topic)
	return slices.ContainsFunc(s.name("").of(kindTopic), func(holder statement) bool {
		return s.isStale(holder.from.doc, "") || s.lacks(holder.from.doc, intent.channel)
	})
}

// yieldToAuthor removes this node's copy of an intent from its document, if d shows that the author is
// back with the original. Otherwise every restart would add a copy to the registry. r.mu is held.
func (in *Intents) yieldToAuthor(d *document, k string, e entry) {
	original := decodeStamped(e.value, d.owner).stamp
	if own, has := in.r.ownValue(k); has && d != in.r.own && d.alive && original.Node == d.owner && own.stamp == original {
		in.r.remove(k)
	}
}
