package client

import (
	"context"
	"time"
)

// DeferredMultiPublish is DeferredPublish for several messages, in their order and without a round trip for each. NSQ
// has no command for that, so it is not atomic: it stops at the first message that fails, and returns how many were
// published before it. With [ErrUnconfirmed], that message and later ones may have been published too.
func (p *Producer) DeferredMultiPublish(topic string, delay time.Duration, bodies [][]byte) (published int, err error) {
	step := len(bodies)
	if p.roundRobin.Load() {
		step = 1 // several connections keep no order
	}
	for published < len(bodies) && err == nil {
		var n int
		n, err = p.sendSeries(topic, delay, bodies[published:published+step])
		published += n
	}
	return published, err
}

// sendSeries pipelines deferred publishes. A node executes none behind one that fails, and that failure ends their
// shared context, so they are not sent again either.
func (p *Producer) sendSeries(topic string, delay time.Duration, bodies [][]byte) (published int, err error) {
	ctx, stop := context.WithCancel(p.ctx)
	defer stop()
	var begun []*publish
	for _, body := range bodies {
		m := p.new(dpub, topic, delay, body)
		m.copyBodies()
		m.ctx, m.stopSeries = ctx, stop
		if err = p.begin(m); err != nil {
			m.free()
			break
		}
		begun = append(begun, m)
	}
	for i, m := range begun {
		if err := m.wait(p.ctx); err != nil {
			return i, err
		}
	}
	return len(begun), err
}
