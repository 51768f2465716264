package registry

import (
	"iter"
	"maps"
	"slices"

	"github.com/nsqmesh/nsqmesh/node/internal/dirty"
)

// topicState judges the statements about a topic by its intents. It is valid until the index changes. Making one visits
// none of the topic's channels.
type topicState struct {
	*topicIndex

	// committed holds the catalog's intents for the topic. The topicIndex has the gossiped ones.
	committed committedIntents

	deletes deletes
}

// deletes holds the deletes of a topic and its channels at one moment. It stays valid when the index changes.
type deletes struct {
	// ofTopic is the stamp of the latest delete of the whole topic, or zero.
	ofTopic Stamp

	// gossiped and committed hold the deletes of each channel: those in documents, and that in the
	// catalog.
	gossiped  nameMap[nameIndex]
	committed nameMap[Intent]

	// mesh identifies this node's mesh. A committed delete that names another does not count.
	mesh meshTag
}

// latest returns the logical time of the last delete of a channel or its topic. Older entries are void.
func (d deletes) latest(channel string) Stamp {
	stamp := d.ofTopic
	if i := d.committed.get(channel); i.mesh.countsIn(d.mesh) { // what another mesh agreed on does not count
		stamp = later(stamp, i.Stamp)
	}
	for _, stmt := range d.gossiped.get(channel).statements {
		stamp = later(stamp, stmt.stamp)
	}
	return stamp
}

// state returns what all documents and the catalog say about a topic now.
func (x *index) state(topic string) topicState {
	s := topicState{topicIndex: x.topics[topic], committed: x.catalog.intents.get(topic), deletes: deletes{mesh: x.mesh}}
	if s.topicIndex == nil {
		s.topicIndex = &topicIndex{topic: topic}
	}
	ofTopic, _ := s.intent(Delete, "") // of s.deletes, this needs only the mesh
	s.deletes = deletes{ofTopic: ofTopic.Stamp, gossiped: s.deleted, committed: s.committed.deleted, mesh: x.mesh}
	return s
}

// intent returns a channel's latest create, delete or pause, from Raft or gossip, unless a later delete has voided it.
func (s topicState) intent(kind IntentKind, channel string) (Intent, bool) {
	i, found := s.committed.find(kind, channel)
	found = found && i.mesh.countsIn(s.deletes.mesh) // what another mesh agreed on does not count
	for _, stmt := range s.statements(byte(kind), channel) {
		if !found || i.Stamp.Less(stmt.stamp) {
			i = intentOf(subject{kind: stmt.kind, topic: s.topic, channel: channel}, stamped{flag: stmt.flag, stamp: stmt.stamp})
			found = true
		}
	}
	if !found || i.Stamp.Less(s.deletes.latest(channel)) {
		return Intent{}, false
	}
	return i, true
}

// intentsFor returns the deletes, then the creates, then the pauses that are in force for some channels.
func (s topicState) intentsFor(channels ...string) (list []Intent) {
	for _, kind := range []IntentKind{Delete, Create, Pause} {
		for _, channel := range channels {
			if i, found := s.intent(kind, channel); found {
				list = append(list, i)
			}
		}
	}
	return list
}

// mentioned yields the channels that have any entry other than a delete, and "" if the topic itself
// has any entry. It may repeat a name.
func (s topicState) mentioned(yield func(channel string) bool) {
	for _, n := range s.names {
		if !yield(n.channel) {
			return
		}
	}
	for _, i := range s.committed.current {
		if !yield(i.Channel) {
			return
		}
	}
}

// deletedNames returns the channels that have a delete, and "" if the topic itself has one. It may repeat a name.
func (s topicState) deletedNames() (list []string) {
	for channel := range s.deleted.all() {
		list = append(list, channel)
	}
	for channel := range s.committed.deleted.all() {
		list = append(list, channel)
	}
	return list
}

// where returns the sorted names of the channels that pass test. "" stands for the topic.
func (s topicState) where(test func(channel string) bool) (list []string) {
	for channel := range s.mentioned {
		if test(channel) {
			list = append(list, channel)
		}
	}
	slices.Sort(list)
	return slices.Compact(list)
}

