package node

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/nsqmesh/nsqmesh/node/internal/durable"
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

// CreateTopic creates a topic on this node. Lookups know it when this returns.
func (n *Node) CreateTopic(_ context.Context, topic string) error {
	_, err := n.broker.Topic(topic)
	if err == nil {
		n.register(topic)
	}
	return err
}

// CreateChannel creates a channel of a topic that is on this node. Lookups know it when this returns.
func (n *Node) CreateChannel(_ context.Context, topic, channel string) error {
	t := n.broker.FindTopic(topic)
	if t == nil {
		return queue.ErrTopicNotFound
	}
	_, err := t.Channel(channel)
	if err == nil {
		n.register(topic)
		n.spread(topic, channel)
	}
	return err
}

// spread tells the other nodes of a new channel at once, if it would otherwise miss the next publish. That happens to a topic with a home,
// and to one that was just deleted, for which Channels does not ask them.
func (n *Node) spread(topic, channel string) {
	if !names.Ephemeral(channel) && (!n.Policies().For(topic).Home.IsZero() || n.registry.RecentlyDeleted(topic)) {
		n.neighbours.tell(n.peers.Others(), news{topic, channel})
	}
}

// DeleteChannel deletes a channel on every node.
func (n *Node) DeleteChannel(ctx context.Context, topic, channel string) error {
	return n.delete(ctx, registry.Intent{Topic: topic, Channel: channel, ByNsqd: true})
}

// PauseTopic pauses or resumes a topic on every node, also for nodes that get it later.
func (n *Node) PauseTopic(ctx context.Context, topic string, paused bool) error {
	return n.PauseChannel(ctx, topic, "", paused)
}

// PauseChannel pauses or resumes a channel on every node, also for nodes that get it later. Those that answer have done it when this
// returns.
func (n *Node) PauseChannel(ctx context.Context, topic, channel string, paused bool) error {
	i := registry.Intent{Kind: registry.Pause, Topic: topic, Channel: channel, Paused: paused}
	if !n.inCatalog(topic, channel) { // the catalog orders pauses itself
		_ = n.catchUp(ctx, i) // a silent node must not keep an operator from pausing
	}
	if err := n.find(ctx, topic, channel); err != nil {
		return err
	}
	return n.change(ctx, i)
}

// heed acts on the news of another node, whose change is in the registry by now.
func (n *Node) heed(ctx context.Context, about news) error {
	switch {
	case about.channel != "":
		return n.heedCreate(ctx, about.topic, about.channel)
	case about.topic != "":
		return n.Obey(ctx, about.topic)
	}
	return nil
}

// heedCreate gives a topic a new channel at once, which Run would do in a moment.
func (n *Node) heedCreate(ctx context.Context, topic, channel string) error {
	if seeded.Sometimes(seeded.MissChannel, 3) {
		return nil
	}
	n.channels.created(topic, channel)
	if n.findHere(topic, channel) == nil || !n.inCatalog(topic, channel) {
		return nil
	}
	if err := n.o.Catalog.ReadBarrier(ctx); err != nil { // also without the topic, which the next publish may create
		return err
	}
	n.channels.created(topic, channel)
	return nil
}

// Obey applies the intents for a topic at once, which Run would do in a moment.
func (n *Node) Obey(ctx context.Context, topic string) error {
	if n.inCatalog(topic, "") {
		if err := n.o.Catalog.ReadBarrier(ctx); err != nil {
			return err
		}
	}
	n.applyIntentsOf(topic)
	return nil
}

// delete deletes a topic or channel that any node has. Tools written for stock NSQ delete on every lookup and nsqd in turn: the first
// delete applies to the whole mesh, and the others succeed as well. Only a second one on the same port returns "not found", as on
// stock. While a live node does not answer, this one cannot tell a repetition from the delete of a name that is back.
func (n *Node) delete(ctx context.Context, i registry.Intent) error {
	i.Kind = registry.Delete
	return n.deleteKnown(ctx, i, n.catchUp(ctx, i))
}

