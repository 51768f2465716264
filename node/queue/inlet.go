package queue

import (
	"math"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// Inlet connects a channel to the Source of a relay. The channel asks for its messages when consumers are ready and it can deliver no message
// of its own. It does not store, count or expire them: every answer goes back to the node that has lent them.
type Inlet struct {
	channel *Channel
	source  Source

	// Guarded by Channel.mu.
	arrived        memoryQueue // messages that no consumer has yet
	wanted         int         // the last value passed to Want
	mustRepeatWant bool
	answers        []Answer // to be sent after unlocking
}

// Attach connects the channel to a relay. It fails with ErrExiting, or with ErrHasSource until the previous inlet is closed.
func (c *Channel) Attach(s Source) (*Inlet, error) {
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

// Close disconnects the source. Messages that no consumer has taken go back to it. Answers to the others are no longer reported.
func (in *Inlet) Close() {
	c := in.channel
	c.mu.Lock()
	if c.inlet == in {
		in.returnArrived(in.arrived.count, Returned)
		c.inlet = nil
	}
	answers := in.answers
	in.answers = nil
	c.unlockAndDispatch()
	if len(answers) > 0 {
		in.source.Answer(answers)
	}
}

// Deliver gives messages to the channel and returns how many it has taken from the front: not more than its consumers have
// room for now. The others still belong to the source. A message keeps its id, timestamp and attempts, which count this one.
func (in *Inlet) Deliver(batch []message.Message) (taken int) {
	c := in.channel
	c.mu.Lock()
	if c.inlet == in {
		taken = min(len(batch), max(c.relayCapacity()-in.arrived.count, 0))
		for i := range batch[:taken] {
			batch[i].Origin, batch[i].Due = message.FromRelay, 0
		}
		in.arrived.push(batch[:taken], nil)
		in.mustRepeatWant = true
	}
	c.unlockAndDispatch()
	return taken
}

// Borrowed reports whether a consumer may be reading bodies that a Source has delivered. It takes no lock.
//
// A source may overwrite a body once it has the answer that ends its delivery and Borrowed has been false since. The answer alone
// is not enough: a delivery can time out while it is still being written to a slow consumer.
func (c *Channel) Borrowed() bool { return c.borrowers.Load() > 0 }

// WantsRelayed reports whether the channel would ask a relay for messages now.
func (c *Channel) WantsRelayed() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.relayCapacity() > 0 && !c.deliverable()
}

// relayCapacity returns how many messages of other nodes the consumers have room for. c.mu is held.
func (c *Channel) relayCapacity() (sum int) {
	if c.pausedOrExiting() {
		return 0
	}
	for _, s := range c.consumers {
		if s.noRelay { // a forwarder such as nsq_to_nsq could get back what it has published to another node
			return 0
		}
		if s.zone != remote { // a message is relayed once
			sum += s.capacity()
		}
	}
	return sum
}

// unlock ends Channel.unlockAndDispatch for a channel with a relay. It gives back the relayed messages that no consumer
// can take, and asks for more if the channel has none of its own to deliver. toWake may be nil.
func (in *Inlet) unlock(toWake *Subscription) {
	c := in.channel
	free := c.relayCapacity()
	in.returnArrived(in.arrived.count-free, Returned)
	want := 0
	if !c.deliverable() {
		want = free - in.arrived.count
	}
	if want != in.wanted || in.mustRepeatWant {
		in.wanted, in.mustRepeatWant = want, false
		in.source.Want(want)
	}
	answers := in.answers
	in.answers = nil
	c.mu.Unlock()
	if toWake != nil {
		toWake.consumer.Wake()
	}
	if len(answers) > 0 {
		in.source.Answer(answers)
	}
}

// returnArrived removes up to n relayed messages that no consumer has taken, and queues the outcome for their owners.
func (in *Inlet) returnArrived(n int, outcome Outcome) {
	for _, m := range in.arrived.take(nil, n, math.MaxInt) {
		in.answers = append(in.answers, Answer{ID: m.ID, Outcome: outcome, Source: m.RelayTag()})
	}
}

// answerRelay queues an answer to the relay if m came through one, and reports whether it came that way. c.mu is held.
func (c *Channel) answerRelay(m *message.Message, outcome Outcome, delay time.Duration) bool {
	if m.Origin != message.FromRelay {
		return false
	}
	if c.inlet != nil && m.RelayTag() != noLender { // noLender: from a journal that this node no longer leads
		c.inlet.answers = append(c.inlet.answers, Answer{ID: m.ID, Outcome: outcome, Source: m.RelayTag(), Delay: delay})
	}
	return true
}

// answerAllRelayed gives up all relayed messages. Those that no consumer has seen are returned, unless the outcome is Finished.
// c.mu is held.
func (c *Channel) answerAllRelayed(outcome Outcome) {
	relayed := c.contents.take(selection{states: isInFlight, delivery: func(f *flight) bool { return !f.isOwn() }})
	if c.inlet == nil {
		return
	}
	ofUnseen := outcome
	if outcome != Finished {
		ofUnseen = Returned
	}
	c.inlet.returnArrived(c.inlet.arrived.count, ofUnseen)
	if z := c.contents.quarantine; z != nil {
		z.giveUpRelayed(c, ofUnseen, everyMessage)
	}
	for i := range relayed {
		c.answerRelay(&relayed[i], outcome, 0)
	}
}
