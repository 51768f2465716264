package registry

import (
	"encoding/json"
	"sync"

	"github.com/nsqmesh/nsqmesh/internal/names"
	"github.com/nsqmesh/nsqmesh/node/internal/dirty"
)

// index arranges the entries of all documents by topic and name. A write touches only its own entry and marks its name as stale; the
// View is built from the stale names when somebody needs it (lookups_rebuild.go).
type index struct {
	views views

	// paused maps each topic to the sorted names of its paused channels, where "" is the topic
	// itself. review writes it, and it is read without a lock.
	paused sync.Map

	clock *clock

	// own is this node's own document.
	own *document

	// catalog holds the intents and policies that were agreed by raft, and not gossiped.
	catalog *catalog

	// mesh identifies this node's mesh. Intents of the catalog that name another do not count.
	mesh meshTag

	topics map[string]*topicIndex

	// sources holds the authors of entries by document, and then by the id of the nsqd or
	// nodeItself.
	sources map[*document]map[string]*source

	// lastSource is the number that the newest source was given.
	lastSource uint64

	// expiring has an item for each entry that expires. The item of a replaced entry stays until it
	// is due or purged.
	expiring expiring

	// purgeAt is the length of expiring at which the items of replaced entries are next removed.
	purgeAt int

	// staleTopics and staleProducers say what has changed since the current view was built.
	staleTopics    dirty.Set
	staleProducers bool

	// unreviewed holds the queues whose intents or inherited names have changed since the last call
	// of review. commitAndUnlock empties it.
	unreviewed dirty.Set

	// intended holds the topics whose intents have changed since the last call of Intended.
	intended dirty.Set

	// grown holds the topics that may have gained channels since the last call of Grown.
	grown dirty.Set

	// inheritedAt has the topics of which this node lists names for departed nodes, with the time
	// at which it last inherited one.
	inheritedAt map[string]instant
}

// nodeItself takes the place of a stock nsqd's id in what a node says about itself.
const nodeItself = ""

// source is a node, or a stock nsqd that registered with it, as the author of entries.
type source struct {
	// number orders the statements about a name. It is unique in the index, and never 0.
	number uint64

	doc *document

	// nsqd is the id of the stock nsqd within doc, or nodeItself.
	nsqd string

	// producer describes the source for lookups. It is nil if the source has not described itself,
	// or runs no nsqd.
	producer *producer

	// topics counts the source's statements about each topic, so that its topics are found quickly
	// when it goes up or down.
	topics map[*topicIndex]int
}

// up reports whether lookups may list this node or stock nsqd: its node is alive, and it has not stopped pinging.
func (s *source) up() bool { return s.producer != nil && s.doc.alive && !s.producer.silent }

func (s *source) key() producerKey { return producerKey{s.doc.owner, s.nsqd} }

func newIndex(own *document, c *clock) *index {
	x := &index{
		own: own, clock: c, catalog: newCatalog(), mesh: noMesh,
		topics: map[string]*topicIndex{}, sources: map[*document]map[string]*source{},
		inheritedAt: map[string]instant{},
	}
	x.views.current.Store(newView(0, nameMap[*TopicView]{}, newProducerSet(nil, Node{})))
	return x
}

// set indexes a new, changed or deleted entry of a node's document. s is its parsed key.
func (x *index) set(d *document, s subject, e entry) {
	switch s.kind {
	case kindNode:
		n := decodeNode(e.value)
		gone := e.deleted || n.TCPPort == 0 // a node without a TCP port is no producer
		p := &producer{Producer: n.Producer(), draining: n.Draining, stopping: n.Stopping, relays: n.Relays, sidecar: n.Sidecar}
		x.setProducer(x.source(d, nodeItself), p, gone)
	case kindNsqd:
		nsqd, silent := decodeNsqd(e.value)
		x.setProducer(x.source(d, s.nsqd), &producer{Producer: nsqd, silent: silent}, e.deleted)
	case kindTombstone:
		x.topic(s.topic).setTombstone(d, producerKey{s.owner, s.nsqd}, e)
		x.nameChanged(s.topic, s.channel)
	default:
		x.setStatement(x.source(d, s.nsqd), s, e)
	}
}

// setProducer records p as the addresses and state of a node or stock nsqd, or removes those if gone
// is set. It marks the lookups that show the producer as stale.
func (x *index) setProducer(from *source, p *producer, gone bool) {
	from.producer = nil
	if !gone {
		p.producerKey = from.key()
		p.json, _ = json.Marshal(p.Producer) // strings and numbers cannot fail
		from.producer = p
	}
	x.markSource(from)
	x.dropIfUnused(from)
}

