package registry

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"sync/atomic"
)

// View is everything that lookups answer from, at one moment. It never changes, so it is read without a lock; a topic that did
// not change is shared with the views before and after. Its JSON methods return the answers of an nsqlookupd, each encoded at
// most once. Names of topics and channels need no escaping.
type View struct {
	// revision rises by one with each view of this process, and means nothing on other nodes.
	// Watchers pass it to Since to find out what has changed after this view.
	revision uint64

	topics    nameMap[*TopicView]
	producers *producerSet

	// names, list and nodes cache the results of Topics, TopicsJSON and NodesJSON.
	names cached[string]
	list  cached[byte]
	nodes cached[byte]

	// changed is closed by notifyWatchers, after a newer view has replaced this one.
	changed chan struct{}
}

func newView(revision uint64, topics nameMap[*TopicView], producers *producerSet) *View {
	return &View{revision: revision, topics: topics, producers: producers, changed: make(chan struct{})}
}

// Revision rises with every view of this process. It means nothing on other nodes.
func (v *View) Revision() uint64 { return v.revision }

// Changed is closed when there is a newer view. While a large registry changes all the time, that takes up to 200 ms.
func (v *View) Changed() <-chan struct{} { return v.changed }

// Topic returns the topic, nil if it is unknown.
func (v *View) Topic(name string) *TopicView { return v.topics.get(name) }

// Topics returns the names of all topics, sorted. The caller must not change it.
func (v *View) Topics() []string {
	return v.names.get(func() []string {
		list := make([]string, 0, v.topics.len())
		for name := range v.topics.all() {
			list = append(list, name)
		}
		return list
	})
}

// TopicsJSON returns the answer to /topics.
func (v *View) TopicsJSON() []byte {
	return v.list.get(func() []byte { return append(appendNames([]byte(`{"topics":`), v.Topics()), '}') })
}

// NodeTopics is a producer that is up, with its topics.
type NodeTopics struct {
	Producer
	Draining bool
	Topics   []string

	// Tombstones says, for each of Topics, whether the producer is hidden from its lookups.
	Tombstones []bool

	// json is the encoded Producer.
	json []byte
}

// Nodes returns all producers that are up.
func (v *View) Nodes() []NodeTopics {
	list := make([]NodeTopics, len(v.producers.all()))
	byProducer := make(map[*producer]*NodeTopics, len(list))
	byAddress := make(map[address]*NodeTopics, len(list)) // for a topic that an nsqd has registered only with another node so far
	for i, p := range v.producers.all() {
		list[i] = NodeTopics{Producer: p.Producer, Draining: p.draining, json: p.json}
		byProducer[p], byAddress[p.address()] = &list[i], &list[i]
	}
	for name, t := range v.topics.all() {
		for _, p := range t.sorted() {
			n := cmp.Or(byProducer[p], byAddress[p.address()])
			if len(n.Topics) == 0 || n.Topics[len(n.Topics)-1] != name {
				n.Topics, n.Tombstones = append(n.Topics, name), append(n.Tombstones, t.tombstoned[p])
			}
		}
	}
	return list
}

