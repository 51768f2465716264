package queue

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/nsqmesh/nsqmesh/node/invariants"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/seeded"
)

// A filter and the delay before a retry are applied by the node that has the message, like every other part of a policy.

// filterOut finishes a message that the channel's filter rejects, and reports whether it did. A message whose field is
// missing or cannot be compared passes, and is counted once as unfiltered. c.policy is not nil, and c.mu is held.
func (c *Channel) filterOut(m *message.Message) bool {
	if c.policy.Filter.IsZero() {
		return false
	}
	passes, hasField := c.policy.Filter.Passes(m.Body)
	if !hasField && m.Attempts == 0 {
		c.counts.unfiltered++
	}
	if seeded.Sometimes(seeded.FilterFieldless, 1) && !hasField {
		passes = false
	}
	if !passes {
		c.counts.lost.Filtered++
		c.contents.trace().Report(invariants.Filtered, m.Body)
		c.contents.answerJournal(m, Finished)
	}
	return !passes
}

// readSize returns how many messages to read from a store for consumers that have room for n. A filter may leave out nearly all, and
// each would then cost a read of its own. c.mu is held.
func (c *Channel) readSize(n int) int {
	if n > 0 && c.policy != nil && !c.policy.Filter.IsZero() {
		return maxWanted
	}
	return n
}

// retryDelay returns the delay after a failed delivery: the one that the REQ has asked for, within the limit for delays,
// but at least the policy's retry-delay. c.mu is held.
func (c *Channel) retryDelay(m *message.Message, asked time.Duration) time.Duration {
	var least time.Duration
	if p := c.policy; p != nil && p.RetryDelay.First > 0 && m.Origin != message.FromRelay { // its owner delays that
		shortest, longest := p.RetryDelay.After(m.Attempts)
		least = min(shortest+rand.N(longest-shortest+1), cmp.Or(p.MaxDefer, longest)) // may exceed MaxReqTimeout
	}
	return max(c.allowedDelay(m, asked), least)
}

// allowedDelay shortens the delay of a REQ to the limit for delays. c.mu is held.
func (c *Channel) allowedDelay(m *message.Message, asked time.Duration) time.Duration {
	limit := c.options.MaxReqTimeout
	if c.policy != nil {
		limit = c.policy.DeferLimit(limit)
	}
	if !m.StoredElsewhere() { // the policy cannot raise the limit for a message that waits in memory
		limit = min(limit, c.options.MaxReqTimeout)
	}
	return min(asked, limit)
}

// DelayTooLong returns the reason for refusing a publish whose delay is beyond limit.
func DelayTooLong(limit time.Duration) error {
	return fmt.Errorf("the longest delay is %v; the policy setting max-defer raises that on a durable topic", limit)
}

// applyPolicy removes a message that must not be delivered (any more), and reports whether it did. last is the failure that has just
// ended its delivery, or nil. c.policy is not nil, and c.mu is held.
func (c *Channel) applyPolicy(m *message.Message, wall int64, last *Failure) bool {
	q := &c.contents
	p := c.policy
	switch {
	case p.MessageTTL > 0 && wall-m.Timestamp > int64(p.MessageTTL) && c.options.Clock.Expired(m.Timestamp, p.MessageTTL): // Expired allows for skew, and is slower
		c.contents.expired.Add(1)
		q.trace().Report(invariants.Expired, m.Body)
		q.answerJournal(m, Finished)
	case c.isLastAttempt(m):
		c.giveUp(m, last)
	default:
		return false
	}
	return true
}

// giveUp makes a message a dead letter, or drops it if the channel has no dead-letter topic. c.mu is held.
func (c *Channel) giveUp(m *message.Message, last *Failure) {
	q := &c.contents
	if c.policy == nil || c.policy.DeadLetter == "" {
		c.counts.lost.Discarded++
		q.trace().Report(invariants.Discarded, m.Body)
		q.answerJournal(m, Finished)
		return
	}
	q.trace().Report(invariants.Dead, m.Body)
	if c.dead == nil {
		c.dead = &deadLetters{Subscription: Subscription{channel: c, closed: true, forDeadLetters: true}}
	}
	c.dead.add(m, last)
}
