package queue

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// A message that crashes its worker costs all others in that worker's hands an attempt too, and they come back together.
// So a message that was abandoned on its last attempt but one is a suspect, and makes its last attempt alone: one
// consumer is reserved, finishes what it has, and gets the suspects one by one. The other consumers go on.
//
// The node that has a message knows whether it is a suspect. If it relays one, the consumer's node isolates it.

// quarantine holds the suspects of a channel. A channel has one only while there are some. Channel.mu guards it.
type quarantine struct {
	suspects                map[message.ID]bool // until their trials begin
	own, relayed            memoryQueue         // those whose turn has come
	reserved                *Subscription       // gets no other messages
	localTrial, remoteTrial trial               // with the reserved consumer, and with another node
	notBefore               int64               // no trial begins before this time, on the channel's clock
	touchAt                 int64               // when the owners of the relayed ones need a sign of life
}

const (
	maxSuspects = 100_000                       // bounds the ids that stay behind when their messages are dropped
	crashTime   = int64(100 * time.Millisecond) // for all connections of a crashed worker to end
	touchPeriod = int64(time.Second)            // an owner waits two seconds longer than the consumer's timeout
)

// trial is the last attempt of a suspect.
type trial struct {
	consumer *Subscription
	id       message.ID
}

// isRunning reports whether a suspected poison message is still in flight to the consumer that got it alone.
func (t trial) isRunning() bool {
	if t.consumer == nil {
		return false
	}
	f, _, err := t.consumer.delivery(t.id)
	return err == nil && !f.abandoned
}

// timedOut bars a consumer from suspected poison messages for one timeout, if it has just let one time out. The
// consumer may hang, and would use up the last attempts of them all. z may be nil.
func (z *quarantine) timedOut(f *flight) {
	if t := (trial{f.consumer, f.id}); z != nil && !f.abandoned && (t == z.localTrial || t == z.remoteTrial) {
		_, now := t.consumer.channel.contents.clock()
		t.consumer.noTrialUntil = now + t.consumer.timeout
	}
}

// mayTry reports whether the consumer may get a suspected poison message. It may not for a while after it has let one
// time out, and then the alarm is set for the end of that time.
func (s *Subscription) mayTry() bool {
	if s.noTrialUntil == 0 {
		return true
	}
	_, now := s.channel.contents.clock()
	if now < s.noTrialUntil {
		s.channel.contents.alarm.set(now, s.noTrialUntil)
	}
	return now >= s.noTrialUntil
}

// suspect marks a message that may have crashed its worker, so that it is delivered alone next time. q.mu is held.
func (q *contents) suspect(id message.ID) {
	if q.quarantine == nil {
		q.quarantine = &quarantine{suspects: map[message.ID]bool{}}
	}
	all := q.quarantine.suspects
	if len(all) >= maxSuspects {
		for _, old := range slices.Sorted(maps.Keys(all))[:maxSuspects/2] {
			delete(all, old)
		}
	}
	all[id] = true
}

// Suspect returns the suspected poison message that is in flight on this relay to another node, if there is one. That
// node must deliver the message alone.
func (s *Subscription) Suspect() (message.ID, bool) {
	s.channel.mu.Lock()
	defer s.channel.mu.Unlock()
	if z := s.channel.contents.quarantine; z != nil && z.remoteTrial.consumer == s {
		return z.remoteTrial.id, z.remoteTrial.isRunning()
	}
	return 0, false
}

// Isolate makes the channel deliver a relayed message alone, because its owner suspects it of crashing workers.
func (c *Channel) Isolate(id message.ID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.contents.suspect(id)
}

// waiting counts the quarantined messages that are not relayed. z may be nil.
func (z *quarantine) waiting() int {
	if z == nil {
		return 0
	}
	return z.own.count
}

// admit holds a message back if it is suspected of crashing consumers, to deliver it alone later. It reports whether it
// did.
func (z *quarantine) admit(m *message.Message) bool {
	switch {
	case !z.suspects[m.ID]:
		return false
	case m.Origin == message.FromRelay:
		delete(z.suspects, m.ID) // the node that owns the message marks it as a suspect each time it relays it
		z.relayed.push([]message.Message{*m}, nil)
	default:
		z.own.push([]message.Message{*m}, nil)
	}
	return true
}

// next returns the queue from which a suspected poison message may be delivered now, or nil. This node's own are
// delivered one at a time in the whole mesh, because a worker may have a connection to each node.
func (z *quarantine) next(c *Channel) *memoryQueue {
	switch _, now := c.contents.clock(); {
	case c.pausedOrExiting() || z.localTrial.isRunning():
	case now < z.notBefore: // a worker may just have crashed, and its other connections have yet to end
		c.contents.alarm.set(now, z.notBefore)
	case z.relayed.count > 0:
		return &z.relayed
	case z.own.count > 0 && !z.remoteTrial.isRunning() && c.allowance() > 0:
		return &z.own
	}
	return nil
}

