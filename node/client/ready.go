package client

import (
	"slices"
	"sync/atomic"
	"time"
)

const (
	// firstWindow is the initial limit of a connection's RDY, unless there are more handlers.
	firstWindow = 16

	// maxWindow is far above the RDY that any node allows.
	maxWindow = 1 << 20

	// maxHandlerWait is how long a message may wait for a handler before the window shrinks.
	maxHandlerWait = time.Second

	// minTurn is the shortest turn of a connection, which gives its node time to notice the RDY.
	minTurn = 100 * time.Millisecond
)

// readiness decides how many messages each connection may have in flight. Guarded by the consumer's lock.
//
// Every change of this state goes through update, which derives all RDY counts from it. There are three cases:
//
//   - Normally each connection gets an equal part of MaxInFlight, but no more than the window. That begins small, doubles while handlers
//     are quickly done with it, and shrinks when messages wait for a handler for more than a second.
//   - If there are fewer messages to give than connections, as during a backoff, the connections take turns.
//   - Nobody gets any during the pause of a backoff, or while the handlers are stalled.
type readiness struct {
	// active holds the connections that are not leaving, in the order of their turns.
	active []*subscription

	maxInFlight int

	// perNode, unless it is 0, makes maxInFlight this number times the active connections. A Worker
	// sets it.
	perNode int

	// window limits the RDY of each connection. It follows the speed of the handlers; see adjustWindow.
	window int

	// taken counts the messages that handlers have taken since takenSince, to decide whether the
	// window grows.
	taken      int
	takenSince time.Time

	// stalled is set when messages have waited for a handler for a quarter of their timeout, until
	// none waits.
	stalled bool

	// turnTimer is set while a timer is due to check whose turn it is.
	turnTimer bool

	// steady is set if RDY cannot rise, so that handlers that keep up need not take the lock.
	steady atomic.Bool

	// backoffLevel rises with failures and falls with successes. While it is above 0, one message at
	// a time is tried, with pauses between.
	backoffLevel int

	// pausing is set during such a pause, in which all RDY counts are 0.
	pausing bool

	// pauses counts the pauses, so that a timer ends only its own.
	pauses int

	streak failureStreak

	// outagePostpones counts the messages that an outage has postponed since the last success.
	outagePostpones atomic.Int64

	// backingOff says whether backoffLevel is above 0, for reading without the lock.
	backingOff atomic.Bool
}

// update calls change with the lock held, and then sends the RDY counts that changed.
func (c *Consumer) update(change func()) {
	c.mu.Lock()
	change()
	changed := c.distribute()
	c.mu.Unlock()
	for _, s := range changed {
		s.flushNow()
	}
}

// distribute gives each connection its share of MaxInFlight as RDY, and returns those with a new RDY to send. c.mu is
// held.
func (c *Consumer) distribute() (changed []*subscription) {
	c.steady.Store(false) // first, so that a handler that makes room from now on calls update again
	c.stalled = c.stalled && c.handlers.waiting()
	if c.perNode > 0 {
		c.maxInFlight = c.perNode * len(c.active)
	}
	each, served := c.shares()
	takingTurns := served > 0 && served < len(c.active)
	if takingTurns {
		c.passTurns()
	}
	share := func(i int) int {
		if i >= served {
			return 0
		}
		s, n := c.active[i], each
		if c.assumesOutage() {
			n += s.longJobs
		}
		return min(n, int(s.conn.server.MaxRdyCount))
	}
	changed, belowShare := c.approachShares(share)
	for _, s := range c.active {
		switch {
		case served == len(c.active):
			s.turnStart = time.Time{}
		case s.ready > 0 && s.turnStart.IsZero():
			s.turnStart = time.Now()
		}
	}
	c.steady.Store(!belowShare && !c.stalled && c.window >= c.windowLimit())
	return changed
}

// approachShares sets the RDY of each c.active[i] as close to share(i) as MaxInFlight allows. It lowers counts before
// it raises others, so that the total is never exceeded. belowShare reports whether any got less. c.mu is held.
func (c *Consumer) approachShares(share func(i int) int) (changed []*subscription, belowShare bool) {
	set := func(s *subscription, n int) {
		s.ready = n
		s.setReady(n)
		changed = append(changed, s)
	}
	rises := false
	for i, s := range c.active {
		if share(i) < s.ready {
			set(s, share(i))
		}
		rises = rises || share(i) > s.ready
	}
	if !rises {
		return changed, false
	}
	waiting, spare := c.spareCapacity()
	for i, s := range c.active {
		used := max(s.ready, waiting[s]) // the connection already takes this much of MaxInFlight
		if n := min(share(i), used+max(spare, 0)); n > s.ready {
			spare -= max(n-used, 0)
			set(s, n)
		}
		belowShare = belowShare || s.ready < share(i)
	}
	return changed, belowShare
}

// shares returns the RDY count for each connection, and how many at the front of c.active get it. c.mu is held.
func (c *Consumer) shares() (each, served int) {
	switch {
	case c.pausing || c.stalled || c.maxInFlight <= 0:
		return 0, 0
	case c.backoffLevel > 0:
		return 1, min(1, len(c.active))
	}
	return min(c.window, c.windowLimit()), min(c.maxInFlight, len(c.active))
}

// windowLimit returns the highest RDY count for one connection: an equal share of MaxInFlight, but at least 1.
func (c *Consumer) windowLimit() int {
	return min(max(c.maxInFlight/max(len(c.active), 1), 1), maxWindow)
}

