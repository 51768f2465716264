package queue

import (
	"context"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// Losses counts what another policy would do to the messages of one queue.
type Losses struct {
	Unfinished int64 // all that wait, are in flight or deferred
	Unconsumed int64 // all of them, in a channel that has no consumer
	Expired    int64 // older than a shorter message-ttl
	Overflowed int64 // beyond max-depth, with drop-oldest
	Exhausted  int64 // at max-attempts, without a dead-letter topic
	Filtered   int64 // left out by another filter

	Unread error // why some messages could not be read, so that the counts are too low
}

// Losses returns what would happen to the messages in the topic queue if the policy changed from current to next. If ctx ends before all
// messages on disk are read, the others are taken to be like those that were.
func (t *Topic) Losses(ctx context.Context, current, next policy.Limits) Losses {
	l := t.queue.countLosses(ctx, current, next, t.depth())
	if next.TrimsMoreThan(current) {
		l.Overflowed = max(t.queue.depth()+t.route.Load().waitingInOwnStreams()-next.MaxDepth, 0)
	}
	return l
}

// Losses predicts how many messages the channel would lose if its policy changed from current to next.
func (c *Channel) Losses(ctx context.Context, current, next policy.Limits) Losses {
	s := c.stats()
	l := c.contents.countLosses(ctx, current, next, s.Depth+s.InFlight+s.Deferred)
	c.mu.Lock()
	if len(c.consumers) == 0 {
		l.Unconsumed = l.Unfinished
	}
	c.mu.Unlock()
	if next.TrimsMoreThan(current) {
		l.Overflowed = max(c.contents.excess(next.MaxDepth), 0)
	}
	return l
}

// countLosses reads the queue, which has total messages, and counts those that next would expire, give up or filter out.
func (q *contents) countLosses(ctx context.Context, current, next policy.Limits, total int64) Losses {
	l := Losses{Unfinished: total}
	if next.ExpiresSoonerThan(current) {
		tooOld := q.options.Clock.Now() - int64(next.MessageTTL)
		l.Expired = l.countMatching(ctx, q.each(everything), total, func(m *message.Message) bool { return m.Timestamp < tooOld })
	}
	if next.GivesUpSoonerThan(current) {
		l.Exhausted = l.countMatching(ctx, q.each(everything), total, func(m *message.Message) bool { return m.Attempts >= next.MaxAttempts })
	}
	if next.FiltersOtherThan(current) {
		l.Filtered = l.countMatching(ctx, q.each(everything), total, func(m *message.Message) bool {
			passes, _ := current.Filter.Passes(m.Body)
			willPass, _ := next.Filter.Passes(m.Body)
			return passes && !willPass
		})
	}
	return l
}

// countMatching returns how many of total messages match. If ctx ends before it has read them all, it extrapolates.
func (l *Losses) countMatching(ctx context.Context, next Scanner, total int64, match func(*message.Message) bool) (n int64) {
	seen := int64(0)
	for {
		batch, err := next()
		for i := range batch {
			if match(&batch[i]) {
				n++
			}
		}
		seen += int64(len(batch))
		if err != nil {
			l.Unread = err
			return n
		}
		if ctx.Err() != nil && seen > 0 {
			return int64(float64(n) / float64(seen) * float64(max(total, seen)))
		}
		if len(batch) == 0 {
			return n
		}
	}
}
