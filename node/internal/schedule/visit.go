package schedule

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/durable"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

var (
	errNoTopic    = errors.New("the topic has yet to be created")
	errNoHome     = errors.New("the topic's home is down, or has yet to be chosen")
	errHomeOff    = errors.New("the topic has home=off")
	errDoomed     = errors.New("the topic's home has yet to apply a delete")
	errUnanswered = errors.New("the topic's home is slow to store it")
)

// maxTurn bounds the visits for which a node leaves the creation of a topic to others.
const maxTurn = 3

// visit is one try to do what a schedule needs of this node.
type visit struct {
	o *Options
	plan
	now time.Time

	// due is set if a tick is owed, so that a failure needs attention.
	due bool

	// first is set if no visit of this plan has succeeded yet.
	first bool

	// tries counts the visits in a row before this one that have left something to do.
	tries int

	// queue is the topic, or nil if this node lacks it.
	queue *queue.Topic

	// home is the topic's part of its home, or zero if this node does not lead that.
	home durable.Part

	// progress is what the home has stored, from the start of publish on.
	progress progress

	// limits is the topic's policy at that time, or nil.
	limits *policy.Limits
}

// run publishes the ticks if this node leads the home. Otherwise it creates a missing topic, or says
// why no node can publish a due tick. It returns nil if nothing is left to do until the next tick, or
// until this node leads the home.
func (v *visit) run() error {
	if v.home != (durable.Part{}) {
		return v.publish()
	}
	if v.o.Sidecar || (!v.due && !v.first) { // a topic that is deleted returns only with its next tick
		return nil
	}
	if v.queue == nil && (!v.o.Registry.Lookups.Known(v.topic, "") || v.o.Homes.Leads(v.topic)) {
		return cmp.Or(v.create(), errNoTopic) // the next visit goes on
	}
	switch {
	case !v.due:
	case !v.o.Policies.For(v.topic).Homed():
		return errHomeOff
	case v.o.Homes.IsDown(v.topic):
		return errNoHome
	case v.o.Homes.Leads(v.topic): // a handover has stopped it, or its journal cannot be opened
		return queue.ErrNoJournal
	}
	return nil
}

// create creates the topic, for which the mesh then chooses a home. One node is enough, so they take turns.
func (v *visit) create() error {
	if err := v.o.Broker.Refusal(); err != nil {
		return err
	}
	if v.tries < v.turn() && !v.o.Homes.Leads(v.topic) {
		return errNoTopic
	}
	_, err := v.o.Topic(v.topic)
	return err
}

// turn returns how many nodes come before this one in creating the topic.
func (v *visit) turn() (before int) {
	rank := func(id string) uint64 {
		sum := sha256.Sum256([]byte(id + v.topic))
		return binary.BigEndian.Uint64(sum[:])
	}
	own := rank(v.o.Registry.ID())
	for _, m := range v.o.Peers.Members() {
		if m.Alive && !m.Sidecar && !m.Draining && rank(m.ID) < own {
			before++
		}
	}
	return min(before, maxTurn)
}
