package node

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/node/names"
)

// A topic or channel in another node's journal must exist here before a takeover, because consumers look for new producers only once a
// minute. A home creates its topics as soon as another node has them, so that a tail is there before the first publish.

const (
	missingRetry   = 100 * time.Millisecond
	missingTimeout = time.Minute      // if no node announces a name in this time, it was deleted
	takeOffTime    = 10 * time.Second // for nsqadmin to delete a topic on one node after another
)

type queueName struct{ topic, channel string }

// missingQueues are the names in this node's copies of journals that it may lack.
type missingQueues struct {
	since    sync.Map // maps each queueName to when it was seen
	takenOff sync.Map // names of the topics that were just deleted on this node alone
	added    chan struct{}
}

func (m *missingQueues) wake() {
	select {
	case m.added <- struct{}{}:
	default:
	}
}

// takeOff keeps a home from copying a topic back for a while. Otherwise a topic could never be deleted node by node.
func (m *missingQueues) takeOff(topic string) {
	now := time.Now()
	m.takenOff.Store(topic, now)
	time.AfterFunc(takeOffTime, func() {
		m.takenOff.CompareAndDelete(topic, now)
		m.wake()
	})
}

// Appeared notes that a copy of a journal on this node has a topic, or a channel of it. It does not block.
func (n *Node) Appeared(topic, channel string) {
	n.missing.since.Store(queueName{topic, channel}, time.Now())
	n.missing.wake()
}

// RunMissing creates the queues that Appeared has named, and the topics that homes need, until ctx is done.
func (n *Node) RunMissing(ctx context.Context) error {
	policies := n.PolicyChanges()
	for {
		var changed <-chan struct{}
		if homes := n.Policies().Homes(); homes != nil {
			changed = n.registry.View().Changed()
			if slices.ContainsFunc(homes, n.leadsHome) {
				n.copyTopicsOfHome()
			}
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
	defer n.channels.beginCopy(topic)()
	if !n.registry.Known(topic, channel) || n.registry.RecentlyDeleted(topic) {
		return false
	}
	t, err := n.Topic(topic)
	if err == nil && channel != "" {
		_, err = t.Channel(channel)
	}
	return err == nil
}

// copyTopicsOfHome creates the topics that other nodes have, and whose home this node leads.
func (n *Node) copyTopicsOfHome() {
	view, rules := n.registry.View(), n.Policies()
	for _, name := range view.Topics() {
		missing := n.broker.FindTopic(name) == nil && !names.Ephemeral(name)
		_, takenOff := n.missing.takenOff.Load(name)
		if missing && !takenOff && len(view.Topic(name).Nodes()) > 0 && n.leadsHome(rules.For(name).Home) {
			n.Copy(name, "")
		}
	}
}
