package queue

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/node/invariants"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/seeded"
)

// Consumer receives the rare signals of a channel. Neither method may block or call the channel.
type Consumer interface {
	Wake()  // there are messages to take now
	Close() // the channel was closed or deleted, so the connection should close
}

// Terms configures a subscription.
type Terms struct {
	MsgTimeout  time.Duration // 0 is Options.MsgTimeout
	SampleRate  int           // 0 is all; otherwise a message is kept with (SampleRate+1) percent
	ZoneLocal   bool
	RegionLocal bool
	Remote      bool // another node takes messages for its consumers: it is served last, and is no client of the channel
	NoRelay     bool // the channel gets no messages of other nodes while this consumer is there
}

// Subscription is one consumer's membership of a channel. Its methods may be called from several goroutines.
type Subscription struct {
	channel    *Channel
	consumer   Consumer
	timeout    int64 // ns
	sampleRate int
	noRelay    bool

	// Guarded by Channel.mu.
	readyCount int // set by RDY
	deadlines  deadlines
	zone       zone // set once
	attention  attention
	overdue    uint8     // alarms since it was called
	entry      lineEntry // in line; zero if it is in none
	closed     bool

	uncommitted []message.Message // in flight, but not sent before commit returns; guarded by Channel.mu

	borrows atomic.Bool // it has taken messages of a relay since the last Release

	messages, finishes, requeues uint64
}

