package queue

import "slices"

// An idle topic is deleted without anybody asking for it, so that must never cost a message.

// Idle returns how many messages the topic has received, and whether it and its channels hold no
// message and have no consumer.
func (t *Topic) Idle() (messages uint64, idle bool) { return t.messages.Load(), t.isIdle() }

func (t *Topic) isIdle() bool {
	if len(t.unreadable()) > 0 {
		return false
	}
	inUse := func(c *Channel) bool { return !c.isIdle() }
	return t.queue.isEmpty() && t.depth() == 0 && t.Retained() == 0 && !slices.ContainsFunc(t.route.Load().channels, inUse)
}

func (c *Channel) isIdle() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	hasLent := func(s store) bool { return s.Count().Lent > 0 }
	q := &c.contents
	return len(c.consumers) == 0 && q.inFlight.len() == 0 && q.count(everything) == 0 && !slices.ContainsFunc(q.stores, hasLent)
}

// DeleteIdle removes a topic if it is idle and its message count is still the one that Topic.Idle
// returned. It does nothing while somebody has called KeepIdle.
func (b *Broker) DeleteIdle(t *Topic, messages uint64) (bool, error) {
	if !b.idleDeleteMu.TryLock() {
		return false, nil
	}
	defer b.idleDeleteMu.Unlock()
	if !t.stopIf(func() bool { return t.messages.Load() == messages && t.isIdle() }) {
		return false, nil
	}
	return true, b.removeTopic(t)
}

// KeepIdle keeps idle topics from being deleted until done is called. It is for messages that come
// by another way than a publish, which DeleteIdle would not see coming: those for one channel, a
// history, or a journal that this node takes over.
func (b *Broker) KeepIdle() (done func()) {
	b.idleDeleteMu.RLock()
	return b.idleDeleteMu.RUnlock
}

// Unused reports whether c is a permanent channel without consumers, while neither it nor the topic
// is paused. uses changes with each subscription and pause, so that the caller notices those between
// two calls.
func (t *Topic) Unused(c *Channel) (uses uint32, unused bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.activity.Load(), len(c.consumers) == 0 && c.pausedBy == 0 && t.route.Load().pausedBy == 0 && !c.Ephemeral()
}
