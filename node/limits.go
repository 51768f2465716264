package node

import (
	"context"

	"github.com/nsqmesh/nsqmesh/gossip"
	"github.com/nsqmesh/nsqmesh/node/internal/limits"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
)

// limitsCall carries the updates by which nodes share a channel's max-rate and max-in-flight.
var limitsCall = peers.Call[limits.Updates, peers.None]{
	Name: "limits", Question: peers.JSON[limits.Updates](limits.MaxBytes), Answer: peers.Nothing,
}

// newLimits returns the Manager that divides each channel's max-rate and max-in-flight among the
// nodes, and registers the call by which it receives the updates of other nodes.
func (n *Node) newLimits() *limits.Manager {
	k := limits.New(limits.Options{
		Self: n.registry.ID(), Mesh: n.meshForLimits, Holders: n.mayDeliver,
		Alone: func() bool { return n.o.Mesh == nil || n.o.LiveNodes() == 0 },
		Send: func(ctx context.Context, to string, updates limits.Updates) error {
			_, err := limitsCall.Ask(ctx, n.peers, to, updates)
			return err
		},
	})
	limitsCall.Handle(n.peers, func(ctx context.Context, updates limits.Updates) (peers.None, error) {
		return peers.None{}, k.Receive(peers.Asker(ctx), updates)
	})
	return k
}

// meshForLimits returns the live members, the longest round trip to any of them, and when and how
// the others ended.
func (n *Node) meshForLimits() limits.Mesh {
	var mesh limits.Mesh
	for _, m := range n.peers.WithLeavers() {
		if m.Alive || m.Self {
			mesh.Live = append(mesh.Live, limits.Member{ID: m.ID, Sidecar: m.Sidecar})
		}
		switch g := m.Gossip; {
		case g == nil || m.Self:
		case m.Alive:
			mesh.RoundTrip = max(mesh.RoundTrip, g.RoundTrip)
		default:
			mesh.Ended = append(mesh.Ended, limits.End{ID: m.ID, At: g.Since, Clean: g.Status == gossip.Left})
		}
	}
	return mesh
}

// mayDeliver returns the live nodes that have a topic. Before its first sync, a node has to assume that all do.
func (n *Node) mayDeliver(topic string) (ids []string) {
	if !n.isSynced() {
		for _, m := range n.meshForLimits().Live {
			ids = append(ids, m.ID)
		}
	} else if t := n.registry.Lookups.View().Topic(topic); t != nil {
		ids = t.Deliverers()
	}
	return ids
}

// isSynced reports whether this node has finished its first sync with the mesh, or needs none.
func (n *Node) isSynced() bool {
	select {
	case <-n.o.Queues.synced:
		return true
	default:
		return n.o.Queues.synced == nil
	}
}
