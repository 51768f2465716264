package queue

import (
	"math"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue/internal/dispatch"
	"github.com/nsqmesh/nsqmesh/node/queue/internal/memqueue"
)

// Load says how soon the consumers of a channel on one node would start more messages.
type Load = dispatch.Load

// RelaySource is the Source of a relay. It also tells the other nodes how this one's workers are doing.
type RelaySource interface {
	Source

	// SetLoad reports how soon the local consumers would start more messages. A load without room
	// means that the channel has a backlog of its own, or is full. It is called before Want with the
	// channel locked, so it must not block or call the channel.
	SetLoad(Load)

	// Progressed reports a worker's progress with a relayed message, and Failed which worker has failed one.
	// Both come before the answer for that message, and tag is its RelayTag. The channel is locked, so they
	// must not block or call it.
	Progressed(tag uint32, p Progress)
	Failed(tag uint32, id message.ID, f Failure)
}

// Inlet connects a channel to the Source of a relay. The channel asks for its messages when
// consumers have room that its own messages do not need, or when it is their turn. It does not
// store, count or expire them: every answer goes back to the node that has lent them.
type Inlet struct {
	channel *Channel
	source  RelaySource

	// Channel.mu guards the fields below.

	// arrived holds the relayed messages that no consumer has taken yet. Their timeouts are running.
	arrived memqueue.FIFO

	// turns alternates between relayed messages and the channel's own backlog.
	turns dispatch.Turns

	// standbyUntil is the monotonic time until which arrived messages may wait for a free consumer,
	// because it is their turn. Otherwise those without one go back at once.
	standbyUntil int64

	// wanted is the last argument of source.Want, which is not repeated without need.
	wanted int

	// mustRepeatWant is set after a batch has arrived, because that has used up a part of the last
	// request.
	mustRepeatWant bool

	// answers collects outcomes for the source. They are sent after unlocking, since that writes to
	// the network.
	answers []Answer
}

// Attach connects the channel to a relay. It fails with ErrExiting, or with ErrHasSource until the
// previous inlet is closed.
func (c *Channel) Attach(s RelaySource) (*Inlet, error) {
	c.mu.Lock()
	defer c.unlockAndDispatch()
	switch {
	case c.exiting:
		return nil, ErrExiting
	case c.inlet != nil:
		return nil, ErrHasSource
	}
	c.inlet = &Inlet{channel: c, source: s}
	return c.inlet, nil
}

// Close disconnects the source. Messages that no consumer has taken go back to it. Answers to the
// others are no longer reported.
func (in *Inlet) Close() {
	c := in.channel
	c.mu.Lock()
	if c.inlet == in {
		in.returnArrived(in.arrived.Len(), Returned)
		c.inlet = nil
	}
	answers := in.answers
	in.answers = nil
	c.unlockAndDispatch()
	if len(answers) > 0 {
		in.source.Answer(answers)
	}
}

// Deliver gives messages to the channel and returns how many it has taken from the front: not more
// than its consumers have room for now. The others still belong to the source. A message keeps its
// id, timestamp and attempts, which count this one.
func (in *Inlet) Deliver(batch []message.Message) (taken int) {
	c := in.channel
	c.mu.Lock()
	if c.inlet == in {
		c.intake.expect(batch)
		taken = min(len(batch), max(c.relayCapacity()-in.arrived.Len(), 0))
		if ahead := min(len(batch), in.ahead()); ahead > taken {
			taken, in.standbyUntil = ahead, c.contents.monotonic()+int64(dispatch.MaxStandby)
		}
		for i := range batch[:taken] {
			batch[i].Origin, batch[i].Due = message.FromRelay, 0
		}
		in.arrived.Push(batch[:taken], nil)
		in.turns.Arrived(taken)
		in.mustRepeatWant = true
	}
	c.unlockAndDispatch()
	return taken
}

// Borrowed reports whether a consumer may be reading bodies that a Source has delivered. It takes no lock.
//
// A source may overwrite a body once it has the answer that ends its delivery and Borrowed has been
// false since. The answer alone is not enough: a delivery can time out while it is still being
// written to a slow consumer.
func (c *Channel) Borrowed() bool { return c.borrowers.Load() > 0 }

// Load returns how soon the consumers here would start messages of other nodes.
func (c *Channel) Load() Load {
	c.mu.Lock()
	defer c.unlockAndDispatch()
	c.grantMessages(c.contents.monotonic())
	return c.loadForRelay()
}

// loadForRelay is Load, after grantMessages, with c.mu held.
func (c *Channel) loadForRelay() Load {
	l := c.dispatcher.Load()
	capacity := c.relayCapacity()
	if capacity == 0 || c.hasLeftOver() {
		return Load{Healthy: l.Healthy}
	}
	l.Room = min(l.Room, capacity)
	return l
}

// noRelayReturnsWithin is how long a channel expects a consumer with Terms.NoRelay back.
const noRelayReturnsWithin = 10 * time.Minute

