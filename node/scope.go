package node

import (
	"context"
	"errors"
	"slices"

	"github.com/nsqmesh/nsqmesh/node/internal/durable"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/names"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

// A change is for the whole mesh unless its context says otherwise. Only the delete of a topic has a third case: in NSQ, a tombstone
// and a delete take a topic off one node.

type scopeKey struct{}

type scope int

const (
	thisNode scope = iota + 1
	wholeMesh
)

// Alone returns a context for a change on this node only, as on a stock nsqd.
func Alone(ctx context.Context) context.Context { return context.WithValue(ctx, scopeKey{}, thisNode) }

// Everywhere returns a context for a change on all nodes, even if this one is tombstoned.
func Everywhere(ctx context.Context) context.Context {
	return context.WithValue(ctx, scopeKey{}, wholeMesh)
}

func isAlone(ctx context.Context) bool { return ctx.Value(scopeKey{}) == thisNode }

// DeleteTopic deletes a topic on every node, whether or not this one has it. It deletes only this node's own if ctx is Alone, or if ctx
// has no scope and this node is tombstoned for the topic.
func (n *Node) DeleteTopic(ctx context.Context, topic string) error {
	i := registry.Intent{Kind: registry.Delete, Topic: topic, ByNsqd: true}
	silent := n.catchUp(ctx, i) // first, because a tombstone may be on its way
	if isAlone(ctx) || ctx.Value(scopeKey{}) != wholeMesh && n.tombstoned(ctx, topic) {
		return n.takeOff(ctx, topic)
	}
	return n.deleteKnown(ctx, i, silent)
}

func (n *Node) tombstoned(ctx context.Context, topic string) bool {
	return n.registry.Tombstoned(topic) || n.o.Tombstoned != nil && n.o.Tombstoned(ctx, topic)
}

// takeOff deletes a topic on this node alone. Lookups keep its name, as stock's do. After a tombstone the topic is meant to go on
// elsewhere, so they also keep its channels and pauses.
func (n *Node) takeOff(ctx context.Context, topic string) error {
	goesOn := n.registry.Tombstoned(topic)
	n.Register(topic)
	n.registry.KeepNames(topic, goesOn)
	n.missing.takeOff(topic)
	err := n.delete(Alone(ctx), registry.Intent{Topic: topic, ByNsqd: true})
	if errors.Is(err, queue.ErrTopicNotFound) && n.registry.RecentlyDeleted(topic) && n.heldElsewhere(topic) {
		return nil // nsqadmin's delete on a lookup came first, and another node has created the topic again since
	}
	if err == nil && !goesOn {
		n.endPauses(Everywhere(ctx), topic)
	}
	if err == nil { // or a node that creates the topic next could take a deleted channel from this node's old registration
		n.neighbours.tell(n.peers.Near(), news{})
	}
	return err
}

// applyAlone deletes or pauses on this node alone. A delete spares the messages that this node only delivers for another one.
func (n *Node) applyAlone(i registry.Intent) (err error) {
	if t := n.broker.FindTopic(i.Topic); t != nil && i.Kind == registry.Delete {
		n.o.Log.Info("deleting on this node only", "topic", i.Topic, "channel", i.Channel)
		reopen := durable.Of(t).LeaveTakenOver()
		defer func() { err = errors.Join(err, reopen()) }() // without the lock, because a new topic asks other nodes
	}
	n.applying.Lock()
	defer n.applying.Unlock()
	if i.Kind == registry.Delete && i.Channel != "" && !names.Ephemeral(i.Channel) {
		n.registry.SetDeclined(i.Topic, i.Channel, true) // or it would be copied again at once
	}
	return n.apply(i)
}

// endPauses ends the pauses of a topic that no node has any more. An nsqadmin that asks stock nsqlookupds deletes a topic node by node,
// and the next topic of that name must not begin paused.
func (n *Node) endPauses(ctx context.Context, topic string) {
	for _, i := range n.registry.IntentsOf(topic) {
		if !i.Paused {
			continue
		}
		resume := registry.Intent{Kind: registry.Pause, Topic: topic, Channel: i.Channel}
		silent := n.catchUp(ctx, resume)
		if silent != nil || n.heldElsewhere(topic) || n.broker.FindTopic(topic) != nil {
			return
		}
		if err := n.change(ctx, resume); err != nil {
			n.o.Log.Warn("failed to end the pause of a deleted topic", "topic", topic, "channel", i.Channel, "err", err)
			return
		}
	}
}

// heldElsewhere reports whether another node, up or down, may have a topic.
func (n *Node) heldElsewhere(topic string) bool {
	return slices.ContainsFunc(n.peers.Holders(topic), func(m peers.Member) bool { return !m.Self })
}
