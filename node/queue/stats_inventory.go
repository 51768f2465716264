package queue

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/names"
	"github.com/nsqmesh/nsqmesh/internal/seeded"
)

// A store that cannot be read, and a journal that no node leads, have a depth of 0. So a decision
// must not go by depths alone. It takes an Inventory, which also says what they lack.

// Inventory holds the counters of some queues on this node, and the stores that they leave out.
type Inventory struct {
	Topics []api.Topic

	// Uncounted is empty if the counters are complete.
	Uncounted api.UncountedStores
}

// Inventory returns Stats together with Uncounted. It leaves out the messages of Durable.Moving, which no queue can act on.
func (b *Broker) Inventory(topic, channel string) Inventory {
	uncounted := b.Uncounted(topic, channel) // first, because a store may become readable meanwhile
	topics := b.statsBy(topic, channel, (*Topic).stats)
	if len(uncounted) == 0 { // a journal may have lost its leader meanwhile
		uncounted = b.Uncounted(topic, channel)
	}
	return Inventory{topics, uncounted}
}

// MayHaveBacklog reports whether a topic's own queue, and one of its channels, may have messages on this node. That
// includes those which a move hides, and those which cannot be counted.
func (b *Broker) MayHaveBacklog(topic, channel string) (inTopic, inChannel bool) {
	isUncounted := func() bool { return len(b.Uncounted(topic, channel)) > 0 }
	if isUncounted() {
		return true, true
	}
	isBehind := func(c api.Channel) bool { return c.Name == channel && c.Depth+c.InFlight+c.Deferred > 0 }
	for _, t := range b.Stats(topic, "") { // unlike an Inventory, they have the hidden messages
		inTopic, inChannel = t.Depth > 0, slices.ContainsFunc(t.Channels, isBehind)
	}
	if isUncounted() { // a journal has lost its leader meanwhile
		return true, true
	}
	return inTopic, inChannel
}

// Uncounted lists the stores on this node that may have messages of a topic and channel, and are in
// no depth. An empty name means all. It does not wait for the disk.
func (b *Broker) Uncounted(topic, channel string) (all api.UncountedStores) {
	if names.Ephemeral(topic) || names.Ephemeral(channel) {
		return nil
	}
	if topic == "" {
		b.mu.RLock()
		topics := slices.Collect(maps.Values(b.topics))
		b.mu.RUnlock()
		for _, t := range topics {
			all = append(all, t.unreadable()...)
		}
		slices.SortStableFunc(all, func(a, b api.UncountedStore) int { return slices.Compare(a.Topics, b.Topics) })
	} else if t := b.FindTopic(topic); t != nil {
		all = t.unreadable()
	}
	if journals := b.options.UncountedJournals; journals != nil {
		all = append(all, journals()...)
	}
	return all.Of(topic, channel)
}

// unreadable lists the disk queues of the topic and its channels that cannot be read. It takes no lock.
func (t *Topic) unreadable() (all api.UncountedStores) {
	if names.Ephemeral(t.name) || seeded.Sometimes(seeded.OverlookUnreadable, 1) {
		return nil
	}
	add := func(channel string, err error) {
		if err != nil {
			all = append(all, api.UncountedStore{Cause: api.StoreUnreadable, Topics: []string{t.name}, Channel: channel, Error: err.Error()})
		}
	}
	r := t.route.Load()
	add("", t.queue.unreadable())
	for _, c := range r.channels {
		add(c.name, c.unreadable())
	}
	for _, name := range r.missingNames() {
		if err, hides := errors.AsType[hiddenQueueError](r.missing[name]); hides {
			add(name, err)
		}
	}
	return all
}

func (c *Channel) unreadable() error {
	return cmp.Or(c.flightCopies.unreadable(), c.contents.unreadable())
}

func (q *contents) unreadable() error {
	if q.disk == nil {
		return nil
	}
	return q.disk.Unreadable()
}

// mayHaveOnDisk is false only if the disk queue is known to be empty.
func (q *contents) mayHaveOnDisk() bool { return q.unreadable() != nil || q.disk.stored() > 0 }

// mayHideMessages is false only if a channel that has failed to open is known to have no stored message.
func (c *Channel) mayHideMessages() bool {
	return c.contents.mayHaveOnDisk() || (c.durable != nil && c.durable.MayHaveMessagesFor(c.name))
}

// hiddenQueueError is the failure to open a channel whose disk queue or journals may have messages.
type hiddenQueueError struct{ error }

func (e hiddenQueueError) Unwrap() error { return e.error }

// resumeWhenReadable has the topic look at a queue again once that can be read. Nothing else would,
// because it has seemed empty.
func (t *Topic) resumeWhenReadable(q *contents) {
	if q.disk != nil {
		q.disk.WhenReadable(t.resume)
	}
}

// resume copies, delivers and migrates the messages that have appeared in the topic's disk queues.
func (t *Topic) resume() {
	t.updateRoute(func(*route) {}) // which starts the copier
	for _, c := range t.Channels() {
		c.dispatch()
	}
	t.startMigration()
}

// retryFlights keeps trying to restore a channel's flight copies while they are unreadable.
func (t *Topic) retryFlights(c *Channel) {
	if c.flightCopies.unreadable() == nil || t.options.stopping.Load() {
		return
	}
	time.AfterFunc(copyRetry, func() {
		c.restoreFlightsAgain()
		t.resume()
		t.retryFlights(c)
	})
}
