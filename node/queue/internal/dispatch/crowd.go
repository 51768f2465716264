package dispatch

import "time"

// crowd is for a topic on so many nodes that only a few of them are recipients. The others come when they are called, which takes a second or
// two. So the dispatcher notes when messages queue at busy recipients, and keeps a part of a large burst for the nodes that may come.
type crowd struct {
	exists     bool
	queued     bool          // a message was granted to a busy recipient since the last call of Queues
	holding    bool          // the last Dispatch has held messages back
	holdsUntil time.Duration // the end of the latest hold
	heldAt     time.Duration // when it last held messages back, or would have
}

const (
	callAbove = 100 * time.Millisecond // a message that is expected to wait this long is worth calling other nodes for
	holdAbove = time.Second
	minBurst  = 4
	maxHold   = 3 * time.Second
)

// SetCrowd says whether nodes that are no recipients may have consumers.
func (d *Dispatcher) SetCrowd(exists bool) { d.crowd.exists = exists }

// Queues reports whether messages have had to queue at busy recipients since its last call.
func (d *Dispatcher) Queues() bool {
	queued := d.crowd.queued || d.crowd.holding
	d.crowd.queued = false
	return queued
}

// holdsBack reports whether the messages that are left stay in the channel, if the first would wait this long at the best recipient. If no help
// has come after maxHold, none is held back until the recipients have caught up.
func (c *crowd) holdsBack(left int, wait, usual, now time.Duration) bool {
	if !c.exists || wait == Never {
		return false
	}
	c.queued = c.queued || wait > callAbove
	if left < minBurst || wait <= max(holdAbove, 2*usual) {
		return false
	}
	if c.holdsUntil == 0 || now-c.heldAt > maxHold+usual {
		c.holdsUntil = now + maxHold
	}
	c.heldAt, c.holding = now, now < c.holdsUntil
	return c.holding
}
