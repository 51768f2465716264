package queue

import (
	"cmp"
	"maps"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// A cancel or a drop may ask the worker to end its job. The node that stores the job tells all nodes that have its topic.
// So the worker's node knows it at the next touch, and so does any node that is asked after a failover. Each also stores
// it for its next start. The job is gone from its journal, so an interruption that is lost only lets the handler run to its end.

// Interruption names a delivery whose worker should end its job. It travels between nodes.
type Interruption struct {
	ID        message.ID `json:"id"`
	Timestamp int64      `json:"timestamp"`
	Attempt   uint16     `json:"attempt"`

	// Tag is that of its receipt, or 0 unless the delivery is held.
	Tag uint16 `json:"tag,omitempty"`

	// until is the monotonic time at which this node forgets it.
	until int64
}

const (
	// InterruptionTime is far above the time between two touches. A restored copy of the job must not be interrupted.
	InterruptionTime = 10 * time.Minute

	// maxInterruptions limits those that a channel remembers.
	maxInterruptions = 10_000

	// recoveryWait limits how long an interruption waits for a new leader to learn which jobs are running.
	recoveryWait = 3 * time.Second
)

// interruptions holds a channel's recent interruptions, by the ids of their messages.
type interruptions map[message.ID]Interruption

// names reports whether the delivery of a receipt was interrupted.
func (all interruptions) names(r Report, now int64) bool {
	one, found := all[r.ID]
	return found && now < one.until && one.Attempt == r.Attempt && (one.Tag == 0 || one.Tag == r.Tag)
}

// isInterrupted reports whether the worker of a delivery should end it. c.mu is held.
func (c *Channel) isInterrupted(f *flight, now int64) bool {
	m := &f.message
	one, found := c.recovery.interruptions()[m.ID]
	isNamed := found && now < one.until && one.Attempt == m.Attempts && one.Timestamp == m.Timestamp
	return isNamed && (!f.isOwn() || c.isRevoked(m)) // a drop that has failed leaves the job as it was
}

// Interrupt asks the workers to end those of some cancelled messages that are in flight.
func (c *Channel) Interrupt(ids []message.ID) {
	wanted := idSet(ids)
	c.announce(c.interruptRunning(func(m *message.Message) bool { return wanted[m.ID] }))
}

// interruptRunning notes and returns the interruptions of this node's wanted messages in flight.
func (c *Channel) interruptRunning(wants filter) (all []Interruption) {
	c.mu.Lock()
	for f := range c.contents.inFlight.all {
		if m := &f.message; f.isOwn() && !f.consumer.forDeadLetters && wants(m) {
			one := Interruption{ID: m.ID, Timestamp: m.Timestamp, Attempt: m.Attempts, Tag: message.HeldTag(m.Due)}
			all = append(all, one)
			if one.ID = cmp.Or(c.contents.inFlight.detailsOf(f).alias, f.id); one.ID != m.ID && one.ID == aliasOf(m) { // as its receipt has it
				all = append(all, one)
			}
		}
	}
	c.mu.Unlock()
	c.NoteInterruptions(all)
	return all
}

// announce tells the other nodes of interruptions.
func (c *Channel) announce(all []Interruption) {
	if len(all) > 0 && c.options.Interrupted != nil {
		c.options.Interrupted(c.topic, c.name, all)
	}
}

// NoteInterruptions remembers interruptions for the touches of their workers.
func (c *Channel) NoteInterruptions(all []Interruption) {
	if len(all) == 0 {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	r, now := c.recovery.rareState(), c.contents.monotonic()
	maps.DeleteFunc(r.interruptions, func(_ message.ID, one Interruption) bool { return one.until <= now })
	if len(r.interruptions)+len(all) > maxInterruptions { // the workers of most have been told long ago
		clear(r.interruptions)
	}
	for _, one := range all {
		one.until = now + int64(InterruptionTime)
		r.interruptions[one.ID] = one
	}
}

// IsInterrupted reports whether the worker of a delivery to this consumer should end its job. The delivery may have been
// dropped.
func (s *Subscription) IsInterrupted(r Report) bool {
	c := s.channel
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.recovery.interruptions()) == 0 {
		return false
	}
	now := c.contents.monotonic()
	if f, _, err := s.flightOf(r.ID); err == nil {
		return c.isInterrupted(f, now)
	}
	return c.recovery.interruptions().names(r, now)
}

// awaitRecovery waits for a short time until the channel knows which of its jobs are running.
func (c *Channel) awaitRecovery() {
	const pause = 10 * time.Millisecond
	for range recoveryWait / pause {
		c.mu.Lock()
		isKnown := !c.isRecovering()
		c.mu.Unlock()
		if isKnown {
			return
		}
		time.Sleep(pause)
	}
}
