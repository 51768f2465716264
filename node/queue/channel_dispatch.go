package queue

import (
	"time"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
	"github.com/nsqmesh/nsqmesh/node/queue/internal/dispatch"
)

// zone says how near a consumer is. Nearer ones are served first.
type zone uint8

const (
	zoneLocal zone = iota
	regionLocal
	global
	remote // consumers on other nodes
	zones
)

// maxWanted bounds how many messages leave the disk before they are delivered. With fewer, each read
// costs more per message; with more, a crash finds more of them only in memory.
const maxWanted = 256

// unlockAndDispatch ends every critical section that may change the supply of messages or the demand
// for them. It sends the answers to the stores, and keeps messages flowing: it wakes the consumers
// whose turn it is, asks a store for more, or has the relay offer them. Messages leave the disk only
// when memory is empty and a consumer is ready.
func (c *Channel) unlockAndDispatch() { c.unlockAndDispatchAt(c.contents.monotonic()) }

// unlockAndDispatchAt is unlockAndDispatch for a caller that has read the monotonic clock since it
// took the lock.
func (c *Channel) unlockAndDispatchAt(now int64) {
	q := &c.contents
	if c.options.budget.Full() { // what the channel may take depends on what it holds
		c.intake.chargeBudget(now)
		q.timer.set(now, q.idleAt())
	}
	q.order.Advance()
	if q.quarantine != nil {
		q.quarantine.advance(c)
	}
	if len(q.answers) > 0 {
		q.sendAnswers()
	}
	c.checkInvariants()
	if c.observer != nil && q.memory.Len() == 0 {
		c.refill()
	}

	// Grant what is in memory, and ask a store for more if consumers are left without any.
	supply := c.grantMessages(now)
	want := 0
	switch {
	case q.available() == 0:
	case q.hasKeys():
		want = q.order.Wanted()
	case !c.pausedOrExiting() && supply.Own+supply.Relayed == 0:
		want = c.readSize(min(c.dispatcher.Demand(), maxWanted, c.allowance()))
	}
	if want > 0 || c.wanting {
		want = c.intake.reserveRead(want, now)
		c.wanting = want > 0
		q.want(invariants.Batch(want))
	}

	// Offer other nodes what nobody here can take, and ask them for what there is room for.
	awaitsStore := want > 0 && supply.Own == 0
	if c.outlet != nil && !awaitsStore && c.unserved() {
		c.outlet.Unserved()
	}
	var answers []Answer
	inlet := c.inlet
	if inlet != nil {
		answers = inlet.balance(supply.Reserved, now)
	}
	c.intake.chargeBudget(now)
	q.claimRoom(c.unsavedBytes())

	// Consumers are woken after unlocking, because the first thing they do is to take the lock.
	var few [4]dispatch.Waker // spares the usual case an allocation
	wakers := c.dispatcher.Wakers(few[:0])
	c.mu.Unlock()
	for _, w := range wakers {
		w.Wake()
	}
	if len(answers) > 0 {
		inlet.source.Answer(answers)
	}
}

// dispatch makes the channel look for messages, after a change outside it.
func (c *Channel) dispatch() {
	c.mu.Lock()
	c.unlockAndDispatch()
}

// grantMessages grants the messages that can be delivered now to consumers and other nodes, and
// returns how many those are. c.mu is held.
func (c *Channel) grantMessages(now int64) (s dispatch.Supply) {
	q := &c.contents
	if c.pausedBy != 0 || (q.memory.Len() == 0 && q.available() == 0) {
		c.backlogSince = never
	} else if c.backlogSince == never {
		c.backlogSince = now
	}
	if c.pausedBy == 0 {
		s.Own = min(q.memory.Len(), c.allowance())
		if c.inlet != nil {
			s.Relayed, s.Reserved = c.inlet.arrived.Len(), c.inlet.reserve(now)
		}
	}
	if t := c.checkTimer; t != nil && t.at == never { // a check that was put off may be due by now
		c.dispatcher.Check(time.Duration(now))
	}
	c.dispatcher.Dispatch(s, time.Duration(now))
	c.scheduleCheck(now)
	return s
}

// hasLeftOver reports whether the channel could deliver messages of its own that nobody has been
// granted. c.mu is held.
func (c *Channel) hasLeftOver() bool {
	q := &c.contents
	isStored := !q.hasKeys() && q.available() > 0 // with keys, stored messages may be blocked
	return c.pausedBy == 0 && (isStored || c.dispatcher.Ungranted() > 0) && c.deliverable()
}

// unserved reports whether deliverable messages wait that no local consumer can take, so that other
// nodes should get them. That includes a suspected poison message which no local consumer may try,
// even if one has room. c.mu is held.
func (c *Channel) unserved() bool {
	return (c.dispatcher.AllRoom() == 0 && c.hasLeftOver()) || c.contents.quarantine.needsRelay(c)
}

// waited returns for how long the oldest waiting message has been due. Its timestamp alone would
// overstate that for a message that was deferred, paused or requeued. c.mu is held.
func (c *Channel) waited() time.Duration {
	wall, now := c.contents.clock()
	waited := max(now-c.backlogSince, 0)
	if published := c.contents.oldestWaiting(); published != 0 {
		waited = min(waited, max(wall-published, 0))
	}
	return time.Duration(waited)
}

// capacity returns how many more messages may be in flight to the consumer.
func (s *Subscription) capacity() int { return s.recipient.Room() }

// capacityChanged tells the dispatcher that the consumer's RDY or its messages in flight have
// changed. c.mu is held.
func (s *Subscription) capacityChanged() {
	if s.polls {
		s.readyCount = s.unanswered() + int(s.demand)
	}
	ready := s.readyCount
	if s.reserved { // it gets only messages from the quarantine
		ready = 0
	}
	s.channel.dispatcher.Set(&s.recipient, ready, s.unanswered())
}

// withheld says why the consumer gets fewer messages than its RDY allows, or is empty. The limits of
// a policy and of memory concern all consumers alike, so throttledBy reports those. c.mu is held.
func (s *Subscription) withheld() string {
	if s.reserved && s.readyCount > s.unanswered() {
		return "reserved for messages that may have crashed a worker"
	}
	return s.channel.dispatcher.Withheld(&s.recipient)
}

// withheld says why the first consumer that is held back gets fewer messages than its RDY allows, or
// is empty. c.mu is held.
func (c *Channel) withheld() string {
	for _, s := range c.consumers {
		switch why := s.withheld(); {
		case why == "":
		case s.zone == remote:
			return "the consumers of a node are " + why
		default:
			return "a consumer is " + why
		}
	}
	return ""
}
