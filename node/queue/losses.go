package queue

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/names"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// Losses counts what another policy would do to the messages of a topic on this node. A message counts once for each channel that has it.
type Losses struct {
	Unfinished int64 // all that wait, are in flight or deferred
	Expired    int64 // older than a shorter message-ttl
	Overflowed int64 // beyond max-depth, with drop-oldest
	Exhausted  int64 // at max-attempts, without a dead-letter topic
}

// Losses returns what would happen if the topic's policy changed from now to next. If ctx ends before all messages on disk are read, the
// others are taken to be like those that were.
func (t *Topic) Losses(ctx context.Context, now, next policy.Limits) (l Losses) {
	tooOld := time.Now().Add(-next.MessageTTL).UnixNano()
	add := func(held int64, beyond func(limit int64) int64, scan func() []Scanner) {
		l.Unfinished += held
		if next.TrimsMoreThan(now) {
			l.Overflowed += max(beyond(next.MaxDepth), 0)
		}
		if next.ExpiresSoonerThan(now) {
			l.Expired += countMatching(ctx, scan(), held, func(m *message.Message) bool { return m.Timestamp < tooOld })
		}
		if next.GivesUpSoonerThan(now) {
			l.Exhausted += countMatching(ctx, scan(), held, func(m *message.Message) bool { return m.Attempts >= next.MaxAttempts })
		}
	}
	add(t.depth(), func(limit int64) int64 { return t.queue.depth() + t.route.Load().waitingInOwnStreams() - limit }, t.scanBacklog)
	for _, c := range t.Channels() {
		if !names.Ephemeral(c.name) {
			s := c.stats()
			add(s.Depth+s.InFlight+s.Deferred, c.beyond, c.scan)
		}
	}
	return l
}

// countMatching returns how many of total messages match. If it cannot read them all, it extrapolates.
func countMatching(ctx context.Context, all []Scanner, total int64, match func(*message.Message) bool) (n int64) {
	seen := int64(0)
	for len(all) > 0 {
		batch, err := all[0]()
		for i := range batch {
			if match(&batch[i]) {
				n++
			}
		}
		seen += int64(len(batch))
		if (err != nil || ctx.Err() != nil) && seen > 0 {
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
	c.mu.Unlock()
	return append([]Scanner{scanSlice(inMemory)}, c.scanStores()...)
}

// scanStores returns scanners for the stores that have messages.
func (c *Channel) scanStores() (all []Scanner) {
	for _, s := range c.byRank() {
		if n := s.Count(); n.Waiting+n.Deferred > 0 {
			all = append(all, s.Scan())
		}
	}
	return all
}
