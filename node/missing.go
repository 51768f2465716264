package node

import (
	"context"
	"sync"
	"time"
)

// A topic or channel in another node's journal must exist here before a takeover, because consumers look for new producers only once a
// minute.

const (
	missingRetry   = 100 * time.Millisecond
	missingTimeout = time.Minute // if no node announces a name in this time, it was deleted
)

type queueName struct{ topic, channel string }

// missingQueues are the names in this node's copies of journals that it may lack.
type missingQueues struct {
	since sync.Map // maps each queueName to when it was seen
	added chan struct{}
}

// Appeared notes that a copy of a journal on this node has a topic, or a channel of it. It does not block.
func (n *Node) Appeared(topic, channel string) {
	n.missing.since.Store(queueName{topic, channel}, time.Now())
	select {
	case n.missing.added <- struct{}{}:
	default:
	}
}

// RunMissing creates the queues that Appeared has named, until ctx is done.
func (n *Node) RunMissing(ctx context.Context) error {
	for {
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
		}
	}
}

// Copy creates a topic, or a channel of it, that other nodes have, once the registry lists it. It reports whether it exists now. Calls must
// not overlap.
func (n *Node) Copy(topic, channel string) bool {
	if n.findHere(topic, channel) == nil {
		return true
	}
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
