package intents

import (
	"time"

	"github.com/nsqmesh/nsqmesh/internal/names"
	"github.com/nsqmesh/nsqmesh/internal/seeded"
	"github.com/nsqmesh/nsqmesh/node/internal/dirty"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
)

// gossipTime is the age from which all live nodes are taken to know of a channel.
const gossipTime = time.Minute

// Share returns when the other nodes have a channel whose new consumer takes their messages, or when the time for a
// change is up. So the consumer gets all that is published after its subscription was answered.
//
// A new channel costs the mesh one call to each node, because any of them may get the topic next. Only the first
// subscription makes those; isFirst says that it is the first on this node. All others call only the nodes that have the
// topic without the channel.
func (in *Intents) Share(topic, channel string, isFirst bool) {
	if names.Ephemeral(topic) || names.Ephemeral(channel) || in.policies.For(topic).NoRelay {
		return
	}
	if seeded.Sometimes(seeded.GuessOldStamp, 1) { // the calls would bring the stamp, so that no node has to guess it
		return
	}
	var audience peers.Members
	if isFirst && !in.registry.Intents.IsSharedElsewhere(topic, channel) && in.registry.Intents.IsYoungerThan(topic, channel, gossipTime) {
		audience = in.peers.Others()
	} else {
		audience = in.peers.Holders(topic)
	}
	audience = audience.Where(func(m peers.Member) bool {
		return m.Alive && !m.Self && m.Relays && in.registry.Intents.WouldCopy(m.ID, topic, channel)
	})
	if len(audience) > 0 {
		in.Local.RegisterChanged(topic, dirty.Channels{channel: {}})
		in.neighbours.notify(audience, changedQueue{topic, channel})
	}
}
