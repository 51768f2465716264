package queue

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/node/invariants"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue/internal/dispatch"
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
	Remote      bool // another node takes messages for its consumers; it is no client of the channel
	NoRelay     bool // the channel gets no messages of other nodes while this consumer is there
	Distance    int  // of that other node: 0 in the same zone, 1 in the same region, otherwise 2

	Worker  string // names the consumer in errors and dead letters
	Process string // the same for all connections of one worker, at whichever node; empty if that is not known
}

// Subscription is one consumer's membership of a channel. Its methods may be called from several goroutines.
type Subscription struct {
	channel  *Channel
	consumer Consumer
	timeout  int64 // ns

	borrows atomic.Bool // it has taken messages of a relay since the last Release

	// Set once.
	worker         string
	named          *named // nil without Terms.Process
	sampleRate     int16
	zone           zone
	noRelay        bool
	forDeadLetters bool // see deadLetters

	// Guarded by Channel.mu.
	closed      bool
	reserved    bool // for suspects, see quarantine
	listed      bool // in inFlight.holders
	polls       bool // it uses SetDemand, from which readyCount follows
	demand      int32
	taker       dispatch.Taker
	readyCount  int // set by RDY
	deadlines   deadlines
	uncommitted []message.Message // in flight, but not sent before commit returns

	barredTo int64 // it has let a suspect time out, and gets no other before this time

	messages, finishes, requeues uint64
}

// reportedConsumers is up to how many consumers other nodes hear of each new one. They learn of more when they next offer messages.
const reportedConsumers = 16

// Subscribe adds a consumer. It fails with ErrTooManyConsumers or ErrExiting.
func (c *Channel) Subscribe(consumer Consumer, terms Terms) (*Subscription, error) {
	s := &Subscription{
		channel: c, consumer: consumer, timeout: int64(terms.MsgTimeout),
		sampleRate: int16(terms.SampleRate), noRelay: terms.NoRelay, zone: global, worker: Failure{Worker: terms.Worker}.Cleaned().Worker,
	}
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
	if terms.Remote {
		c.dealer.JoinNode(&s.taker, consumer, terms.Distance)
	} else {
		c.dealer.Join(&s.taker, consumer, int(s.zone), time.Duration(s.timeout))
		s.joinProcess(terms.Process)
	}
	if s.noRelay {
		c.noRelay++
	}
	c.uses.Add(1)
	if !c.Shared() && c.localConsumers().Relayed > 0 {
		c.shared.Store(true) // makes the topic's other nodes create the channel too
	}
	mattersToRelay := others.Count < reportedConsumers || s.noRelay || s.timeout > int64(others.Timeout)
	if !terms.Remote && mattersToRelay && c.consumersChanged != nil {
		c.consumersChanged()
	}
	return s, nil
}

// SetReady sets how many messages may be in flight to the consumer at once, as RDY does.
func (s *Subscription) SetReady(n int) {
	s.channel.mu.Lock()
	s.readyCount = n
	s.capacityChanged()
	if n <= s.unanswered() {
		s.channel.dealer.Sleep(&s.taker) // it can take nothing, so the channel must stop expecting a call of Take
	}
	s.channel.unlockAndDispatch()
}

// takeBytes bounds the bodies of one Take: enough to fill a socket's buffer, too little to hold a consumer up for long.
const takeBytes = 128 << 10

// Take appends the consumer's next messages to into: at most those that it has been dealt, cap(into)-len(into) messages and a bounded number
// of bytes. The messages are in flight to this consumer, with Attempts incremented. If there are none, or the consumer has no room left,
// Consumer.Wake is called once it can take more; otherwise the consumer must call Take again by itself. On a channel with keys it waits
// for the journal.
func (s *Subscription) Take(into []message.Message) []message.Message {
	c, q := s.channel, &s.channel.contents
	c.mu.Lock()
	now := q.monotonic()
	c.dealer.Fetching(&s.taker, time.Duration(now))
	before := len(into)
	if q.quarantine != nil {
		into = q.quarantine.try(s, into)
		s.capacityChanged()
	}
	// One round is enough, unless a filter or sampling drops all of it, or keys allow only one message each per round.
	for size := 0; size < takeBytes && (len(into) == before || q.hasKeys()); {
		supply, roundStart := c.deal(now), len(into)
		n := min(s.taker.Granted(), cap(into)-roundStart)
		if n == 0 {
			break
		}
		if q.order.Weighted() {
			n = 1
		}
		if supply.Relayed > 0 && s.zone != remote { // relayed messages go first, because their timeout is running
			s.borrow()
			into = c.inlet.arrived.Take(into, n, takeBytes)
			s.introduce(into[roundStart:])
			c.dealer.Fetched(&s.taker, len(into)-roundStart)
			into = s.markInFlight(into, roundStart)
		} else {
			bytesBefore := q.memory.Bytes()
			into = q.memory.Take(into, min(n, supply.Own), takeBytes)
			size += int(bytesBefore - q.memory.Bytes())
			c.dealer.Fetched(&s.taker, len(into)-roundStart)
			into = s.markInFlight(into, roundStart)
			c.throttle.spend(len(into) - roundStart)
			if c.inlet != nil && s.zone != remote {
				c.inlet.turns.Delivered(len(into) - roundStart)
			}
		}
		s.capacityChanged()
		q.order.Advance()
	}
	if len(into) == before || s.capacity() == 0 {
		c.dealer.Sleep(&s.taker)
	}
	mustCommit, stores := q.hasKeys() && len(into) > before, q.stores
	if mustCommit {
		s.uncommitted = into[before:] // with keys, the journal must record a delivery before it is sent
	}
	c.unlockAndDispatchAt(now)
	if mustCommit {
		return into[:before+len(s.commit(into[before:], stores))]
	}
	return into
}

