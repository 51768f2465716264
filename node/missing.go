package node

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/node/names"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/registry"
	"github.com/nsqmesh/nsqmesh/node/sleep"
)

// A topic or channel in another node's journal must exist here before a takeover, because consumers look for new producers only once a
// minute. And a topic with a home must have all channels of the mesh, because no other node stores its messages for them. A home
// creates its topics as soon as another node has them, so that a tail is there before the first publish.

const (
	missingRetry   = 100 * time.Millisecond
	missingTimeout = time.Minute // if no node announces a name in this time, it was deleted
)

type queueName struct{ topic, channel string }

// missingQueues are the names in this node's copies of journals that it may lack.
type missingQueues struct {
	since sync.Map // maps each queueName to when it was seen
	added chan struct{}

	copying sleep.Mutex // held while a name is copied
}

// Appeared notes that a copy of a journal on this node has a topic, or a channel of it. It does not block.
func (n *Node) Appeared(topic, channel string) {
	n.missing.since.Store(queueName{topic, channel}, time.Now())
	select {
	case n.missing.added <- struct{}{}:
	default:
	}
}

// RunMissing creates the queues that Appeared has named, and the topics and channels that homes need, until ctx is done.
func (n *Node) RunMissing(ctx context.Context) error {
	policies := n.PolicyChanges()
	for {
		var changed <-chan struct{}
		if homes := n.Policies().Homes(); homes != nil {
			changed = n.registry.View().Changed()
			if slices.ContainsFunc(homes, n.leadsHome) {
				n.copyTopicsOfHome()
			}
			n.copyChannelsOfHomes()
		}
		var retry <-chan time.Time
		for name, since := range n.missing.since.Range {
			if q := name.(queueName); n.Copy(q.topic, q.channel) || time.Since(since.(time.Time)) > missingTimeout {
				n.missing.since.Delete(name)
			} else if retry == nil {
				retry = time.After(missingRetry)
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-n.missing.added:
		case <-retry:
		case <-policies:
		case <-changed:
		}
	}
}

// Copy creates a topic, or a channel of it, that other nodes have, once the registry lists it. It reports whether it exists now.
func (n *Node) Copy(topic, channel string) bool {
	if n.findHere(topic, channel) == nil {
		return true
	}
	n.broker.AwaitSync() // without the lock, which the first sync needs
	n.missing.copying.Lock()
	defer n.missing.copying.Unlock()
	defer n.registry.Inherit(topic)()
	if !n.registry.Known(topic, channel) || n.registry.RecentlyDeleted(topic) {
		return false
	}
	t, err := n.Topic(topic)
	if err == nil && channel != "" {
		_, err = t.Channel(channel)
	}
	n.register(topic)
	return err == nil
}

// copyTopicsOfHome creates the topics that other nodes have, and whose home this node leads.
func (n *Node) copyTopicsOfHome() {
	view, rules := n.registry.View(), n.Policies()
	for _, name := range view.Topics() {
		missing := n.broker.FindTopic(name) == nil && !names.Ephemeral(name)
		if missing && len(view.Topic(name).Nodes()) > 0 && n.leadsHome(rules.For(name).Home) {
			n.Copy(name, "")
		}
	}
}

// copyChannelsOfHomes also runs on nodes that are not the home, because any of them may lead it next.
func (n *Node) copyChannelsOfHomes() {
	for _, t := range n.broker.Topics() {
		n.copyChannelsOfHome(t)
	}
}

// copyChannelsOfHome creates the channels that the registry has for a topic, if that has a home.
func (n *Node) copyChannelsOfHome(t *queue.Topic) {
	if homeOf(t.Policy()).IsZero() {
		return
	}
	n.copyChannels(t, n.registry.Channels(t.Name()))
}

// CopyCreatedChannels gives this node's topics the channels that were created for the whole mesh. It is for a start, because nobody
// could call Adopt while the node was down.
func (n *Node) CopyCreatedChannels() {
	for _, t := range n.broker.Topics() {
		n.copyChannels(t, n.createdChannels(t.Name()))
	}
}

// createdChannels returns the lasting channels of a topic that were created for the whole mesh, on a lookup port.
func (n *Node) createdChannels(topic string) (all []string) {
	for _, i := range n.registry.IntentsOf(topic) {
		if i.Kind == registry.Create && i.Channel != "" && !names.Ephemeral(i.Channel) {
			all = append(all, i.Channel)
		}
	}
	return all
}

func (n *Node) copyChannels(t *queue.Topic, channels []string) {
	for _, channel := range channels {
		if err := n.copyChannel(t, channel); err != nil && !errors.Is(err, queue.ErrExiting) && !errors.Is(err, errChannelDeleted) {
			if repeated, ok := n.logLimit.Allow("copy " + t.Name()); ok {
				n.o.Log.Warn("failed to create a channel that other nodes have", "topic", t.Name(), "channel", channel, "err", err, "repeated", repeated)
			}
		}
	}
}

// Adopt gives a topic of this node a new channel at once, if that was created for the whole mesh or the topic has a home.
func (n *Node) Adopt(ctx context.Context, topic, channel string) {
	if n.find(ctx, topic, channel) != nil { // it waits for the catalog
		return
	}
	t := n.broker.FindTopic(topic)
	if t == nil {
		return
	}
	if n.copyChannelsOfHome(t); t.FindChannel(channel) != nil {
		return
	}
	isForAll := func() bool { return slices.Contains(n.createdChannels(topic), channel) }
	if isForAll() || n.inCatalog(topic, channel) && n.o.Catalog.ReadBarrier(ctx) == nil && isForAll() {
		n.copyChannels(t, []string{channel})
	}
}

var errChannelDeleted = errors.New("the channel was deleted")

// copyChannel creates a channel that another node has, unless that node may not have learnt of its delete yet.
func (n *Node) copyChannel(t *queue.Topic, channel string) error {
	if t.FindChannel(channel) != nil {
		return nil
	}
	n.missing.copying.Lock()
	defer n.missing.copying.Unlock()
	defer n.registry.Inherit(t.Name())()
	_, deleted := n.registry.Deleted(t.Name(), channel)
	if (deleted || n.registry.RecentlyDeleted(t.Name())) && !n.registry.Known(t.Name(), channel) {
		return errChannelDeleted
	}
	_, err := t.Channel(channel)
	n.register(t.Name())
	return err
}
