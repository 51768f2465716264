package queue

import (
	"context"
	"math"
	"slices"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// Losses counts what another policy would do to the messages of one queue.
type Losses struct {
	Unfinished int64 // all that wait, are in flight or deferred
	Expired    int64 // older than a shorter message-ttl
	Overflowed int64 // beyond max-depth, with drop-oldest
	Exhausted  int64 // at max-attempts, without a dead-letter topic
	Filtered   int64 // left out by another filter

	Unread error // why some messages could not be read, so that the counts are too low
}

// Losses returns what would happen to the messages in the topic queue if the policy changed from now to next. If ctx ends before all
// messages on disk are read, the others are taken to be like those that were.
func (t *Topic) Losses(ctx context.Context, now, next policy.Limits) Losses {
	l := countLosses(ctx, t.Clock(), now, next, t.depth(), t.scanBacklog)
	if next.TrimsMoreThan(now) {
		l.Overflowed = max(t.queue.depth()+t.route.Load().waitingInOwnStreams()-next.MaxDepth, 0)
	}
	return l
}

// Losses is like Topic.Losses for the messages of a channel.
func (c *Channel) Losses(ctx context.Context, now, next policy.Limits) Losses {
	s := c.stats()
	l := countLosses(ctx, c.options.Clock, now, next, s.Depth+s.InFlight+s.Deferred, c.scan)
	if next.TrimsMoreThan(now) {
		l.Overflowed = max(c.beyond(next.MaxDepth), 0)
	}
	return l
}

// countLosses counts the losses that depend on each message.
func countLosses(ctx context.Context, clock *message.Clock, now, next policy.Limits, held int64, scan func() []Scanner) Losses {
	l := Losses{Unfinished: held}
	if next.ExpiresSoonerThan(now) {
		tooOld := clock.Now() - int64(next.MessageTTL)
		l.Expired = l.countMatching(ctx, scan(), held, func(m *message.Message) bool { return m.Timestamp < tooOld })
	}
	if next.GivesUpSoonerThan(now) {
		l.Exhausted = l.countMatching(ctx, scan(), held, func(m *message.Message) bool { return m.Attempts >= next.MaxAttempts })
	}
	if next.FiltersOtherThan(now) {
		l.Filtered = l.countMatching(ctx, scan(), held, func(m *message.Message) bool {
			passes, _ := now.Filter.Passes(m.Body)
			willPass, _ := next.Filter.Passes(m.Body)
			return passes && !willPass
		})
	}
	return l
}

// countMatching returns how many of total messages match. If ctx ends before it has read them all, it extrapolates.
func (l *Losses) countMatching(ctx context.Context, all []Scanner, total int64, match func(*message.Message) bool) (n int64) {
	seen := int64(0)
	for len(all) > 0 {
		batch, err := all[0]()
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
			all = all[1:]
		}
	}
	return n
}

// scan returns scanners for the messages that the channel has now, those in flight and deferred excepted if they are another node's.
func (c *Channel) scan() []Scanner {
	c.mu.Lock()
	inMemory := slices.Concat(c.memory.peek(math.MaxInt, math.MaxInt), c.deferred.heap)
	for i := range c.inFlight.slots {
		if f := &c.inFlight.slots[i]; f.consumer != nil && f.message.Origin != message.FromRelay {
			inMemory = append(inMemory, f.message)
		}
	}
	stores := c.stores
	c.mu.Unlock()
	return append([]Scanner{scanWithBodies(stores, inMemory)}, c.scanStores()...)
}

// scanStores returns scanners for the messages outside memory.
func (c *Channel) scanStores() (all []Scanner) {
	all = append(all, c.scanParked())
	for _, s := range c.byRank() {
		if n := s.Count(); n.Waiting+n.Deferred > 0 {
			all = append(all, s.Scan())
		}
	}
	return all
}
