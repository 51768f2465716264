package registry

import (
	"cmp"
	"iter"
	"slices"
)

// topicState judges the statements about a topic by its intents. It is valid until the index changes. Making one visits the topic's
// channels and intents, but not its registrations.
type topicState struct {
	*topicIndex
	intents intentList
}

// intentList holds the intents in force for a topic, sorted: of each kind and name the latest, unless a delete covers it.
type intentList []Intent

// state returns what all documents and the catalog say about a topic now.
func (x *index) state(topic string) topicState {
	t := x.topics[topic]
	if t == nil {
		t = &topicIndex{topic: topic}
	}
	all := slices.Clone(x.catalog.intentsOf(topic))
	for _, n := range t.names {
		for _, kind := range []byte{kindCreate, kindDelete, kindPause} {
			for _, f := range n.of(kind) {
				all = append(all, intentOf(subject{kind: kind, topic: topic, channel: n.channel}, stamped{flag: f.flag, stamp: f.stamp}))
			}
		}
	}
	return topicState{t, inForce(all)}
}

// inForce returns those of a topic's intents that count. It changes all.
func inForce(all intentList) intentList {
	slices.SortFunc(all, func(a, b Intent) int { return cmp.Or(compareIntents(a, b), b.Stamp.compare(a.Stamp)) })
	latest := slices.CompactFunc(all, func(a, b Intent) bool { return compareIntents(a, b) == 0 })
	covered := func(i Intent) bool { return i.Stamp.Less(latest.deleted(i.Channel)) }
	if !slices.ContainsFunc(latest, covered) {
		return latest
	}
	return slices.DeleteFunc(slices.Clone(latest), covered)
}

func (l intentList) find(kind IntentKind, channel string) (Intent, bool) {
	at, found := slices.BinarySearchFunc(l, Intent{Kind: kind, Channel: channel}, compareIntents)
	if !found {
		return Intent{}, false
	}
	return l[at], true
}

// deleted returns the stamp of the latest delete of a channel or its topic. It covers all statements with older stamps.
func (l intentList) deleted(channel string) Stamp {
	ofTopic, _ := l.find(Delete, "")
	ofChannel, _ := l.find(Delete, channel)
	return later(ofTopic.Stamp, ofChannel.Stamp)
}

// paused returns the paused channels, sorted; "" is the topic.
func (s topicState) paused() (channels []string) {
	for _, i := range s.intents {
		if i.Paused {
			channels = append(channels, i.Channel)
		}
	}
	return channels
}

// listing returns the statements for which lookups list a name.
func (s topicState) listing(n nameIndex) iter.Seq[statement] {
	return func(yield func(statement) bool) {
		deleted := s.intents.deleted(n.channel)
		lasts := lasting(s.topic, n.channel) // ephemeral names end with their node
		for _, f := range n.statements {
			if listsName(f.kind) && !f.stamp.Less(deleted) && (lasts || f.from.doc.alive) && !yield(f) {
				return
			}
		}
	}
}

// registered reports whether any document lists a name. The first statement usually decides.
func (s topicState) registered(n nameIndex) bool {
	for range s.listing(n) {
		return true
	}
	return false
}

// knows reports whether lookups list a channel, or the topic for "".
func (s topicState) knows(channel string) bool {
	if channel == "" {
		return slices.ContainsFunc(s.names, s.registered) || slices.ContainsFunc(s.intents, func(i Intent) bool { return i.Kind == Create })
	}
	_, created := s.intents.find(Create, channel)
	return created || s.registered(s.name(channel))
}

// channels returns the channels that lookups list, sorted.
func (s topicState) channels() (list []string) {
	for _, n := range s.names {
		if n.channel != "" && s.registered(n) {
			list = append(list, n.channel)
		}
	}
	for _, i := range s.intents {
		if i.Kind == Create && i.Channel != "" {
			list = append(list, i.Channel)
		}
	}
	slices.Sort(list)
	return slices.Compact(list)
}

// holders returns the registrations of a channel, or of the topic for "", that no delete covers. Their producers may be down.
func (s topicState) holders(channel string) iter.Seq[statement] {
	return func(yield func(statement) bool) {
		deleted := s.intents.deleted(channel)
		for _, f := range s.name(channel).statements {
			if isRegistration(f.kind) && f.from.producer != nil && !f.stamp.Less(deleted) && !yield(f) {
				return
			}
		}
	}
}

// obsolete returns the keys of a document's entries that a delete covers. It leaves out the node's own registrations, which end with
// their queues, and deletes, which end with time.
func (s topicState) obsolete(d *document) (keys []string) {
	for _, n := range s.names {
		deleted := s.intents.deleted(n.channel)
		if deleted.IsZero() {
			continue
		}
		for _, f := range n.statements {
			if f.from.doc == d && f.stamp.Less(deleted) && f.kind != kindTopic && f.kind != kindChannel && f.kind != kindDelete {
				keys = append(keys, key(f.kind, f.from.nsqd, s.topic, n.channel))
			}
		}
	}
	return keys
}

// covers reports whether anything that a delete of the own document hides still exists.
func (x *index) covers(k string, e entry) bool {
	s, _ := parseKey(k)
	deleted := decodeStamped(e.value, x.own.owner).stamp
	hidden := func(kind byte, channel string, stamp Stamp) bool {
		return kind != kindDelete && (s.channel == "" || channel == s.channel) && stamp.Less(deleted)
	}
	for _, n := range x.topics[s.topic].names {
		if slices.ContainsFunc(n.statements, func(f statement) bool { return hidden(f.kind, n.channel, f.stamp) }) {
			return true
		}
	}
	return slices.ContainsFunc(x.catalog.intentsOf(s.topic), func(i Intent) bool { return hidden(byte(i.Kind), i.Channel, i.Stamp) })
}
