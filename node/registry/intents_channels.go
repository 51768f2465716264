package registry

import (
	"maps"
	"slices"

	"github.com/nsqmesh/nsqmesh/internal/names"
)

// MeshChannel is a non-ephemeral channel that the mesh knows, with the facts that decide whether this node needs it.
type MeshChannel struct {
	Name string

	// Created is set if the channel was created for the whole mesh, on a lookup port.
	Created bool

	// Shared is set if this node relays, and the channel has had a consumer on some node that takes
	// the messages of all nodes.
	Shared bool

	// Declined is set if the channel was deleted on this node alone. See SetDeclined.
	Declined bool

	// LivesOn is set if the channel was deleted on this node alone, another node still has it, and
	// this node relays.
	LivesOn bool
}

// ChannelsBeyond returns a topic's non-ephemeral channels in the mesh that are not in the sorted list have, each with
// the facts that decide whether this node should create it too.
func (in *Intents) ChannelsBeyond(topic string, have []string) (list []MeshChannel) {
	in.r.mu.Lock()
	defer in.r.mu.Unlock()
	s := in.r.index.state(topic)
	isLacking := func(name string) bool {
		if names.Ephemeral(name) {
			return false
		}
		_, has := slices.BinarySearch(have, name)
		return !has && s.hasChannel(name)
	}
	for _, name := range s.where(isLacking) {
		create, created := s.intent(Create, name)
		decline, declined := in.r.ownValue(key(kindDeclined, topic, name))
		declined = declined && !decline.stamp.Less(create.Stamp) // a later create for the mesh overrules it
		list = append(list, MeshChannel{
			Name: name, Created: created, Shared: in.r.own.node.Relays && s.shared(name) && !s.isLeftOver(name),
			Declined: declined, LivesOn: declined && in.r.own.node.Relays && s.isOnOtherNode(name, in.r.own),
		})
	}
	return list
}

// isOnOtherNode reports whether a node other than the owner of own has a channel, even one that is down.
func (s topicState) isOnOtherNode(channel string, own *document) bool {
	for stmt := range s.holders(channel) {
		if d := stmt.from.doc; stmt.from.nsqd == nodeItself && d != own && !d.status().GoneForGood() {
			return true
		}
	}
	return false
}

// isLeftOver reports whether a channel was deleted node by node, and is listed only because departed
// nodes had it. The next node that gets the topic must not create it, or it would spread again.
func (s topicState) isLeftOver(channel string) bool {
	if _, created := s.intent(Create, channel); created || len(s.name(channel).of(kindDeclined)) == 0 {
		return false
	}
	for stmt := range s.listing(s.name(channel)) {
		if !stmt.inherited() && !stmt.from.doc.status().GoneForGood() {
			return false
		}
	}
	return true
}

// IsSharedElsewhere reports whether a channel has had a consumer on another node that takes the messages of all nodes.
func (in *Intents) IsSharedElsewhere(topic, channel string) bool {
	in.r.mu.Lock()
	defer in.r.mu.Unlock()
	s := in.r.index.state(topic)
	for stmt := range s.listing(s.name(channel)) {
		if stmt.shared && stmt.from.doc != in.r.own {
			return true
		}
	}
	return false
}

// WouldCopy reports whether a node lacks a channel, and has not deleted it for itself. One that has done so gets it back
// with its next message.
func (in *Intents) WouldCopy(owner, topic, channel string) bool {
	in.r.mu.Lock()
	defer in.r.mu.Unlock()
	d := in.r.docs.all[owner]
	return d == nil || (in.r.index.state(topic).lacks(d, channel) && !d.has(key(kindDeclined, topic, channel)))
}

// shared reports whether a channel has had a consumer, on any node, that takes the messages of all nodes.
func (s topicState) shared(channel string) bool {
	for stmt := range s.listing(s.name(channel)) {
		if stmt.shared {
			return true
		}
	}
	return false
}

// SetDeclined records whether a channel was deleted on this node alone, and so must not be created again at once just
// because others have it. The mark also ends when the node registers the channel or loses the topic, and with a later create or
// delete for the mesh.
func (in *Intents) SetDeclined(topic, channel string, declined bool) {
	in.r.mu.Lock()
	defer in.r.commitAndUnlock()
	if k := key(kindDeclined, topic, channel); declined {
		// The stamp is no newer than it must be, so that the next create wins even on a node that has not seen this entry.
		s := in.r.index.state(topic)
		create, _ := s.intent(Create, channel)
		oldestValid := Stamp{Node: in.r.own.owner}
		stamp := later(later(create.Stamp, s.deletes.latest(channel)), oldestValid)
		in.r.putStamped(k, stamped{stamp: stamp}, noExpiry)
	} else {
		in.r.remove(k)
		in.r.index.nameAppeared(topic, channel) // this node may have to create the channel now
	}
}

// MayBeDeclined reports whether some node has deleted a channel for itself alone (see SetDeclined). It is also true if
// that cannot be known: a node with the topic is down, or a member's document has not arrived.
func (in *Intents) MayBeDeclined(topic, channel string) bool {
	in.r.mu.Lock()
	defer in.r.mu.Unlock()
	s := in.r.index.state(topic)
	create, _ := s.intent(Create, channel)
	inForce := func(stmt statement) bool { return !stmt.stamp.Less(create.Stamp) }
	away := func(stmt statement) bool { return !stmt.from.doc.alive && !stmt.from.doc.leftEmpty() }
	if slices.ContainsFunc(s.name(channel).of(kindDeclined), inForce) || slices.ContainsFunc(s.name("").of(kindTopic), away) {
		return true
	}
	return in.r.lacksDocuments()
}

// RenewCreate gives a channel's create a newer timestamp, which repeating the create does not, so that nodes that
// deleted the channel locally create it again. It is barely newer, so as not to override a concurrent delete.
func (in *Intents) RenewCreate(topic, channel string) {
	in.r.mu.Lock()
	defer in.r.commitAndUnlock()
	s := in.r.index.state(topic)
	create, found := s.intent(Create, channel)
	if !found {
		return
	}
	for _, stmt := range s.name(channel).of(kindDeclined) {
		create.Stamp = later(create.Stamp, stmt.stamp)
	}
	create.Stamp = Stamp{create.Stamp.Counter + 1, in.r.own.owner}
	create.At = in.dateChannel(topic, channel)
	in.r.observeStamp(create.Stamp)
	in.r.putStamped(create.key(), create.value(), noExpiry)
}

// Growth signals that topics may have gained channels, and Grown says which. Signals may coalesce.
func (in *Intents) Growth() <-chan struct{} { return in.growth }

// Grown returns the topics that may have gained channels in the mesh since the last call, or whose cached
// channels can be settled.
func (in *Intents) Grown() []string {
	in.r.mu.Lock()
	defer in.r.mu.Unlock()
	if in.cache.mustCheckAll {
		for topic := range in.cache.unconfirmed {
			in.r.index.grown.Add(topic, "")
		}
		in.cache.mustCheckAll = false
	}
	return slices.Collect(maps.Keys(in.r.index.grown.Take()))
}
