package queue

import (
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// channelTimer is a timer of a channel. It is created at its first use, and is set for the earliest
// time at which something may be due. A message that is finished in time does not move it: it fires
// once with nothing to do, and is set again.
type channelTimer struct {
	// fire queues the messages that have timed out or become due. It is Channel.onTimer.
	fire func()

	timer *time.Timer

	// at is the monotonic time at which the timer fires, or never if it is not set.
	at int64
}

const (
	// timerPrecision is the multiple to which the timer's times are rounded up. A finer one makes it
	// fire more often; a coarser one makes delays and timeouts late.
	timerPrecision = int64(time.Millisecond)

	// maxExpired limits the due messages, and the timeouts, that are handled under one lock. The
	// timer fires again at once for the rest. More would hold up consumers; fewer would cost more
	// wake-ups.
	maxExpired = 1024

	// idleTime is how long after its last delivery a channel frees its empty in-flight table. If it
	// is shorter, each burst builds the table again; if it is longer, idle channels keep the memory.
	idleTime = 10 * time.Second

	// shortIdleTime replaces idleTime for a large table while the node's budget is full.
	shortIdleTime = 20 * time.Millisecond
)

// set sets the timer for at, unless it already fires earlier. Both times are nanoseconds on the
// channel's monotonic clock.
func (t *channelTimer) set(now, at int64) {
	if at >= t.at { // before rounding too, which would overflow for never
		return
	}
	at = (at + timerPrecision - 1) / timerPrecision * timerPrecision
	if at >= t.at {
		return
	}
	t.at = at
	after := time.Duration(max(at-now, 0))
	if t.timer == nil {
		t.timer = time.AfterFunc(after, t.fire)
	} else {
		t.timer.Reset(after)
	}
}

func (t *channelTimer) stop() {
	if t.timer != nil {
		t.timer.Stop()
	}
}

// checkTimer is the timer for the dispatcher's checks. Each grant sets it, in case the consumer does
// not fetch. It is apart from the timer of the messages so that it can be stopped after the fetch, or
// every lone message would wake the process once more.
type checkTimer struct {
	channelTimer

	// stoppedFor is the time of the check for which the timer was last stopped. It is stopped only once
	// for each, so that a busy channel does not set and stop it for every message.
	stoppedFor int64
}

// scheduleCheck sets the timer for the dispatcher's next check, or stops it while that check would
// have nothing to do. c.mu is held.
func (c *Channel) scheduleCheck(now int64) {
	at := int64(c.dispatcher.CheckAt())
	if at == never {
		return
	}
	if c.checkTimer == nil {
		c.checkTimer = &checkTimer{channelTimer: channelTimer{at: never, fire: c.contents.timer.fire}}
	}
	t := c.checkTimer
	isAtRest := c.backlogSince == never && c.inlet == nil && c.dispatcher.HasNothingToCheck()
	if !isAtRest {
		t.set(now, at)
	} else if t.stoppedFor != at {
		t.at, t.stoppedFor = never, at
		t.stop()
	}
}

// onTimer runs when either timer fires. It lets the dispatcher check its grants, and appends messages
// that timed out or became due to the queue.
func (c *Channel) onTimer() {
	q := &c.contents
	c.mu.Lock()
	if c.exiting {
		c.mu.Unlock()
		return
	}
	q.timer.at, c.intake.waits = never, false
	if c.checkTimer != nil {
		c.checkTimer.at = never
	}
	_, now := q.clock()
	c.dispatcher.Check(time.Duration(now))
	var requeue []message.Message
	for n := 0; n < maxExpired && q.deferred.Earliest() <= now; n++ {
		m := q.deferred.Pop()
		m.Due = 0
		if q.order.Due(m) { // otherwise it has gone back to its key's queue
			requeue = append(requeue, m)
		}
	}
	q.timer.set(now, q.deferred.Earliest())
	q.requeueAndUnlock(c.intake.giveBack(c.takeTimedOut(requeue, now), now))
}

// takeTimedOut ends the deliveries whose deadlines have passed, and appends their messages to
// requeue. It sets the timer for the next deadline, and frees the in-flight table of an idle
// channel. c.mu is held.
func (c *Channel) takeTimedOut(requeue []message.Message, now int64) []message.Message {
	q := &c.contents
	next := int64(never)
	timedOut := 0
	for _, s := range q.inFlight.consumers() {
		if s.forDeadLetters { // dead letters stay in flight until they are published
			continue
		}
		slot, deadline := q.inFlight.earliest(s)
		for ; deadline <= now && timedOut < maxExpired; slot, deadline = q.inFlight.earliest(s) {
			if !s.restartIfWaiting(slot, now) && !c.excuseTimeout(slot, now) {
				requeue = c.timeOut(slot, requeue)
			}
			timedOut++
		}
		next = min(next, deadline)
		s.capacityChanged()
	}
	q.inFlight.prune()
	if q.idleAt() <= now {
		q.inFlight.free()
		q.sendAnswers()
		q.answers = nil
	}
	q.timer.set(now, min(next, q.idleAt()))
	return requeue
}

// idleAt returns when to free the in-flight table, or never. Each of a thousand channels may have
// had a burst, and their empty tables would take more than the whole budget. q.mu is held.
func (q *contents) idleAt() int64 {
	switch f := &q.inFlight; {
	case f.capacity() == 0 || f.len() > 0:
		return never
	case f.capacity() > smallestTable && q.options.budget.Full():
		return f.lastDelivery() + int64(shortIdleTime)
	default:
		return f.lastDelivery() + int64(idleTime)
	}
}
