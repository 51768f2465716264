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
// consumer is reserved, finishes what it has, and gets the suspects one by one. The other consumers go on, and so
// does one that answers in batches (trial.go).
//
// The node that has a message knows whether it is a suspect. If it relays one, the consumer's node isolates it.

// quarantine holds the suspects of a channel. A channel has one only while there are some. Channel.mu guards it.
type quarantine struct {
	suspects                map[message.ID]bool // until their trials begin
	own, relayed            memoryQueue         // those whose turn has come
	reserved                *Subscription       // gets no other messages
	localTrial, remoteTrial trial               // with the reserved consumer, and with another node
	remoteRound             int                 // suspects in the last remote trial; doubles for as long as nothing goes wrong there
	notBefore               int64               // no trial begins before this time, on the channel's clock
	touchAt                 int64               // when the owners of the relayed ones need a sign of life
}

const (
	maxRemoteRound = 128
	maxSuspects    = 100_000                       // bounds the ids that stay behind when their messages are dropped
	crashTime      = int64(100 * time.Millisecond) // for all connections of a crashed worker to end
	touchPeriod    = int64(time.Second)            // an owner waits two seconds longer than the consumer's timeout
)

// timedOut bars a consumer from suspected poison messages for one timeout, if it has just let one time out. The
// consumer may hang, and would use up the last attempts of them all. z may be nil.
func (z *quarantine) timedOut(f *flight) {
	if z == nil || f.abandoned || (!z.localTrial.has(f) && !z.remoteTrial.has(f)) {
		return
	}
	c := f.consumer.channel
	f.consumer.record.barredTo = c.contents.monotonic() + f.consumer.timeout
	z.remoteRound = 0
	if !f.isOwn() { // their owners may find a better node
		z.giveUpRelayed(c, Returned, everyMessage)
	}
}

// mayTry reports whether the consumer may get a suspected poison message. It may not for a while after it has let one
// time out, and then the alarm is set for the end of that time.
func (s *Subscription) mayTry() bool {
	if s.record.barredTo == 0 {
		return true
	}
	now := s.channel.contents.monotonic()
	if now < s.record.barredTo {
		s.channel.contents.alarm.set(now, s.record.barredTo)
	}
	return now >= s.record.barredTo
}

// isOnTrial reports whether a message was last sent as a suspect. z may be nil.
func (z *quarantine) isOnTrial(id message.ID) bool {
	return z != nil && (slices.Contains(z.localTrial.ids, id) || slices.Contains(z.remoteTrial.ids, id))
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

// Suspects returns the suspected poison messages that were last sent on this relay to another node. That node must
// deliver each of them alone.
func (s *Subscription) Suspects() []message.ID {
	s.channel.mu.Lock()
	defer s.channel.mu.Unlock()
	if z := s.channel.contents.quarantine; z != nil && z.remoteTrial.consumer == s && z.remoteTrial.isRunning() {
		return z.remoteTrial.ids
	}
	return nil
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
// delivered by one node at a time, because a worker may have a connection to each.
func (z *quarantine) next(c *Channel) *memoryQueue {
	switch _, now := c.contents.clock(); {
	case c.pausedOrExiting() || (z.localTrial.isRunning() && !z.localTrial.mayPair):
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

// quota returns how many suspects s may take now, if some are due.
func (z *quarantine) quota(s *Subscription) int {
	free := s.readyCount - s.deadlines.count
	switch {
	case s.zone == remote && z.needsRelay(s.channel) && s.mayTry():
		if !s.taker.Reports() { // a node of protocol 5 would give them all to a consumer that hangs
			return min(s.capacity(), 1)
		}
		return min(s.capacity(), max(2*z.remoteRound, 1), maxRemoteRound)
	case s != z.reserved:
		return 0
	case s.record.answersInBatches():
		return free
	case s.deadlines.count == 0 || z.localTrial.mayPair:
		return min(free, 1)
	}
	return 0
}

// try appends to into the suspects that s may take now.
func (z *quarantine) try(s *Subscription, into []message.Message) []message.Message {
	c, before := s.channel, len(into)
	n, from := min(z.quota(s), cap(into)-before), z.next(c)
	if n <= 0 || from == nil {
		return into
	}
	if from == &z.relayed {
		s.borrow() // the bodies may still lie in the relay's buffer
	} else {
		n = min(n, c.allowance())
	}
	into = from.take(into, n, takeBytes)
	taken := message.IDs(into[before:])
	for _, id := range taken {
		delete(z.suspects, id)
	}
	into = s.markInFlight(into, before)
	ids := message.IDs(into[before:])
	if from == &z.own { // a relayed message counts against its owner's rate limit
		c.throttle.spend(len(ids))
		z.keepSuspecting(c, taken, ids)
	}
	switch t := &z.localTrial; {
	case len(ids) == 0 || s.record.answersInBatches():
	case s.zone == remote:
		z.remoteTrial, z.remoteRound = trial{consumer: s, ids: ids}, len(ids)
	case t.mayPair:
		t.ids, t.mayPair = append(t.ids, ids...), false
	default:
		*t = beginTrial(s, ids[0], c.contents.monotonic())
	}
	return into
}

// keepSuspecting marks the messages again that were taken for a trial and not sent, if key-rate may have held them back.
func (z *quarantine) keepSuspecting(c *Channel, taken, sent []message.ID) {
	if c.policy == nil || c.policy.KeyRate.Count == 0 {
		return
	}
	for _, id := range taken {
		if !slices.Contains(sent, id) {
			z.suspects[id] = true
		}
	}
}

// advance reserves a consumer that will get the next suspected poison message alone, and wakes it once it is idle. It
// ends a quarantine that is empty.
func (z *quarantine) advance(c *Channel) {
	z.localTrial.follow(z, c.contents.monotonic())
	if z.localTrial.isRunning() {
		z.reserve(z.localTrial.consumer)
	} else {
		z.reserve(z.leastBusy(c))
	}
	if z.relayed.count > 0 {
		z.touchOrReturnRelayed(c)
	}
	if s := z.reserved; s != nil && z.quota(s) > 0 && z.next(c) != nil {
		s.consumer.Wake()
	}
	if len(z.suspects)+z.own.count == 0 && z.reserved == nil && !z.remoteTrial.isRunning() {
		c.contents.quarantine = nil
	}
}

// leastBusy picks the consumer for the next suspected poison message, if one waits: the ready local one with the fewest
// messages in flight. Consumers that have let such a message time out come last, and while mayTry bars them they are
// picked only if a relayed message waits. Those that answer in batches come just before them.
func (z *quarantine) leastBusy(c *Channel) (best *Subscription) {
	if z.own.count+z.relayed.count == 0 || c.pausedOrExiting() {
		return nil
	}
	isReady := func(s *Subscription) bool {
		return s.isConnected() && s.readyCount > 0 && (z.relayed.count > 0 || s.mayTry())
	}
	isBetter := func(s *Subscription) bool {
		return best == nil || cmp.Or(
			cmp.Compare(s.record.barredTo, best.record.barredTo),
			s.record.signs/signsOfBatches-best.record.signs/signsOfBatches,
			s.deadlines.count-best.deadlines.count) < 0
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

// reserve makes next, which may be nil, the consumer that gets suspected poison messages, and frees the previous one.
// It gets no others, except during a probe or if it answers in batches.
func (z *quarantine) reserve(next *Subscription) {
	for _, s := range []*Subscription{z.reserved, next} {
		if s != nil {
			s.reserved = s == next && !z.localTrial.opened && !s.record.answersInBatches()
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
