package dispatch

import "time"

// crowd is for a topic on so many nodes that only a few of them are recipients. The others come when
// they are called, which takes a second or two. So the dispatcher notes when messages queue at busy
// recipients, and keeps a part of a large burst for the nodes that may come.
type crowd struct {
	// exists is set if nodes that have not subscribed may have consumers.
	exists bool

	// queued is set if a message was expected to wait longer than callAbove at the best recipient,
	// since the last call of Queues.
	queued bool

	// holding is set if the last Dispatch has held messages back.
	holding bool

	// holdsUntil is when the latest burst stops being held back for nodes that may yet subscribe, or
	// 0 if none has been.
	holdsUntil time.Duration

	// heldAt is when messages were last held back, or would have been. A new hold begins only well
	// after that.
	heldAt time.Duration
}

const (
	// callAbove is the expected wait from which other nodes are called. If it is lower, they
	// subscribe for nothing; if it is higher, their consumers stay idle.
	callAbove = 100 * time.Millisecond

	// holdAbove is the expected wait from which at least minBurst messages are kept for those nodes.
	// Lower values delay messages that would have started before help came; higher ones leave the
	// helpers nothing.
	holdAbove = time.Second
	minBurst  = 4

	// maxHold is how long they are kept. It must let the nodes arrive, and any more delays messages
	// if none does.
	maxHold = 3 * time.Second
)

// SetCrowd sets whether nodes that have not subscribed may have consumers too. If so, the dispatcher
// notes when messages queue, and briefly holds a large burst back for those nodes.
func (d *Dispatcher) SetCrowd(exists bool) { d.crowd.exists = exists }

// Queues reports whether messages have had to queue at busy recipients since its last call, or are
// being held back, so that more nodes should subscribe. Queuing is noted only after SetCrowd(true).
func (d *Dispatcher) Queues() bool {
	queued := d.crowd.queued || d.crowd.holding
	d.crowd.queued = false
	return queued
}

// holdsBack reports whether the left ungranted messages stay in the channel, for nodes that may yet
// subscribe. wait is the expected wait at the best recipient, and usual the average time to a FIN.
// If no help has come after maxHold, none is held back until the recipients have caught up.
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
