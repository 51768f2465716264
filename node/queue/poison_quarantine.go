package queue

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue/internal/memqueue"
)

// A message that crashes its worker costs all others in that worker's hands an attempt too, and they
// come back together. So a message that was abandoned on its last attempt but one is a suspect. One
// consumer is reserved, finishes what it has, and gets the suspects in groups, one trial at a time.
// The other consumers go on.
//
//   - A suspect that is not answered loses its last attempt only if it was alone. Otherwise it joins
//     a smaller group.
//   - Groups double while all goes well, so that a worker that answers in batches gets through.
//     After a failure they start at one again.
//
// The node that has a message decides all this. If it relays a group of one, the consumer's node
// isolates it. Nothing is stored but the attempts, from which a journal's next leader finds its
// suspects again (failover_recover.go).

// quarantine holds the suspects of a channel. A channel has one only while there are some.
// Channel.mu guards it.
type quarantine struct {
	// suspects has the ids of the messages that may have crashed a worker, until they are delivered
	// again. The value is the size of the largest group in which each may be delivered.
	suspects map[message.ID]int

	// own and relayed hold the suspects that would have been delivered by now, and wait for a trial:
	// those of this node, and those of others.
	own, relayed memqueue.FIFO

	// reserved is the local consumer for the current or next trial, or nil. It gets no other
	// messages.
	reserved *Subscription

	// localTrial is the latest trial with a consumer here, and remoteTrial the latest with another
	// node.
	localTrial, remoteTrial trial

	// lastGroup counts this node's suspects in the last trial, and is 0 after a failure. The next
	// group may be twice as large.
	lastGroup int

	// notBefore is the monotonic time before which no trial begins, because a worker may just have
	// crashed.
	notBefore int64

	// touchAt is when the relayed suspects must be touched next, or their source nodes would time
	// them out.
	touchAt int64
}

const (
	// maxSuspects bounds the ids that stay behind when their messages are dropped. More would cost
	// memory; with fewer, real suspects are forgotten.
	maxSuspects = 100_000

	// crashTime is the time for all connections of a crashed worker to end. If it is shorter, a last
	// attempt goes to a dead connection; if it is longer, each crash delays the trials more.
	crashTime = int64(100 * time.Millisecond)

	// touchPeriod is the time between two touches of a waiting relayed suspect. It must be below the
	// two seconds that a source node adds to the consumer's timeout; a shorter one only costs
	// traffic.
	touchPeriod = int64(time.Second)
)

// trialOf returns the latest trial with a consumer of the same kind as s: one on this node, or
// another node.
func (z *quarantine) trialOf(s *Subscription) *trial {
	if s.zone == remote {
		return &z.remoteTrial
	}
	return &z.localTrial
}

// unanswered notes that a delivery has lost its consumer or timed out, so that suspected poison
// messages are next delivered singly. If the message was one of a group of suspects, another may be
// to blame: it gets its last attempt back, for a smaller group.
func (z *quarantine) unanswered(f *flight) {
	z.lastGroup = 0
	c, m := f.consumer.channel, &f.message
	if t := z.trialOf(f.consumer); t.size > 1 && t.has(f) && f.isOwn() && c.isLastAttempt(m) {
		m.Attempts--
		c.contents.answerJournal(m, Kept) // now, because the node may restart before an abandoned message times out
		c.contents.suspect(m.ID, t.fail())
	}
}

// timedOut bars a consumer from suspected poison messages for one timeout, if it has just let one
// time out. The consumer may hang, and would use up the last attempts of them all. z may be nil.
func (z *quarantine) timedOut(f *flight) {
	if z == nil || f.abandoned || !z.trialOf(f.consumer).has(f) {
		return
	}
	c := f.consumer.channel
	f.consumer.barredUntil = c.contents.monotonic() + f.consumer.timeout
	z.unanswered(f)
	if !f.isOwn() { // their source nodes may find a better node
		z.giveUpRelayed(c, Returned, everyMessage)
	}
}

// mayTry reports whether the consumer may get a suspected poison message. It may not for a while
// after it has let one time out, and then the timer is set for the end of that time.
func (s *Subscription) mayTry() bool {
	if s.barredUntil == 0 {
		return true
	}
	now := s.channel.contents.monotonic()
	if now < s.barredUntil {
		s.channel.contents.timer.set(now, s.barredUntil)
	}
	return now >= s.barredUntil
}

// returned marks a message as suspected poison again, if it was last sent as such and its consumer
// has given it back untried. z may be nil.
func (z *quarantine) returned(id message.ID) {
	if z == nil {
		return
	}
	for _, t := range []*trial{&z.localTrial, &z.remoteTrial} {
		if slices.Contains(t.ids, id) {
			z.suspects[id] = min(t.size, cmp.Or(z.suspects[id], maxGroup))
		}
	}
}

// suspect marks a message that may have crashed its worker, for a trial in a group of at most limit.
// q.mu is held.
func (q *contents) suspect(id message.ID, limit int) {
	if q.quarantine == nil {
		q.quarantine = &quarantine{suspects: map[message.ID]int{}}
	}
	all := q.quarantine.suspects
	if len(all) >= maxSuspects {
		for _, old := range slices.Sorted(maps.Keys(all))[:maxSuspects/2] {
			delete(all, old)
		}
	}
	all[id] = limit
}