// borrow records that the consumer may read bodies in a relay's buffers until it calls Release.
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

// markInFlight puts the messages of into[from:] in flight, and returns into without those that must not be sent now:
// revoked, filtered, expired, dead, quarantined, too early for key-rate, left out by sampling, in flight already, or of a journal
// that may have another leader.
func (s *Subscription) markInFlight(into []message.Message, from int) []message.Message {
	c, q := s.channel, &s.channel.contents
	wall, now := q.clock()
	deadline := now + s.timeout
	kept, unleased := from, []message.Origin(nil)
	hasKeys, anyRevoked := q.hasKeys(), c.mayHaveRevoked()
	if !hasKeys { // with keys, the commit before the delivery detects a lost leadership
		unleased = q.originsWithoutLease()
	}
	for i := from; i < len(into); i++ {
		m := &into[i]
		own := m.Origin != message.FromRelay // the node that relays a message counts it and applies the policy
		fromDisk := m.Origin == message.FromDisk
		if fromDisk {
			m.Origin = message.FromTopic
		}
		if unleased != nil && slices.Contains(unleased, m.Origin) {
			q.answerJournal(m, Returned)
			continue
		}
		if anyRevoked && c.dropIfRevoked(m, Returned) {
			continue
		}
		if own && c.policy != nil && (c.filterOut(m) || c.applyPolicy(m, wall, nil)) {
			continue
		}
		if q.quarantine != nil && q.quarantine.admit(m) {
			continue
		}
		if hasKeys && !q.order.Deliver(m) {
			continue
		}
		if own && !fromDisk {
			c.counts.deliveries[s.zone]++
		}
		if s.sampleRate > 0 && rand.IntN(100) > int(s.sampleRate) { // gone for good, neither in flight nor counted
			c.finishAtSource(m)
			continue
		}
		if own {
			m.Attempts++
			q.trace().Report(invariants.Sent, m.Body)
		}
		if hasKeys && m.Durable() { // after a failover the key stays blocked until this timeout
			m.Due = message.InFlightUntil(wall + s.timeout)
		}
		id := m.ID
		if !q.inFlight.add(id, m, s, now, deadline) {
			id = q.inFlight.idFor(m) // the id is taken: a different message gets an alias, and a second copy does not
			if !c.supersede(id, m) {
				c.deferDuplicate(id, *m, now)
				continue
			}
			q.inFlight.add(id, m, s, now, deadline)
		}
		q.answerJournal(m, Kept) // records the new Attempts and Due
		m.ID = id
		if kept != i {
			into[kept] = *m
		}
		kept++
	}
	s.messages += uint64(kept - from)
	s.demand = max(s.demand-int32(kept-from), 0)
	if s.zone == remote {
		c.counts.relayed += uint64(kept - from)
	}
	q.alarm.set(now, deadline)
	clear(into[kept:])
	return into[:kept]
}

// deferDuplicate defers a second copy of a message in flight. The copy is retried with exponential backoff, and at the
// latest when the first one times out.
func (c *Channel) deferDuplicate(id message.ID, m message.Message, now int64) {
	q := &c.contents
	first, _ := q.inFlight.get(id)
	backoff := max(now-first.delivered, int64(time.Second))
	deadline := min(max(first.deadline, now), now+backoff)
	if c.answerRelay(&m, Requeued, time.Duration(deadline-now)) {
		return // the node that relayed the copy defers it
	}
	m.Attempts-- // markInFlight has counted a delivery that does not happen
	m.Due = deadline
	q.deferred.Push(m)
	q.alarm.set(now, q.deferred.Earliest())
}

