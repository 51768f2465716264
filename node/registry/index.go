package registry

import (
	"container/heap"
	"encoding/json"
	"maps"
	"slices"
	"sync"

	"github.com/nsqmesh/nsqmesh/node/names"
)

const (
	lazyTopics = 256 // a rebuild of more topics may wait
	lazyFactor = 4   // for this many times the duration of the last rebuild
)

// index arranges the entries of all documents by topic and builds the View from them. Only topics that changed are rebuilt.
type index struct {
	views      views
	paused     sync.Map // maps a topic to its paused channels, sorted; "" is the topic itself. Like views, it is read without a lock
	clock      *clock
	own        *document
	removeOwn  func(key string) // removes an entry of the own document
	catalog    *catalog
	catalogDoc *document // stands in for the document of the catalog's intents
	topics     map[string]*topicIndex
	producers  map[producerKey]*producer
	expiring   expiring
	purgeAt    int // length of expiring at which entries that were replaced are removed from it

	staleTopics      map[string]struct{}
	producersChanged bool
	postponeUntil    instant             // no large rebuild starts before this time
	intended         map[string]struct{} // topics whose intents may have changed since Intended was called
	intentsChanged   bool
}

// topicIndex holds all that is known about one topic. Its entries are copies: looking each one up in its document would cost
// more than the rest of a rebuild.
type topicIndex struct {
	entries   []topicEntry
	deletedAt instant // when the catalog deleted it; 0 is never, or before this node started
}

type topicEntry struct {
	doc *document
	keyedEntry
}

type producerKey struct{ owner, nsqd string }

// producer is a node's own nsqd, or a stock one that registered with a node. It never changes: a new description makes a new one.
type producer struct {
	Producer
	producerKey
	doc      *document
	draining bool
	silent   bool   // a registered nsqd that does not ping
	json     []byte // of Producer
}

func (p *producer) up() bool { return p.doc.alive && !p.silent }

func newIndex(own *document, c *clock, removeOwn func(key string)) *index {
	x := &index{
		own: own, clock: c, removeOwn: removeOwn, catalog: newCatalog(), catalogDoc: newDocument(catalogOwner),
		topics: map[string]*topicIndex{}, producers: map[producerKey]*producer{}, intended: map[string]struct{}{},
		staleTopics: map[string]struct{}{},
	}
	x.catalogDoc.alive = true
	x.views.current.Store(newView(0, newTopicMap[*TopicView](nil), newProducerSet(nil, Node{})))
	return x
}

// set records a new state of an entry.
func (x *index) set(d *document, k string, s subject, e entry) {
	switch s.kind {
	case kindNode:
		n := decodeNode(e.value)
		x.setProducer(e.deleted || n.TCPPort == 0,
			&producer{Producer: n.Producer(), producerKey: producerKey{owner: d.owner}, doc: d, draining: n.Draining})
	case kindNsqd:
		nsqd, silent := decodeNsqd(e.value)
		x.setProducer(e.deleted, &producer{Producer: nsqd, producerKey: producerKey{d.owner, s.nsqd}, doc: d, silent: silent})
	default:
		x.markTopic(s.topic).set(d, k, e)
		if s.isIntent() {
			x.markIntended(s.topic)
		}
	}
}

// setProducer replaces the description of a producer, or removes it.
func (x *index) setProducer(gone bool, p *producer) {
	if gone {
		delete(x.producers, p.producerKey)
	} else {
		p.json, _ = json.Marshal(p.Producer) // strings and numbers cannot fail
		x.producers[p.producerKey] = p
	}
	x.producersChanged = true
	for k := range p.doc.entries {
		if s, ok := parseKey(k); ok && s.nsqd == p.nsqd && s.topic != "" {
			x.staleTopics[s.topic] = struct{}{}
		}
	}
}

func (t *topicIndex) set(d *document, k string, e entry) {
	i := slices.IndexFunc(t.entries, func(old topicEntry) bool { return old.doc == d && old.key == k })
	switch {
	case i < 0 && !e.deleted:
		t.entries = append(t.entries, topicEntry{d, keyedEntry{k, e}})
	case i >= 0 && !e.deleted:
		t.entries[i].entry = e
	case i >= 0:
		t.entries = slices.Delete(t.entries, i, i+1)
	}
}

// ownKeys returns the keys of the own document's entries about a topic.
func (x *index) ownKeys(topic string) (keys []string) {
	if t := x.topics[topic]; t != nil {
		for _, e := range t.entries {
			if e.doc == x.own {
				keys = append(keys, e.key)
			}
		}
	}
	return keys
}