// Subscribe adds a consumer. It fails with ErrTooManyConsumers or ErrExiting.
func (c *Channel) Subscribe(consumer Consumer, terms Terms) (*Subscription, error) {
	s := &Subscription{channel: c, consumer: consumer, timeout: int64(terms.MsgTimeout), sampleRate: terms.SampleRate, noRelay: terms.NoRelay, zone: global}
	if s.timeout == 0 {
		s.timeout = int64(c.options.MsgTimeout)
	}
	switch {
	case terms.Remote:
		s.zone = remote
	case terms.ZoneLocal:
		s.zone = zoneLocal
	case terms.RegionLocal:
		s.zone = regionLocal
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.exiting {
		return nil, ErrExiting
	}
	others := c.localConsumers()
	if limit := c.options.MaxChannelConsumers; limit > 0 && others.Count >= limit && !terms.Remote {
		return nil, ErrTooManyConsumers
	}
	c.consumers = append(c.consumers, s)
	if !c.Shared() && c.localConsumers().Relayed > 0 {
		c.shared.Store(true)
	}
	if !terms.Remote && (others.Count == 0 || s.noRelay || s.timeout > int64(others.Timeout)) && c.consumersChanged != nil {
		c.consumersChanged()
	}
	return s, nil
}

// room returns how many more messages may be in flight to the consumer.
func (s *Subscription) room() int {
	if s.closed {
		return 0
	}
	return max(s.readyCount-s.deadlines.count, 0)
}

// SetReady sets how many messages may be in flight to the consumer, a level and not a credit.
func (s *Subscription) SetReady(n int) {
	s.channel.mu.Lock()
	s.readyCount = n
	if s.room() == 0 {
		s.setAttention(asleep) // a consumer without room is not counted on
	} else {
		s.roomChanged()
	}
	s.channel.unlockAndDispatch()
}

// takeBytes bounds the bodies of one Take: enough to fill a socket's buffer, too little to hold a consumer up for long.
const takeBytes = 128 << 10

// Take appends the consumer's next messages to into: at most its room, its fair share, cap(into)-len(into) messages and a bounded number
// of bytes. The messages are in flight to this consumer, with Attempts incremented. If there are none, or the consumer has no room left,
// Consumer.Wake is called once it can take more; otherwise the consumer must call Take again by itself. On a channel with keys it waits
// for the journal.
func (s *Subscription) Take(into []message.Message) []message.Message {
	c := s.channel
	c.mu.Lock()
	s.setAttention(awake)
	before := len(into)
	// A filter or sampling may drop all of a turn. With keys a turn has only one message of each.
	for size := 0; c.held == 0 && size < takeBytes && (len(into) == before || c.lanes != nil); {
		own := min(c.memory.count, c.allowance())
		waiting := own
		if c.inlet != nil {
			waiting += c.inlet.arrived.count
		}
		turn := len(into)
		n := min(s.room(), cap(into)-turn, c.ready.share(waiting, s.zone))
		if n <= 0 {
			break
		}
		if own > 0 {
			stored := c.memory.bytes
			into = c.memory.take(into, min(n, own), takeBytes)
			size += int(stored - c.memory.bytes)
			into = s.markInFlight(into, turn)
			c.throttle.spend(len(into) - turn)
		} else {
			s.borrow()
			into = s.markInFlight(c.inlet.arrived.take(into, n, takeBytes), turn)
		}
		if c.lanes != nil {
			c.advanceLanes()
		}
	}
	room := s.room()
	if len(into) == before || room == 0 {
		room = 0
		s.setAttention(asleep)
	}
	mustCommit, stores := c.lanes != nil && len(into) > before, c.stores
	if mustCommit {
		s.uncommitted = into[before:]
	}
	c.unlockAfterTake(room)
	if mustCommit {
		return into[:before+len(s.commit(into[before:], stores))]
	}
	return into
}

// borrow records that the consumer may read bodies of the source until it calls Release.
func (s *Subscription) borrow() {
	if !s.borrows.Swap(true) {
		s.channel.borrowers.Add(1)
	}
}

// Release signals that the consumer no longer reads the bodies of the messages it has taken. It is optional, but without it a relay needs
// new memory for every batch.
func (s *Subscription) Release() {
	if s.borrows.Load() && s.borrows.Swap(false) {
		s.channel.borrowers.Add(-1)
	}
}

// markInFlight puts the messages of into[from:] in flight, and removes those that are dropped or deferred instead.
func (s *Subscription) markInFlight(into []message.Message, from int) []message.Message {
	c := s.channel
	wall, now := c.clock()
	deadline := now + s.timeout
	kept, doubted := from, []message.Origin(nil)
	if c.lanes == nil { // with keys, commit finds out
		doubted = c.inDoubt()
	}
	for i := from; i < len(into); i++ {
		m := &into[i]
		own, fromDisk := m.Origin != message.FromRelay, m.Origin == message.FromDisk
		if fromDisk {
			m.Origin = message.FromTopic
		}
		if doubted != nil && slices.Contains(doubted, m.Origin) {
			c.tell(m, Returned)
			continue
		}
		if own && c.policy != nil && (c.filterOut(m) || c.applyPolicy(m, wall, Returned)) {
			continue
		}
		if own && !fromDisk {
			c.counts.deliveries[s.zone]++
		}
		if s.sampleRate > 0 && rand.IntN(100) > s.sampleRate { // gone for good, neither in flight nor counted
			c.endDelivery(m, Finished, 0)
			continue
		}
		if own {
			m.Attempts++
			c.deeds().Report(invariants.Sent, m.Body)
		}
		if c.lanes != nil && m.Durable() { // the next leader holds the key until then
			m.Due = message.InFlightUntil(wall + s.timeout)
		}
		id := m.ID
		if !c.inFlight.add(id, m, s, now, deadline) {
			id = c.inFlight.idFor(m)
			if !c.supersede(id, m) {
				c.deferDuplicate(id, *m, now)
				continue
			}
			c.inFlight.add(id, m, s, now, deadline)
		}
		c.tell(m, Kept)
		m.ID = id
		if kept != i {
			into[kept] = *m
		}
		kept++
	}
	s.messages += uint64(kept - from)
	if s.zone == remote {
		c.counts.relayed += uint64(kept - from)
	}
	c.arm(now, deadline)
	clear(into[kept:])
	return into[:kept]
}

// deferDuplicate defers a second copy of a message in flight until the first one times out. A replicated message has two copies whenever
// its journal has changed the leader, and the first one is then often answered long before that. So it is tried again when the first one is
// twice as old.
func (c *Channel) deferDuplicate(id message.ID, m message.Message, now int64) {
	first, _ := c.inFlight.get(id)
	deadline := max(first.deadline, now)
	if c.policy != nil && c.policy.Replicas > 1 {
		deadline = min(deadline, now+max(now-first.delivered, int64(time.Second)))
	}
	if c.answerSource(&m, Requeued, time.Duration(deadline-now)) {
		return
	}
	m.Attempts--
	m.Due = deadline
	c.deferred.push(m)
	c.arm(now, c.deferred.earliest())
}

// delivery returns the delivery of a message that is in flight to this consumer, and its slot.
func (s *Subscription) delivery(id message.ID) (*flight, uint32, error) {
	f, slot := s.channel.inFlight.get(id)
	switch {
	case f == nil:
		return nil, 0, ErrNotInFlight
	case f.consumer != s:
		return nil, 0, ErrNotOwner
	}
	return f, slot, nil
}

// Finish finishes messages in flight to this consumer. It calls failed, in order, with the index of each id that it could not finish. The
// channel is locked meanwhile, so failed must not call it. It returns how many messages are still in flight to the consumer.
func (s *Subscription) Finish(ids []message.ID, failed func(i int, err error)) (inFlight int) {
	c := s.channel
	refused := 0
	var wall int64
	c.mu.Lock()
	if c.latency != nil {
		wall, _ = c.clock()
	}
	if c.inlet != nil {
		c.inlet.answers = slices.Grow(c.inlet.answers, len(ids))
	}
	for i, id := range ids {
		f, slot, err := s.delivery(id)
		if err != nil {
			refused++
			failed(i, err)
			continue
		}
		if c.latency != nil {
			c.latency.add(wall - f.message.Timestamp)
		}
		if f.message.StoredElsewhere() { // nobody else has to learn of the others
			s.remember(&f.message, Finished, 0)
			c.endDelivery(&f.message, Finished, 0)
		}
		if !seeded.Sometimes(seeded.ForgetFinish, 100) {
			c.inFlight.remove(slot)
		}
	}
	s.finishes += uint64(len(ids) - refused)
	s.roomChanged()
	inFlight = s.deadlines.count
	c.unlockAndDispatch()
	return inFlight
}

// Requeue returns messages in flight to the channel, after their delays (clamped to 0..the limit) or the policy's retry-delay.
func (s *Subscription) Requeue(ids []message.ID, delays []time.Duration, failed func(i int, err error)) {
	c := s.channel
	var back []message.Message
	c.mu.Lock()
	for i, id := range ids {
		f, slot, err := s.delivery(id)
		if err == nil && c.exiting {
			err = ErrExiting
		}
		if err != nil {
			failed(i, err)
			continue
		}
		s.requeues++
		s.remember(&f.message, Requeued, delays[i])
		c.counts.requeues += uint64(own(&f.message))
		back = c.endFlight(slot, Requeued, c.retryDelay(&f.message, delays[i]), back)
	}
	s.roomChanged()
	c.unlockWith(back)
}

// Touch restarts the timeout of messages in flight, up to MaxMsgTimeout after their delivery.
func (s *Subscription) Touch(ids []message.ID, failed func(i int, err error)) {
	c := s.channel
	c.mu.Lock()
	_, now := c.clock()
	for i, id := range ids {
		f, slot, err := s.delivery(id)
		if err != nil {
			failed(i, err)
			continue
		}
		c.answerSource(&f.message, Touched, 0)
		deadline := min(now+s.timeout, f.delivered+int64(c.options.MaxMsgTimeout))
		if deadline > f.deadline {
			s.extend(slot, deadline)
		}
	}
	c.unlockAndDispatch()
}

// extend gives a message in flight a later deadline. c.mu is held.
func (s *Subscription) extend(slot uint32, deadline int64) {
	c := s.channel
	if m := &c.inFlight.slots[slot].message; c.lanes != nil && m.Durable() {
		m.Due = message.InFlightUntil(deadline + c.clockDiff)
		c.tell(m, Kept)
	}
	s.setDeadline(slot, deadline)
}

// setDeadline changes a deadline without telling the message's store. c.mu is held.
func (s *Subscription) setDeadline(slot uint32, deadline int64) {
	c := s.channel
	f := c.inFlight.slots[slot]
	c.inFlight.remove(slot)
	c.inFlight.add(f.id, &f.message, s, f.delivered, deadline)
}

// Close leaves the channel. Messages in flight stay so until their timeout, as with a stock nsqd.
func (s *Subscription) Close() {
	c := s.channel
	c.mu.Lock()
	if s.closed {
		c.mu.Unlock()
		return
	}
	s.closed = true
	s.setAttention(asleep)
	c.consumers = slices.DeleteFunc(c.consumers, func(other *Subscription) bool { return other == s })
	if s.zone != remote && (s.noRelay || c.localConsumers().Count == 0) && c.consumersChanged != nil {
		c.consumersChanged()
	}
	if s.deadlines.count > 0 {
		c.departed = append(c.departed, s)
	}
	idle := c.disk == nil && len(c.consumers) == 0 && !c.exiting
	c.exiting = c.exiting || idle
	c.unlockAndDispatch()
	if idle && c.onIdle != nil {
		c.onIdle(c)
	}
}

// zone says how near a consumer is; nearer ones are served first.
type zone uint8

const (
	zoneLocal zone = iota
	regionLocal
	global
	remote // consumers on other nodes
	zones
)

// attention says whether a consumer will call Take by itself.
type attention uint8

const (
	asleep attention = iota // needs a Wake; waits in line if it has room
	called                  // was woken and is expected to call Take
	awake                   // will call Take again by itself, or was woken long ago
)

// ready holds the waiting consumers, in one line for each zone, and counts those that were woken (called).
//
// No wake-up is lost: whenever messages are waiting, the channel may deliver and a consumer is in line, another consumer is called or
// awake. That one calls Take, and every critical section (put, take, finish, leave) ends with unlockAndDispatch, which wakes the next in line
// while there are more messages than called consumers. So one put wakes one consumer, and a take that leaves messages behind wakes one
// more.
//
// A called consumer may be stuck in a write to a dead peer. So while others wait in line an alarm is set, and a consumer that
// has not taken by then no longer counts as called.
type ready struct {
	lines   [zones]line
	watched bool // the alarm is set for callTimeout
}

const (
	callTimeout = 10 * time.Millisecond

	// nearAlarms is how many of those a consumer gets before a farther zone takes its place. A busy machine may not run it within one.
	nearAlarms = 100
)

// line holds the waiting consumers of one zone, as a ring with a sentinel entry.
type line struct {
	sentinel lineEntry
	count    int32
	called   int32 // consumers of the zone that were called
}

type lineEntry struct {
	consumer   *Subscription
	prev, next *lineEntry
}

func (r *ready) init() {
	for z := range r.lines {
		ends := &r.lines[z].sentinel
		ends.prev, ends.next = ends, ends
	}
}

// share returns how many of the waiting messages a consumer may take now, so that each consumer that is at least as near, and in line or
// called, gets as many.
func (r *ready) share(waiting int, z zone) int {
	takers := 1
	for n := range z + 1 {
		takers += int(r.lines[n].count + r.lines[n].called)
	}
	return (waiting + takers - 1) / takers
}

// room returns how many messages the consumers in line would take, up to maximum.
func (r *ready) room(maximum int) int {
	sum := 0
	for z := range r.lines {
		for p := r.lines[z].sentinel.next; p.consumer != nil && sum < maximum; p = p.next {
			sum += p.consumer.room()
		}
	}
	return min(sum, maximum)
}

// setAttention sets a consumer's attention, and keeps it in line exactly while it is asleep and has room.
func (s *Subscription) setAttention(a attention) {
	l, p := &s.channel.ready.lines[s.zone], &s.entry
	if s.attention == called {
		l.called--
	}
	if a == called {
		l.called++
	}
	s.attention = a
	waits := a == asleep && s.room() > 0
	switch {
	case waits && p.consumer == nil:
		*p = lineEntry{s, l.sentinel.prev, &l.sentinel}
		p.prev.next, p.next.prev = p, p
		l.count++
	case !waits && p.consumer != nil:
		p.prev.next, p.next.prev = p.next, p.prev
		*p = lineEntry{}
		l.count--
	}
}

// roomChanged keeps the consumer in line exactly while it is asleep and has room.
func (s *Subscription) roomChanged() { s.setAttention(s.attention) }

// lose notes that a message in flight was taken away without an answer.
func (s *Subscription) lose(id message.ID) {
	delete(s.channel.diedAfter, id)
	s.roomChanged()
}

// name returns the consumer's, if it has one.
func (s *Subscription) name() string {
	if named, ok := s.consumer.(fmt.Stringer); ok {
		return named.String()
	}
	return ""
}

// callNext returns the consumer to wake, or nil if enough are called for the waiting messages.
func (c *Channel) callNext(waiting int) *Subscription {
	r := &c.ready
	var next *Subscription
	inLine, taking := int32(0), int32(0)
	for z := range r.lines {
		l := &r.lines[z]
		if next == nil {
			next = l.sentinel.next.consumer
		}
		inLine, taking = inLine+l.count, taking+l.called
	}
	if next != nil && int(taking) < waiting {
		next.setAttention(called)
		next.overdue = 0
		inLine--
	} else {
		next = nil
	}
	if inLine > 0 && !r.watched {
		r.watched = true
		_, now := c.clock()
		c.arm(now, now+int64(callTimeout))
	}
	return next
}

// expireCalls stops counting on consumers that were woken and have not called Take.
func (c *Channel) expireCalls() {
	c.ready.watched = false
	next := zoneLocal // the nearest zone with a consumer in line
	for next < remote && c.ready.lines[next].count == 0 {
		next++
	}
	for _, s := range c.consumers {
		if s.attention != called {
			continue
		}
		if s.overdue++; next <= s.zone || next == remote || s.overdue >= nearAlarms {
			s.setAttention(awake)
		}
	}
}
