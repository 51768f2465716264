package transfer

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/seeded"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// A message that leaves this node must reach every channel that it would have reached here, except
// ephemeral ones. So the nodes that have all those channels are asked first, and any other node gets
// them before the message. It then keeps them, and they collect its own messages too.

// hasFixedRoute reports whether a shipment leaves this node even while all is well: it goes to its
// topic's home, or from a sidecar into a replicated journal.
func (s *Sender) hasFixedRoute(sh *shipment) bool { return !sh.home.IsZero() || s.usesUplink(sh.Batch) }

// neededChannels returns the channels that a batch would reach on this node, without ephemeral ones.
// It also leaves out provisional ones, which must not spread. The other node has a cache of its own.
func (s *Sender) neededChannels(b Batch) []string {
	t := s.o.Broker.FindTopic(b.Topic)
	switch {
	case t == nil || b.History:
		return nil
	case b.Channel != "":
		return []string{b.Channel}
	}
	channels := t.Owed() // a full disk may have kept the topic from creating them
	for _, c := range t.Channels() {
		if !c.Ephemeral() && !c.IsProvisional() {
			channels = append(channels, c.Name())
		}
	}
	return channels
}

// lackedChannels returns the channels of a topic that another node has not registered. It leaves out
// those that this node is about to delete, because the other would refuse to create them.
func (s *Sender) lackedChannels(node, topic string) []string {
	lacked := s.o.Registry.Lacks(node, topic, s.neededChannels(Batch{Topic: topic}))
	return slices.DeleteFunc(lacked, func(channel string) bool {
		created, registered := s.o.Registry.Created(topic, channel)
		del, deleted := s.o.Registry.Intents.Deleted(topic, channel)
		return registered && deleted && del.Covers(created)
	})
}

// withChannelsFirst returns the nodes that have all channels of a batch, and then the others.
func (s *Sender) withChannelsFirst(nodes peers.Members, b Batch) peers.Members {
	needed := s.neededChannels(b)
	var complete, others peers.Members
	for _, m := range nodes {
		if s.o.Registry.Lacks(m.ID, b.Topic, needed) == nil {
			complete = append(complete, m)
		} else {
			others = append(others, m)
		}
	}
	return append(complete, others...)
}

// sendChannels makes another node create the channels that it lacks for a shipment, or returns why
// that node must not get the shipment.
func (s *Sender) sendChannels(ctx context.Context, sh *shipment, to peers.Member) error {
	isForAllChannels := sh.Channel == "" && !sh.History && !seeded.Sometimes(seeded.LeaveChannels, 1)
	if !isForAllChannels && !s.hasFixedRoute(sh) {
		return nil
	}
	lacked := s.lackedChannels(to.ID, sh.Topic)
	if err := s.checkTarget(sh, to, lacked); err != nil {
		return err
	}
	for _, channel := range lacked {
		if err := s.offer(ctx, s.channelShipment(sh, channel), to).Err; err != nil {
			return fmt.Errorf("create channel %s: %w", channel, err)
		}
	}
	return nil
}

// checkTarget returns an error if a node must not get a shipment, for which it lacks some channels.
func (s *Sender) checkTarget(sh *shipment, to peers.Member, lacked []string) error {
	switch {
	case s.hasFixedRoute(sh), sh.kind == Moved: // nobody could send these messages elsewhere
		return nil
	case sh.duringStop:
		return s.checkTargetOfStop(sh.Topic, to, lacked)
	case len(lacked) == 0, sh.Safety.Replicated(): // channels spread with the replicas anyway
		return nil
	case errors.Is(s.o.Broker.Refusal(), queue.ErrDraining) && s.isNewHolder(sh.Topic, to.ID):
		return nil // the backlog goes there too, so consumers have to follow
	}
	for _, channel := range lacked {
		if !to.Relays || !s.takesRelayed(sh.Topic, channel) {
			return fmt.Errorf("it lacks channel %s, which nobody would read there without the relay", channel)
		}
	}
	return nil
}

type topicOnNode struct{ topic, node string }

// newHolderFor is how long a node still counts as new to a topic, which it may register before its channels.
const newHolderFor = time.Minute

// isNewHolder reports whether a node lacks a whole topic, or did a moment ago. Such a node would get all
// channels in any case, as soon as it used the topic.
func (s *Sender) isNewHolder(topic, node string) bool {
	key := topicOnNode{topic, node}
	if _, hasTopic := s.o.Peers.Holders(topic).Find(node); !hasTopic {
		s.lackedAt.Store(key, time.Now())
	}
	at, lacked := s.lackedAt.Load(key)
	return lacked && time.Since(at.(time.Time)) < newHolderFor
}

// takesRelayed reports whether the consumers of a channel on this node get the messages of other nodes.
func (s *Sender) takesRelayed(topic, channel string) bool {
	var c *queue.Channel
	if t := s.o.Broker.FindTopic(topic); t != nil {
		c = t.FindChannel(channel)
	}
	return s.relays(topic) && (c == nil || !c.RefusesRelay())
}

// channelShipment returns the empty shipment that creates a channel ahead of sh.
func (s *Sender) channelShipment(sh *shipment, channel string) *shipment {
	empty := &shipment{Batch: Batch{Topic: sh.Topic, Channel: channel}, kind: Forwarded, timeout: targetTimeout, repeatable: true}
	empty.backlogSince = sh.backlogSince
	if !s.hasFixedRoute(sh) {
		// The other node must create the topic only if it would for the messages, and in the same way.
		empty.kind, empty.timeout, empty.Safety, empty.Diverted = sh.kind, sh.timeout, sh.Safety, sh.Diverted
		empty.Drained = sh.kind == Moved // brings no deleted channel back
	}
	return empty
}
