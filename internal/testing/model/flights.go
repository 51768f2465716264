package model

import (
	"time"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
)

// checkFlight checks a delivery of a durable message against the one before. While that consumer is connected, and its node is in touch with
// the others, its TOUCH, FIN and REQ count through every takeover and restart.
func (m *Model) checkFlight(c Consumer, msg *message, d *debt, attempts int) {
	m.checkGrace(c, msg, d, attempts)
	t := d.delivery
	if !m.survivesFailover(msg, t) {
		return
	}
	var why string
	switch {
	case m.holds(msg, d, t):
		why = "has it, and its timeout has not passed"
	case t.ended > 0:
		why = "has finished it in time"
	case !t.held && d.state == waiting && m.now()+m.dueTimeError(msg)+transit < d.notBefore:
		why = "has requeued it with a delay"
	default:
		return
	}
	m.Broken("flight", "%s/%s delivered %s on node %d, attempt %d, although a consumer on node %d %s", c.Topic, c.Channel, msg, c.Node, attempts,
		t.holder.Node, why)
}

// survivesFailover reports whether the guarantee for messages in flight covers a delivery.
func (m *Model) survivesFailover(msg *message, t delivery) bool {
	if !m.hasReports || !t.recorded || t.late || !m.isStillConnected(msg, t) || ephemeral(t.holder.Channel) {
		return false
	}
	return msg.survives > Stop && m.isStoredOnce(msg) && m.noOperatorSince(t.sent)
}

// isStillConnected reports whether the consumer of a delivery is still connected, and nothing has happened since but that other nodes stopped and started.
func (m *Model) isStillConnected(msg *message, t delivery) bool {
	node := t.holder.Node
	return !m.mayBeImpaired(node) && !msg.evicted(t) && max(m.nodeFaultEnded[node], m.lastFault)+Settle <= t.sent &&
		msg.topic.channel(t.holder.Channel).consumerLeft[node] < t.sent
}

// heldSince returns when the timeout of a delivery began.
func (m *Model) heldSince(msg *message, t delivery) time.Duration {
	inGrace := m.now() < t.graceUntil && m.isCoveredByGrace(msg, t)
	if t.touched == 0 || (!m.isStillConnected(msg, t) && !inGrace) {
		return t.sent
	}
	if m.lastDisruption > t.sent && m.survivesFailover(msg, t) {
		invariants.Sometimes("check: a job outlasts the end of a node")
	}
	return t.touched
}

// Ready checks that a consumer has no more messages than its RDY, which it has never changed.
func (m *Model) Ready(c Consumer, ready int) {
	t, held := m.topic(c.Topic), 0
	u := &t.channel(c.Channel).usage
	u.ready, u.readyAt = ready, m.now()
	if len(t.channel(c.Channel).consumers) > 1 || len(m.operatorCalls) > 0 {
		return
	}
	for _, msg := range t.messages {
		if d := msg.debts[c.Channel]; d != nil && d.exact && d.state == inFlight && m.now() < d.notBefore {
			held++
		}
	}
	if held == ready {
		invariants.Sometimes("check: RDY")
	}
	if held > ready {
		m.Broken("limit", "a consumer of %s/%s has %d messages with RDY %d", c.Topic, c.Channel, held, ready)
	}
}
