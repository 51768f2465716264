package model

import (
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
)

// max-rate and max-in-flight mean their numbers, on whichever nodes the messages wait: a channel gets never more, and not much
// less while messages and a consumer wait.

const (
	usageSpan = 5 * time.Second // over which the use of a limit is judged
	leastUse  = 0.75            // of a limit, in such a span
)

// usage is what a channel has made of its limits.
type usage struct {
	// ratedUntil is when the deliveries so far would have ended at max-rate.
	ratedUntil time.Duration

	// ready is the RDY of a consumer, which was last seen at readyAt.
	ready   int
	readyAt time.Duration

	// since is when the present span began. deliveries counts those in it, and peak is the most messages
	// that nodes may have counted as in flight.
	since            time.Duration
	deliveries, peak int
}

// checkLimits checks a delivery that checkKey has recorded.
func (m *Model) checkLimits(c Consumer, msg *message, p channelPolicy) {
	if p.maxRate == 0 && p.maxInFlight == 0 {
		return
	}
	steady := m.isStable() && m.faultFreeFor(2*m.timeout)
	if p.maxInFlight > 0 {
		m.checkInFlight(c, msg.topic, p.maxInFlight, steady)
	}
	if p.maxRate > 0 && steady {
		m.checkRate(c, &msg.topic.channel(c.Channel).usage, p.maxRate)
	}
	if steady {
		m.checkUse(c, msg.topic, p)
	}
}

// checkInFlight checks the messages that consumers hold. After a node has ended, those count whose consumers have noticed nothing.
func (m *Model) checkInFlight(c Consumer, t *topic, limit int, steady bool) {
	invariants.Sometimes("check: max-in-flight")
	held := slices.DeleteFunc(slices.Clone(t.messages), func(msg *message) bool {
		d := msg.debts[c.Channel]
		return d == nil || msg.mayHaveLeftTopic || !m.holds(msg, d, d.delivery) || (!steady && !m.isStillConnected(msg, d.delivery))
	})
	if len(held) > limit {
		m.Broken("limit", "%s/%s has %v in flight, beyond max-in-flight", c.Topic, c.Channel, held)
	}
}

// checkRate allows for one delivery at once, for the tenth of a second that a rate saves, and for deliveries that arrive together.
func (m *Model) checkRate(c Consumer, u *usage, rate float64) {
	invariants.Sometimes("check: max-rate")
	each := time.Duration(float64(time.Second) / rate)
	u.ratedUntil = max(u.ratedUntil, m.now()) + each
	if u.ratedUntil > m.now()+each+time.Second/10+transit {
		m.Broken("limit", "%s/%s delivers faster than max-rate", c.Topic, c.Channel)
	}
}

// checkUse checks at the end of each span that a channel has come close to one of its limits, if nothing else has held it back.
func (m *Model) checkUse(c Consumer, t *topic, p channelPolicy) {
	u, inFlight := &t.channel(c.Channel).usage, 0
	for _, msg := range t.messages {
		if d := msg.debts[c.Channel]; d != nil && d.delivery.delivered && (d.delivery.held || m.now()-d.since < transit) {
			inFlight++
		}
	}
	u.deliveries, u.peak = u.deliveries+1, max(u.peak, inFlight)
	span := m.now() - u.since
	if span < usageSpan {
		return
	}
	atRate := p.maxRate > 0 && float64(u.deliveries) >= leastUse*p.maxRate*span.Seconds()
	atInFlight := p.maxInFlight > 0 && float64(u.peak) >= leastUse*float64(p.maxInFlight)
	if u.since > 0 && u.peak < u.ready && p.filter == "" && m.onlyLimitsHoldBack(t, c.Channel) && !atRate && !atInFlight {
		m.Broken("limit", "%s/%s has made %d deliveries in %v, at most %d at once, which is far below its limits although work waits",
			c.Topic, c.Channel, u.deliveries, span, u.peak)
	}
	u.since, u.deliveries, u.peak = m.now(), 0, 0
}

// onlyLimitsHoldBack reports whether many messages of a channel, and the consumer with usage.ready, have waited for the whole span.
func (m *Model) onlyLimitsHoldBack(t *topic, channel string) bool {
	ch := t.channel(channel)
	u := ch.usage
	p, sure := m.onlyPolicy(t)
	changed := max(m.lastDisruption, m.lastOperatorCall, m.lastLag, t.lastChange, ch.used, ch.lastConsumerLeft)
	policyMayHoldBack := !sure || p.key != "" || p.maxAttempts > 0 || p.noRelay
	operatorMayHoldBack := len(t.paused)+len(ch.paused)+len(m.operatorCalls) > 0
	if policyMayHoldBack || operatorMayHoldBack || u.readyAt <= changed || u.since < changed+m.timeout {
		return false
	}
	waiting := 0
	for _, msg := range t.messages {
		switch d := msg.debts[channel]; {
		case d == nil:
		case d.attempts > 1 || d.delivery.late: // a consumer in trouble may get less
			return false
		case msg.ended < u.since && m.waitsInPlace(msg, channel):
			waiting++
		}
	}
	return waiting >= u.ready
}
