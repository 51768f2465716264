package client

import (
	"math/rand/v2"
	"sync/atomic"
	"time"
)

const (
	firstWindow    = 16          // messages in flight at first, however many are allowed
	maxHandlerWait = time.Second // longest wait of a message for a handler before the window shrinks
)

// readiness decides how many messages each connection may have in flight. Guarded by the consumer's lock.
//
// The window is for all connections together. It begins small and doubles while handlers are done with it quickly, up to
// MaxInFlight; it shrinks when messages wait for a handler for more than a second.
type readiness struct {
	maxInFlight int
	window      int
	taken       int       // messages that handlers have taken
	since       time.Time // when taken was last reset
	windowAtMax atomic.Bool

	// After failures one message at a time is tried, with pauses between.
	backoffLevel int
	pausing      bool
	probe        *subscription
	backingOff   atomic.Bool // backoffLevel > 0

	turn      int // rotates RDY among the connections if there are too many for each to get a message
	rotating  bool
	turnStart time.Time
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

// distribute sets RDY where it changes: first where it falls, so that there are never too many messages. c.mu is held.
func (c *Consumer) distribute() (changed []*subscription) {
	c.windowAtMax.Store(c.window >= c.maxInFlight)
	for _, falls := range []bool{true, false} {
		for i, s := range c.subscriptions {
			n := min(c.share(i), int(s.conn.server.MaxRdyCount))
			if n != s.ready && n < s.ready == falls {
				s.ready = n
				s.setReady(n)
				changed = append(changed, s)
			}
		}
	}
	return changed
}

// share returns the RDY count for connection i.
func (c *Consumer) share(i int) int {
	n, total := len(c.subscriptions), min(c.window, c.maxInFlight)
	switch {
	case c.pausing || total == 0:
		return 0
	case c.backoffLevel > 0:
		if c.probe == c.subscriptions[i] {
			return 1
		}
		return 0
	case n <= total:
		return total / n
	}
	if !c.rotating {
		c.rotating, c.turnStart = true, time.Now()
		time.AfterFunc(c.config.LowRdyIdleTimeout, c.rotateReady)
	}
	if (i-c.turn%n+n)%n < total {
		return 1
	}
	return 0
}

// rotateReady gives other connections a turn, unless those that have it are busy and have not had it for long.
func (c *Consumer) rotateReady() {
	c.update(func() {
		c.rotating = false
		busy := false
		for _, s := range c.subscriptions {
			s.mu.Lock()
			busy = busy || s.ready > 0 && s.got != s.receivedAtTurn
			s.receivedAtTurn = s.got
			s.mu.Unlock()
		}
		if !busy || time.Since(c.turnStart) > c.config.LowRdyTimeout {
			c.turn += min(c.window, c.maxInFlight)
			c.turnStart = time.Now()
		}
	})
}

// adjustWindow adjusts the window, given how long the last of n messages waited for a handler.
func (c *Consumer) adjustWindow(n int, waited time.Duration) {
	most := maxHandlerWait
	if t := time.Duration(c.shortestTimeout.Load()); t > 0 {
		most = min(most, t/4)
	}
	if waited <= most && c.windowAtMax.Load() {
		return
	}
	handlers := c.handlers.count()
	c.update(func() {
		c.taken += n
		now := time.Now()
		switch {
		case waited > most:
			c.window = max(handlers, int(float64(min(c.window, c.maxInFlight))*float64(most)/float64(waited)), 1)
		case 2*c.taken < c.window:
			return
		case now.Sub(c.since) < most/2:
			c.window = min(2*c.window, c.maxInFlight)
		}
		c.taken, c.since = 0, now
	})
}

// growIfStarved is called when a handler is idle. It doubles the window if s is at its RDY limit, as when handlers answer later.
func (c *Consumer) growIfStarved(s *subscription) {
	if c.windowAtMax.Load() {
		return
	}
	c.update(func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.ready > 0 && s.inFlight >= s.ready {
			c.window = min(2*c.window, c.maxInFlight)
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

// recordFailure raises the backoff level if backoff is set, and pauses. It runs before a message is requeued.
func (c *Consumer) recordFailure(backoff bool) {
	if !backoff && !c.backingOff.Load() {
		return
	}
	c.update(func() {
		if c.pausing {
			return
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
	if c.backoffLevel == 0 {
		return
	}
	d := min(c.config.BackoffStrategy.Calculate(c.backoffLevel), c.config.MaxBackoffDuration)
	c.pausing, c.probe = true, nil
	c.log().Warn("backing off", "for", d, "level", c.backoffLevel)
	time.AfterFunc(d, func() {
		c.update(func() {
			c.pausing = false
			if n := len(c.subscriptions); n > 0 {
				c.probe = c.subscriptions[rand.IntN(n)]
			}
		})
	})
}
