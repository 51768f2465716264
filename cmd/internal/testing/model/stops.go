package model

import (
	"time"

	"github.com/nsqmesh/nsqmesh/node/invariants"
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
			if m.calm() && m.dependsOn(msg, d, node) {
				d.turn.sparedUntil, spared[d] = until, msg
			}
		}
	}
	m.Stopping(node)
	return func() {
		for d, msg := range spared {
			if m.runsInGrace(msg, d) {
				m.Broken("grace", "node %d has ended within its grace, although a consumer on node %d has %s", node, d.turn.holder.Node, msg)
			}
			if m.finishedInGrace(msg, d) {
				invariants.Sometimes("check: a job that ends during a stop runs once")
			}
		}
	}
}

// dependsOn reports whether a job is surely running, and would come again if a node ended now.
func (m *Model) dependsOn(msg *message, d *debt, node int) bool {
	t := d.turn
	if !m.reports || !d.exact || !m.holds(msg, d, t) || !m.inTouch(msg, t) || ephemeral(t.holder.Channel) || ephemeral(t.holder.Topic) {
		return false
	}
	return t.holder.Node == node || (msg.node == node && !msg.roaming && !msg.durable)
}

// isSpared reports whether the grace covers a delivery, and nothing but clean stops has happened to it.
func (m *Model) isSpared(msg *message, t turn) bool {
	storedOnce := !msg.doubled && !msg.lost && !msg.movable && msg.topic.policy.age(m) > m.now()-msg.began
	return t.sparedUntil > 0 && storedOnce && !t.late && len(m.operating) == 0 && max(m.operated, m.faulted) <= t.sent
}

func (m *Model) runsInGrace(msg *message, d *debt) bool {
	return m.isSpared(msg, d.turn) && m.now() < d.turn.sparedUntil && m.holds(msg, d, d.turn)
}

func (m *Model) finishedInGrace(msg *message, d *debt) bool {
	return m.isSpared(msg, d.turn) && d.turn.ended > 0 && d.turn.ended < d.turn.sparedUntil
}

// checkGrace checks a delivery against one that was running when a node began to stop.
func (m *Model) checkGrace(c Consumer, msg *message, d *debt, attempts int) {
	if m.runsInGrace(msg, d) || m.finishedInGrace(msg, d) {
		m.Broken("grace", "%s/%s delivered %s on node %d, attempt %d, although a stop had to let a consumer on node %d finish it",
			c.Topic, c.Channel, msg, c.Node, attempts, d.turn.holder.Node)
	}
}
