package intents

import (
	"errors"
	"slices"

	"github.com/nsqmesh/nsqmesh/node/queue"
)

// A node that starts before the creator of a channel makes that channel from its cache (registry/intents_cache.go). No other
// node learns of such a provisional channel, so this node alone removes it if it turns out to have been deleted.

// UseCached returns the provisional channels that a topic needs beside its first other one.
func (k *ChannelKeeper) UseCached(topic string) []string {
	channels := k.registry.Intents.UseCachedChannels(topic)
	if len(channels) > 0 {
		k.log.Info("adding channels from before the restart, until the nodes that created them are back",
			"topic", topic, "count", len(channels))
	}
	return channels
}

// settleProvisional registers or deletes the provisional channels of a topic whose fate is known by now. If they were
// its only ones, the topic keeps its messages until end is called, so that the caller can add the channels that it lacks.
func (k *ChannelKeeper) settleProvisional(t *queue.Topic) (end func()) {
	if !k.registry.Intents.HasUnconfirmedChannels(t.Name()) {
		return func() {}
	}
	if t.Growing() { // some may not exist yet, and could not be deleted
		k.retryLater(&k.failed, t.Name())
		return func() {}
	}
	end = t.AwaitFirstChannels()
	defer k.beginCopy(t.Name())() // the node that confirms a channel may have missed its delete too
	provisional := slices.DeleteFunc(t.Channels(), isOrdinary)
	k.local.settleProvisional(t)
	for _, c := range provisional {
		if isOrdinary(c) {
			t.NoteOrdinary(c.Name())
		}
	}
	return end
}

func isOrdinary(c *queue.Channel) bool { return !c.IsProvisional() }

// settleProvisional deletes a refuted channel also in the journals that this node has taken over. It was provisional on
// their last leader too, or that node would have confirmed it.
func (a *Applier) settleProvisional(t *queue.Topic) {
	a.Applying.Lock()
	defer a.Applying.Unlock()
	for _, channel := range a.registry.Intents.SettleCachedChannels(t.Name()) {
		t.Waive(channel)
		switch err := t.DeleteChannel(channel); {
		case err == nil:
			a.log.Info("removed a channel that was deleted while this node was down", "topic", t.Name(), "channel", channel)
		case !errors.Is(err, queue.ErrChannelNotFound):
			a.log.Error("failed to remove a deleted channel", "topic", t.Name(), "channel", channel, "err", err)
		}
	}
	a.updateRegistry(t.Name())
}
