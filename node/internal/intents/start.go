package intents

import (
	"context"
	"slices"

	"github.com/nsqmesh/nsqmesh/node/internal/peers"
)

// Advertise publishes the registry document of a starting node, and waits until the linked nodes have it. Otherwise they
// could still believe that it stopped holding nothing, when it has already taken messages.
//
// It then fetches the creates, deletes and pauses that this node announced in its last run and did not save. Gossip
// would bring them only after the first publishes, which would miss a channel or go into a deleted one.
func (in *Intents) Advertise() {
	successors, linked := in.registry.Intents.Successors(), in.peers.NearIDs()
	in.registry.Advertise()
	audience := in.peers.Others().Where(func(m peers.Member) bool {
		return slices.Contains(linked, m.ID) || slices.Contains(successors, m.ID)
	})
	for _, silent := range in.neighbours.notify(audience, changedQueue{}) { // a start waits for a hung node only once
		successors = slices.DeleteFunc(successors, func(id string) bool { return id == silent.ID })
	}
	told := audience.Where(func(m peers.Member) bool { return slices.Contains(successors, m.ID) })
	in.peers.Visit(context.Background(), told, peers.ChangeOptions, func(ctx context.Context, m peers.Member) error {
		return in.peers.CatchUp(ctx, m.ID)
	})
}