// spareCapacity returns how many messages of each connection wait for a handler, and how much of MaxInFlight is unused.
// A connection uses its RDY count or its waiting messages, whichever is more. Messages of closed connections count too.
func (c *Consumer) spareCapacity() (waiting map[*subscription]int, spare int) {
	waiting, spare = c.handlers.countWaiting(), c.maxInFlight
	for _, n := range waiting {
		spare -= n
	}
	for _, s := range c.active {
		spare -= max(s.ready-waiting[s], 0)
	}
	return waiting, spare
}

// passTurns rotates RDY when there is too little for all connections: those that have had it long enough, or are idle,
// move to the end of c.active. It schedules the next check. c.mu is held.
func (c *Consumer) passTurns() {
	now, period := time.Now(), max(c.config.RDYRedistributeInterval, minTurn)
	var over []*subscription
	c.active = slices.DeleteFunc(c.active, func(s *subscription) bool {
		s.mu.Lock()
		idle := now.Sub(s.lastMessage) >= c.config.LowRdyIdleTimeout
		s.mu.Unlock()
		elapsed := now.Sub(s.turnStart)
		keepsTurn := elapsed < period || (!idle && elapsed < c.config.LowRdyTimeout)
		if s.turnStart.IsZero() || keepsTurn {
			return false
		}
		s.turnStart = time.Time{}
		over = append(over, s)
		return true
	})
	c.active = append(c.active, over...)
	if !c.turnTimer {
		c.turnTimer = true
		time.AfterFunc(period, func() { c.update(func() { c.turnTimer = false }) })
	}
}

// stall stops all deliveries until no message waits for a handler.
func (c *Consumer) stall() { c.update(func() { c.stalled = true }) }

// adjustWindow tunes the RDY count per connection, given how long the last of n messages waited for a handler. A long
// wait shrinks this window in proportion. The window doubles when handlers get through half of it quickly.
func (c *Consumer) adjustWindow(n int, waited time.Duration) {
	maxWait := min(maxHandlerWait, c.msgTimeout()/4)
	if waited <= maxWait && c.steady.Load() {
		return
	}
	handlers := c.handlers.count()
	c.update(func() {
		c.taken += n
		now := time.Now()
		switch {
		case waited > maxWait:
			current := min(c.window, c.windowLimit())
			shrunk := int(float64(current) * float64(maxWait) / float64(waited))
			c.window = max(handlers, shrunk) // one node alone must be able to keep all handlers busy
		case 2*c.taken < c.window:
			return
		case now.Sub(c.takenSince) < maxWait/2:
			c.growWindow()
		}
		c.taken = 0
		c.takenSince = now
	})
}

// growWindow doubles the RDY count that a connection may get, up to its share of MaxInFlight.
func (c *Consumer) growWindow() { c.window = max(c.window, min(2*c.window, c.windowLimit())) }

// growIfStarved doubles RDY if a handler is idle although a connection has used up its RDY, as happens when handlers
// answer asynchronously.
func (c *Consumer) growIfStarved() {
	if c.steady.Load() {
		return
	}
	c.update(func() {
		if slices.ContainsFunc(c.active, func(s *subscription) bool { return s.atLimit(c.window) }) {
			c.growWindow()
		}
	})
}

// recordSuccess lowers the backoff level before a message is finished.
func (c *Consumer) recordSuccess() {
	if !c.backingOff.Load() {
		return
	}
	c.update(func() {
		if !c.pausing && c.backoffLevel > 0 {
			c.backoffLevel--
			c.backOff()
		}
	})
}

// recordFailure pauses deliveries after a handler has failed a message of s, before that is requeued. If backoff is set
// the pause grows; otherwise it only repeats the pause of a backoff that is already under way.
func (c *Consumer) recordFailure(s *subscription, backoff bool) {
	if !backoff && !c.backingOff.Load() {
		return
	}
	c.update(func() {
		if c.pausing {
			return
		}
		if i := slices.Index(c.active, s); i > 0 && s.ready > 0 { // the first turn goes to a node that is known to have messages
			c.active = slices.Insert(slices.Delete(c.active, i, i+1), 0, s)
		}
		if backoff && c.config.BackoffStrategy.Calculate(c.backoffLevel+1) <= c.config.MaxBackoffDuration {
			c.backoffLevel++
		}
		c.backOff()
	})
}

// backOff stops all messages for the backoff of the current level. c.mu is held.
func (c *Consumer) backOff() {
	c.backingOff.Store(c.backoffLevel > 0)
	if c.backoffLevel > 0 {
		d := c.pause(c.backoffLevel)
		c.log().Warn("backing off", "for", d, "level", c.backoffLevel)
	}
}

// pauseBriefly stops all messages for the shortest backoff, and leaves the level as it is.
func (c *Consumer) pauseBriefly() {
	c.update(func() {
		if !c.pausing && c.backoffLevel > 0 {
			c.pause(1)
		}
	})
}

// pause stops all messages for the backoff of a level, and returns its length. c.mu is held.
func (c *Consumer) pause(level int) time.Duration {
	d := min(c.config.BackoffStrategy.Calculate(level), c.config.MaxBackoffDuration)
	c.pausing = true
	c.pauses++
	c.resumeAfter(d)
	return d
}

// resumeAfter ends the pause after d. If the outage is only a guess, it then repeats until the next pause, to make
// room for one message beside the long jobs. Otherwise they would hold up all others. c.mu is held.
func (c *Consumer) resumeAfter(d time.Duration) {
	own := c.pauses
	resume := func() {
		if c.pauses != own {
			return
		}
		c.pausing = false
		if c.assumesOutage() && c.ctx.Err() == nil {
			c.countLongJobs()
			c.resumeAfter(d)
		}
	}
	time.AfterFunc(d, func() { c.update(resume) })
}

// endBackoff returns to full speed, even during a pause.
func (c *Consumer) endBackoff() {
	c.update(func() {
		c.backoffLevel, c.pausing = 0, false
		c.backingOff.Store(false)
	})
}
