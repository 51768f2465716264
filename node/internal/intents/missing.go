package intents

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/names"
	"github.com/nsqmesh/nsqmesh/node/internal/dirty"
	"github.com/nsqmesh/nsqmesh/node/internal/homes"
	"github.com/nsqmesh/nsqmesh/node/internal/policies"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

// A topic or channel in another node's journal must exist here before a takeover, because consumers look for new producers only once a
// minute. A home creates its topics as soon as another node has them, so that a tail is there before the first publish.

const (
	// missingRetry is the time between two tries to create a queue that a replica has. If no node has
	// announced its name after missingTimeout, it was deleted.
	missingRetry   = 100 * time.Millisecond
	missingTimeout = time.Minute

	// recreateDelay is the time that nsqadmin or a script has to delete a queue on one node after another.
	recreateDelay = 10 * time.Second

	// A pass over all topics of other nodes finds what has no signal of its own, such as a journal's
	// new leader. With each passTopics of them, two passes are a second further apart.
	passTopics   = 100
	maxPassPause = 5 * time.Second
)

// MissingQueues creates the queues that this node lacks for its replicas of journals, and as a home.
type MissingQueues struct {
	broker   *queue.Broker
	registry *registry.Registry
	policies *policies.Store
	local    *Applier
	channels *ChannelKeeper
	homes    *homes.Homes
	idle     *IdleTopics

	// since maps each api.QueueName that Run has yet to create to the time.Time of its Add.
	since sync.Map

	// deletedLocally holds the names of the topics that were just deleted on this node alone.
	deletedLocally sync.Map

	// due collects the topics whose policies or homes have changed, and wakes Run.
	due *dirty.Topics

	// elsewhere holds the non-ephemeral topics that only other nodes have, as of the registry's view with
	// the number revision. Only Run uses these two and nextPass.
	elsewhere map[string]bool
	revision  uint64

	// nextPass is the earliest time at which Run visits all of elsewhere again.
	nextPass time.Time
}

// Wake makes Run check again for missing queues, at once for the given topics. It does not block.
func (m *MissingQueues) Wake(topics ...string) { m.due.Add(topics...) }

// delayRecreate keeps a home from creating a topic again for recreateDelay. Otherwise a topic could never be deleted
// node by node.
func (m *MissingQueues) delayRecreate(topic string) {
	now := time.Now()
	m.deletedLocally.Store(topic, now)
	time.AfterFunc(recreateDelay, func() {
		m.deletedLocally.CompareAndDelete(topic, now)
		m.Wake(topic)
	})
}

// Add notes a queue for Run to create. It does not block.
func (m *MissingQueues) Add(topic, channel string) {
	m.since.Store(api.QueueName{Topic: topic, Channel: channel}, time.Now())
	m.Wake()
}

// Run creates missing queues until ctx is done.
func (m *MissingQueues) Run(ctx context.Context) error {
	for {
		var changed <-chan struct{}
		var pass, retry <-chan time.Time
		if due := m.due.Take(); m.policies.Homed() {
			changed, pass = m.copyForHomes(due)
		}
		if done := m.copyForReplicas(); !done {
			retry = time.After(missingRetry)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-m.due.C():
		case <-retry:
		case <-pass:
		case <-changed:
		}
	}
}

// copyForHomes creates the missing topics whose home this node leads. Between two passes over all topics,
// it visits only those that are due or have changed. It must be called again when either result fires.
func (m *MissingQueues) copyForHomes(due []string) (changed <-chan struct{}, pass <-chan time.Time) {
	view, topics := m.followRegistry()
	if wait := time.Until(m.nextPass); wait > 0 {
		topics = append(topics, due...)
		pass = time.After(wait)
	} else {
		topics = slices.Collect(maps.Keys(m.elsewhere))
		m.nextPass = time.Now().Add(min(time.Duration(len(topics)/passTopics)*time.Second, maxPassPause))
	}
	changed = view.Changed()
	m.copyTopicsOfHome(view, topics)
	return changed, pass
}

// copyForReplicas creates the queues that Add has noted, and reports whether none remains.
func (m *MissingQueues) copyForReplicas() (done bool) {
	done = true
	for name, since := range m.since.Range {
		if q := name.(api.QueueName); m.Copy(q.Topic, q.Channel) || time.Since(since.(time.Time)) > missingTimeout {
			m.since.Delete(name)
		} else {
			done = false
		}
	}
	return done
}

// Copy creates a queue if the registry lists it, and reports whether it exists now. It leaves a channel
// that was deleted on this node alone to the ChannelKeeper, which knows when that must come back.
func (m *MissingQueues) Copy(topic, channel string) bool {
	_, err := m.channels.copyQueues(topic, []string{channel}, func(string) bool {
		return m.isWanted(topic, channel) && !m.registry.Intents.RecentlyDeleted(topic)
	})
	return err == nil && m.local.has(topic, channel)
}

// isWanted reports whether the registry lists a queue, and it was not deleted on this node alone.
func (m *MissingQueues) isWanted(topic, channel string) bool {
	return m.registry.Lookups.Known(topic, channel) && !m.isDeclined(topic, channel)
}

// isDeclined reports whether a channel was deleted on this node alone.
func (m *MissingQueues) isDeclined(topic, channel string) bool {
	return slices.ContainsFunc(m.registry.Intents.ChannelsBeyond(topic, nil), func(c registry.MeshChannel) bool {
		return c.Name == channel && c.Declined
	})
}

// followRegistry brings m.elsewhere up to date with the current view, which it returns with the
// topics that have changed.
func (m *MissingQueues) followRegistry() (*registry.View, []string) {
	changes := m.registry.Lookups.Since(m.revision)
	view, topics := changes.View, changes.Topics
	if changes.All {
		clear(m.elsewhere)
		topics = view.Topics()
	}
	for _, name := range topics {
		nodes := listedNodes(view, name)
		if len(nodes) > 0 && !slices.Contains(nodes, m.registry.ID()) && !names.Ephemeral(name) {
			m.elsewhere[name] = true
		} else {
			delete(m.elsewhere, name)
		}
	}
	m.revision = view.Revision()
	return view, topics
}

// listedNodes returns the ids of the nodes that lookups list for a topic, which may be unknown.
func listedNodes(view *registry.View, topic string) []string {
	if t := view.Topic(topic); t != nil {
		return t.Nodes()
	}
	return nil
}

// copyTopicsOfHome creates the topics whose home this node leads as soon as another node has them, so that a tail can
// attach before the first publish.
func (m *MissingQueues) copyTopicsOfHome(view *registry.View, topics []string) {
	for _, name := range topics {
		if m.elsewhere[name] && m.homes.Leads(name) && !m.staysDeleted(view, name) {
			m.Copy(name, "")
		}
	}
}

// staysDeleted reports whether this node has deleted a topic of view, and waits for the others to do
// the same. Only an ephemeral channel, such as a tail's, needs an idle topic before its next publish.
func (m *MissingQueues) staysDeleted(view *registry.View, topic string) bool {
	if _, deleted := m.deletedLocally.Load(topic); deleted {
		return true
	}
	return m.idle.hasDeleted(topic) && !slices.ContainsFunc(view.Topic(topic).Channels(), names.Ephemeral)
}
