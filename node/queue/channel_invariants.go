package queue

import (
	"time"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// maxChecked limits the messages that checkInvariants walks, so that tests with many stay quick.
const maxChecked = 1000

// checkInvariants checks the channel's invariants, if the program is built for that. The caller
// holds c.mu, and has sent the answers.
func (c *Channel) checkInvariants() {
	q := &c.contents
	if invariants.On && q.inFlight.len()+q.memory.Len()+q.deferred.Len()+int(q.order.Parked()) <= maxChecked {
		q.checkMemory()
		q.checkInFlight()
		q.checkBytes()
		c.checkCopies()
	}
}

// checkBudgetIsEmpty checks that no memory is still charged to the budget after all queues have
// closed, if the program is built to check invariants.
func (b *Broker) checkBudgetIsEmpty() {
	if budget := b.options.budget; invariants.On && !budget.IsEmpty() {
		invariants.Broken("the memory budget of a node without queues is not empty, and counts %d bytes", budget.Used())
	}
}

// checkMemory checks that the counts of waiting messages add up.
func (q *contents) checkMemory() {
	count, bytes := 0, int64(0)
	for m := range q.memory.All {
		count, bytes = count+1, bytes+int64(len(m.Body))
	}
	if count != q.memory.Len() || bytes != q.memory.Bytes() {
		invariants.Broken("channel %s of %s has %d messages of %d bytes in memory, and counts %d of %d", q.name, q.topic, count, bytes,
			q.memory.Len(), q.memory.Bytes())
	}
}

// checkBytes checks that the running totals of body bytes in flight and deferred, which the memory
// budget relies on, match the messages.
func (q *contents) checkBytes() {
	var inFlight, deferred int64
	for f := range q.inFlight.all {
		inFlight += int64(len(f.message.Body))
	}
	for i := range q.deferred.Len() {
		deferred += int64(len(q.deferred.At(i).Body))
	}
	if inFlight != q.inFlight.bodyBytes() || deferred != q.deferred.Bytes() {
		invariants.Broken("channel %s of %s has %d bytes in flight and %d deferred, and counts %d and %d", q.name, q.topic, inFlight, deferred,
			q.inFlight.bodyBytes(), q.deferred.Bytes())
	}
}

// maxDisagreement is how long a channel and a journal may count different copies. They do while a
// batch is on its way, and while one of them is emptied and the other one waits for a quorum.
const maxDisagreement = 30 * time.Second

// checkCopies checks that the channel has as many copies of each journal's messages as the journal
// has lent it. One that is lent and nowhere here would not be delivered again, and one that is here
// and not lent would be delivered twice.
func (c *Channel) checkCopies() {
	if !c.contents.hasJournal() {
		return
	}
	copies := map[message.Origin]int64{}
	for _, m := range c.contents.list(everything) {
		copies[m.Origin]++
	}
	for _, s := range c.contents.stores[1:] { // the journals, which follow the disk queue
		lent := s.Count().Lent
		if copies[s.origin] == lent || c.exiting {
			s.journal.mismatchSince = time.Time{}
		} else if s.journal.mismatchSince.IsZero() {
			s.journal.mismatchSince = time.Now()
		} else if time.Since(s.journal.mismatchSince) > maxDisagreement {
			invariants.Broken("channel %s of %s has %d copies of a journal's messages, which has lent it %d", c.name, c.topic, copies[s.origin], lent)
		}
	}
}

// checkInFlight checks that the counts of messages in flight add up: each is in the table under its
// id, and in the list of one consumer, which is sorted by deadline.
func (q *contents) checkInFlight() {
	f := &q.inFlight
	listed, relayed := 0, 0
	for _, s := range f.consumers() {
		listed, relayed = listed+s.unanswered(), relayed+q.checkFlights(s)
	}
	if listed != f.len() || relayed != f.relayedCount() {
		invariants.Broken("channel %s of %s counts %d messages in flight, %d of them relayed, and its consumers have %d and %d",
			q.name, q.topic, f.len(), f.relayedCount(), listed, relayed)
	}
}

// checkFlights checks the list of one consumer, and returns how many of its messages came from a relay.
func (q *contents) checkFlights(s *Subscription) (relayed int) {
	f := &q.inFlight
	listed, deadline := 0, int64(0)
	for _, one := range f.of(s) {
		if found, _ := f.get(one.id); found != one || one.consumer != s || one.deadline < deadline {
			invariants.Broken("channel %s of %s has message %s in flight in the wrong place", q.name, q.topic, one.message.ID)
		}
		if listed, deadline = listed+1, one.deadline; one.message.Origin == message.FromRelay {
			relayed++
		}
	}
	if listed != s.unanswered() {
		invariants.Broken("a consumer of channel %s of %s has %d messages in flight and counts %d", q.name, q.topic, listed, s.unanswered())
	}
	return relayed
}