// setStatement indexes or removes a node's or stock nsqd's entry about a queue, and marks what must be recomputed.
func (x *index) setStatement(from *source, s subject, e entry) {
	t := x.topic(s.topic)
	if e.deleted {
		t.remove(s.channel, s.kind, from)
	} else {
		v := decodeStamped(e.value, from.doc.owner)
		stmt := statement{from: from, kind: s.kind, stamp: v.stamp, flag: v.flag, shared: v.shared, seen: seenAt(x.clock.now())}
		t.put(s.channel, stmt)
		if from.doc == x.own && stmt.inherited() {
			x.inheritedAt[s.topic] = x.clock.now()
		}
	}
	if !e.deleted && from.nsqd == nodeItself {
		x.nameAppeared(s.topic, s.channel)
	}
	x.dropIfUnused(from)
	if s.isIntent() {
		x.intentsChanged(s.topic, s.channel)
	} else {
		x.nameChanged(s.topic, s.channel)
	}
}

// source returns the index's record of an author of entries, and adds it if it is new.
func (x *index) source(d *document, nsqd string) *source {
	if s := x.sources[d][nsqd]; s != nil {
		return s
	}
	if x.sources[d] == nil {
		x.sources[d] = map[string]*source{}
	}
	x.lastSource++
	s := &source{number: x.lastSource, doc: d, nsqd: nsqd, topics: map[*topicIndex]int{}}
	x.sources[d][nsqd] = s
	return s
}

// dropIfUnused removes the index's record of a node or stock nsqd that is no producer, and has no
// entries about any topic.
func (x *index) dropIfUnused(s *source) {
	if s.producer == nil && len(s.topics) == 0 {
		delete(x.sources[s.doc], s.nsqd)
	}
	if len(x.sources[s.doc]) == 0 {
		delete(x.sources, s.doc)
	}
}

func (x *index) allSources(yield func(*source) bool) {
	for _, ofDocument := range x.sources {
		for _, s := range ofDocument {
			if !yield(s) {
				return
			}
		}
	}
}

// topic returns a topic, and adds it if it is new.
func (x *index) topic(name string) *topicIndex {
	t := x.topics[name]
	if t == nil {
		t = &topicIndex{topic: name}
		x.topics[name] = t
	}
	return t
}

// nameChanged makes the next lookup recompute a channel, or the whole topic for "". It drops a topic without entries.
func (x *index) nameChanged(topic, channel string) {
	x.staleTopics.Add(topic, channel)
	if t := x.topics[topic]; t != nil && t.empty() && x.catalog.intents.get(topic).len() == 0 {
		delete(x.topics, topic)
	}
}

// intentsChanged marks a queue as dirty for all that depends on its creates, deletes and pauses.
func (x *index) intentsChanged(topic, channel string) {
	x.unreviewed.Add(topic, channel)
	x.intended.Add(topic, "")
	x.grown.Add(topic, "")
	x.nameChanged(topic, channel)
}

// nameAppeared schedules two checks after some node may have gained a channel, or any queue of the topic for "":
// whether this node must create it too, and whether it can stop listing the name for a departed node.
func (x *index) nameAppeared(topic, channel string) {
	if names.Ephemeral(channel) {
		return
	}
	x.grown.Add(topic, "")
	if x.inheritedAt[topic] != 0 {
		x.unreviewed.Add(topic, channel)
	}
}

// markSource marks the list of producers and all topics of a source as stale, so that the next view rebuilds them. If
// the source is a live node rather than a stock nsqd, its queues also count as newly appeared.
func (x *index) markSource(s *source) {
	x.staleProducers = true
	for t := range s.topics {
		x.nameChanged(t.topic, "")
		if s.nsqd == nodeItself && s.doc.alive {
			x.nameAppeared(t.topic, "")
		}
	}
}

// markDocument marks all topics and producers of a document as stale.
func (x *index) markDocument(d *document) {
	for _, s := range x.sources[d] {
		x.markSource(s)
	}
}

// ownChannels returns the channels of a topic that have an entry of a kind in this node's document; "" stands for the
// topic. nsqd is the id of a registered stock nsqd, or nodeItself.
func (x *index) ownChannels(nsqd string, kind byte, topic string) (channels []string) {
	t, from := x.topics[topic], x.sources[x.own][nsqd]
	if t == nil || from == nil {
		return nil
	}
	for _, n := range t.names {
		if _, has := n.find(kind, from.number); has {
			channels = append(channels, n.channel)
		}
	}
	return channels
}

// review updates the cache of paused channels after creates, deletes and pauses. It returns the keys of this node's
// entries that are no longer needed, for the caller to remove.
func (x *index) review() (obsolete []string) {
	for topic, changed := range x.unreviewed.Take() {
		s := x.state(topic)
		if channels := s.revise(x.pausedIn(topic), changed, s.paused); len(channels) > 0 {
			x.paused.Store(topic, channels)
		} else {
			x.paused.Delete(topic)
		}
		obsolete = append(obsolete, s.obsolete(x.own, changed)...)
		obsolete = append(obsolete, x.endedInheritance(s)...)
	}
	return obsolete
}

// pausedIn returns the paused channels of a topic, sorted; "" is the topic itself. It needs no lock.
func (x *index) pausedIn(topic string) []string {
	stored, _ := x.paused.Load(topic)
	channels, _ := stored.([]string)
	return channels
}
