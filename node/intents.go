package node

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/names"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/registry"
	"github.com/nsqmesh/nsqmesh/node/seeded"
)

// ErrNoQuorum means that the mesh could not agree on a change now. With Alone the change is still possible on one node.
var ErrNoQuorum = errors.New("no quorum")

// Catalog replicates intents and policies by raft.
type Catalog interface {
	// Active reports whether the mesh has a catalog now. This can change in both directions while nodes run.
	Active() bool
	// Apply commits a command and returns when this node's registry has it. Its error is ErrNoQuorum.
	Apply(ctx context.Context, cmd []byte) ([]byte, error)
	// ReadBarrier returns when this node's registry has everything that was committed before the call. Its error is ErrNoQuorum.
	ReadBarrier(ctx context.Context) error
}

// intents carries out creates, deletes and pauses in the mesh. It learns what the other nodes have done, records the change by gossip or in the
// catalog, and tells them. scope.go has the changes for one node.
type intents struct {
	o          *Options
	broker     *queue.Broker
	registry   *registry.Registry
	peers      *peers.Peers
	neighbours neighbours
	policies   *policies
	local      *applier
	channels   *channelKeeper
	missing    *missingQueues
	receipts   *receipts
}

func (in *intents) createTopic(topic string) error {
	if err := in.policies.checkTopicLimit(topic); err != nil {
		return err
	}
	_, err := in.broker.Topic(topic)
	if err == nil {
		in.local.register(topic)
	}
	return err
}

func (in *intents) createChannel(topic, channel string) error {
	t := in.broker.FindTopic(topic)
	if t == nil {
		return queue.ErrTopicNotFound
	}
	_, err := t.Channel(channel)
	if err == nil {
		in.local.register(topic)
		in.spread(topic, channel)
	}
	return err
}

// spread tells the other nodes of a new channel at once, if it would otherwise miss the next publish. That happens to a topic with a home,
// and to one that was just deleted, for which Channels does not ask them.
func (in *intents) spread(topic, channel string) {
	if !names.Ephemeral(channel) && (in.policies.rules().For(topic).Homed() || in.registry.RecentlyDeleted(topic)) {
		in.neighbours.tell(in.peers.Others(), news{topic, channel})
	}
}

func (in *intents) pause(ctx context.Context, topic, channel string, paused bool) error {
	i := registry.Intent{Kind: registry.Pause, Topic: topic, Channel: channel, Paused: paused}
	if !in.inCatalog(topic, channel) { // the catalog orders pauses itself
		_ = in.catchUp(ctx, i) // a silent node must not keep an operator from pausing
	}
	if err := in.find(ctx, topic, channel); err != nil {
		return err
	}
	return in.change(ctx, i)
}

// heed acts on the news of another node, whose change is in the registry by now.
func (in *intents) heed(ctx context.Context, about news) error {
	switch {
	case about.channel != "":
		return in.heedCreate(ctx, about.topic, about.channel)
	case about.topic != "":
		return in.obey(ctx, about.topic)
	}
	return nil
}

// heedCreate gives a topic a new channel at once, which Run would do in a moment.
func (in *intents) heedCreate(ctx context.Context, topic, channel string) error {
	if seeded.Sometimes(seeded.MissChannel, 3) {
		return nil
	}
	in.channels.created(topic, channel)
	if in.local.find(topic, channel) == nil || !in.inCatalog(topic, channel) {
		return nil
	}
	if err := in.o.Catalog.ReadBarrier(ctx); err != nil { // also without the topic, which the next publish may create
		return err
	}
	in.channels.created(topic, channel)
	return nil
}

func (in *intents) obey(ctx context.Context, topic string) error {
	if in.inCatalog(topic, "") {
		if err := in.o.Catalog.ReadBarrier(ctx); err != nil {
			return err
		}
	}
	in.local.applyIntentsOf(topic)
	return nil
}

// delete deletes a topic or channel that any node has. Tools written for stock NSQ delete on every lookup and nsqd in turn: the first
// delete applies to the whole mesh, and the others succeed as well. Only a second one on the same port returns "not found", as on
// stock. While a live node does not answer, this one cannot tell a repetition from the delete of a name that is back.
func (in *intents) delete(ctx context.Context, i registry.Intent) error {
	i.Kind = registry.Delete
	return in.deleteKnown(ctx, i, in.catchUp(ctx, i))
}

// deleteKnown is delete for a caller that has caught up. silent is the error of that.
func (in *intents) deleteKnown(ctx context.Context, i registry.Intent, silent error) error {
	notFound := in.find(ctx, i.Topic, i.Channel)
	if notFound == nil {
		in.local.refresh(i.Topic) // this node may have created it a moment ago
		holders := in.peers.Holders(i.Topic).Where(func(m peers.Member) bool { return m.Self || !isAlone(ctx) })
		if err := in.change(ctx, i); err != nil {
			return err
		}
		in.receipts.collect(ctx, holders, api.QueueName{Topic: i.Topic, Channel: i.Channel})
		return nil
	}
	done, ok := in.registry.Deleted(i.Topic, i.Channel)
	switch {
	case errors.Is(notFound, ErrNoQuorum):
		return notFound
	case silent != nil:
		return fmt.Errorf("%w: this node knows no such name, but %w", ErrNoQuorum, silent)
	case !ok || done.ByNsqd == i.ByNsqd && done.Stamp.Node == in.registry.ID():
		return notFound
	case done.ByNsqd && !i.ByNsqd:
		return in.change(ctx, i) // lookups still know the name
	}
	return nil
}