// NodesJSON returns the answer to /nodes.
func (v *View) NodesJSON() []byte {
	return v.nodes.get(func() []byte {
		return append(appendList([]byte(`{"producers":`), v.Nodes(), func(b []byte, n NodeTopics) []byte {
			unclosed := n.json[:len(n.json)-len("}")]
			b = append(append(b, unclosed...), `,"tombstones":`...)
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
	return t.answerWith(v.publishersOf(t))
}

// publishersOf returns the producers that take messages for a topic. The caller must not change the list.
func (v *View) publishersOf(t *TopicView) []*producer {
	if len(t.tombstoned) == 0 {
		return v.producers.publishers()
	}
	hidden := map[address]bool{} // by address: an nsqd has a *producer for each node that it has registered with
	for _, p := range t.sorted() {
		hidden[p.address()] = t.tombstoned[p]
	}
	return slices.DeleteFunc(slices.Clone(v.producers.publishers()), func(p *producer) bool { return hidden[p.address()] })
}

// TopicView is a topic as lookups see it. It never changes.
type TopicView struct {
	channels []string

	// holders lists the producers that have the topic and are up, tombstoned or not. An nsqd that
	// has registered with several nodes occurs several times.
	holders []*producer

	// tombstoned holds those of the holders that a tombstone hides.
	tombstoned map[*producer]bool

	// byAddress, lookup and list cache the results of sorted, LookupJSON and ChannelsJSON.
	byAddress cached[*producer]
	lookup    cached[byte]
	list      cached[byte]

	// tombstonedNodes lists the sorted ids of the nodes that a tombstone names, whether or not they
	// have the topic.
	tombstonedNodes []string
}

// sorted returns the live producers of the topic, tombstoned or not, sorted by address. An nsqd that
// has registered with several nodes occurs once. The caller must not change the list.
func (t *TopicView) sorted() []*producer {
	return t.byAddress.get(func() []*producer { return sortAndDedupe(slices.Clone(t.holders)) })
}

// listed returns the producers that lookups show, by address: those that are not tombstoned.
func (t *TopicView) listed() []*producer {
	if len(t.tombstoned) == 0 {
		return t.sorted()
	}
	return slices.DeleteFunc(slices.Clone(t.sorted()), func(p *producer) bool { return t.tombstoned[p] })
}

// Channels returns the names of all channels, sorted. The caller must not change it.
func (t *TopicView) Channels() []string { return t.channels }

// Producers returns the producers of the topic that are up and not tombstoned.
func (t *TopicView) Producers() []Producer {
	listed := t.listed()
	list := make([]Producer, len(listed))
	for i, p := range listed {
		list[i] = p.Producer
	}
	return list
}

// Nodes returns the ids of the nodes that have the topic, are up and are not tombstoned, without stock nsqds, in any order.
func (t *TopicView) Nodes() []string {
	ids := make([]string, 0, len(t.holders))
	for _, p := range t.holders {
		if p.isNode() && !t.tombstoned[p] {
			ids = append(ids, p.owner)
		}
	}
	return ids
}

// Deliverers returns the ids of the live nodes with the topic, including tombstoned ones, which still deliver.
func (t *TopicView) Deliverers() (ids []string) {
	for _, p := range t.sorted() {
		if p.isNode() {
			ids = append(ids, p.owner)
		}
	}
	return ids
}

// HasRegisteredNsqd reports whether a stock nsqd that is up has the topic.
func (t *TopicView) HasRegisteredNsqd() bool {
	return slices.ContainsFunc(t.sorted(), func(p *producer) bool { return !p.isNode() })
}

// LookupJSON returns the answer to /lookup that lists the producers with the topic.
func (t *TopicView) LookupJSON() []byte {
	return t.lookup.get(func() []byte { return t.answerWith(t.listed()) })
}

// answerWith encodes an answer to /lookup that has the topic's channels and the given producers.
func (t *TopicView) answerWith(producers []*producer) []byte {
	b := appendNames([]byte(`{"channels":`), t.channels)
	return append(appendProducers(append(b, `,"producers":`...), producers), '}')
}

// ChannelsJSON returns the answer to /channels.
func (t *TopicView) ChannelsJSON() []byte {
	return t.list.get(func() []byte { return append(appendNames([]byte(`{"channels":`), t.channels), '}') })
}

// cached holds a list that is made on first use. It takes less memory than a sync.OnceValue, and each topic has three.
type cached[T any] struct{ made atomic.Pointer[[]T] }

func (c *cached[T]) get(build func() []T) []T {
	if list := c.made.Load(); list != nil {
		return *list
	}
	list := build()
	c.made.Store(&list)
	return list
}

func appendNames(b []byte, names []string) []byte {
	return appendList(b, names, func(b []byte, name string) []byte { return append(append(append(b, '"'), name...), '"') })
}

func appendProducers(b []byte, list []*producer) []byte {
	size := len("[]}")
	for _, p := range list {
		size += len(p.json) + len(",")
	}
	return appendList(slices.Grow(b, size), list, func(b []byte, p *producer) []byte { return append(b, p.json...) })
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
	return slices.Equal(t.channels, o.channels) && slices.Equal(t.holders, o.holders) &&
		maps.Equal(t.tombstoned, o.tombstoned) && slices.Equal(t.tombstonedNodes, o.tombstonedNodes)
}
