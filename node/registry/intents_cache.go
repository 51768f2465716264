package registry

import (
	"slices"
	"sync/atomic"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

// After a stop of all nodes, the first ones to return do not know the creates of the others. If such a node lacks a
// topic, it would begin it with the channel of the first consumer, and the other channels would miss those messages. So
// each node caches on its disk the creates of the channels that it lacks.
//
// A cached create may have been deleted while the node was down. So unlike a kept one (intents_kept.go) it is never published,
// and neither is a channel that the node has made for it. Such a channel is provisional: it collects messages until a
// client asks for it, or the mesh confirms or refutes it.

// kindCached begins the key of a cached create, "M/topic/channel". It occurs only on disk.
const kindCached = 'M'

// createCache holds the cached creates of channels.
type createCache struct {
	byKey map[string]cachedCreate

	// unconfirmed holds, by topic, the channels of the entries from an earlier run whose fate is unknown.
	// hasUnconfirmed is set while there are any, and can be read without a lock.
	unconfirmed    map[string]map[string]bool
	hasUnconfirmed atomic.Bool

	// mustCheckAll makes Grown return all topics of unconfirmed.
	mustCheckAll bool

	// isOfOtherMesh is set once the node has joined a mesh, in which the unconfirmed entries mean nothing.
	isOfOtherMesh bool
}

type cachedCreate struct {
	stamp Stamp

	// isUsed is set in an unconfirmed entry for which the node has made a provisional channel.
	isUsed bool
}

func (c cachedCreate) toSave(k string) savedEntry {
	return savedEntry{Key: k, Stamp: c.stamp, Paused: c.isUsed}
}

// restore takes a cached create from the disk.
func (c *createCache) restore(e savedEntry) {
	name, valid := parseKey(string(kindCreate) + e.Key[1:])
	if !valid || name.channel == "" {
		return
	}
	if c.unconfirmed[name.topic] == nil {
		c.unconfirmed[name.topic] = map[string]bool{}
	}
	c.byKey[e.Key] = cachedCreate{stamp: e.Stamp, isUsed: e.Paused}
	c.unconfirmed[name.topic][name.channel] = true
	c.hasUnconfirmed.Store(true)
}

// fate says what has become of a cached create.
type fate int

const (
	unknown fate = iota

	// confirmed means that the mesh has the channel.
	confirmed

	// refuted means that it was deleted, also if that delete has expired.
	refuted

	// abandoned means that nobody can tell any more, because the author is no member.
	abandoned
)

// fateOf returns what has become of an unconfirmed entry. r.mu is held.
func (in *Intents) fateOf(s topicState, channel string) fate {
	c := in.cache.byKey[key(kindCached, s.topic, channel)]
	author := in.r.docs.all[c.stamp.Node]
	isAuthorBack := author != nil && author.version > 0 // a snapshot arrives in parts
	switch {
	case s.exists(channel):
		return confirmed
	case in.cache.isOfOtherMesh:
		return abandoned
	case c.stamp.Less(s.deletes.latest(channel)), isAuthorBack && !c.isUsed:
		return refuted
	case in.r.members == nil || in.r.lacksDocuments(): // another member may have the channel, if the author has lost its create
		return unknown
	case isAuthorBack:
		return refuted
	case author == nil:
		return abandoned
	}
	return unknown
}

// UseCachedChannels returns the channels that a topic had before this node's restart, as far as their fate is unknown.
// The caller creates them, and they are provisional.
func (in *Intents) UseCachedChannels(topic string) (channels []string) {
	if !in.cache.hasUnconfirmed.Load() {
		return nil
	}
	in.r.mu.Lock()
	defer in.r.mu.Unlock()
	s := in.r.index.state(topic)
	for channel := range in.cache.unconfirmed[topic] {
		if in.r.members != nil && in.fateOf(s, channel) == unknown && !in.r.own.has(key(kindDeclined, topic, channel)) {
			k := key(kindCached, topic, channel)
			in.setCached(k, cachedCreate{stamp: in.cache.byKey[k].stamp, isUsed: true})
			channels = append(channels, channel)
		}
	}
	slices.Sort(channels)
	return channels
}

// IsProvisional reports whether this node has a channel only because of its cache. Such a channel is not registered.
func (in *Intents) IsProvisional(topic, channel string) bool {
	if !in.cache.hasUnconfirmed.Load() {
		return false
	}
	in.r.mu.Lock()
	defer in.r.mu.Unlock()
	return in.isProvisional(topic, channel)
}

func (in *Intents) isProvisional(topic, channel string) bool {
	return in.cache.unconfirmed[topic][channel] && in.cache.byKey[key(kindCached, topic, channel)].isUsed
}

// AdoptChannel makes a channel an ordinary one, because a client has asked for it. It reports whether the channel was
// in the cache. The caller then registers it.
func (in *Intents) AdoptChannel(topic, channel string) (wasCached bool) {
	if !in.cache.hasUnconfirmed.Load() {
		return false
	}
	in.r.mu.Lock()
	defer in.r.mu.Unlock()
	if wasCached = in.cache.unconfirmed[topic][channel]; wasCached {
		in.settle(topic, channel)
	}
	return wasCached
}

// HasUnconfirmedChannels reports whether the cache has channels of a topic that SettleCachedChannels has yet to settle.
func (in *Intents) HasUnconfirmedChannels(topic string) bool {
	if !in.cache.hasUnconfirmed.Load() {
		return false
	}
	in.r.mu.Lock()
	defer in.r.mu.Unlock()
	return len(in.cache.unconfirmed[topic]) > 0
}

// SettleCachedChannels ends the doubt about the cached channels of a topic whose fate is known by now. It returns the
// provisional ones that the caller must delete before it registers the topic. Grown says when to call it.
func (in *Intents) SettleCachedChannels(topic string) (toDelete []string) {
	in.r.mu.Lock()
	defer in.r.mu.Unlock()
	s := in.r.index.state(topic)
	for channel := range in.cache.unconfirmed[topic] {
		f := in.fateOf(s, channel)
		if f == refuted && in.isProvisional(topic, channel) {
			toDelete = append(toDelete, channel)
		}
		if f != unknown {
			in.settle(topic, channel)
		}
	}
	slices.Sort(toDelete)
	return toDelete
}

// settle lets the registry's present state replace an unconfirmed entry. r.mu is held.
func (in *Intents) settle(topic, channel string) {
	if delete(in.cache.unconfirmed[topic], channel); len(in.cache.unconfirmed[topic]) == 0 {
		delete(in.cache.unconfirmed, topic)
	}
	in.cache.hasUnconfirmed.Store(len(in.cache.unconfirmed) > 0)
	in.checkCachedCreate(subject{kind: kindCreate, topic: topic, channel: channel})
}

// recheckUnconfirmed signals Growth for all unconfirmed entries, after the members or their documents have changed.
// r.mu is held.
func (in *Intents) recheckUnconfirmed() {
	if len(in.cache.unconfirmed) > 0 {
		in.cache.mustCheckAll = true
		sleep.Signal(in.growth)
	}
}

// checkCachedCreate caches the create of a channel if it is in force, and this node has neither the channel nor a copy
// of that create. Otherwise it removes the entry, unless that is unconfirmed. r.mu is held.
func (in *Intents) checkCachedCreate(create subject) {
	if in.cache.unconfirmed[create.topic][create.channel] {
		return
	}
	var c cachedCreate
	if _, hasChannel := in.r.registered(registrationKey(create.topic, create.channel)); !hasChannel {
		i, _ := in.foreignIntent(create, key(kindCreate, create.topic, create.channel))
		c.stamp = i.stamp
	}
	in.setCached(key(kindCached, create.topic, create.channel), c)
}

// setCached changes an entry, or removes it if c is zero. r.mu is held.
func (in *Intents) setCached(k string, c cachedCreate) {
	if in.cache.byKey[k] == c {
		return
	}
	if in.cache.byKey[k] = c; c.stamp.IsZero() {
		delete(in.cache.byKey, k)
	}
	in.r.saveKey(k, false) // the end of an entry is no delete that new queues must wait for
}