// markTopic queues a topic for the next rebuild.
func (x *index) markTopic(name string) *topicIndex {
	t := x.topics[name]
	if t == nil {
		t = &topicIndex{}
		x.topics[name] = t
	}
	x.staleTopics[name] = struct{}{}
	return t
}

func (x *index) markIntended(topic string) {
	x.intended[topic], x.intentsChanged = struct{}{}, true
}

// markDocument queues all topics and producers of a document for the next rebuild.
func (x *index) markDocument(d *document) {
	x.producersChanged = true
	for k := range d.entries {
		if s, ok := parseKey(k); ok && s.topic != "" {
			x.staleTopics[s.topic] = struct{}{}
		}
	}
}

// expiry says when an entry expires, unless it is replaced before.
type expiry struct {
	doc     *document
	key     string
	version uint64
	at      instant
}

func (y expiry) replaced() bool {
	e := y.doc.entries[y.key]
	return e.version != y.version || e.deleted
}

// expiring is a heap, the next expiry first.
type expiring []expiry

func (h expiring) Len() int           { return len(h) }
func (h expiring) Less(i, j int) bool { return h[i].at < h[j].at }
func (h expiring) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *expiring) Push(v any)        { *h = append(*h, v.(expiry)) }
func (h *expiring) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}

const minPurge = 1024

func (x *index) expireLater(d *document, k string, e entry) {
	if len(x.expiring) >= max(x.purgeAt, minPurge) {
		x.expiring = slices.DeleteFunc(x.expiring, expiry.replaced)
		heap.Init(&x.expiring)
		x.purgeAt = 2 * len(x.expiring)
	}
	heap.Push(&x.expiring, expiry{d, k, e.version, e.expires})
	x.clock.schedule(e.expires)
}

// expire marks the topics of expired entries. It returns the keys of those in the own document, which only Registry removes.
func (x *index) expire(now instant) (own []string) {
	for len(x.expiring) > 0 {
		if next := x.expiring[0]; next.at > now {
			x.clock.schedule(next.at)
			break
		}
		y := heap.Pop(&x.expiring).(expiry)
		if y.replaced() {
			continue
		}
		if y.doc == x.own {
			own = append(own, y.key)
		} else if s, _ := parseKey(y.key); names.ValidTopic(s.topic) {
			x.staleTopics[s.topic] = struct{}{}
		}
	}
	return own
}

// postpone reports whether a large rebuild should wait for more changes. The wait depends on how long the last one took.
func (x *index) postpone() bool {
	if len(x.staleTopics) < lazyTopics || x.clock.now() >= x.postponeUntil {
		return false
	}
	x.views.lagging.Store(true)
	x.clock.schedule(x.postponeUntil)
	return true
}

// publish rebuilds what is stale and makes the new view visible.
func (x *index) publish() {
	if len(x.staleTopics) == 0 && !x.producersChanged {
		return
	}
	start, old := x.clock.now(), x.views.current.Load()
	topics, producers, changed := old.topics, old.producers, map[string]struct{}{}
	for len(x.staleTopics) > 0 { // again if a build removed entries of the own document
		stale := x.staleTopics
		x.staleTopics = map[string]struct{}{}
		for name := range stale {
			t := x.build(name)
			switch {
			case t.equal(topics.get(name)):
				continue
			case t == nil:
				topics.remove(name)
			default:
				topics.set(name, t)
			}
			changed[name] = struct{}{}
		}
	}
	if x.producersChanged {
		producers = newProducerSet(slices.Collect(maps.Values(x.producers)), x.own.node)
	}
	if len(changed) > 0 || x.producersChanged {
		x.views.show(newView(old.revision+1, topics, producers), changed, x.producersChanged)
	}
	x.producersChanged = false
	x.views.lagging.Store(false)
	x.postponeUntil = x.clock.now() + lazyFactor*(x.clock.now()-start)
}

// covers reports whether any entry that a delete of the own document hides still exists.
func (x *index) covers(k string, e entry) bool {
	s, _ := parseKey(k)
	deleted := decodeStamped(e.value, x.own.owner).stamp
	return slices.ContainsFunc(x.statements(s.topic), func(f statement) bool {
		return f.kind != kindDelete && f.kind != kindTombstone && (s.channel == "" || f.channel == s.channel) && f.stamp.Less(deleted)
	})
}
