package queue

import (
	"github.com/nsqmesh/nsqmesh/node/invariants"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// maxChecked limits the messages in flight that checkCounts walks, so that tests with many stay quick.
const maxChecked = 1000

// checkCounts checks that the counts of messages in flight add up: each is in the table under its id, and in the list of one consumer,
// which is sorted by deadline. The caller holds c.mu.
func (c *Channel) checkCounts() {
	f := &c.inFlight
	if !invariants.On || f.count > maxChecked {
		return
	}
	listed, foreign := 0, uint32(0)
	for _, some := range [][]*Subscription{c.consumers, c.departed, {c.dead}} {
		for _, s := range some {
			if s != nil {
				listed, foreign = listed+s.deadlines.count, foreign+c.checkFlights(s)
			}
		}
	}
	if listed != f.count || foreign != f.foreign {
		invariants.Broken("channel %s of %s counts %d messages in flight, %d of them relayed, and its consumers have %d and %d",
			c.name, c.topic, f.count, f.foreign, listed, foreign)
	}
}

// checkFlights checks the list of one consumer, and returns how many of its messages came from a relay.
func (c *Channel) checkFlights(s *Subscription) (foreign uint32) {
	f := &c.inFlight
	listed, deadline := 0, int64(0)
	for n := s.deadlines.first; n != 0; n = f.slots[n].after {
		one := &f.slots[n]
		if found, _ := f.get(one.message.ID); found != one || one.consumer != s || one.deadline < deadline {
			invariants.Broken("channel %s of %s has message %s in flight in the wrong place", c.name, c.topic, one.message.ID)
		}
		if listed, deadline = listed+1, one.deadline; one.message.Origin == message.FromRelay {
			foreign++
		}
	}
	if listed != s.deadlines.count {
		invariants.Broken("a consumer of channel %s of %s has %d messages in flight and counts %d", c.name, c.topic, listed, s.deadlines.count)
	}
	return foreign
}
