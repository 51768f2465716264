package queue

import (
	"slices"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// A message that is replaced or cancelled is revoked in its journal, which may have lent the channel
// a copy. The channel asks before each delivery and each retry, so it does not matter where the copy
// is at that moment.

// mayHaveRevoked reports whether any message in memory may have been replaced or cancelled. If not,
// callers need not check each one. c.mu is held.
func (c *Channel) mayHaveRevoked() bool {
	if c.observer != nil {
		return len(c.observer.outdated.byJob) > 0
	}
	q := &c.contents
	return q.hasJournal() && slices.ContainsFunc(q.stores, store.HasRevoked)
}

// revoked returns whether a message in memory was replaced, cancelled or neither. A relayed one is
// left to its own node. c.mu is held.
func (c *Channel) revoked(m *message.Message) message.Revoked {
	if c.observer != nil && m.Origin != message.FromRelay {
		return c.observer.outdated.covers(m)
	}
	if s := c.contents.storeOf(m.Origin); s.Store != nil {
		return s.Revoked(m.ID)
	}
	return message.NotRevoked
}

func (c *Channel) isRevoked(m *message.Message) bool { return c.revoked(m) != message.NotRevoked }

// dropIfRevoked counts and ends a message if it was replaced or cancelled, and reports whether it
// was. The caller has taken it out of its queue. answer goes to its journal: Finished if a consumer
// has had the message until now, and otherwise Returned. c.mu is held.
func (c *Channel) dropIfRevoked(m *message.Message, answer Outcome) bool {
	why := c.revoked(m)
	if why == message.NotRevoked {
		return false
	}
	c.counts.revoked[why]++
	c.contents.trace().Report(invariants.Revoked, m.Body)
	c.contents.answerJournal(m, answer)
	return true
}

// DropRevoked is called after a journal has replaced or cancelled messages of the channel. stored
// counts those that were only in the journal, and lent names those of which the channel has copies.
// It drops the copies that are not in flight, and reports whether any is in flight.
func (c *Channel) DropRevoked(why message.Revoked, stored int, lent []message.ID) (running bool) {
	c.mu.Lock()
	defer c.unlockAndDispatch()
	c.counts.revoked[why] += int64(stored)
	if len(lent) == 0 {
		return false
	}
	ids := idSet(lent)
	wanted := func(m *message.Message) bool { return ids[m.ID] && c.isRevoked(m) }
	c.dropAllRevoked(c.contents.take(selection{states: notInFlight, ids: lent, wants: wanted}))
	return c.contents.countLoaded(selection{states: isInFlight, wants: wanted, limit: 1}) > 0
}

// dropAllRevoked counts and ends revoked messages that the caller has taken from memory. c.mu is
// held.
func (c *Channel) dropAllRevoked(taken []message.Message) {
	for i := range taken {
		c.dropIfRevoked(&taken[i], Returned)
	}
}