// Suspects returns the suspected poison messages that the node at the other end of this relay must
// deliver alone. Those in a larger group need nothing of that node.
func (s *Subscription) Suspects() []message.ID {
	s.channel.mu.Lock()
	defer s.channel.mu.Unlock()
	if z := s.channel.contents.quarantine; z != nil && z.remoteTrial.consumer == s && z.remoteTrial.size == 1 {
		return z.remoteTrial.ids
	}
	return nil
}

// Isolate makes the channel deliver a relayed message alone, because its source node suspects it of
// crashing workers.
func (c *Channel) Isolate(id message.ID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.contents.suspect(id, 1)
}

// waiting counts the quarantined messages that are not relayed. z may be nil.
func (z *quarantine) waiting() int {
	if z == nil {
		return 0
	}
	return z.own.Len()
}

// admit holds a message back if it is suspected of crashing consumers, until its trial. It reports
// whether it did.
func (z *quarantine) admit(m *message.Message) bool {
	switch {
	case z.suspects[m.ID] == 0:
		return false
	case m.Origin == message.FromRelay:
		delete(z.suspects, m.ID) // the node that owns the message marks it as a suspect each time it relays it
		z.relayed.Push([]message.Message{*m}, nil)
	default:
		z.own.Push([]message.Message{*m}, nil)
	}
	return true
}

// next returns the queue from which a suspected poison message may be delivered now, or nil. This
// node's own are delivered by one node at a time, because a worker may have a connection to each.
func (z *quarantine) next(c *Channel) *memqueue.FIFO {
	switch _, now := c.contents.clock(); {
	case c.pausedOrExiting() || z.localTrial.isFull():
	case now < z.notBefore: // a worker may just have crashed, and its other connections have yet to end
		c.contents.timer.set(now, z.notBefore)
	case z.relayed.Len() > 0 && !z.localTrial.isRunning():
		return &z.relayed
	case z.own.Len() > 0 && !z.remoteTrial.isFull() && c.allowance() > 0:
		return &z.own
	}
	return nil
}

// needsRelay reports whether a suspected poison message must go to another node, because no consumer
// here will take it.
func (z *quarantine) needsRelay(c *Channel) bool {
	return z.waiting() > 0 && z.reserved == nil && z.next(c) == &z.own && !z.remoteTrial.isRunning()
}

// mayTake reports whether s may take suspected poison messages now from the queue that next has
// returned, which may be nil. A group that has begun stays with its consumer. A new one goes to the
// reserved consumer once that is idle or, if there is none, to another node.
func (z *quarantine) mayTake(s *Subscription, from *memqueue.FIFO) bool {
	switch {
	case from == nil || s.readyCount <= s.unanswered():
		return false
	case z.localTrial.isRunning():
		return s == z.localTrial.consumer
	case from == &z.own && z.remoteTrial.isRunning():
		return s == z.remoteTrial.consumer
	case s.zone == remote:
		return z.needsRelay(s.channel) && s.capacity() > 0 && s.mayTry()
	}
	return s == z.reserved && s.unanswered() == 0
}

// groupSize returns how many of the first suspects in a queue may be tried together by s.
func (z *quarantine) groupSize(s *Subscription, from *memqueue.FIFO) (n int) {
	if from == &z.relayed {
		return 1
	}
	limit := 2 * z.lastGroup
	if s.zone != remote { // another node may ask for a group in parts
		limit = min(limit, s.readyCount)
	}
	for m := range from.All {
		if limit = min(limit, z.suspects[m.ID]); n >= limit {
			break
		}
		n++
	}
	return max(n, 1)
}

// try puts the suspected poison messages that s may take now in flight, and appends them to into,
// within its capacity. They join the group that s is trying, or begin a new one. c.mu is held.
func (z *quarantine) try(s *Subscription, into []message.Message) []message.Message {
	c, before := s.channel, len(into)
	t, from := z.trialOf(s), z.next(c)
	if before == cap(into) || !z.mayTake(s, from) {
		return into
	}
	if !t.isRunning() {
		*t = trial{consumer: s, size: z.groupSize(s, from)}
	}
	n := min(t.size-len(t.ids), s.readyCount-s.unanswered(), cap(into)-before)
	if from == &z.relayed {
		s.borrow() // the bodies may still lie in the relay's buffer
	} else {
		n = min(n, c.allowance())
	}
	into = from.Take(into, n, takeBytes)
	taken := message.IDs(into[before:])
	for _, id := range taken {
		delete(z.suspects, id)
	}
	into = s.markInFlight(into, before)
	t.ids = append(t.ids, message.IDs(into[before:])...)
	if from == &z.own { // a relayed message counts against its source node's rate limit
		c.throttle.spend(len(into) - before)
		z.keepSuspecting(t, taken)
		z.lastGroup = len(t.ids)
	}
	return into
}