// deleteKnown is delete for a caller that has caught up. silent is the error of that.
func (n *Node) deleteKnown(ctx context.Context, i registry.Intent, silent error) error {
	notFound := n.find(ctx, i.Topic, i.Channel)
	if notFound == nil {
		return n.change(ctx, i)
	}
	done, ok := n.registry.Deleted(i.Topic, i.Channel)
	switch {
	case errors.Is(notFound, ErrNoQuorum):
		return notFound
	case silent != nil:
		return fmt.Errorf("%w: this node knows no such name, but %w", ErrNoQuorum, silent)
	case !ok || done.ByNsqd == i.ByNsqd && done.Stamp.Node == n.registry.ID():
		return notFound
	case done.ByNsqd && !i.ByNsqd:
		return n.change(ctx, i) // lookups still know the name
	}
	return nil
}

// catchUp learns what the other nodes have done to a topic, so that an intent comes after all of that. Its error names a live node that
// did not answer.
func (n *Node) catchUp(ctx context.Context, i registry.Intent) error {
	if isAlone(ctx) {
		return nil
	}
	defer n.applyIntentsOf(i.Topic)
	if n.repeats(i) {
		missing := n.neighbours.catchUp(n.peers.Near(), i.Topic)
		if n.repeats(i) { // also after what they have said
			return missing.Err()
		}
	}
	return n.neighbours.catchUp(n.peers.Others(), i.Topic).Err()
}

// repeats reports whether an intent is in force already. Then only the linked nodes are asked and told: nsqadmin sends one action to every
// node, which would cost the square of their number.
func (n *Node) repeats(i registry.Intent) bool {
	if i.Kind == registry.Delete {
		_, deleted := n.registry.Deleted(i.Topic, i.Channel)
		return deleted && n.findHere(i.Topic, i.Channel) != nil
	}
	return slices.ContainsFunc(n.registry.IntentsOf(i.Topic), func(old registry.Intent) bool {
		return old.Kind == i.Kind && old.Channel == i.Channel && old.Paused == i.Paused
	})
}

// find returns an error if a topic or channel exists nowhere, or not on this node if the change is for it alone.
func (n *Node) find(ctx context.Context, topic, channel string) error {
	err := n.findHere(topic, channel)
	if err == nil || isAlone(ctx) {
		return err
	}
	if n.registry.Known(topic, channel) {
		return nil
	}
	if n.inCatalog(topic, channel) { // it may have been created through another node a moment ago
		if err := n.o.Catalog.ReadBarrier(ctx); err != nil {
			return err
		}
		if n.registry.Known(topic, channel) {
			return nil
		}
	}
	if channel != "" && n.registry.Known(topic, "") {
		return queue.ErrChannelNotFound
	}
	return err
}

func (n *Node) findHere(topic, channel string) error {
	t := n.broker.FindTopic(topic)
	switch {
	case t == nil:
		return queue.ErrTopicNotFound
	case channel != "" && t.FindChannel(channel) == nil:
		return queue.ErrChannelNotFound
	}
	return nil
}

// inCatalog reports whether raft decides about a name. It never does for ephemeral ones.
func (n *Node) inCatalog(topic, channel string) bool {
	return n.o.Catalog != nil && !names.Ephemeral(topic) && !names.Ephemeral(channel) && n.o.Catalog.Active()
}

// change applies an intent on all nodes: through the catalog if the mesh has one, otherwise by gossip. It holds on this one when change
// returns, and on the others that answer, because the next publish may go to any of them.
func (n *Node) change(ctx context.Context, i registry.Intent) error {
	audience := n.peers.Others
	repeated := n.repeats(i)
	if repeated {
		audience = n.peers.Near
	}
	var err error
	switch {
	case isAlone(ctx):
		err = n.applyAlone(i)
	case n.inCatalog(i.Topic, i.Channel):
		err = n.commit(ctx, i)
	case repeated && i.Kind == registry.Pause && len(n.peers.Near()) < len(n.peers.Others()):
		n.applyIntentsOf(i.Topic) // in a large mesh each node would flood all others with a stamp that changes nothing
		return n.broker.Persist()
	default:
		err = n.gossip(i)
	}
	if err == nil && i.Kind == registry.Pause { // persist both, or the older intent would undo the pause after a crash
		err = errors.Join(n.broker.Persist(), n.registry.Persist())
	}
	switch {
	case err != nil || isAlone(ctx):
	case i.Kind != registry.Create:
		n.neighbours.tell(audience(), news{topic: i.Topic})
	case i.Channel != "" && !names.Ephemeral(i.Channel):
		n.neighbours.tell(audience(), news{i.Topic, i.Channel})
	}
	return err
}