// revise updates old, a sorted list of the channels that pass test, without modifying it. To save work it retests only
// the changed channels, or all if changed is nil.
func (s topicState) revise(old []string, changed dirty.Channels, test func(channel string) bool) []string {
	if changed == nil {
		return s.where(test)
	}
	var list []string
	for _, channel := range slices.Sorted(maps.Keys(changed)) {
		at, wasListed := slices.BinarySearch(old, channel)
		if wasListed == test(channel) {
			continue
		}
		if list == nil {
			list = make([]string, 0, len(old)+len(changed))
		}
		list, old = append(list, old[:at]...), old[at:]
		if wasListed {
			old = old[1:]
		} else {
			list = append(list, channel)
		}
	}
	if list == nil {
		return old
	}
	return append(list, old...)
}

func (s topicState) paused(channel string) bool {
	i, _ := s.intent(Pause, channel)
	return i.Paused
}

// listing yields the entries that make lookups list a topic or channel: those since its last delete that say that a
// producer has it, or once had it.
func (s topicState) listing(n nameIndex) iter.Seq[statement] {
	return func(yield func(statement) bool) {
		deleted := s.deletes.latest(n.channel)
		outlivesNode := nonEphemeral(s.topic, n.channel) // ephemeral names end with their node
		for _, stmt := range n.statements {
			if listsName(stmt.kind) && !stmt.stamp.Less(deleted) && (outlivesNode || stmt.from.doc.alive) && !yield(stmt) {
				return
			}
		}
	}
}

// exists reports whether a channel, or the topic for "", has been registered or created since its last delete.
func (s topicState) exists(channel string) bool {
	for range s.listing(s.name(channel)) {
		return true
	}
	_, created := s.intent(Create, channel)
	return created
}

// knows reports whether lookups list a channel, or the topic for "". Any existing channel implies its topic.
func (s topicState) knows(channel string) bool {
	if channel != "" {
		return s.exists(channel)
	}
	for name := range s.mentioned {
		if s.exists(name) {
			return true
		}
	}
	return false
}

func (s topicState) hasChannel(name string) bool { return name != "" && s.exists(name) }

// channels returns the channels that lookups list, sorted.
func (s topicState) channels() []string { return s.where(s.hasChannel) }

// holders yields an entry for each producer, up or down, that has registered a channel since it was last deleted. The
// channel "" stands for the topic.
func (s topicState) holders(channel string) iter.Seq[statement] {
	return func(yield func(statement) bool) {
		deleted := s.deletes.latest(channel)
		for _, stmt := range s.name(channel).statements {
			if isRegistration(stmt.kind) && stmt.from.producer != nil && !stmt.stamp.Less(deleted) && !yield(stmt) {
				return
			}
		}
	}
}

// obsolete returns the keys of d's entries that a later delete, pause or unpause has voided. A node saves only its own
// entries, so after a restart it would go by those again.
func (s topicState) obsolete(d *document, channels dirty.Channels) (keys []string) {
	for _, n := range s.some(channels) {
		deleted := s.deletes.latest(n.channel)
		lastPause, hasPause := s.intent(Pause, n.channel)
		if deleted.IsZero() && !hasPause {
			continue
		}
		for _, stmt := range n.statements {
			// The entries of the node's own queues go with those, and deletes expire.
			endsOtherwise := stmt.kind == kindTopic || stmt.kind == kindChannel || stmt.kind == kindDelete
			voided := stmt.stamp.Less(deleted) || (stmt.kind == kindPause && stmt.stamp.Less(lastPause.Stamp))
			if stmt.from.doc == d && voided && !endsOtherwise {
				keys = append(keys, key(stmt.kind, stmt.from.nsqd, s.topic, n.channel))
			}
		}
	}
	return keys
}

// needsDelete reports whether this node's delete, with key k and entry e, is still needed: some node or the catalog has an
// older entry for that queue, which would count again without it.
func (x *index) needsDelete(k string, e entry) bool {
	s, _ := parseKey(k)
	return x.hidesEntries(s, decodeStamped(e.value, x.own.owner).stamp)
}

// hidesEntries reports whether some node or the catalog has an entry about a queue that is older than its delete.
func (x *index) hidesEntries(s subject, deleted Stamp) bool {
	hidden := func(kind byte, channel string, stamp Stamp) bool {
		return kind != kindDelete && (s.channel == "" || channel == s.channel) && stamp.Less(deleted)
	}
	t := x.state(s.topic)
	affected := t.names
	if s.channel != "" {
		affected = []nameIndex{t.name(s.channel)}
	}
	for _, n := range affected {
		if slices.ContainsFunc(n.statements, func(stmt statement) bool { return hidden(stmt.kind, n.channel, stmt.stamp) }) {
			return true
		}
	}
	return slices.ContainsFunc(t.committed.current, func(i Intent) bool { return hidden(byte(i.Kind), i.Channel, i.Stamp) })
}
