package queue

import (
	"math"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/seeded"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue/internal/keyed"
)

// A channel with keys stops reading ahead at these limits.
const (
	MaxKeys   = keyed.MaxKeys
	MaxParked = keyed.MaxParked
)

// setKeys adapts the delivery order to a policy. If the order has to be replaced, the messages that
// were read ahead go back to their journals, and the new order starts with those in flight. c.mu is
// held.
func (c *Channel) setKeys(p *policy.Limits) {
	q := &c.contents
	if p != nil && (p.Key.IsZero() || c.Ephemeral()) {
		p = nil
	}
	if adapted := q.order.Follow(p); adapted {
		return
	}
	q.unload(readAhead, Returned)
	replaced := q.order
	q.order = keyed.FIFO{}
	if p != nil {
		q.order = keyed.New(keyHost{c, q}, p, replaced, c.options.Clock, c.options.Log.With("topic", c.topic, "channel", c.name))
	}
	for _, m := range q.list(selection{states: isInFlight, wants: (*message.Message).Durable}) {
		q.order.EnterInFlight(m)
	}
	q.rewindStores()
}

// readAhead selects the copies that a queue can give back to their journals.
var readAhead = selection{states: notInFlight, except: onlyInMemory}

// hasKeys reports whether delivery is ordered by key. Only then is there a limit of deliveries per key.
func (q *contents) hasKeys() bool { return q.order.Permits() > 0 }

// rereadLanes makes a keyed channel read its journals again, because one of them has received older
// messages.
func (q *contents) rereadLanes() {
	q.mu.Lock()
	defer q.unlockAndWake()
	if q.hasKeys() {
		q.unload(readAhead, Returned)
		q.rewindStores()
	}
}

// rewindStores makes each journal deliver again from the oldest message that the channel does not
// hold, so that keys get their messages in order. q.mu is held.
func (q *contents) rewindStores() {
	q.sendAnswers()
	for _, s := range q.stores {
		if s.journal != nil {
			s.journal.SetOrdered(q.hasKeys()) // rewinds, if the channel has or had keys
			q.order.Rewound(s.origin)
		}
	}
}

// keyHost implements keyed.Channel.
type keyHost struct {
	c *Channel
	q *contents
}

func (h keyHost) Lock() { h.c.mu.Lock() }

// Unlock unlocks the channel, and wakes consumers for the messages that have become deliverable.
func (h keyHost) Unlock() { h.c.unlockAndDispatch() }

// Charge reports the channel's current use of memory to the node's budget.
func (h keyHost) Charge() { h.q.charge() }

func (h keyHost) WakeAt(now, at int64)         { h.q.timer.set(now, at) }
func (h keyHost) Push(batch []message.Message) { h.q.pushLoaded(batch) }
func (h keyHost) PushFront(m message.Message)  { h.q.memory.PushFront([]message.Message{m}) }

// Defer defers the messages that are not due yet, and returns the others.
func (h keyHost) Defer(batch []message.Message) []message.Message { return h.q.deferNotDue(batch) }

// Busy returns copies of the messages that may block their keys.
func (h keyHost) Busy() (inFlight, deferred []message.Message) {
	return h.q.list(allInFlight), deferredPlace{h.q}.list(allDeferred, math.MaxInt)
}

// FilterOut finishes a message that the channel's filter rejects, and reports whether it did.
func (h keyHost) FilterOut(m message.Message) bool {
	if h.c.policy.Filter.IsZero() {
		return false
	}
	passes, _ := h.c.policy.Filter.Passes(m.Body)
	return !passes && h.c.filterOut(&m) // a message that passes is counted later, at its delivery
}

// MayBeInFlight reports whether a consumer may still have a stored message, because its Due may be
// the timeout of a delivery and not a delay. at is the current time, in ns since the Unix epoch.
func (h keyHost) MayBeInFlight(m message.Message, at int64) bool {
	return h.c.recovery.mayBeInFlight(&m, at)
}

// Answer queues an outcome, such as Finished, for the journal that stores m.
func (h keyHost) Answer(m message.Message, outcome Outcome) { h.q.answerJournal(&m, outcome) }

// Rewind makes each journal deliver again from the oldest message that the channel does not hold.
func (h keyHost) Rewind() { h.q.rewindStores() }

func (h keyHost) State() keyed.State {
	return keyed.State{
		Paused: h.c.pausedBy != 0, Exiting: h.c.exiting, Consumers: len(h.c.consumers), Deferred: h.q.deferred.Len(),
		Ready: h.q.memory.Len(), ReadyBytes: h.q.memory.Bytes(), Oldest: h.q.memory.Oldest(), MemoryShort: h.q.isMemoryShort(),
	}
}

