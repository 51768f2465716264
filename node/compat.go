package node

import (
	"context"
	"errors"
	"net"

	"github.com/nsqmesh/nsqmesh/gossip"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/backup"
	"github.com/nsqmesh/nsqmesh/node/internal/drain"
	"github.com/nsqmesh/nsqmesh/node/internal/inspect"
	"github.com/nsqmesh/nsqmesh/node/internal/intents"
	"github.com/nsqmesh/nsqmesh/node/internal/policies"
	"github.com/nsqmesh/nsqmesh/node/internal/transfer"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/sleep"
)

// This file keeps released names working for importers. The program uses none of them.

var _ Mesh = (*gossip.Mesh)(nil)

// ErrOldNodes is never returned.
//
// Deprecated: every member can find a job by its id.
var ErrOldNodes = errors.New("the mesh has nodes that cannot find a job by its id")

// withMeshFromStreams takes the Mesh from Streams, if the caller has passed it there.
func (o Options) withMeshFromStreams() Options {
	if o.Mesh == nil {
		o.Mesh, _ = o.Streams.(Mesh)
	}
	return o
}

// Neighbours is ignored: a node asks the others itself, through its Mesh. Without one, changes reach them only by the registry.
type Neighbours interface {
	Channels(topic string) []string
	CatchUp(topic string) error
	Spread(topic, channel string)
	Tell(topic string)
}

// RunEmptying answers other nodes' requests to empty a queue. Serve includes it.
func (n *Node) RunEmptying(ctx context.Context) error {
	return n.peers.Serve(ctx, intents.EmptyCall.Name)
}

// RunPolicyAnswers answers other nodes' previews of policy changes. Serve includes it.
func (n *Node) RunPolicyAnswers(ctx context.Context) error {
	return n.peers.Serve(ctx, policies.LossCall.Name, policies.TrialCall.Name)
}

// RunHistory answers other nodes' requests for retained messages. Serve includes it.
func (n *Node) RunHistory(ctx context.Context) error {
	return n.peers.Serve(ctx, inspect.HistoryPurpose)
}

// RunSearches answers other nodes' searches for messages. Serve includes it.
func (n *Node) RunSearches(ctx context.Context) error {
	return n.peers.Serve(ctx, inspect.SearchPurpose)
}

// RunOrigins exchanges with other nodes where dead letters come from. Serve includes it.
func (n *Node) RunOrigins(ctx context.Context) error {
	return n.peers.Serve(ctx, transfer.TellOriginsPurpose, transfer.AskOriginsPurpose)
}

// RunForwarding stores the messages that other nodes forward or move here. Serve includes it.
func (n *Node) RunForwarding(ctx context.Context) error {
	defer n.sender.Close()
	return n.peers.Serve(ctx, string(transfer.Forwarded), string(transfer.Deduped), string(transfer.Moved))
}

// Forward publishes a batch on another node after this one has rejected it with reason. Publish does that by itself.
func (n *Node) Forward(topic string, batch []message.Message, reason error) error {
	return n.sender.Forward(topic, batch, reason)
}

// Streams is a part of Mesh. Options.Streams is ignored unless it is a whole Mesh, as gossip.Mesh is.
type Streams interface {
	DialStream(ctx context.Context, owner, purpose string) (net.Conn, error)
	StreamListener(purpose string) net.Listener
}

// NewDrainer is Node.NewDrainer. It ignores its Streams: the messages go through the node's Mesh, and without one they stay.
func NewDrainer(n *Node, _ Streams, defaults DrainOptions) *Drainer { return n.NewDrainer(defaults) }

// Adopt creates a topic's missing channels now, without waiting for Run. channel was just created on another node.
func (n *Node) Adopt(ctx context.Context, topic, channel string) {
	_ = n.intents.ApplyCreate(ctx, topic, channel)
}

// CopyCreatedChannels is MatchChannels.
func (n *Node) CopyCreatedChannels() { n.MatchChannels() }

// DropsFor reports whether another node would drop a topic's backlog for the channel of a tail command.
//
// Deprecated: it always returns false.
func (n *Node) DropsFor(_, _ string) bool { return false }

// Holders returns the members that may have a topic, with their HTTP addresses.
//
// Deprecated: the program does not use it.
func (n *Node) Holders(topic string) (all []api.Member) {
	for _, m := range n.peers.Holders(topic) {
		one := n.describeMember(m)
		one.BroadcastAddress, one.HTTPPort = m.BroadcastAddress, m.HTTPPort
		all = append(all, one)
	}
	return all
}

// BackupState is HoldForBackup without a hold.
//
// Deprecated: use HoldForBackup.
func (n *Node) BackupState() backup.State { return n.HoldForBackup("") }

// Copy creates a topic, or a channel of it, that other nodes have, once the registry lists it. It reports whether it exists now.
//
// Deprecated: the program does not use it.
func (n *Node) Copy(topic, channel string) bool {
	return n.intents.Missing.Copy(topic, channel)
}

// Obey applies the mesh's deletes and pauses of a topic to the local queues now, without waiting for Run.
//
// Deprecated: the program does not use it.
func (n *Node) Obey(ctx context.Context, topic string) error {
	return n.intents.Obey(ctx, topic)
}

// Register updates a topic of this node in the registry now, which Run would do in a moment.
//
// Deprecated: the program does not use it.
func (n *Node) Register(topic string) { n.intents.Local.Refresh(topic) }

// Quiesce rejects publishes, stops deliveries and waits until consumers have answered their messages in flight or ctx is done.
func (n *Node) Quiesce(ctx context.Context) {
	n.refuse(queue.ErrExiting)
	n.broker.Suspend(true)
	for ctx.Err() == nil && n.broker.InFlight() > 0 {
		sleep.For(ctx, drain.Poll)
	}
}

// RelaysReclaims returns true.
//
// Deprecated: all releases that can share a mesh pass on what an operator takes back.
func (n *Node) RelaysReclaims() bool { return true }
