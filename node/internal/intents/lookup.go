package intents

import (
	"cmp"
	"context"
	"fmt"

	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

// Lookup implements the changes of the nsqlookupd port. Creating a topic only registers its name. Deleting one deletes it from the
// queues of every node, on this one before the call returns.
type Lookup struct{ intents *Intents }

// Lookup returns the operations that the nsqlookupd port offers.
func (in *Intents) Lookup() Lookup { return Lookup{in} }

// CreateTopic makes a topic known on every node.
func (l Lookup) CreateTopic(ctx context.Context, topic string) error {
	return l.CreateChannel(ctx, topic, "")
}

// CreateChannel makes a channel and its topic known on every node: one that creates the topic later creates the channel with it. The
// nodes that have the topic create the channel before this returns.
func (l Lookup) CreateChannel(ctx context.Context, topic, channel string) error {
	if err := cmp.Or(l.intents.policies.CheckNewName(topic, channel), l.intents.o.Peers.CheckReserved(topic)); err != nil {
		return err
	}
	release, err := l.intents.o.Twins.Reserve(topic, channel)
	if err != nil {
		return err
	}
	defer release()
	if err := l.intents.change(ctx, registry.Intent{Kind: registry.Create, Topic: topic, Channel: channel}); err != nil || channel == "" {
		return err
	}
	l.intents.Channels.applyCreate(topic, channel)
	return nil
}

// DeleteTopic deletes a topic on every node.
func (l Lookup) DeleteTopic(ctx context.Context, topic string) error {
	return l.intents.Delete(ctx, registry.Intent{Topic: topic})
}

// DeleteChannel deletes a channel on every node.
func (l Lookup) DeleteChannel(ctx context.Context, topic, channel string) error {
	return l.intents.Delete(ctx, registry.Intent{Topic: topic, Channel: channel})
}

// Tombstone hides the producer with an HTTP address from the lookups of a topic for a while, and tells the other nodes.
// It returns ErrNoQuorum if the producer is a live node that does not answer: unaware of its tombstone, that node would
// apply a following delete to the whole mesh.
func (l Lookup) Tombstone(topic, address string) error {
	in := l.intents
	in.AwaitMembers(context.Background())
	in.neighbours.catchUp(in.peers.Others(), topic) // a tombstone is for one registration, which may be on its way
	in.registry.Lookups.TombstoneProducer(topic, address)
	silent := in.neighbours.notify(in.peers.Others(), changedQueue{}) // empty: they need only update their registries
	for _, m := range silent {
		if address == m.HTTPAddress() || address == fmt.Sprintf("%s:%d", m.BroadcastAddress, m.HTTPPort) { // IPv6 comes in both forms
			return fmt.Errorf("%w: the tombstone is set, but node %s %w", peers.ErrNoQuorum, m.Name, m.Why)
		}
	}
	return nil
}

// UntombstoneProducer removes a producer's tombstone for a topic.
func (l Lookup) UntombstoneProducer(topic, node string) {
	l.intents.registry.Lookups.UntombstoneProducer(topic, node)
}