// RefusesRelay reports whether the channel has a consumer with Terms.NoRelay, or expects one back, which
// would miss the messages of other nodes. The time of a stop does not count, because it keeps consumers away.
func (c *Channel) RefusesRelay() bool {
	now := time.Now()
	if began := c.options.stopBegan.Load(); began != nil {
		now = *began
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	mayReturn := c.noRelayUntil > 0 && now.Sub(c.contents.start) < time.Duration(c.noRelayUntil)*time.Second
	return c.noRelay > 0 || mayReturn
}

// takesRelayed reports whether the channel delivers messages of other nodes. With a forwarder such
// as nsq_to_nsq it does not, because that could get back what it has published to another node. c.mu
// is held.
func (c *Channel) takesRelayed() bool { return !c.pausedOrExiting() && c.noRelay == 0 }

// relayCapacity returns how many messages of other nodes the consumers have room for. c.mu is held.
func (c *Channel) relayCapacity() int {
	if !c.takesRelayed() {
		return 0
	}
	room, arrived := c.dispatcher.RoomForRelayed(), 0
	if c.inlet != nil {
		arrived = c.inlet.arrived.Len()
	}
	if room <= arrived {
		return room
	}
	return arrived + min(room-arrived, c.intake.roomForRelayed())
}

// Waited returns for how long the oldest message of the channel's own backlog has been due, or 0.
func (in *Inlet) Waited() time.Duration {
	in.channel.mu.Lock()
	defer in.channel.mu.Unlock()
	return in.channel.waited()
}

// Lead is by how much the Channel.Need of another node must exceed a wait here, for that node to get
// turns. It follows the usual job.
type Lead = dispatch.Lead

// Lead returns the margin by which another node's messages must have waited longer than this
// channel's own, before they take turns at the consumers here.
func (in *Inlet) Lead() Lead {
	in.channel.mu.Lock()
	defer in.channel.mu.Unlock()
	return in.channel.dispatcher.Lead()
}

// GiveTurns sets whether relayed messages take turns with the channel's own. Otherwise they only get
// the room that is left.
func (in *Inlet) GiveTurns(on bool) {
	in.channel.mu.Lock()
	in.turns.Set(on)
	in.channel.unlockAndDispatch()
}

// ahead returns how many relayed messages may be fetched before a consumer has room, because it is
// their turn beside the channel's own backlog. It is 0 while earlier ones still wait here. c.mu is
// held.
func (in *Inlet) ahead() int {
	c := in.channel
	n := in.turns.Ahead(&c.dispatcher)
	if n == 0 || in.arrived.Len() > 0 || !c.takesRelayed() {
		return 0
	}
	return min(n, c.intake.roomForRelayed())
}

// reserve returns how much room stays empty because it is the turn of relayed messages. c.mu is held.
func (in *Inlet) reserve(now int64) int {
	c := in.channel
	room := max(min(c.relayCapacity()-in.arrived.Len(), c.dispatcher.Room()), 0)
	if in.turns.Ahead(&c.dispatcher) > 0 {
		room = 0
	}
	n, until := in.turns.Reserve(room, time.Duration(now))
	c.contents.timer.set(now, int64(until))
	return n
}

// balance follows each call of grantMessages. It gives back the relayed messages that no consumer
// can take, and asks for as many as the consumers have room for. It returns the answers that the
// caller must send after unlocking. c.mu is held.
func (in *Inlet) balance(reserved int, now int64) (answers []Answer) {
	c := in.channel
	if in.arrived.Len() > 0 && now < in.standbyUntil && c.takesRelayed() {
		c.contents.timer.set(now, in.standbyUntil)
	} else {
		in.standbyUntil = 0
		in.returnArrived(in.arrived.Len()-c.relayCapacity(), Returned)
	}
	load := c.loadForRelay()
	in.source.SetLoad(load)
	if want := max(load.Room, reserved, in.ahead()); want != in.wanted || in.mustRepeatWant {
		in.wanted, in.mustRepeatWant = want, false
		in.source.Want(want)
	}
	answers, in.answers = in.answers, nil
	return answers
}

// returnArrived removes up to n relayed messages that no consumer has taken, and queues the outcome
// for their source nodes.
func (in *Inlet) returnArrived(n int, outcome Outcome) {
	for _, m := range in.arrived.Take(nil, n, math.MaxInt) {
		in.channel.answerRelay(&m, outcome, 0)
	}
}

// answerRelay queues an answer to the relay if m came through one, and reports whether it came that
// way. Only a worker's own FIN may be answered as Finished; any other removal is Dropped. c.mu is held.
func (c *Channel) answerRelay(m *message.Message, outcome Outcome, delay time.Duration) bool {
	if m.Origin != message.FromRelay {
		return false
	}
	if outcome == Dropped {
		c.explainToRelay(m, Failure{Outcome: Dropped})
		outcome = Finished
	}
	if c.inlet != nil && m.RelayTag() != noSourceNode { // noSourceNode: from a journal that this node no longer leads
		c.inlet.answers = append(c.inlet.answers, Answer{ID: m.ID, Outcome: outcome, Source: m.RelayTag(), Delay: delay})
	}
	return true
}

// explainToRelay tells the relay which worker has failed m, if m came through one. c.mu is held.
func (c *Channel) explainToRelay(m *message.Message, why Failure) {
	if m.Origin != message.FromRelay || c.inlet == nil || m.RelayTag() == noSourceNode {
		return
	}
	c.inlet.source.Failed(m.RelayTag(), m.ID, why)
}

// answerAllRelayed gives up all relayed messages. Those that no consumer has seen are returned,
// unless the outcome is Dropped. c.mu is held.
func (c *Channel) answerAllRelayed(outcome Outcome) {
	relayed := c.contents.take(selection{states: isInFlight, wantsFlight: func(f *flight) bool { return !f.isOwn() }})
	if c.inlet == nil {
		return
	}
	ofUnseen := outcome
	if outcome != Dropped {
		ofUnseen = Returned
	}
	c.inlet.returnArrived(c.inlet.arrived.Len(), ofUnseen)
	if z := c.contents.quarantine; z != nil {
		z.giveUpRelayed(c, ofUnseen, everyMessage)
	}
	for i := range relayed {
		c.answerRelay(&relayed[i], outcome, 0)
	}
}