func (n *Node) commit(ctx context.Context, i registry.Intent) error {
	n.applying.Lock()
	n.updateRegistry(i.Topic) // so that the intent also covers channels created a moment ago
	cmd := n.registry.Proposal(i)
	n.applying.Unlock()
	if _, err := n.o.Catalog.Apply(ctx, cmd); err != nil {
		return err
	}
	n.applyIntentsOf(i.Topic)
	return nil
}

func (n *Node) gossip(i registry.Intent) error {
	n.applying.Lock()
	defer n.applying.Unlock()
	n.updateRegistry(i.Topic) // as above
	n.registry.Intend(i)
	if err := n.apply(i); !errors.Is(err, queue.ErrTopicNotFound) && !errors.Is(err, queue.ErrChannelNotFound) {
		return err
	}
	return nil // other nodes have it
}

// apply deletes or pauses on this node. The caller holds n.applying.
func (n *Node) apply(i registry.Intent) error {
	t := n.broker.FindTopic(i.Topic)
	if i.Kind == registry.Create {
		return nil // a node creates a topic when somebody uses it
	}
	if t == nil {
		return queue.ErrTopicNotFound
	}
	if i.Kind == registry.Delete {
		return n.deleteHere(t, i.Channel)
	}
	if i.Channel == "" {
		t.Pause(i.Paused)
		return nil
	}
	c := t.FindChannel(i.Channel)
	if c == nil {
		return queue.ErrChannelNotFound
	}
	c.Pause(i.Paused)
	return nil
}

// deleteHere removes the registration first: a topic that somebody creates again meanwhile must not keep the old stamp, which
// the delete covers.
func (n *Node) deleteHere(t *queue.Topic, channel string) error {
	defer n.updateRegistry(t.Name())
	if channel == "" {
		n.registry.RemoveTopic(t.Name())
		return n.broker.DeleteTopic(t.Name())
	}
	d := n.describe(t)
	d.Channels = slices.DeleteFunc(d.Channels, func(c registry.Channel) bool { return c.Name == channel })
	n.registry.SetTopic(t.Name(), d)
	return t.DeleteChannel(channel)
}

// ApplyIntents applies the intents that changed since the last call. It also waits for those that another call has taken on: after the
// first sync, deliveries begin when it returns.
func (n *Node) ApplyIntents() {
	n.applyingAll.Lock()
	defer n.applyingAll.Unlock()
	for _, topic := range n.registry.Intended() {
		n.applyIntentsOf(topic)
	}
}

func (n *Node) applyIntentsOf(topic string) {
	if n.broker.FindTopic(topic) == nil {
		return // as with most topics that other nodes create
	}
	deletes := false
	for _, i := range n.registry.IntentsOf(topic) {
		n.applyIntent(i)
		deletes = deletes || i.Kind == registry.Delete
	}
	if t := n.broker.FindTopic(topic); t != nil && deletes {
		durable.Of(t).RemoveDeleted()
	}
}

func (n *Node) applyIntent(i registry.Intent) {
	n.applying.Lock()
	defer n.applying.Unlock()
	if !n.pending(i) {
		return
	}
	if err := n.apply(i); err != nil {
		n.o.Log.Error("failed to apply intent", "kind", i.Kind, "topic", i.Topic, "channel", i.Channel, "err", err)
		return
	}
	n.o.Log.Info("applied intent of another node", "kind", i.Kind, "topic", i.Topic, "channel", i.Channel, "paused", i.Paused)
}

