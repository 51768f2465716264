package node

import (
	"context"
	"slices"

	"github.com/nsqmesh/nsqmesh/node/internal/drain"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// NewDrainer returns a Drainer, which moves all messages off this node, with the default options for a drain.
func (n *Node) NewDrainer(defaults DrainOptions) *Drainer {
	return drain.New(drain.Node{
		Broker: n.broker, Registry: n.registry, Homes: n.homes, Mover: n.mover, Sender: n.sender,
		Refuse: n.refuse, Obstacles: n.obstaclesToLeaving(), Sidecar: n.o.Sidecar, MaxMsgSize: n.o.MaxMsgSize,
	}, defaults, n.o.Log)
}

// obstaclesToLeaving returns the function that says which journals still need this node, or nil without replication.
func (n *Node) obstaclesToLeaving() func(context.Context) []error {
	switch own, count := n.Replication.replicas, n.o.Replicated; {
	case own != nil:
		return own.Obstacles
	case count != nil: // the caller of New keeps the replicas, and only counts them
		return func(context.Context) []error { return slices.Repeat([]error{queue.ErrNoQuorum}, max(0, count())) }
	}
	return nil
}

// Ready reports whether the node takes publishes: not while it drains or stops.
func (n *Node) Ready() bool { return n.broker.Refusal() == nil }

// refuse sends publishers and polling workers elsewhere, or accepts them again if reason is nil.
func (n *Node) refuse(reason error) {
	n.Workers.Refuse(reason)
	n.registry.SetDraining(reason != nil)
	n.broker.Refuse(reason)
}

// HoldsNothing reports whether the node has no message or history that outlives a stop, no replica of a journal, and is
// the home of no topic. A node whose disk or journals report an error never counts as empty.
func (n *Node) HoldsNothing() bool {
	for _, t := range n.broker.Topics() {
		if t.Retained() > 0 {
			return false
		}
	}
	return drain.IsEmpty(n.broker, n.mover) && !n.Replication.hasReplicas() && !n.homes.NeedsThisNode() && n.broker.Health() == nil
}
