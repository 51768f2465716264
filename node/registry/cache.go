package registry

import (
	"slices"
	"sync/atomic"

	"github.com/nsqmesh/nsqmesh/node/sleep"
)

// After a stop of all nodes, the first ones to return do not know the creates of the others. If such a node lacks a
// topic, it would begin it with the channel of the first consumer, and the other channels would miss those messages. So
// each node caches on its disk the creates of the channels that it lacks.
//
// A cached create may have been deleted while the node was down. So unlike a kept one (kept.go) it is never published,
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
func (r *Registry) fateOf(s topicState, channel string) fate {
	c := r.cache.byKey[key(kindCached, s.topic, channel)]
	author := r.docs.all[c.stamp.Node]
	isAuthorBack := author != nil && author.version > 0 // a snapshot arrives in parts
	switch {
	case s.exists(channel):
		return confirmed
	case r.cache.isOfOtherMesh:
		return abandoned
	case c.stamp.Less(s.deletes.latest(channel)), isAuthorBack && !c.isUsed:
		return refuted
	case r.members == nil || r.lacksDocuments(): // another member may have the channel, if the author has lost its create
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
func (r *Registry) UseCachedChannels(topic string) (channels []string) {
	if !r.cache.hasUnconfirmed.Load() {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	s := r.index.state(topic)
	for channel := range r.cache.unconfirmed[topic] {
		if r.members != nil && r.fateOf(s, channel) == unknown && !r.own.has(key(kindDeclined, topic, channel)) {
			k := key(kindCached, topic, channel)
			r.setCached(k, cachedCreate{stamp: r.cache.byKey[k].stamp, isUsed: true})
			channels = append(channels, channel)
		}
	}
	slices.Sort(channels)
	return channels
}

// IsProvisional reports whether this node has a channel only because of its cache. Such a channel is not registered.
func (r *Registry) IsProvisional(topic, channel string) bool {
	if !r.cache.hasUnconfirmed.Load() {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.isProvisional(topic, channel)
}

func (r *Registry) isProvisional(topic, channel string) bool {
	return r.cache.unconfirmed[topic][channel] && r.cache.byKey[key(kindCached, topic, channel)].isUsed
}

// AdoptChannel makes a channel an ordinary one, because a client has asked for it. It reports whether the channel was
// in the cache. The caller then registers it.
func (r *Registry) AdoptChannel(topic, channel string) (wasCached bool) {
	if !r.cache.hasUnconfirmed.Load() {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if wasCached = r.cache.unconfirmed[topic][channel]; wasCached {
		r.settle(topic, channel)
	}
	return wasCached
}

// HasUnconfirmedChannels reports whether the cache has channels of a topic that SettleCachedChannels has yet to settle.
func (r *Registry) HasUnconfirmedChannels(topic string) bool {
	if !r.cache.hasUnconfirmed.Load() {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.cache.unconfirmed[topic]) > 0
}

// SettleCachedChannels ends the doubt about the cached channels of a topic whose fate is known by now. It returns the
// provisional ones that the caller must delete before it registers the topic. Grown says when to call it.
func (r *Registry) SettleCachedChannels(topic string) (toDelete []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := r.index.state(topic)
	for channel := range r.cache.unconfirmed[topic] {
		f := r.fateOf(s, channel)
		if f == refuted && r.isProvisional(topic, channel) {
			toDelete = append(toDelete, channel)
		}
		if f != unknown {
			r.settle(topic, channel)
		}
	}
	slices.Sort(toDelete)
	return toDelete
}

// settle lets the registry's present state replace an unconfirmed entry. r.mu is held.
func (r *Registry) settle(topic, channel string) {
	if delete(r.cache.unconfirmed[topic], channel); len(r.cache.unconfirmed[topic]) == 0 {
		delete(r.cache.unconfirmed, topic)
	}
	r.cache.hasUnconfirmed.Store(len(r.cache.unconfirmed) > 0)
	r.checkCachedCreate(subject{kind: kindCreate, topic: topic, channel: channel})
}

// recheckUnconfirmed signals Growth for all unconfirmed entries, after the members or their documents have changed.
// r.mu is held.
func (r *Registry) recheckUnconfirmed() {
	if len(r.cache.unconfirmed) > 0 {
		r.cache.mustCheckAll = true
		sleep.Signal(r.growth)
	}
}

// checkCachedCreate caches the create of a channel if it is in force, and this node has neither the channel nor a copy
// of that create. Otherwise it removes the entry, unless that is unconfirmed. r.mu is held.
func (r *Registry) checkCachedCreate(create subject) {
	if r.cache.unconfirmed[create.topic][create.channel] {
		return
	}
	var c cachedCreate
	if _, hasChannel := r.registered(registrationKey(create.topic, create.channel)); !hasChannel {
		i, _ := r.foreignIntent(create, key(kindCreate, create.topic, create.channel))
		c.stamp = i.stamp
	}
	r.setCached(key(kindCached, create.topic, create.channel), c)
}

// setCached changes an entry, or removes it if c is zero. r.mu is held.
func (r *Registry) setCached(k string, c cachedCreate) {
	if r.cache.byKey[k] == c {
		return
	}
	if r.cache.byKey[k] = c; c.stamp.IsZero() {
		delete(r.cache.byKey, k)
	}
	r.saveKey(k, false) // the end of an entry is no delete that new queues must wait for
}
