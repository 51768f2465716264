package registry

import (
	"maps"
	"slices"

	"github.com/nsqmesh/nsqmesh/node/names"
)

// Channels returns the names of all known channels of a topic, without the ephemeral ones.
func (r *Registry) Channels(topic string) []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.DeleteFunc(r.index.state(topic).channels(), names.Ephemeral)
}

// MeshChannel is a lasting channel that the mesh knows, with the facts that decide whether this node needs it.
type MeshChannel struct {
	Name     string
	Created  bool // for the whole mesh, on a lookup port
	Shared   bool // by some node (Channel.Shared), and this node relays
	Declined bool // by this node
}

// ChannelsBeyond returns the lasting channels of a topic that are not in have, which is sorted.
func (r *Registry) ChannelsBeyond(topic string, have []string) (list []MeshChannel) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := r.index.state(topic)
	for _, name := range s.channels() {
		if _, has := slices.BinarySearch(have, name); has || names.Ephemeral(name) {
			continue
		}
		create, created := s.intents.find(Create, name)
		decline, declined := r.ownValue(key(kindDeclined, topic, name))
		list = append(list, MeshChannel{
			Name: name, Created: created, Shared: r.own.node.Relays && s.shared(name),
			Declined: declined && create.Stamp.Less(decline.stamp),
		})
	}
	return list
}

func (s topicState) shared(channel string) bool {
	for f := range s.listing(s.name(channel)) {
		if f.shared {
			return true
		}
	}
	return false
}

// SetDeclined records whether this node takes no copy of a channel. That also ends when the node registers the channel again or loses the
// topic, and with a later create or delete for the mesh.
func (r *Registry) SetDeclined(topic, channel string, declined bool) {
	r.mu.Lock()
	defer r.commit()
	if k := key(kindDeclined, topic, channel); declined {
		r.put(k, stamped{stamp: r.nextStamp()}.encode(r.own.owner), 0)
	} else {
		r.remove(k)
		r.index.namesAppeared(topic)
	}
}

// Growth receives when Grown has topics. Signals may coalesce.
func (r *Registry) Growth() <-chan struct{} { return r.growth }

// Grown returns the topics for which ChannelsBeyond may have news since the last call.
func (r *Registry) Grown() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Collect(maps.Keys(r.index.grown.take()))
}
