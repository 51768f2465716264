package node

import (
	"context"
	"slices"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/internal/intents"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/registry"
	"github.com/nsqmesh/nsqmesh/node/replicas"
)

// This file has the methods by which ports and the server reach the parts that create, delete, pause and empty queues.

// CreateTopic creates a topic on this node. Lookups know it when this returns.
func (n *Node) CreateTopic(_ context.Context, topic string) error {
	if err := n.peers.CheckReserved(topic); err != nil {
		return err
	}
	return n.intents.CreateTopic(topic)
}

// CreateChannel creates a channel of a topic that is on this node. Lookups know it when this returns.
func (n *Node) CreateChannel(_ context.Context, topic, channel string) error {
	if err := n.policies.CheckNewChannel(topic); err != nil {
		return err
	}
	return n.intents.CreateChannel(topic, channel)
}

// DeleteTopic deletes a topic on every node, whether or not this one has it. It deletes only this node's copy if ctx
// comes from Alone, or if this node is tombstoned for the topic and ctx does not come from Everywhere.
func (n *Node) DeleteTopic(ctx context.Context, topic string) error {
	return n.intents.DeleteTopic(ctx, topic)
}

// DeleteChannel deletes a channel on every node, or only on this one if ctx comes from Alone.
func (n *Node) DeleteChannel(ctx context.Context, topic, channel string) error {
	return n.intents.Delete(ctx, registry.Intent{Topic: topic, Channel: channel, ByNsqd: true})
}

// PauseTopic pauses or resumes a topic on every node, including nodes that get the topic later.
func (n *Node) PauseTopic(ctx context.Context, topic string, paused bool) error {
	return n.PauseChannel(ctx, topic, "", paused)
}

// PauseChannel pauses or resumes a channel on every node, including nodes that get the channel
// later. The nodes that can be reached have applied the change when it returns.
func (n *Node) PauseChannel(ctx context.Context, topic, channel string, paused bool) error {
	return n.intents.Pause(ctx, topic, channel, paused)
}

// Empty drops the messages of a channel, or those of the topic queue if channel is empty. On a stock nsqd that covers everything that was
// published through it. So Empty also empties the topic's home, unless the change is for this node alone.
func (n *Node) Empty(ctx context.Context, topic, channel string) error {
	return n.intents.Emptier.Empty(ctx, topic, channel)
}

// ApplyIntents applies the mesh's new deletes and pauses to the local queues now, without waiting for Run.
func (n *Node) ApplyIntents() { n.intents.Local.ApplyChanged() }

// Appeared asks RunMissing to create a topic or channel that a replica on this node has. It does not block.
func (n *Node) Appeared(topic, channel string) { n.intents.Missing.Add(topic, channel) }

// RunMissing creates the topics and channels that this node lacks but its replicas or homes need, until ctx is done.
func (n *Node) RunMissing(ctx context.Context) error {
	return n.intents.Missing.Run(ctx)
}

// RunIdle deletes topics of this node that have been idle for longer than their policy allows, until ctx is done. It sleeps
// while no topic has such a policy.
func (n *Node) RunIdle(ctx context.Context) error {
	n.intents.IdleTopics.Run(ctx)
	return nil
}

// Lookup returns the operations that the node offers in its role as an nsqlookupd.
func (n *Node) Lookup() Lookup { return n.intents.Lookup() }

// NeedsStandIn reports whether a topic or channel exists in the mesh, and lookups may list this node
// for it as a stand-in: a permanent node that lacks the topic, but relays its messages from
// sidecars.
func (n *Node) NeedsStandIn(topic, channel string) bool {
	routes := registry.Routes{View: n.registry.Lookups.View(), Relayed: func(topic string) bool { return !n.policies.For(topic).NoRelay }}
	return routes.MayStandIn(topic) && n.registry.Lookups.Known(topic, channel)
}

// Alone returns a context for a change on this node only, as on a stock nsqd.
func Alone(ctx context.Context) context.Context { return intents.Alone(ctx) }

// Everywhere returns a context for a change on all nodes, even if this one is tombstoned.
func Everywhere(ctx context.Context) context.Context { return intents.Everywhere(ctx) }

// Sparing returns a context for a delete that takes no backlog from another node. A topic then goes on this node alone. So does a
// channel, unless the others have no use for it. Either is refused with ErrNeedsScope if the topic's home stores for other nodes too.
func Sparing(ctx context.Context) context.Context { return intents.Sparing(ctx) }

// ErrNeedsScope refuses a delete from Sparing.
var ErrNeedsScope = intents.ErrNeedsScope

// KeepChannelNames returns a context in which lookups keep the channels of a topic that is deleted on this node alone, as
// an nsqlookupd does.
func KeepChannelNames(ctx context.Context) context.Context { return intents.KeepChannelNames(ctx) }

// ReportDrops returns a context for one delete or empty, which then adds to report what it has dropped on all nodes.
func ReportDrops(ctx context.Context, report *api.Dropped) context.Context {
	return intents.ReportDrops(ctx, report)
}

// The sender and the mover are built before the intents, so they reach them through these three.

func (n *Node) shareDeletes(ctx context.Context, node, topic string, channels []string) error {
	return n.intents.ShareDeletes(ctx, node, topic, channels)
}

func (n *Node) mayLackDelete(node, topic string, channels []string) bool {
	return n.intents.MayLackDelete(node, topic, channels)
}

func (n *Node) openForMove(topic string, channels ...string) (*queue.Topic, error) {
	return n.intents.Channels.OpenForMove(topic, channels...)
}

// followers returns the ids of the nodes in whose replicas a new channel of a topic will appear: those
// of the journals that this node owns, and of others that it leads and that have the topic.
func (n *Node) followers(topic string) (ids []string) {
	others := n.peers.Others()
	for _, j := range n.Replication.Status() {
		takesTopic := j.OwnerID == n.registry.ID() && j.Replicas == n.policies.For(topic).Replicas
		deliversTopic := j.Role == replicas.RoleLeader && n.Replication.replicas.Holds(j.ID, topic)
		if !takesTopic && !deliversTopic {
			continue
		}
		for _, m := range others {
			if slices.ContainsFunc(j.Members, func(c replicas.Copy) bool { return c.Node == m.Name }) {
				ids = append(ids, m.ID)
			}
		}
	}
	return ids
}
