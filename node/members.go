package node

import (
	"context"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
)

// Members returns the members for GET /mesh, with what gossip knows of each. A member that gossip
// has not met since this node started has the status "unknown".
func (n *Node) Members() []api.Member {
	members := n.peers.WithLeavers()
	all := make([]api.Member, len(members))
	for i, m := range members {
		all[i] = n.describeMember(m)
	}
	return all
}

// describeMember returns a member in the form of the API, with what gossip knows of it.
func (n *Node) describeMember(m peers.Member) api.Member {
	one := api.Member{ID: m.ID, Name: m.Name, Status: "unknown", Self: m.Self, ClockAheadMs: n.clocks.Ahead(m.ID).Milliseconds()}
	one.Sidecar = m.Sidecar
	if g := m.Gossip; g != nil {
		one.Name, one.Address, one.Status, one.StatusForMs = g.Name, g.Addr, g.Status.String(), time.Since(g.Since).Milliseconds()
		one.CleanRestart, one.Outdated = g.AfterGoodbye, g.Outdated && g.Status.Alive()
		one.Empty, one.Linked, one.RoundTripMs = g.Empty, g.Linked, float64(g.RoundTrip.Microseconds())/1000
	}
	return one
}

// Advertise publishes the registry entries of a starting node, and waits until the linked nodes have them. It also
// fetches the creates, deletes and pauses that this node failed to save, so call ApplyRegistry after it.
func (n *Node) Advertise() { n.intents.Advertise() }

// CatchUpWith returns when the registry shows a topic as another member has it now, or that member has failed to answer.
func (n *Node) CatchUpWith(id, topic string) { n.intents.PullDocument(id, topic) }

// AwaitStarters waits up to a second for the registry entries of nodes that are starting too. They publish those only
// after their own first sync, so this node's first sync has missed their deletes and pauses.
func (n *Node) AwaitStarters(ctx context.Context) {
	const limit, pause = time.Second, 10 * time.Millisecond
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for _, m := range n.peers.Others() {
		for !n.registry.HasDocument(m.ID) && ctx.Err() == nil {
			sleep.For(ctx, pause)
		}
	}
}

// CompareClocks compares this node's clock with those of the others now, which Run does from time to time.
func (n *Node) CompareClocks(ctx context.Context) { n.clocks.Compare(ctx) }

// ClockDifference returns the largest difference between the clocks of this node and of another one, if they are known to differ.
func (n *Node) ClockDifference() time.Duration { return n.clocks.Largest() }