// Room returns how many bytes of bodies the memory budget lets the channel read back from its
// journals now.
func (h keyHost) Room() int {
	n := h.c.intake.room(h.c.intake.cost())
	return int(min(int64(min(n, math.MaxInt32))*h.c.intake.cost(), math.MaxInt32))
}

// Clock returns the channel's monotonic time, and how far the wall clock is ahead of it.
func (h keyHost) Clock() (now, toWall int64) {
	_, now = h.q.clock()
	return now, h.q.clockDiff
}

// TakeDeferred removes the wanted deferred messages from memory, and returns them with their due
// times on the wall clock.
func (h keyHost) TakeDeferred(wants keyed.Filter) []message.Message {
	return h.q.onWallClock(h.q.deferred.Extract(math.MaxInt, wants))
}

// Shelf returns the journal to which messages of an origin can be evicted, or nil. It first brings
// the journals up to date with the finishes and requeues that the channel has buffered.
func (h keyHost) Shelf(origin message.Origin) keyed.Shelf {
	h.q.sendAnswers()
	if j := h.q.storeOf(origin).journal; j != nil {
		return j.JournalStore
	}
	return nil
}

// WithBodies returns a copy of a batch with its missing bodies read from the journals, without the
// messages that are gone there. The channel must not be locked.
func (h keyHost) WithBodies(batch []message.Message) ([]message.Message, error) {
	return withBodies(h.q.byRank(), batch)
}

// commitRetry is the pause after a journal could not record deliveries. A shorter one spins on a
// journal without a quorum; a longer one stalls a channel that could deliver again.
const commitRetry = 100 * time.Millisecond

// commit writes deliveries of an ordered channel to the journal before they are sent, and returns
// those that the consumer may still get. If the write fails, the batch is taken back and the channel
// pauses briefly.
//
// The same write has the FINs before them, so after a crash no message comes again behind a later
// one of its key. A leader that was cut off cannot write, so it delivers nothing. And the next
// leader finds the deadlines, until which it holds those keys back.
func (s *Subscription) commit(batch []message.Message, stores []store) []message.Message {
	c := s.channel
	for _, from := range stores {
		isFromStore := func(m message.Message) bool { return m.Origin == from.origin }
		if from.journal == nil || seeded.Sometimes(seeded.DeliverUnwritten, 1) || !slices.ContainsFunc(batch, isFromStore) {
			continue
		}
		if err := from.journal.Flush(); err != nil {
			c.setPauseReason(stalled, true)
			time.AfterFunc(commitRetry, func() { c.setPauseReason(stalled, false) })
			s.Return(message.IDs(batch))
			break
		}
	}
	c.mu.Lock()
	defer c.unlockAndDispatch()
	s.uncommitted = nil
	batch = slices.DeleteFunc(batch, func(m message.Message) bool { // it was returned, or has timed out meanwhile
		_, _, err := s.flightOf(m.ID)
		return err != nil
	})
	c.contents.order.Recorded(batch)
	if len(batch) == 0 {
		c.dispatcher.Sleep(&s.recipient)
	}
	return batch
}

// undoUncommitted cancels the deliveries to other nodes that still wait for a commit in a store
// which is being removed. They will never be sent, but the next leader would count an attempt and
// block their keys. c.mu is held.
func (r *recovery) undoUncommitted(from Store) {
	c := r.channel
	isCopy := c.contents.copiesOf(from)
	var requeue []message.Message
	for _, s := range c.consumers {
		for i := range s.uncommitted {
			if f, slot, err := s.flightOf(s.uncommitted[i].ID); err == nil && s.zone == remote && isCopy(&f.message) {
				requeue = c.endDelivery(slot, byReturn, 0, requeue)
				s.capacityChanged()
			}
		}
	}
	c.contents.answerJournals(requeue, Returned)
}

// Keyed reports whether the channel's policy names a key. Subscription.Take may then wait for a journal.
func (c *Channel) Keyed() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.contents.hasKeys()
}

// heldByKeyRate returns "key-rate" if that setting holds back more than half of the waiting
// messages, and otherwise "". It also returns "" if the channel can read no further ahead (k.Full),
// because other keys then wait too.
func heldByKeyRate(k *api.Keys, waiting int64) string {
	if k == nil || k.Full || 2*k.Paced <= waiting {
		return ""
	}
	return policy.KeyRate
}

// LongestKeys returns up to n keys behind which most messages wait, and what blocks each of them. It
// may wait for the disk.
func (c *Channel) LongestKeys(n int) []api.Key {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.contents.order.Longest(n)
}