// catchUp learns what the other nodes have done to a topic, so that an intent comes after all of that. Its error names a live node that
// did not answer.
func (in *intents) catchUp(ctx context.Context, i registry.Intent) error {
	if isAlone(ctx) {
		return nil
	}
	defer in.local.applyIntentsOf(i.Topic)
	if in.repeats(i) {
		missing := in.neighbours.catchUp(in.peers.Near(), i.Topic)
		if in.repeats(i) { // also after what they have said
			return missing.Err()
		}
	}
	return in.neighbours.catchUp(in.peers.Others(), i.Topic).Err()
}

// repeats reports whether an intent is in force already. Then only the linked nodes are asked and told: nsqadmin sends one action to every
// node, which would cost the square of their number.
func (in *intents) repeats(i registry.Intent) bool {
	if i.Kind == registry.Delete {
		_, deleted := in.registry.Deleted(i.Topic, i.Channel)
		return deleted && in.local.find(i.Topic, i.Channel) != nil
	}
	return slices.ContainsFunc(in.registry.IntentsFor(i.Topic, i.Channel), func(old registry.Intent) bool {
		return old.Kind == i.Kind && old.Paused == i.Paused
	})
}

// find returns an error if a topic or channel exists nowhere, or not on this node if the change is for it alone.
func (in *intents) find(ctx context.Context, topic, channel string) error {
	err := in.local.find(topic, channel)
	if err == nil || isAlone(ctx) {
		return err
	}
	if in.registry.Known(topic, channel) {
		return nil
	}
	if in.inCatalog(topic, channel) { // it may have been created through another node a moment ago
		if err := in.o.Catalog.ReadBarrier(ctx); err != nil {
			return err
		}
		if in.registry.Known(topic, channel) {
			return nil
		}
	}
	if channel != "" && in.registry.Known(topic, "") {
		return queue.ErrChannelNotFound
	}
	return err
}

// inCatalog reports whether raft decides about a name. It never does for ephemeral ones.
func (in *intents) inCatalog(topic, channel string) bool {
	return in.o.Catalog != nil && !names.Ephemeral(topic) && !names.Ephemeral(channel) && in.o.Catalog.Active()
}

// change applies an intent on all nodes: through the catalog if the mesh has one, otherwise by gossip. It holds on this one when change
// returns, and on the others that answer, because the next publish may go to any of them.
func (in *intents) change(ctx context.Context, i registry.Intent) error {
	audience := in.peers.Others
	repeated := in.repeats(i)
	if repeated {
		audience = in.peers.Near
	}
	var err error
	switch {
	case isAlone(ctx):
		err = in.local.applyAlone(i)
	case in.inCatalog(i.Topic, i.Channel):
		err = in.commit(ctx, i)
	case repeated && i.Kind == registry.Pause && len(in.peers.Near()) < len(in.peers.Others()):
		in.local.applyIntentsOf(i.Topic) // in a large mesh each node would flood all others with a stamp that changes nothing
		return in.broker.Persist()
	default:
		err = in.local.gossip(i)
	}
	if err == nil && i.Kind == registry.Pause { // persist both, or the older intent would undo the pause after a crash
		err = errors.Join(in.broker.Persist(), in.registry.Persist())
	}
	switch {
	case err != nil || isAlone(ctx):
	case i.Kind != registry.Create:
		in.neighbours.tell(audience(), news{topic: i.Topic})
	case i.Channel != "" && !names.Ephemeral(i.Channel):
		in.tellCreate(audience(), news{i.Topic, i.Channel}, repeated)
	}
	return err
}

// tellCreate announces a channel. A repeated create changes nothing in the registry, so it is renewed for a node that has deleted the channel
// for itself and may miss the call.
func (in *intents) tellCreate(audience peers.Members, about news, repeated bool) {
	renewFirst := repeated && in.registry.MayBeDeclined(about.topic, about.channel)
	if renewFirst {
		in.registry.RenewCreate(about.topic, about.channel)
	}
	silent := in.neighbours.tell(audience, about)
	if repeated && !renewFirst && silent != nil {
		in.registry.RenewCreate(about.topic, about.channel)
	}
}

func (in *intents) commit(ctx context.Context, i registry.Intent) error {
	cmd := in.local.proposal(i)
	if _, err := in.o.Catalog.Apply(ctx, cmd); err != nil {
		return err
	}
	in.local.applyIntentsOf(i.Topic)
	return nil
}
