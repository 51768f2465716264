package client

import (
	"cmp"
	"time"

	"github.com/nsqio/go-nsq"
)

// msgTimeout returns the shortest message timeout of any node, or the usual one if none has said.
func (c *Consumer) msgTimeout() time.Duration {
	return cmp.Or(time.Duration(c.shortestTimeout.Load()), time.Minute)
}

// touchEvery returns the interval of watchSlowHandlers. That touches a message only when it finds a handler busy with
// it twice, after up to two intervals. The last third of the timeout allows for the wait for a handler.
func (c *Consumer) touchEvery() time.Duration { return c.msgTimeout() / 3 }

// watchSlowHandlers repeats while any handler is busy. It touches messages that are slow to handle or that wait for a
// handler, so that they do not time out. Once messages have waited for a quarter of the timeout, the consumer stalls:
// it asks for no more. After the whole timeout it returns them to their nodes, for other consumers.
func (c *Consumer) watchSlowHandlers() {
	h := &c.handlers
	h.mu.Lock()
	var touch []*nsq.Message
	for _, w := range h.all {
		m := w.message.Load()
		if sameAsLastRun := m != nil && m == w.seen; sameAsLastRun && !c.NoTouch {
			touch = append(touch, m)
		}
		w.seen = m
	}
	kept, returned := c.splitOverdue()
	h.touching = len(h.free) < len(h.all)
	if h.touching {
		time.AfterFunc(c.touchEvery(), c.watchSlowHandlers)
	}
	h.mu.Unlock()
	if len(kept)+len(returned) > 0 {
		c.stall() // first, or the nodes would send the returned messages here again
	}
	for _, m := range append(touch, kept...) {
		m.Touch()
	}
	if len(returned) > 0 {
		c.log().Warn("returned messages that waited too long for a handler", "count", len(returned))
	}
	for _, m := range returned {
		m.Delegate.(*subscription).requeue(m, unhandled, nil)
	}
}

// splitOverdue returns the messages that have waited for a handler for a quarter of the timeout or more. Those that
// have waited for the whole timeout are removed, to be requeued, except that each connection keeps one for each
// handler, so that slow handlers still serve every node. c.handlers.mu is held.
func (c *Consumer) splitOverdue() (kept, returned []*nsq.Message) {
	h, timeout := &c.handlers, c.msgTimeout()
	staying := map[*subscription]int{}
	for slot := &h.first; *slot != nil && time.Since((*slot).arrived) >= timeout/4; slot = &(*slot).next {
		if old := *slot; time.Since(old.arrived) >= timeout {
			returned = append(returned, h.removeFrom(slot, func(m *nsq.Message) bool {
				if staying[old.from] >= len(h.all) && c.canSpareAttempt(m) {
					return true
				}
				staying[old.from]++
				return false
			})...)
		}
		for b, i := *slot, int((*slot).taken.Load()); i < b.count; i++ {
			kept = append(kept, b.at(i))
		}
	}
	return kept, returned
}
