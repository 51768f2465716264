package intents

import (
	"context"

	"github.com/nsqmesh/nsqmesh/internal/names"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

// EndOldPause ends the pause of an ephemeral channel, or of the topic if channel is empty, unless a live
// node still has that queue. Call it before creating a queue for a client.
//
// An ephemeral queue disappears without a delete, or with its node, so nothing ends its pause then. But
// until the name is used again, that pause has no effect.
func (in *Intents) EndOldPause(topic, channel string) {
	isEphemeral := names.Ephemeral(topic) || names.Ephemeral(channel)
	if !isEphemeral || !in.registry.Intents.Paused(topic, channel) || in.Local.has(topic, channel) {
		return
	}
	ctx, resume := context.Background(), registry.Intent{Kind: registry.Pause, Topic: topic, Channel: channel}
	_ = in.catchUp(ctx, resume) // for a silent node, its last registrations count
	if in.registry.OnOtherLiveNode(topic, channel) || in.Local.has(topic, channel) {
		return
	}
	in.registry.Intents.Intend(resume)
	in.neighbours.notify(in.peers.Others(), changedQueue{topic: topic})
}
