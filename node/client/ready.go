package client

import (
	"math/rand/v2"
	"sync/atomic"
	"time"
)

const (
	firstWindow = 16          // messages in flight at first, however many are allowed
	mostWaiting = time.Second // longest wait of a message for a handler before the window shrinks
)

// readiness decides how many messages each connection may have in flight. Guarded by the consumer's lock.
//
// The window is for all connections together. It begins small and doubles while handlers are done with it quickly, up to
// MaxInFlight; it shrinks when messages wait for a handler for more than a second.
type readiness struct {
	most   int // MaxInFlight
	window int
	taken  int       // messages that handlers have taken
	since  time.Time // when taken was last reset
	full   atomic.Bool

	// After failures one message at a time is tried, with pauses between.
	level    int
	pausing  bool
	trying   *subscription
	troubled atomic.Bool // level > 0

	turn    int // rotates RDY among the connections if there are too many for each to get a message
	turning bool
	kept    time.Time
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
	c.full.Store(c.window >= c.most)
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
	n, total := len(c.subscriptions), min(c.window, c.most)
	switch {
	case c.pausing || total == 0:
		return 0
	case c.level > 0:
		if c.trying == c.subscriptions[i] {
			return 1
		}
		return 0
	case n <= total:
		return total / n
	}
	if !c.turning {
		c.turning, c.kept = true, time.Now()
		time.AfterFunc(c.config.LowRdyIdleTimeout, c.pass)
	}
	if (i-c.turn%n+n)%n < total {
		return 1
	}
	return 0
}

// pass gives other connections a turn, unless those that have it are busy and have not had it for long.
func (c *Consumer) pass() {
	c.update(func() {
		c.turning = false
		busy := false
		for _, s := range c.subscriptions {
			s.mu.Lock()
			busy = busy || s.ready > 0 && s.got != s.received
			s.received = s.got
			s.mu.Unlock()
		}
		if !busy || time.Since(c.kept) > c.config.LowRdyTimeout {
			c.turn += min(c.window, c.most)
			c.kept = time.Now()
		}
	})
}

// measure adjusts the window, given how long the last of n messages waited for a handler.
func (c *Consumer) measure(n int, waited time.Duration) {
	most := mostWaiting
	if t := time.Duration(c.shortestTimeout.Load()); t > 0 {
		most = min(most, t/4)
	}
	if waited <= most && c.full.Load() {
		return
	}
	handlers := c.handlers.count()
	c.update(func() {
		c.taken += n
		now := time.Now()
		switch {
		case waited > most:
			c.window = max(handlers, int(float64(min(c.window, c.most))*float64(most)/float64(waited)), 1)
		case 2*c.taken < c.window:
			return
		case now.Sub(c.since) < most/2:
			c.window = min(2*c.window, c.most)
		}
		c.taken, c.since = 0, now
	})
}

// starved is called when a handler is idle. It doubles the window if s is at its RDY limit, as when handlers answer later.
func (c *Consumer) starved(s *subscription) {
	if c.full.Load() {
		return
	}
	c.update(func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.ready > 0 && s.inFlight >= s.ready {
			c.window = min(2*c.window, c.most)
		}
	})
}

// succeeded is called before a message is finished.
func (c *Consumer) succeeded() {
	if !c.troubled.Load() {
		return
	}
	c.update(func() {
		if !c.pausing && c.level > 0 {
			c.level--
			c.pause()
		}
	})
}

// failed is called before a message is requeued.
func (c *Consumer) failed(backoff bool) {
	if !backoff && !c.troubled.Load() {
		return
	}
	c.update(func() {
		if c.pausing {
			return
		}
		if backoff && c.config.BackoffStrategy.Calculate(c.level+1) <= c.config.MaxBackoffDuration {
			c.level++
		}
		c.pause()
	})
}

// pause stops all messages for as long as the level says. c.mu is held.
func (c *Consumer) pause() {
	c.troubled.Store(c.level > 0)
	if c.level == 0 {
		return
	}
	d := min(c.config.BackoffStrategy.Calculate(c.level), c.config.MaxBackoffDuration)
	c.pausing, c.trying = true, nil
	c.log().Warn("backing off", "for", d, "level", c.level)
	time.AfterFunc(d, func() {
		c.update(func() {
			c.pausing = false
			if n := len(c.subscriptions); n > 0 {
				c.trying = c.subscriptions[rand.IntN(n)]
			}
		})
	})
}
