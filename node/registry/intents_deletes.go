package registry

import (
	"slices"

	"github.com/nsqmesh/nsqmesh/internal/names"
)

// ownDelete is a delete in the own document. It may be forgotten appliedLife after since, if no node was away.
type ownDelete struct {
	key string

	// version is that of the entry when it was written. If the entry has another by now, this item
	// is outdated.
	version uint64

	// since is when the delete was written, or last found to be still needed.
	since instant
}

// forgetDeletes removes the delete entries that every node has had time to apply. Otherwise they would cost memory
// until they expire after intentLife, which adds up with a topic for each job. A node that returns needs the deletes
// that it has missed, so they are kept while a member is away, and while a forgotten node may still return.
func (in *Intents) forgetDeletes(now instant) {
	away := len(in.r.missing()) > 0
	if away || in.away { // a node is away, or was at the last call
		in.away, in.lastAway = away, now
	}
	for len(in.ownDeletes) > 0 {
		d := in.ownDeletes[0]
		e := in.r.own.entries[d.key]
		current := e.version == d.version && !e.deleted
		if current && len(in.ownDeletes) <= maxDeletes { // beyond the limit, the oldest goes even if it is needed
			if away {
				return // MembersChanged wakes Run when that changes
			}
			if due := max(d.since+appliedLife, in.lastAway+appliedLife, in.departedUntil); now < due {
				in.r.clock.schedule(due + appliedLife/60) // a little late, so that many are removed at once
				return
			}
			if in.r.index.needsDelete(d.key, e) { // a node still has the deleted queue
				in.ownDeletes = append(in.ownDeletes[1:], ownDelete{d.key, d.version, now})
				continue
			}
		}
		in.ownDeletes = in.ownDeletes[1:]
		if e.version == d.version {
			in.r.remove(d.key)
		}
	}
}

// BehindDeletes compares a node's registrations with the known deletes of a topic, before it gets messages
// that need the given channels. stale is set if a delete that it has yet to apply would lose them. absent
// is set if it lacks the topic or one of those channels, and that name has been deleted before.
func (in *Intents) BehindDeletes(owner, topic string, channels []string) (stale, absent bool) {
	in.r.mu.Lock()
	defer in.r.mu.Unlock()
	s, d := in.r.index.state(topic), in.r.docs.all[owner]
	if s.deletes.ofTopic.IsZero() && s.deleted.len() == 0 && s.committed.deleted.len() == 0 {
		return false, false
	}
	if d == nil {
		return false, true
	}
	isAbsent := func(channel string) bool {
		return !s.deletes.latest(channel).IsZero() && !d.has(registrationKey(topic, channel))
	}
	return s.wouldLoseMessages(d, channels), isAbsent("") || slices.ContainsFunc(channels, isAbsent)
}

// wouldLoseMessages reports whether a document has a queue from before its delete, in which new messages
// would be lost. A channel that stays deleted loses none, unless they should wait in the topic instead.
func (s topicState) wouldLoseMessages(d *document, needed []string) bool {
	someStale := false
	for _, n := range s.names {
		if names.Ephemeral(n.channel) || !s.isStale(d, n.channel) {
			continue
		}
		if n.channel == "" || s.exists(n.channel) || slices.Contains(needed, n.channel) {
			return true
		}
		someStale = true
	}
	lives := func(n nameIndex) bool {
		return n.channel != "" && !names.Ephemeral(n.channel) && !s.lacks(d, n.channel)
	}
	return someStale && !slices.ContainsFunc(s.names, lives)
}
