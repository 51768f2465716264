package registry

import (
	"cmp"
	"slices"
)

// topicIndex holds the entries of all documents about one topic, decoded. It uses sorted lists: most topics have a few entries, for which
// maps would take several times the memory.
type topicIndex struct {
	topic      string
	names      []nameIndex // by channel, so the topic itself is first
	tombstones map[producerKey][]placedTombstone
	deletedAt  instant // when the catalog deleted it; 0 is never, or before this node started
}

// nameIndex holds the statements about a topic or one of its channels.
type nameIndex struct {
	channel    string      // "" is the topic
	statements []statement // by kind, then by the number of the source, so a new source adds to the end of a kind
}

// statement is an entry about a name: a registration or an intent, for example.
type statement struct {
	from         *source
	stamp        Stamp
	kind         byte
	flag, shared bool // see stamped
}

func (f statement) inherited() bool { return f.kind == kindName && f.flag }

// placedTombstone is a tombstone with the document that has it.
type placedTombstone struct {
	tombstone
	doc     *document
	expires instant
}

func (t *topicIndex) empty() bool { return len(t.names) == 0 && len(t.tombstones) == 0 }

func (t *topicIndex) find(channel string) (int, bool) {
	return slices.BinarySearchFunc(t.names, channel, func(n nameIndex, c string) int { return cmp.Compare(n.channel, c) })
}

// name returns the statements about a channel, or about the topic for "". There may be none.
func (t *topicIndex) name(channel string) nameIndex {
	if i, found := t.find(channel); found {
		return t.names[i]
	}
	return nameIndex{channel: channel}
}

// put adds a statement, or replaces the one of the same kind and source.
func (t *topicIndex) put(channel string, f statement) {
	i, found := t.find(channel)
	if !found {
		t.names = slices.Insert(t.names, i, nameIndex{channel: channel})
	}
	n := &t.names[i]
	at, found := n.find(f.kind, f.from.number)
	if found {
		n.statements[at] = f
		return
	}
	n.statements = slices.Insert(n.statements, at, f)
	f.from.topics[t]++
}

// remove removes a statement, if it is there.
func (t *topicIndex) remove(channel string, kind byte, from *source) {
	i, found := t.find(channel)
	if !found {
		return
	}
	n := &t.names[i]
	at, found := n.find(kind, from.number)
	if !found {
		return
	}
	n.statements = slices.Delete(n.statements, at, at+1)
	if len(n.statements) == 0 {
		t.names = slices.Delete(t.names, i, i+1)
	}
	from.topics[t]--
	if from.topics[t] == 0 {
		delete(from.topics, t)
	}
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

// tombstoneOf returns the tombstone that hides a registration of the topic, if there is one.
func (t *topicIndex) tombstoneOf(f statement) (placedTombstone, bool) {
	for _, placed := range t.tombstones[f.from.key()] {
		if placed.tombstone == (tombstone{f.from.doc.generation, f.stamp}) {
			return placed, true
		}
	}
	return placedTombstone{}, false
}

func (n nameIndex) find(kind byte, source uint64) (int, bool) {
	return slices.BinarySearchFunc(n.statements, source, func(f statement, source uint64) int {
		if f.kind != kind {
			return cmp.Compare(f.kind, kind) // without a visit to the source
		}
		return cmp.Compare(f.from.number, source)
	})
}

// of returns the statements of a kind.
func (n nameIndex) of(kind byte) []statement {
	first, _ := n.find(kind, 0)
	end, _ := n.find(kind+1, 0)
	return n.statements[first:end]
}
