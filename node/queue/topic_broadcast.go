package queue

import (
	"errors"
	"slices"
	"sync"

	"github.com/nsqmesh/nsqmesh/internal/names"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// A broadcast is a topic that is durable only by default, and whose channels are all ephemeral. If it
// stored its messages, it would grow for ever, and each new channel would get all the old ones. So it
// gives them to its listeners and stores nothing, as a stock nsqd does. A listener is an ephemeral
// channel that is not a tail's.
//
// A memory topic is one too while a journal still has messages from its durable past, because its
// ephemeral channels cannot take those away.
//
// The messages that wait in the topic, from before its first listener or from a pause, have been
// promised to survive. Listeners get copies, and the original leaves only when a copy is finished.

// listens reports whether a channel of that name would be a listener of a broadcast.
func (r *route) listens(channel string) bool {
	return (r.policy == nil || r.policy.MayBroadcast()) && r.isObserver(channel) && !names.Tail(channel)
}

// findListeners sets listeners and onlyListeners.
func (r *route) findListeners() {
	r.listeners = slices.DeleteFunc(slices.Clone(r.observers), func(c *Channel) bool { return !r.listens(c.name) })
	mayHaveOthers := len(r.consuming) > 0 || len(r.missing) > 0 || r.growths > 0
	r.onlyListeners = len(r.listeners) > 0 && !mayHaveOthers
}

// isBroadcast reports whether only listeners want the topic's messages. A node that has never met its
// mesh cannot know that.
func (t *Topic) isBroadcast(r *route) bool { return r.onlyListeners && !t.options.isolated.Load() }

// passesThrough reports whether a client's batch goes to the observers without being stored.
func (t *Topic) passesThrough(r *route) bool {
	return t.isBroadcast(r) && r.started && r.pausedBy&^frozen == 0 // a freeze concerns only the waiting messages
}

// PassesThrough reports whether the topic is a broadcast that stores no publish now.
func (t *Topic) PassesThrough() bool { return t.passesThrough(t.route.Load()) }

// receivers returns the channels whose backlogs hold up publishers: the consuming ones, or else the
// listeners of a broadcast.
func (t *Topic) receivers(r *route) []*Channel {
	if !t.passesThrough(r) {
		return r.consuming
	}
	return r.listeners
}

// SetIsolated sets whether the node has seeds, and has never met its mesh. Other nodes may then have
// ordinary channels of any topic, so none is a broadcast.
func (b *Broker) SetIsolated(on bool) { b.options.isolated.Store(on) }

// IsIsolated returns the argument of the last SetIsolated.
func (b *Broker) IsIsolated() bool { return b.options.isolated.Load() }

// asCopiesOfWaiting returns a batch that waits in its topic as an observer gets it.
func asCopiesOfWaiting(batch []message.Message) []message.Message {
	batch = slices.Clone(batch)
	for i := range batch {
		batch[i].Origin = message.FromBacklog
	}
	return batch
}

// heardMessages collects the waiting messages of a topic that listeners have finished, until they are
// removed. That takes a write, which a FIN must not wait for.
type heardMessages struct {
	// mu guards the fields below. It is taken after Channel.mu.
	mu sync.Mutex

	// chosen names the messages by their ids and timestamps.
	chosen Withdrawal

	// removing is set while a goroutine runs removeHeard.
	removing bool
}

// noteHeard has a waiting message removed if the topic is a broadcast, because a listener has finished
// its copy. It does not block.
func (t *Topic) noteHeard(m *message.Message) {
	if !t.isBroadcast(t.route.Load()) {
		return
	}
	h := &t.heard
	h.mu.Lock()
	defer h.mu.Unlock()
	h.chosen.IDs, h.chosen.Timestamps = append(h.chosen.IDs, m.ID), append(h.chosen.Timestamps, m.Timestamp)
	if !h.removing {
		h.removing = true
		go t.startRemovingHeard() // Topic.mu must not follow the channel's lock
	}
}

func (t *Topic) startRemovingHeard() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.route.Load().exiting {
		t.copiers.Go(t.removeHeard)
	}
}

// removeHeard removes the messages that listeners have finished, until none is left. After a failure
// they stay, and the topic's next channel gets them again.
func (t *Topic) removeHeard() {
	for w := t.heard.take(); len(w.IDs) > 0; w = t.heard.take() {
		if _, err := t.withdraw(w.byIDs(), sendNowhere); err != nil && !errors.Is(err, ErrBusy) {
			t.options.Log.Warn("failed to remove the messages that an ephemeral channel has finished", "topic", t.name, "err", err)
		}
	}
}

// take returns the messages that were noted since the last call. If there are none, the caller must end.
func (h *heardMessages) take() (w Withdrawal) {
	h.mu.Lock()
	defer h.mu.Unlock()
	w, h.chosen = h.chosen, Withdrawal{}
	h.removing = len(w.IDs) > 0
	return w
}
