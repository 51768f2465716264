package registry

import (
	"cmp"
	"slices"

	"github.com/nsqmesh/nsqmesh/node/internal/dirty"
)

// topicIndex holds the entries of all documents about one topic, decoded. It uses sorted lists: most topics have a few entries, for which
// maps would take several times the memory.
type topicIndex struct {
	topic string

	// names holds all nodes' entries about the topic and each channel, except the deletes of
	// channels. It is sorted by channel, so the topic itself comes first. No item is empty.
	names []nameIndex

	// deleted holds the deletes of each channel. They pile up, so they are kept out of names.
	deleted nameMap[nameIndex]

	// tombstones holds the tombstones for each producer, at most one from each document.
	tombstones map[producerKey][]placedTombstone

	// deletedAt is when this process last applied the catalog's delete of the topic, or 0.
	deletedAt instant
}

// nameIndex holds the statements about a topic or one of its channels.
type nameIndex struct {
	channel string // "" is the topic

	// statements is sorted by kind and then by the number of the source, so a new source adds to
	// the end of a kind.
	statements []statement
}

// statement is an entry about a name: a registration or an intent, for example.
type statement struct {
	from  *source
	stamp Stamp
	kind  byte

	// flag and shared are copied from the entry's value (stamped). flag means paused in a
	// registration or a pause, Intent.ByNsqd in a delete, and inherited from a departed node for
	// kindName. shared is Channel.Shared, in an entry about a channel, and marks a delete as an echo.
	flag, shared bool

	// seen is when this process first had the entry with this stamp, in units of seenStep. It fits into
	// the struct's padding, which an instant would not.
	seen uint32
}

// inherited reports whether the entry keeps a topic or channel listed on behalf of a departed node.
func (stmt statement) inherited() bool { return stmt.kind == kindName && stmt.flag }

// placedTombstone is a tombstone with the document that has it.
type placedTombstone struct {
	tombstone
	doc     *document
	expires instant
}

func (t *topicIndex) empty() bool {
	return len(t.names) == 0 && t.deleted.len() == 0 && len(t.tombstones) == 0
}

func (t *topicIndex) find(channel string) (int, bool) {
	return slices.BinarySearchFunc(t.names, channel, func(n nameIndex, c string) int { return cmp.Compare(n.channel, c) })
}

// name returns all nodes' entries about a channel, or about the topic for "". There may be none. The
// deletes of a channel are not among them, but in t.deleted.
func (t *topicIndex) name(channel string) nameIndex {
	if i, found := t.find(channel); found {
		return t.names[i]
	}
	return nameIndex{channel: channel}
}

// some returns the entries about the given channels, or for nil those about the topic and all its channels.
func (t *topicIndex) some(channels dirty.Channels) (list []nameIndex) {
	if channels == nil {
		return t.names
	}
	for channel := range channels {
		list = append(list, t.name(channel))
	}
	return list
}

// statements returns all nodes' entries of one kind about a channel, or about the topic for "".
func (t *topicIndex) statements(kind byte, channel string) []statement {
	if deletesChannel(IntentKind(kind), channel) {
		return t.deleted.get(channel).statements
	}
	return t.name(channel).of(kind)
}

// edit applies change to the list of entries about a channel, and drops the list if it becomes empty. kind selects the
// list: deletes of channels are stored apart, because they pile up.
func (t *topicIndex) edit(kind byte, channel string, change func(nameIndex) []statement) {
	if deletesChannel(IntentKind(kind), channel) {
		if list := change(nameIndex{channel, slices.Clone(t.statements(kind, channel))}); len(list) > 0 {
			t.deleted.set(channel, nameIndex{channel, list})
		} else {
			t.deleted.remove(channel)
		}
		return
	}
	i, found := t.find(channel)
	if !found {
		t.names = slices.Insert(t.names, i, nameIndex{channel: channel})
	}
	t.names[i].statements = change(t.names[i])
	if len(t.names[i].statements) == 0 {
		t.names = slices.Delete(t.names, i, i+1)
	}
}

// put indexes what a node or nsqd says about a channel, replacing its earlier entry of the same kind.
func (t *topicIndex) put(channel string, stmt statement) {
	t.edit(stmt.kind, channel, func(n nameIndex) []statement {
		at, found := n.find(stmt.kind, stmt.from.number)
		if found {
			if old := n.statements[at]; old.stamp == stmt.stamp {
				stmt.seen = old.seen
			}
			n.statements[at] = stmt
			return n.statements
		}
		stmt.from.topics[t]++
		return slices.Insert(n.statements, at, stmt)
	})
}

func (t *topicIndex) remove(channel string, kind byte, from *source) {
	t.edit(kind, channel, func(n nameIndex) []statement {
		at, found := n.find(kind, from.number)
		if !found {
			return n.statements
		}
		from.topics[t]--
		if from.topics[t] == 0 {
			delete(from.topics, t)
		}
		return slices.Delete(n.statements, at, at+1)
	})
}

// setTombstone records a new state of a document's tombstone for a producer.
func (t *topicIndex) setTombstone(d *document, of producerKey, e entry) {
	list := slices.DeleteFunc(t.tombstones[of], func(old placedTombstone) bool { return old.doc == d })
	if !e.deleted {
		list = append(list, placedTombstone{decodeTombstone(e.value, d.owner), d, e.expires})
	}
	if len(list) == 0 {
		delete(t.tombstones, of)
		return
	}
	if t.tombstones == nil {
		t.tombstones = map[producerKey][]placedTombstone{}
	}
	t.tombstones[of] = list
}

// tombstoneOf returns the tombstone that hides a producer's registration. A restart or a new registration escapes it.
func (t *topicIndex) tombstoneOf(stmt statement) (placedTombstone, bool) {
	for _, placed := range t.tombstones[stmt.from.key()] {
		if placed.tombstone == (tombstone{stmt.from.doc.generation, stmt.stamp}) {
			return placed, true
		}
	}
	return placedTombstone{}, false
}

// tombstonedNodes returns the sorted ids of the nodes that a tombstone names, whether or not they have the topic.
func (t *topicIndex) tombstonedNodes() (ids []string) {
	for of := range t.tombstones {
		if of.nsqd == nodeItself {
			ids = append(ids, of.owner)
		}
	}
	slices.Sort(ids)
	return ids
}

// find returns the position of a source's statement of a kind, or where it would be inserted, and whether it is there.
func (n nameIndex) find(kind byte, source uint64) (int, bool) {
	return slices.BinarySearchFunc(n.statements, source, func(stmt statement, source uint64) int {
		if stmt.kind != kind {
			return cmp.Compare(stmt.kind, kind) // saves following the pointer
		}
		return cmp.Compare(stmt.from.number, source)
	})
}

// of returns the statements of one kind. The caller must not change them.
func (n nameIndex) of(kind byte) []statement {
	first, _ := n.find(kind, 0)
	end, _ := n.find(kind+1, 0)
	return n.statements[first:end]
}
