package queue

import (
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// A delivery drops a message that is older than message-ttl. This file drops those that no consumer
// asks for. The queues have no timer for that: the node visits them, and only while some policy has
// the setting.

// DropExpired drops the expired messages of the topic and its channels, but none in flight. isTurn
// says whether this sweep covers queues with a given message-ttl. Messages that no channel has yet
// stay for longestTTL, the longest that any channel may have.
func (t *Topic) DropExpired(isTurn func(ttl time.Duration) bool, longestTTL func(topic string) time.Duration) {
	expires := func(p *policy.Limits, pausedBy pauseReasons) bool {
		return p != nil && p.MessageTTL > 0 && pausedBy&^paused == 0 && isTurn(p.MessageTTL) // a user's pause does not stop expiry
	}
	const asLoss = true
	// Each round reads the policy and the pauses again, so that a long backlog outlasts neither a
	// change nor a stop.
	for _, c := range t.route.Load().channels {
		for more := true; more; {
			c.mu.Lock()
			p, pausedBy := c.policy, c.pausedBy
			// After a failover or restart, the channel must first learn which messages consumers
			// still have in flight.
			recovering := slices.ContainsFunc(c.contents.stores, func(s store) bool { return s.recovering })
			c.mu.Unlock()
			more = expires(p, pausedBy) && !recovering && c.contents.dropExpired(p.MessageTTL, asLoss)
		}
	}
	for more := true; more; {
		r := t.route.Load()
		feedsChannels := r.open // then the messages expire there
		more = expires(r.policy, r.pausedBy) && !feedsChannels && t.depth() > 0 && t.queue.dropExpired(longestTTL(t.name), !r.keepsResults())
	}
}

// keepsResults reports whether the topic's messages wait for no consumer, and are only there to be found by their ids.
// They are meant to expire. alert-depth=0 tells such a topic from one whose workers have yet to start.
func (r *route) keepsResults() bool {
	isAwaited := slices.ContainsFunc(r.channels, func(c *Channel) bool { return !c.Ephemeral() })
	return replaces(r.policy) && r.policy.AlertDepth < 0 && !isAwaited
}

// dropExpired drops some expired messages from each place, and reports whether there may be more. asLoss says whether
// they count as lost.
func (q *contents) dropExpired(ttl time.Duration, asLoss bool) (more bool) {
	if ttl == 0 || !q.trims.tryEnter() {
		return false
	}
	defer q.trims.leave()
	clock := q.options.Clock
	tooOld := clock.Now() - int64(ttl)
	expired := func(timestamp int64) bool { return timestamp < tooOld && clock.Expired(timestamp, ttl) } // Expired allows for skew, and is slower
	var n int64
	for _, b := range q.backlogs(everything) {
		n += b.DropExpired(expired)
	}
	if q.disk != nil {
		n += q.disk.Delays().DropExpired(expired, maxDropped)
	}
	n += q.dropLoadedExpired(expired)
	q.trace().ReportUnread(invariants.Expired, n)
	if asLoss {
		q.expired.Add(uint64(n))
	}
	return n >= maxDropped
}

// dropLoadedExpired drops up to maxDropped expired messages from memory, and returns how many.
func (q *contents) dropLoadedExpired(expired func(timestamp int64) bool) int64 {
	q.mu.Lock()
	defer q.unlockAndWake()
	sel := selection{states: notInFlight, limit: maxDropped, wants: func(m *message.Message) bool { return expired(m.Timestamp) }}
	if q.hasKeys() {
		// A message that awaits redelivery may still be with a consumer, so it must block its key
		// until it is due.
		sel.except = func(m *message.Message) bool { return m.Attempts > 0 && m.Due != 0 }
	}
	// Removal copies every message that it skips. With the exact count it stops at the last expired one.
	sel.limit = len(q.list(sel))
	if sel.limit == 0 {
		return 0
	}
	return q.unload(sel, Finished)
}

// DropExpired drops expired messages from the front in growing batches, up to the first fresh
// message or an error.
func (d *diskQueue) DropExpired(expired func(timestamp int64) bool) (dropped int64) {
	for n := 1; n > 0 && dropped < maxDropped && expired(d.OldestTime()); {
		f, err := d.Oldest(n)
		if err != nil || len(f.Messages) == 0 {
			break
		}
		if fresh := slices.IndexFunc(f.Messages, func(m message.Message) bool { return !expired(m.Timestamp) }); fresh >= 0 {
			n = fresh // a front can only be removed whole
			continue
		}
		if err := f.Remove(nil); err != nil {
			break
		}
		dropped += int64(len(f.Messages))
		n = min(2*n, MoveMessages)
	}
	return dropped
}