// delivery returns the delivery of a message that is in flight to this consumer, and its slot.
func (s *Subscription) delivery(id message.ID) (*flight, uint32, error) {
	f, slot := s.channel.contents.inFlight.get(id)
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
	var answer dispatch.Answer
	c.mu.Lock()
	now := c.contents.monotonic()
	var wall int64
	if c.latency != nil {
		wall, _ = c.contents.clock()
	}
	if c.inlet != nil {
		c.inlet.answers = slices.Grow(c.inlet.answers, len(ids))
	}
	for i, id := range ids {
		f, slot, err := s.delivery(id)
		if err != nil {
			refused++
			s.answeredLate(now)
			failed(i, err)
			continue
		}
		s.progressed(f, now)
		answer.Took, answer.Position, answer.IsRetry = time.Duration(now-f.delivered), int(f.position), f.message.Attempts > 1
		if i == len(ids)-1 {
			answer.Overtook = c.contents.inFlight.olderThan(f)
		}
		// A FIN skips endDelivery, which would copy the message only to drop it.
		c.counts.finishes += uint64(countIfOwn(&f.message))
		if c.latency != nil {
			c.latency.Add(wall - f.message.Timestamp)
		}
		if f.message.StoredElsewhere() { // its journal or its owner needs the answer
			s.remember(&f.message, Finished, 0)
			c.finishAtSource(&f.message)
		}
		if !seeded.Sometimes(seeded.ForgetFinish, 100) {
			c.contents.inFlight.remove(slot)
		}
	}
	if n := len(ids) - refused; n > 0 {
		s.finishes += uint64(n)
		c.intake.waits = false
		answer.Count = n
		c.dealer.Finished(&s.taker, answer, time.Duration(now))
	}
	s.capacityChanged()
	inFlight = s.unanswered()
	c.unlockAndDispatchAt(now)
	return inFlight
}

// Requeue returns messages in flight to the channel, after their delays (clamped to 0..the limit) or the policy's retry-delay.
// It rejects or postpones those for which Explain has given that verdict.
func (s *Subscription) Requeue(ids []message.ID, delays []time.Duration, failed func(i int, err error)) {
	c := s.channel
	now := time.Duration(c.contents.monotonic())
	late := func(i int, err error) {
		s.answeredLate(int64(now))
		failed(i, err)
	}
	s.answer(ids, late, func(i int, f *flight, slot uint32, requeue []message.Message) []message.Message {
		s.progressed(f, int64(now))
		outcome := Requeued.WithVerdict(c.contents.inFlight.noteOf(f).why.Outcome)
		if outcome.IsVerdict() {
			c.dealer.Declined(&s.taker, now)
		} else {
			isAtRisk := f.message.Attempts > 1 && c.policy != nil && c.policy.MaxAttempts > 0
			c.dealer.Requeued(&s.taker, isAtRisk, now)
		}
		s.remember(&f.message, outcome, delays[i])
		if outcome != Postponed {
			s.requeues++
			s.rememberFailure(f, outcome)
		}
		by, delay := c.causeOfRequeue(&f.message, outcome, delays[i])
		return c.endDelivery(slot, by, delay, requeue)
	})
}

// Touch restarts the timeout of messages in flight, up to MaxMsgTimeout after their delivery, or after their restart.
func (s *Subscription) Touch(ids []message.ID, failed func(i int, err error)) {
	c := s.channel
	c.mu.Lock()
	_, now := c.contents.clock()
	for i, id := range ids {
		f, slot, err := s.delivery(id)
		if err != nil {
			failed(i, err)
			continue
		}
		s.touched(f, now)
		c.answerRelay(&f.message, Touched, 0)
		deadline := min(now+s.timeout, c.contents.inFlight.start(f)+int64(c.options.MaxMsgTimeout))
		if deadline < now+s.timeout { // the owner reaches the limit first, and should blame the worker and not this node
			c.explainToRelay(&f.message, c.contents.inFlight.failure(f, TimedOut))
		}
		if deadline > f.deadline {
			s.extend(slot, deadline)
		}
	}
	c.unlockAndDispatch()
}

// extend gives a message in flight a later deadline. With keys the journal records it, for a failover. c.mu is held.
func (s *Subscription) extend(slot uint32, deadline int64) {
	q := &s.channel.contents
	if m := &q.inFlight.at(slot).message; q.hasKeys() && m.Durable() {
		m.Due = message.InFlightUntil(deadline + q.clockDiff)
		q.answerJournal(m, Kept)
	}
	q.inFlight.setDeadline(slot, deadline)
}

// Close leaves the channel. A client's messages in flight count as abandoned. Those relayed to another node do not,
// because its consumers may still answer.
func (s *Subscription) Close() {
	c := s.channel
	c.mu.Lock()
	if s.closed {
		c.mu.Unlock()
		return
	}
	s.closed = true
	c.dealer.Leave(&s.taker)
	s.leaveProcess()
	if s.noRelay {
		c.noRelay--
	}
	c.consumers = slices.DeleteFunc(c.consumers, func(other *Subscription) bool { return other == s })
	others := c.localConsumers()
	mattersToRelay := others.Count == 0 || s.noRelay || s.timeout > int64(others.Timeout)
	if s.zone != remote && mattersToRelay && c.consumersChanged != nil {
		c.consumersChanged()
	}
	var requeue []message.Message
	if s.zone != remote {
		requeue = s.abandonAll()
	}
	idle := c.Ephemeral() && len(c.consumers) == 0 && !c.exiting
	c.exiting = c.exiting || idle
	c.contents.requeueAndUnlock(requeue)
	if idle && c.onIdle != nil {
		c.onIdle(c)
	}
}

func (s *Subscription) name() string {
	if named, ok := s.consumer.(fmt.Stringer); ok {
		return named.String()
	}
	return ""
}