// needsRelay reports whether a suspected poison message must go to another node, because no consumer here will take it.
func (z *quarantine) needsRelay(c *Channel) bool {
	return z.waiting() > 0 && z.reserved == nil && z.next(c) == &z.own
}

// try delivers the next suspected poison message to s by appending it to into, if s is the local consumer that is
// reserved for that and has nothing in flight. If none is reserved, s may also be the relay to another node.
func (z *quarantine) try(s *Subscription, into []message.Message) []message.Message {
	c, t, before := s.channel, &z.localTrial, len(into)
	if s.zone == remote && s.capacity() > 0 && z.needsRelay(c) && s.mayTry() {
		t = &z.remoteTrial
	} else if s != z.reserved || s.deadlines.count > 0 {
		return into
	}
	from := z.next(c)
	if from == nil || before == cap(into) {
		return into
	}
	into = from.take(into, 1, takeBytes)
	delete(z.suspects, into[before].ID)
	if from == &z.relayed {
		s.borrow() // the body may still lie in the relay's buffer
	}
	if into = s.markInFlight(into, before); len(into) > before {
		*t = trial{s, into[before].ID}
		c.throttle.spend(countIfOwn(&into[before])) // a relayed message counts against its owner's rate limit
	}
	return into
}

// advance reserves a consumer that will get the next suspected poison message alone, and wakes it once it is idle. It
// ends a quarantine that is empty.
func (z *quarantine) advance(c *Channel) {
	if !z.localTrial.isRunning() {
		z.reserve(z.leastBusy(c))
	}
	if z.relayed.count > 0 {
		z.touchOrReturnRelayed(c)
	}
	if s := z.reserved; s != nil && s.deadlines.count == 0 && z.next(c) != nil {
		s.consumer.Wake()
	}
	if len(z.suspects)+z.own.count == 0 && z.reserved == nil && !z.remoteTrial.isRunning() {
		c.contents.quarantine = nil
	}
}

// leastBusy picks the consumer for the next suspected poison message, if one waits: the ready local one with the fewest
// messages in flight. Consumers that have let such a message time out come last, and while mayTry bars them they are
// picked only if a relayed message waits.
func (z *quarantine) leastBusy(c *Channel) (best *Subscription) {
	if z.own.count+z.relayed.count == 0 || c.pausedOrExiting() {
		return nil
	}
	isReady := func(s *Subscription) bool {
		return s.isConnected() && s.readyCount > 0 && (z.relayed.count > 0 || s.mayTry())
	}
	isBetter := func(s *Subscription) bool {
		return best == nil || cmp.Or(cmp.Compare(s.noTrialUntil, best.noTrialUntil), s.deadlines.count-best.deadlines.count) < 0
	}
	if isReady(z.reserved) { // the last choice wins ties, so that one consumer gets the time to become idle
		best = z.reserved
	}
	for _, s := range c.consumers {
		if isReady(s) && isBetter(s) {
			best = s
		}
	}
	return best
}

// reserve makes next, which may be nil, the consumer that gets only suspected poison messages, and frees the previous
// one.
func (z *quarantine) reserve(next *Subscription) {
	for _, s := range []*Subscription{z.reserved, next} {
		if s != nil {
			s.reserved = s == next
			s.capacityChanged()
		}
	}
	z.reserved = next
}

// touchOrReturnRelayed touches the relayed messages that wait to be delivered alone, so that their nodes do not time
// them out. If no consumer here will take them, it gives them back.
func (z *quarantine) touchOrReturnRelayed(c *Channel) {
	if z.reserved == nil || z.reserved.noRelay || c.exiting {
		z.giveUpRelayed(c, Returned, everyMessage)
		return
	}
	_, now := c.contents.clock()
	if now >= z.touchAt {
		z.touchAt = now + touchPeriod
		for m := range z.relayed.all {
			c.answerRelay(m, Touched, 0)
		}
	}
	c.contents.alarm.set(now, z.touchAt)
}

// giveUpRelayed removes relayed messages from the quarantine, and reports the outcome to the nodes that own them.
func (z *quarantine) giveUpRelayed(c *Channel, outcome Outcome, which filter) {
	const noDelay = 0
	for _, m := range z.relayed.extract(math.MaxInt, which) {
		c.recovery.remember(&m, outcome, noDelay)
		c.answerRelay(&m, outcome, noDelay)
	}
}
