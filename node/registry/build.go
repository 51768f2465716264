package registry

import (
	"cmp"
	"maps"
	"slices"
)

// statement is one entry about a topic, decoded, or an intent of the catalog.
type statement struct {
	doc *document
	key string
	subject
	stamped
	value string
}

// summary adds up all statements about a topic.
type summary struct {
	statements []statement
	known      bool
	deleted    map[string]Stamp // by channel; "" is the topic
	channels   map[string]struct{}
	holders    map[producerKey]registration // producers that have the topic
	intents    []Intent                     // in force: of each kind and name the latest, unless a delete covers it; sorted
	covered    []string                     // keys of the own document that a delete has made obsolete
}

type registration struct {
	stamp      Stamp
	tombstoned bool
}

// summarize returns what all documents and the catalog say about a topic now.
func (x *index) summarize(topic string) *summary {
	s := &summary{
		statements: x.statements(topic), deleted: map[string]Stamp{}, channels: map[string]struct{}{},
		holders: map[producerKey]registration{},
	}
	for i := range s.statements {
		if f := &s.statements[i]; f.kind == kindDelete {
			s.deleted[f.channel] = later(s.deleted[f.channel], f.stamp)
		}
	}
	for i := range s.statements {
		if f := &s.statements[i]; f.kind != kindTombstone {
			s.add(f, f.doc == x.own)
		}
	}
	for i := range s.statements {
		if f := &s.statements[i]; f.kind == kindTombstone {
			x.markTombstoned(s, f)
		}
	}
	slices.SortFunc(s.intents, compareIntents)
	return s
}

// statements returns all statements about a topic.
func (x *index) statements(topic string) (list []statement) {
	for _, i := range x.catalog.intentsOf(topic) {
		list = append(list, statement{doc: x.catalogDoc, subject: i.subject(), stamped: i.value()})
	}
	t := x.topics[topic]
	if t == nil {
		return list
	}
	now := x.clock.now()
	for _, e := range t.entries {
		if e.expired(now) {
			continue
		}
		f := statement{doc: e.doc, key: e.key, value: e.value}
		f.subject, _ = parseKey(e.key)
		if f.kind != kindTombstone {
			f.stamped = decodeStamped(e.value, e.doc.owner)
		}
		list = append(list, f)
	}
	return list
}

// add counts a statement unless a delete covers it.
func (s *summary) add(f *statement, own bool) {
	if f.stamp.Less(s.deleted[""]) || f.stamp.Less(s.deleted[f.channel]) {
		if own && f.kind != kindTopic && f.kind != kindChannel && f.kind != kindDelete {
			s.covered = append(s.covered, f.key)
		}
		return
	}
	if f.isIntent() {
		s.addIntent(intentOf(f.subject, f.stamped))
	}
	ephemeralGone := !f.doc.alive && f.kind != kindCreate && f.ephemeral() // ephemeral names end with their node
	if f.kind == kindDelete || f.kind == kindPause || ephemeralGone {
		return
	}
	s.known = true
	switch {
	case f.channel != "":
		s.channels[f.channel] = struct{}{}
	case f.kind == kindTopic || f.kind == kindNsqdTopic:
		s.holders[producerKey{f.doc.owner, f.nsqd}] = registration{stamp: f.stamp}
	}
}

func (s *summary) addIntent(i Intent) {
	at := slices.IndexFunc(s.intents, func(old Intent) bool { return compareIntents(old, i) == 0 })
	switch {
	case at < 0:
		s.intents = append(s.intents, i)
	case s.intents[at].Stamp.Less(i.Stamp):
		s.intents[at] = i
	}
}

// markTombstoned marks the registration that a tombstone is for, if it is still the same one.
func (x *index) markTombstoned(s *summary, f *statement) {
	k, t := producerKey{f.owner, f.nsqd}, decodeTombstone(f.value, f.doc.owner)
	p := x.producers[k]
	if reg, ok := s.holders[k]; ok && p != nil && reg.stamp == t.stamp && p.doc.generation == t.generation {
		reg.tombstoned = true
		s.holders[k] = reg
	}
}

// build returns the topic as lookups see it now, nil if it is unknown. It removes own entries that a delete covers.
func (x *index) build(name string) *TopicView {
	s := x.summarize(name)
	for _, k := range s.covered {
		x.removeOwn(k)
	}
	if len(s.statements) == 0 {
		delete(x.topics, name)
	}
	x.setPaused(name, s.intents)
	if !s.known {
		return nil
	}
	t := &TopicView{channels: slices.Sorted(maps.Keys(s.channels))}
	for k, reg := range s.holders {
		switch p := x.producers[k]; {
		case p == nil || !p.up():
		case reg.tombstoned:
			t.tombstoned = append(t.tombstoned, p)
		default:
			t.producers = append(t.producers, p)
		}
	}
	slices.SortFunc(t.producers, compareProducers)
	slices.SortFunc(t.tombstoned, compareProducers)
	return t
}

// setPaused records the pauses among the sorted intents of a topic.
func (x *index) setPaused(topic string, intents []Intent) {
	var channels []string
	for _, i := range intents {
		if i.Paused {
			channels = append(channels, i.Channel)
		}
	}
	if channels == nil {
		x.paused.Delete(topic)
	} else {
		x.paused.Store(topic, channels)
	}
}

func compareProducers(a, b *producer) int {
	return cmp.Or(cmp.Compare(a.BroadcastAddress, b.BroadcastAddress), cmp.Compare(a.TCPPort, b.TCPPort),
		cmp.Compare(a.RemoteAddress, b.RemoteAddress), cmp.Compare(a.owner, b.owner))
}
