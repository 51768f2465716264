package registry

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/nsqmesh/nsqmesh/node/names"
)

// View is everything that lookups answer from, at one moment. It never changes, so it is read without a lock; a topic that did
// not change is shared with the views before and after. Its JSON methods return the answers of an nsqlookupd, each encoded at
// most once. Names of topics and channels need no escaping.
type View struct {
	revision  uint64
	topics    topicMap[*TopicView]
	producers *producerSet
	names     func() []string
	list      cachedJSON
	nodes     cachedJSON
	changed   chan struct{}
}

func newView(revision uint64, topics topicMap[*TopicView], producers *producerSet) *View {
	v := &View{revision: revision, topics: topics, producers: producers, changed: make(chan struct{})}
	v.names = sync.OnceValue(func() []string {
		list := []string{}
		for name := range topics.all() {
			list = append(list, name)
		}
		return list
	})
	return v
}

// producerSet lists all producers that are up, sorted and shared in the same way.
type producerSet struct {
	all        []*producer
	publishers []*producer   // those that take messages, the nearest first
	json       func() []byte // of the publishers
}

func newProducerSet(all []*producer, here Node) *producerSet {
	s := &producerSet{all: slices.DeleteFunc(all, func(p *producer) bool { return !p.up() })}
	slices.SortFunc(s.all, compareProducers)
	s.publishers = slices.DeleteFunc(slices.Clone(s.all), func(p *producer) bool { return p.draining })
	slices.SortStableFunc(s.publishers, func(a, b *producer) int { return cmp.Compare(here.distance(a), here.distance(b)) })
	s.json = sync.OnceValue(func() []byte { return appendProducers(nil, s.publishers) })
	return s
}

func (n Node) distance(p *producer) int {
	switch {
	case n.Zone != "" && p.TopologyZone == n.Zone && p.TopologyRegion == n.Region:
		return 0
	case n.Region != "" && p.TopologyRegion == n.Region:
		return 1
	}
	return 2
}

// Revision rises with every view of this process. It means nothing on other nodes.
func (v *View) Revision() uint64 { return v.revision }

// Changed is closed when there is a newer view.
func (v *View) Changed() <-chan struct{} { return v.changed }

// Topic returns the topic, nil if it is unknown.
func (v *View) Topic(name string) *TopicView { return v.topics.get(name) }

// Topics returns the names of all topics, sorted. The caller must not change it.
func (v *View) Topics() []string { return v.names() }

// TopicsJSON returns the answer to /topics.
func (v *View) TopicsJSON() []byte {
	return v.list.get(func() []byte { return append(appendNames([]byte(`{"topics":`), v.Topics()), '}') })
}

// NodeTopics is a producer that is up, with its topics.
type NodeTopics struct {
	Producer
	Draining   bool
	Topics     []string
	Tombstones []bool // for each topic whether the producer is hidden from its lookups
	json       []byte // of Producer
}

// Nodes returns all producers that are up.
func (v *View) Nodes() []NodeTopics {
	list := make([]NodeTopics, len(v.producers.all))
	place := make(map[*producer]*NodeTopics, len(list))
	for i, p := range v.producers.all {
		list[i] = NodeTopics{Producer: p.Producer, Draining: p.draining, json: p.json}
		place[p] = &list[i]
	}
	for _, name := range v.Topics() {
		t := v.Topic(name)
		for i, p := range slices.Concat(t.producers, t.tombstoned) {
			n := place[p]
			n.Topics, n.Tombstones = append(n.Topics, name), append(n.Tombstones, i >= len(t.producers))
		}
	}
	return list
}

// NodesJSON returns the answer to /nodes.
func (v *View) NodesJSON() []byte {
	return v.nodes.get(func() []byte {
		return append(appendList([]byte(`{"producers":`), v.Nodes(), func(b []byte, n NodeTopics) []byte {
			b = append(append(b, n.json[:len(n.json)-1]...), `,"tombstones":`...)
			b = appendList(b, n.Tombstones, strconv.AppendBool) // stock nsqadmin needs as many of them as topics
			return append(appendNames(append(b, `,"topics":`...), n.Topics), '}')
		}), '}')
	})
}

// PublishersJSON lists the producers that take messages for a topic without tombstones.
func (v *View) PublishersJSON() []byte { return v.producers.json() }

// PublishJSON lists the producers that take messages for a topic, known or not: all that are up, not draining and not
// tombstoned for it, those of this node's zone first and of its region next.
func (v *View) PublishJSON(topic string) []byte {
	t := v.Topic(topic)
	if t == nil {
		t = &TopicView{}
	}
	b := append(appendNames([]byte(`{"channels":`), t.channels), `,"producers":`...)
	if len(t.tombstoned) == 0 {
		b = append(b, v.PublishersJSON()...)
	} else {
		hidden := func(p *producer) bool { return slices.Contains(t.tombstoned, p) }
		b = appendProducers(b, slices.DeleteFunc(slices.Clone(v.producers.publishers), hidden))
	}
	return append(b, '}')
}

// TopicView is a topic as lookups see it. It never changes.
type TopicView struct {
	channels   []string
	producers  []*producer
	tombstoned []*producer
	lookup     cachedJSON
	list       cachedJSON
}