// keepSuspecting marks messages as suspected poison again if they were taken for the trial t but not
// sent. It does so only if the policy has key-rate, which may have put them off until later.
func (z *quarantine) keepSuspecting(t *trial, taken []message.ID) {
	if p := t.consumer.channel.policy; p == nil || p.KeyRate.Count == 0 {
		return
	}
	for _, id := range taken {
		if !slices.Contains(t.ids, id) {
			z.suspects[id] = t.size
		}
	}
}

// advance reserves a consumer that will get the next suspected poison messages, and wakes it once it
// is idle. It ends a quarantine that is empty.
func (z *quarantine) advance(c *Channel) {
	if z.localTrial.isRunning() {
		z.reserve(z.localTrial.consumer)
	} else {
		z.reserve(z.leastBusy(c))
	}
	if z.relayed.Len() > 0 {
		z.touchOrReturnRelayed(c)
	}
	if s := z.reserved; s != nil && z.mayTake(s, z.next(c)) {
		s.consumer.Wake()
	}
	if len(z.suspects)+z.own.Len() == 0 && z.reserved == nil && !z.remoteTrial.isRunning() {
		c.contents.quarantine = nil
	}
}

// leastBusy picks the consumer for the next suspected poison message, if one waits: the ready local
// one with the fewest messages in flight. Consumers that have let such a message time out come last,
// and while mayTry bars them they are picked only if a relayed message waits.
func (z *quarantine) leastBusy(c *Channel) (best *Subscription) {
	if z.own.Len()+z.relayed.Len() == 0 || c.pausedOrExiting() {
		return nil
	}
	isReady := func(s *Subscription) bool {
		return s.isConnected() && s.readyCount > 0 && (z.relayed.Len() > 0 || s.mayTry())
	}
	isBetter := func(s *Subscription) bool {
		return best == nil || cmp.Or(cmp.Compare(s.barredUntil, best.barredUntil), s.unanswered()-best.unanswered()) < 0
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

// reserve makes next, which may be nil, the consumer that gets suspected poison messages, and frees
// the previous one.
func (z *quarantine) reserve(next *Subscription) {
	for _, s := range []*Subscription{z.reserved, next} {
		if s != nil {
			s.reserved = s == next
			s.capacityChanged()
		}
	}
	if next != nil && next != z.reserved && next.polls { // so that it learns of its Restraint
		next.consumer.Wake()
	}
	z.reserved = next
}

// touchOrReturnRelayed touches the relayed messages that wait to be delivered alone, so that their
// nodes do not time them out. If no consumer here will take them, it gives them back.
func (z *quarantine) touchOrReturnRelayed(c *Channel) {
	if z.reserved == nil || z.reserved.noRelay || c.exiting {
		z.giveUpRelayed(c, Returned, everyMessage)
		return
	}
	_, now := c.contents.clock()
	if now >= z.touchAt {
		z.touchAt = now + touchPeriod
		for m := range z.relayed.All {
			c.answerRelay(m, Touched, 0)
		}
	}
	c.contents.timer.set(now, z.touchAt)
}

// giveUpRelayed removes relayed messages from the quarantine, and reports the outcome to the nodes
// that own them.
func (z *quarantine) giveUpRelayed(c *Channel, outcome Outcome, which filter) {
	const noDelay = 0
	for _, m := range z.relayed.Extract(math.MaxInt, which) {
		c.recovery.remember(&m, outcome, noDelay)
		c.answerRelay(&m, outcome, noDelay)
	}
}

// A suspect that fails in a group is next tried in an eighth of it. So poison is alone after at most
// three groups. A smaller split crashes workers more often; a larger one needs more trials for the
// harmless suspects.
const (
	groupSplit = 8
	maxGroup   = groupSplit * groupSplit * groupSplit
)

// trial is the last attempt of a group of suspects. It is over when none of them is in flight.
type trial struct {
	consumer *Subscription

	// size is the planned size of the group. It is 1 if the suspect is tried alone.
	size int

	// ids lists the suspects that have been sent, which may take several calls of Take.
	ids []message.ID

	// failed is set once one of them was abandoned or has timed out. No further ones are sent then.
	failed bool
}

// isRunning reports whether its consumer may still answer one of the suspects.
func (t *trial) isRunning() bool {
	for _, id := range slices.Backward(t.ids) { // the last one is the likeliest to be in flight
		if f, _, err := t.consumer.flightOf(id); err == nil && !f.abandoned {
			return true
		}
	}
	return false
}

// isFull reports whether the trial is running and takes no more suspects.
func (t *trial) isFull() bool { return (t.failed || len(t.ids) == t.size) && t.isRunning() }

// has reports whether a delivery belongs to the trial.
func (t *trial) has(f *flight) bool { return f.consumer == t.consumer && slices.Contains(t.ids, f.id) }

// fail notes that a suspect was not answered, and returns the largest group in which it may be tried
// again. The first one goes alone: it is the poison if the worker handles its messages in turn.
func (t *trial) fail() (limit int) {
	if !t.failed {
		t.failed = true
		return 1
	}
	return (t.size + groupSplit - 1) / groupSplit
}
