package queue

import (
	"context"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// Losses counts what another policy would do to the messages of one queue.
type Losses struct {
	// Unfinished counts all messages that wait, are in flight or are deferred.
	Unfinished int64

	// Unconsumed equals Unfinished in a channel that has no consumer, and is otherwise 0.
	Unconsumed int64

	// Expired counts the messages that are older than a shorter message-ttl.
	Expired int64

	// Overflowed counts the messages beyond max-depth that drop-oldest would drop.
	Overflowed int64

	// Exhausted counts the messages that have reached max-attempts, and have no dead-letter topic.
	Exhausted int64

	// Filtered counts the messages that only the new filter leaves out.
	Filtered int64

	// Unread says why some messages could not be read. The counts are too low then.
	Unread error
}

// Losses returns what would happen to the messages in the topic queue if the policy changed from
// current to next. If ctx ends before all messages on disk are read, the others are taken to be like
// those that were.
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

// countLosses reads the queue, which has total messages, and counts those that next would expire,
// give up or filter out.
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

// countMatching returns how many of total messages match. If ctx ends before it has read them all,
// it extrapolates.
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