// pending reports whether an intent still has to be applied on this node.
func (n *Node) pending(i registry.Intent) bool {
	t := n.broker.FindTopic(i.Topic)
	if t == nil || i.Kind == registry.Create {
		return false
	}
	if i.Kind == registry.Delete {
		created, here := n.registry.Created(i.Topic, i.Channel)
		return here && i.Covers(created) && n.findHere(i.Topic, i.Channel) == nil
	}
	if i.Channel == "" {
		return t.Paused() != i.Paused
	}
	c := t.FindChannel(i.Channel)
	return c != nil && c.Paused() != i.Paused
}

// Lookup implements the changes of the nsqlookupd port. Creating a topic only registers its name. Deleting one deletes it from the
// queues of every node, on this one before the call returns.
type Lookup struct{ n *Node }

// Lookup returns the lookup side of the node.
func (n *Node) Lookup() Lookup { return Lookup{n} }

// CreateTopic makes a topic known on every node.
func (l Lookup) CreateTopic(ctx context.Context, topic string) error {
	return l.CreateChannel(ctx, topic, "")
}

// CreateChannel makes a channel and its topic known on every node: one that creates the topic later creates the channel with it. The
// nodes that have the topic create the channel before this returns.
func (l Lookup) CreateChannel(ctx context.Context, topic, channel string) error {
	if err := l.checkLimits(topic, channel); err != nil {
		return err
	}
	if err := l.n.change(ctx, registry.Intent{Kind: registry.Create, Topic: topic, Channel: channel}); err != nil || channel == "" {
		return err
	}
	l.n.channels.created(topic, channel)
	return nil
}

// checkLimits refuses a new name if the mesh has too many. No queue is made for it, so the broker's limits do not apply, but every
// node keeps it in memory.
func (l Lookup) checkLimits(topic, channel string) error {
	o, r := &l.n.o, l.n.registry
	switch topics, channels := r.Count(topic); {
	case o.MaxTopics > 0 && topics >= o.MaxTopics && !r.Known(topic, ""):
		return fmt.Errorf("%w topics: this node registers no more once the mesh has %d (max-topics)", queue.ErrTooMany, o.MaxTopics)
	case o.MaxTopicChannels > 0 && channels >= o.MaxTopicChannels && !r.Known(topic, channel):
		return fmt.Errorf("%w channels: this node registers no more once a topic has %d (max-topic-channels)", queue.ErrTooMany, o.MaxTopicChannels)
	}
	return nil
}

// DeleteTopic deletes a topic on every node.
func (l Lookup) DeleteTopic(ctx context.Context, topic string) error {
	return l.n.delete(ctx, registry.Intent{Topic: topic})
}

// DeleteChannel deletes a channel on every node.
func (l Lookup) DeleteChannel(ctx context.Context, topic, channel string) error {
	return l.n.delete(ctx, registry.Intent{Topic: topic, Channel: channel})
}

// Tombstone hides the producer with an HTTP address from the lookups of a topic for a while. The nodes that answer know that when it
// returns. If the producer is a live node that does not, the error is ErrNoQuorum, because a delete there could be taken for one of the mesh.
func (l Lookup) Tombstone(topic, address string) error {
	n := l.n
	n.neighbours.catchUp(n.peers.Others(), topic) // a tombstone is for one registration, which may be on its way
	n.registry.TombstoneProducer(topic, address)
	for _, m := range n.neighbours.tell(n.peers.Others(), news{}) {
		if address == m.HTTPAddress() || address == fmt.Sprintf("%s:%d", m.BroadcastAddress, m.HTTPPort) { // IPv6 comes in both forms
			return fmt.Errorf("%w: the tombstone is set, but node %s %w", ErrNoQuorum, m.Name, m.Why)
		}
	}
	return nil
}

// UntombstoneProducer removes a producer's tombstone for a topic.
func (l Lookup) UntombstoneProducer(topic, node string) {
	l.n.registry.UntombstoneProducer(topic, node)
}
