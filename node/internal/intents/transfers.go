package intents

import (
	"context"
	"errors"
	"fmt"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
	"github.com/nsqmesh/nsqmesh/internal/seeded"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// Messages travel between nodes on other connections than deletes, so either can overtake the other.
// This file has what the sender and the receiver do about that.

var errDeletePending = errors.New("it has yet to apply a delete")

// MayLackDelete reports whether ShareDeletes has work to do. It does not block.
func (in *Intents) MayLackDelete(node, topic string, channels []string) bool {
	stale, absent := in.registry.Intents.BehindDeletes(node, topic, channels)
	return stale || absent
}

// ShareDeletes returns once another node has applied the deletes of a topic that are known here. Call it
// before sending messages there, which such a delete would otherwise remove. channels are those that
// the node will create for the messages. If it lacks one whose name was deleted before, it also
// learns that the name is in use again, without waiting for gossip.
func (in *Intents) ShareDeletes(ctx context.Context, node, topic string, channels []string) error {
	if node == in.registry.ID() || !in.MayLackDelete(node, topic, channels) {
		return nil
	}
	invariants.Sometimes("a delete is sent ahead of messages")
	isStale := func() bool {
		stale, _ := in.registry.Intents.BehindDeletes(node, topic, channels)
		return stale
	}
	in.Local.Refresh(topic)
	t := notification{digest: string(in.registry.Digest())}
	if isStale() { // only then, because applying deletes needs the catalog's quorum
		t.changedQueue = changedQueue{topic: topic}
	}
	err := in.neighbours.notifyOne(ctx, node, t)
	if err == nil {
		err = in.peers.CatchUp(ctx, node)
	}
	if err == nil && isStale() {
		err = errDeletePending
	}
	if err != nil {
		return fmt.Errorf("pass on the deletes of topic %s: %w", topic, err)
	}
	return nil
}

// OpenForMove returns a topic for messages that move here from another node, and gives it those of their
// channels that are not deleted. New queues keep the stamps of their originals, so that a delete on its
// way removes them too.
func (k *ChannelKeeper) OpenForMove(topic string, channels ...string) (*queue.Topic, error) {
	if seeded.Sometimes(seeded.RestampInMoves, 1) {
		_ = k.broker.Ensure(queue.Names{Topic: topic, Channels: channels})
	}
	if t := k.broker.FindTopic(topic); t != nil && len(channels) > 0 {
		defer t.AwaitFirstChannels()() // or the first would take the topic's own backlog alone
		k.AddFirstChannels(t)
	}
	return k.copyQueues(topic, channels, func(channel string) bool {
		if channel == "" {
			return !k.registry.Intents.StillDeleted(topic)
		}
		return !k.wouldRevive(topic, channel)
	})
}

// AddFirstChannels gives a topic that has messages and no channel all channels of the mesh at once. Call it
// before another node's channels are created one by one, of which the first would take those messages alone.
func (k *ChannelKeeper) AddFirstChannels(t *queue.Topic) {
	if awaitsFirstChannel(t) {
		k.catchUpBeforeFirstChannel(t)
		k.retryLater(&k.createdOffline, t.Name())
		k.match(t.Name())
	}
}
