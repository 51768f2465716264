package model

import (
	"time"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
)

// A node that stops cleanly while all others are up spares its running jobs, whatever their durability ("grace"):
//
//   - It does not end before its grace while a worker still has one.
//   - No consumer gets such a job meanwhile, or after its worker has finished it in time.

// StopsWithGrace is Stopping for a clean stop. It returns the function to call when the node has
// ended, before Down.
func (m *Model) StopsWithGrace(node int, grace time.Duration) (ended func()) {
	m.advance()
	until, spared := m.now()+grace-transit, map[*debt]*message{}
	for _, msg := range m.messages {
		for _, d := range msg.debts {
			if m.isStable() && m.dependsOn(msg, d, node) {
				d.delivery.graceUntil, spared[d] = until, msg
			}
		}
	}
	m.judgeRoomToStop(node)
	m.Stopping(node)
	return func() {
		for d, msg := range spared {
			if m.runsInGrace(msg, d) {
				m.Broken("grace", "node %d has ended within its grace, although a consumer on node %d has %s", node, d.delivery.holder.Node, msg)
			}
			if m.finishedInGrace(msg, d) {
				invariants.Sometimes("check: a job that ends during a stop runs once")
			}
		}
	}
}

// dependsOn reports whether a job is surely running, and would come again if a node ended now.
func (m *Model) dependsOn(msg *message, d *debt, node int) bool {
	t := d.delivery
	isRunning := m.hasReports && d.exact && m.holds(msg, d, t) && m.isStillConnected(msg, t)
	if !isRunning || ephemeral(t.holder.Channel) || ephemeral(t.holder.Topic) {
		return false
	}
	return t.holder.Node == node || (msg.node == node && !msg.mayBeElsewhere && !msg.durable)
}

// isCoveredByGrace reports whether the grace covers a delivery, and nothing but clean stops has happened to it.
func (m *Model) isCoveredByGrace(msg *message, t delivery) bool {
	isUndisturbed := !t.late && m.noOperatorSince(t.sent) && m.lastFault <= t.sent
	return t.graceUntil > 0 && m.isStoredOnce(msg) && isUndisturbed
}

func (m *Model) runsInGrace(msg *message, d *debt) bool {
	return m.isCoveredByGrace(msg, d.delivery) && m.now() < d.delivery.graceUntil && m.holds(msg, d, d.delivery)
}

func (m *Model) finishedInGrace(msg *message, d *debt) bool {
	return m.isCoveredByGrace(msg, d.delivery) && d.delivery.ended > 0 && d.delivery.ended < d.delivery.graceUntil
}

// checkGrace checks a delivery against one that was running when a node began to stop.
func (m *Model) checkGrace(c Consumer, msg *message, d *debt, attempts int) {
	if m.runsInGrace(msg, d) || m.finishedInGrace(msg, d) {
		m.Broken("grace", "%s/%s delivered %s on node %d, attempt %d, although a stop had to let a consumer on node %d finish it",
			c.Topic, c.Channel, msg, c.Node, attempts, d.delivery.holder.Node)
	}
}