// Channels returns the names of all channels, sorted. The caller must not change it.
func (t *TopicView) Channels() []string { return t.channels }

// Producers returns the producers of the topic that are up and not tombstoned.
func (t *TopicView) Producers() []Producer {
	list := make([]Producer, len(t.producers))
	for i, p := range t.producers {
		list[i] = p.Producer
	}
	return list
}

// Nodes returns the ids of the nodes that have the topic and are up, without stock nsqds.
func (t *TopicView) Nodes() []string { return nodesAmong(t.producers) }

// Deliverers is like Nodes, with those that are tombstoned: lookups hide them, but they still deliver.
func (t *TopicView) Deliverers() []string { return append(t.Nodes(), nodesAmong(t.tombstoned)...) }

func nodesAmong(all []*producer) (ids []string) {
	for _, p := range all {
		if p.nsqd == "" {
			ids = append(ids, p.owner)
		}
	}
	return ids
}

// LookupJSON returns the answer to /lookup.
func (t *TopicView) LookupJSON() []byte {
	return t.lookup.get(func() []byte {
		b := appendNames([]byte(`{"channels":`), t.channels)
		return append(appendProducers(append(b, `,"producers":`...), t.producers), '}')
	})
}

// ChannelsJSON returns the answer to /channels.
func (t *TopicView) ChannelsJSON() []byte {
	return t.list.get(func() []byte { return append(appendNames([]byte(`{"channels":`), t.channels), '}') })
}

// cachedJSON holds JSON that is encoded on first use. It takes less memory than a sync.OnceValue, and each topic has two.
type cachedJSON struct{ encoded atomic.Pointer[[]byte] }

func (c *cachedJSON) get(encode func() []byte) []byte {
	if b := c.encoded.Load(); b != nil {
		return *b
	}
	b := encode()
	c.encoded.Store(&b)
	return b
}

func appendNames(b []byte, names []string) []byte {
	return appendList(b, names, func(b []byte, name string) []byte { return append(append(append(b, '"'), name...), '"') })
}

func appendProducers(b []byte, list []*producer) []byte {
	return appendList(b, list, func(b []byte, p *producer) []byte { return append(b, p.json...) })
}

func appendList[T any](b []byte, list []T, encode func([]byte, T) []byte) []byte {
	b = append(b, '[')
	for i, v := range list {
		if i > 0 {
			b = append(b, ',')
		}
		b = encode(b, v)
	}
	return append(b, ']')
}

func (t *TopicView) equal(o *TopicView) bool {
	if t == nil || o == nil {
		return t == o
	}
	return slices.Equal(t.channels, o.channels) && slices.Equal(t.producers, o.producers) &&
		slices.Equal(t.tombstoned, o.tombstoned)
}

// Channels returns the names of all known channels of a topic, without the ephemeral ones.
func (r *Registry) Channels(topic string) []string {
	r.rebuildNow() // a channel that is missing here would miss messages
	t := r.View().Topic(topic)
	if t == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(t.channels), names.Ephemeral)
}

// rebuildNow does a rebuild that was postponed, if there is one.
func (r *Registry) rebuildNow() {
	if r.index.views.lagging.Load() {
		r.mu.Lock()
		r.commit()
	}
}

const maxRevisionsSize = 1 << 14

// views holds the current view, and what the last ones changed.
type views struct {
	current atomic.Pointer[View]
	lagging atomic.Bool // the current view lacks changes that wait for a rebuild

	mu   sync.Mutex // guards what follows
	last []revision
	size int // of last, in revisions and topics
}

// revision says what one view changed.
type revision struct {
	number uint64
	topics []string
	nodes  bool
}

// show makes a new view the current one.
func (vs *views) show(v *View, changed map[string]struct{}, nodes bool) {
	vs.record(revision{v.revision, slices.Collect(maps.Keys(changed)), nodes}) // before the view becomes visible
	close(vs.current.Swap(v).changed)
}

func (vs *views) record(r revision) {
	vs.mu.Lock()
	defer vs.mu.Unlock()
	vs.last = append(vs.last, r)
	vs.size += 1 + len(r.topics)
	for vs.size > maxRevisionsSize {
		vs.size -= 1 + len(vs.last[0].topics)
		vs.last[0] = revision{} // frees its topics
		vs.last = vs.last[1:]
	}
}

// Changes says what changed between two views.
type Changes struct {
	View   *View    // the newer one
	Topics []string // that came, went or changed
	Nodes  bool     // a producer came, went or changed
	All    bool     // the revision is too old to tell: everything may have changed
}

// Since returns what changed after a revision, at once. View.Changed signals further changes.
func (r *Registry) Since(number uint64) Changes {
	c := Changes{View: r.View()}
	vs := &r.index.views
	vs.mu.Lock()
	defer vs.mu.Unlock()
	switch {
	case number == c.View.revision:
		return c
	case number > c.View.revision || len(vs.last) == 0 || vs.last[0].number > number+1:
		c.All = true
		return c
	}
	topics := map[string]struct{}{}
	for _, rev := range vs.last {
		if rev.number > number {
			c.Nodes = c.Nodes || rev.nodes
			for _, topic := range rev.topics {
				topics[topic] = struct{}{}
			}
		}
	}
	c.Topics = slices.Collect(maps.Keys(topics))
	return c
}
