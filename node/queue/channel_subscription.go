package queue

import (
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue/internal/dispatch"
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
	process        *processState // nil without Terms.Process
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
	recipient   dispatch.Recipient
	readyCount  int // set by RDY
	deadlines   deadlines
	uncommitted []message.Message // in flight, but not sent before commit returns

	barredUntil int64 // it has let a suspect time out, and gets no other before this time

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
		c.dispatcher.JoinNode(&s.recipient, consumer, terms.Distance)
	} else {
		c.dispatcher.Join(&s.recipient, consumer, int(s.zone), time.Duration(s.timeout))
		s.joinProcess(terms.Process)
	}
	if s.noRelay {
		c.noRelay++
	}
	c.activity.Add(1)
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
		s.channel.dispatcher.Sleep(&s.recipient) // it can take nothing, so the channel must stop expecting a call of Take
	}
	s.channel.unlockAndDispatch()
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
	c.dispatcher.Leave(&s.recipient)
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

// Restraint says whether a channel holds messages back from one consumer in particular.
type Restraint uint8

// The restraints.
const (
	Unrestrained   Restraint = iota
	AwaitsSuspects           // it has nothing in flight, and is reserved for messages that may have crashed a worker
	HeldBack                 // it keeps failing, or is reserved and has messages in flight
)

// SetDemand takes the place of SetReady for a consumer that polls. It asks for n more messages, whatever is in flight.
// Each delivery uses up one of them, and the end of a delivery makes no room. The result is valid if n is above 0.
func (s *Subscription) SetDemand(n int) Restraint {
	c := s.channel
	c.mu.Lock()
	s.polls, s.demand = true, int32(n)
	s.capacityChanged()
	s.recipient.SetMayHaveEnded(s.readyCount == 0)
	if n == 0 {
		c.dispatcher.Sleep(&s.recipient)
	}
	restraint := s.restraint()
	c.unlockAndDispatch()
	return restraint
}

// restraint is for a consumer that is ready. c.mu is held.
func (s *Subscription) restraint() Restraint {
	switch {
	case s.reserved && s.unanswered() == 0:
		return AwaitsSuspects
	case !s.recipient.Works():
		return HeldBack
	}
	return Unrestrained
}
