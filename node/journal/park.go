package journal

import (
	"slices"
	"time"
)

// parkAfter is the delay from which a message waits in its cursor, without its body, and not in the channel's memory. It is due by the wall
// clock there.
const parkAfter = time.Minute

const (
	// minTimerDelay is the shortest wait of dueTimer. Each firing scans the parked blocks, so a
	// shorter one costs CPU, and a longer one makes messages late.
	minTimerDelay = 5 * time.Millisecond

	// maxTimerDelay is its longest wait, and so bounds how late a message is if the wall clock is set
	// forward.
	maxTimerDelay = 10 * time.Second
)

// parking holds the messages of a cursor that are not due yet. Topic.mu guards it.
type parking struct {
	// parked has the deferred messages that wait here, without their bodies, until they are due.
	parked pendingSet

	// earliest is a lower bound of the due times in parked. No scan is needed before then.
	earliest int64

	// dueTimer makes parked messages deliverable when they are due. It is nil until first needed.
	dueTimer *time.Timer
}

// parkingDelay returns the delay beyond which a deferred message waits in its cursor, without its
// body, instead of in the channel's memory. It is short if messages are likely to be replaced or
// cancelled, because they are quicker to find in the cursor.
func (t *Topic) parkingDelay() time.Duration {
	if t.revocable.Load() {
		return revocableDelay
	}
	return parkAfter
}

// park keeps deferred messages in the cursor, without their bodies, and sets the timer that makes
// them deliverable when they are due. Topic.mu is held.
func (c *Cursor) park(list []pending) {
	if len(list) == 0 {
		return
	}
	earliest := slices.MinFunc(list, byDue).due
	sooner := c.parked.count == 0 || earliest < c.earliest
	if c.parked.add(list); sooner {
		c.earliest = earliest
		c.setDueTimer()
	}
}

// takeDue removes and returns the parked messages that are due. Topic.mu is held.
func (c *Cursor) takeDue() (due pendingSet) {
	if now := c.topic.clock().Now(); c.earliest <= now {
		due, c.earliest = c.parked.takeDue(now)
	}
	return due
}

// unparkDue makes the parked messages that are due available, and reports whether there were any.
func (c *Cursor) unparkDue() bool {
	due := c.takeDue()
	if c.ordered {
		c.redeliver.addAll(due)
	} else {
		c.requeued.pushAll(due, c.topic.released)
	}
	return due.count > 0
}

// keepDeferred keeps the unread messages before a sequence number that are not due yet, for a cursor that is about to
// skip there. It returns them.
func (c *Cursor) keepDeferred(before uint64) []pending {
	t := c.topic
	kept := slices.Collect(t.runTable.deferredIn(t.clock(), t.header, c.next, before))
	for _, p := range kept {
		c.recordChange(change{pending: p})
	}
	if c.ordered { // an ordered channel gets even deferred messages in sequence
		c.redeliver.add(kept)
	} else {
		c.park(kept)
	}
	return kept
}

// setDueTimer sets the timer that makes parked messages deliverable when they are due. Topic.mu is held.
func (c *Cursor) setDueTimer() {
	if c.parked.count == 0 || c.ended || c.topic.journal.hasEnded() {
		return
	}
	wait := min(time.Duration(c.earliest-c.topic.clock().Now()), maxTimerDelay) // the wall clock may be set meanwhile
	wait = max(wait, minTimerDelay, pauseAfterScan(&c.parked))                  // each firing costs a scan
	if c.dueTimer != nil {
		c.dueTimer.Reset(wait)
		return
	}
	c.dueTimer = time.AfterFunc(wait, func() {
		c.topic.mu.Lock()
		anyDue := c.unparkDue()
		c.setDueTimer()
		c.topic.mu.Unlock()
		if anyDue {
			c.Announce()
		}
	})
}

// Announce tells the channel that messages await a delivery. A channel that takes the cursor for empty would not ask.
func (c *Cursor) Announce() {
	c.delivering.Lock()
	c.topic.mu.Lock()
	deliver, anyWaiting := c.deliver, c.depth() > 0
	c.topic.mu.Unlock()
	if anyWaiting && deliver != nil && !c.halted.Load() {
		deliver(nil) // an empty batch says that the depth has changed
	}
	c.delivering.Unlock()
	c.pullIfWanted()
}
