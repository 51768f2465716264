package sim

import (
	"time"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
	"github.com/nsqmesh/nsqmesh/internal/testing/model"
)

// The operator of this file ends sidecars as docs/appendix/sidecars.md says. She destroys the disk at
// the deadline, whatever has become of the drain, and that excuses no loss.

const podArgs = "node=N topic=S count=N killed=node|sidecar hung=node|sidecar timeout=D by=drain|stop"

// These are the options of a drain for a deadline of 10 s. This deadline is shorter, so that it comes before msgTimeout.
const (
	podDrainWait    = "1s"
	podDrainTimeout = "4s"
	podDeadline     = 8 * time.Second
)

// endPods lets two sidecars leave while the mesh is well. The second needs no --drain-timeout, because no worker hangs.
func (p *planner) endPods() {
	topic := p.beginTopic("pods", pick(p, "", inMemory, inMemory, "durability=disk", p.storage+anyOrder))
	p.add("end-pod node=NODE %s count={3,20} {,killed=node,killed=sidecar} hung={node,sidecar}", topic)
	p.add("end-pod node=NODE %s count={3,20} killed={node,sidecar} timeout=5m", topic)
}

// endPod starts a sidecar, publishes there, and ends it. A worker of the channel billing may be killed just before,
// and one of audit may hang. Each is connected to the sidecar, or to the step's node.
func (w *world) endPod(s Step) {
	const killedID, hungID = firstSidecar, firstSidecar + 1
	n := w.addSidecar()
	if n.process == nil {
		return
	}
	time.Sleep(model.Settle)
	w.publish(n.number, s.topic(), "tcp-batch", s.number("count", 3), 0, 0)
	time.Sleep(model.Settle)
	holdJobs := func(id int, channel, where string) {
		if node, wanted := map[string]int{"node": s.node(), "sidecar": n.number}[where]; wanted {
			w.consume(stepf("consume id=%d node=%d topic=%s channel=%s ready=30 answer=ignore", id, node, s.topic(), channel))
		}
	}
	holdJobs(killedID, "billing", s.text("killed", ""))
	holdJobs(hungID, "audit", s.text("hung", ""))
	time.Sleep(time.Second)
	w.closeConsumer(stepf("close id=%d", killedID))
	hasLeft := w.endByDeadline(n, s)
	w.closeConsumer(stepf("close id=%d", hungID))
	if !hasLeft {
		time.Sleep(2 * model.Settle) // until its end is noticed
		w.call(s.node(), lookupPort, "POST /mesh/forget", "", "node", nodeName(n.number))
	}
	w.tell(func(m *model.Model) { m.Gone(n.number) })
	time.Sleep(model.Settle)
}

// endByDeadline drains or stops a sidecar, kills it if it has not left in time, and takes its disk away.
func (w *world) endByDeadline(n *node, s Step) (hasLeft bool) {
	var over func()
	w.tell(func(m *model.Model) { over = m.Drain(n.number) })
	deadline := time.After(podDeadline)
	if s.text("by", "drain") == "stop" {
		w.tell(func(m *model.Model) { m.Stopping(n.number) })
		n.process.stop()
	} else {
		w.call(n.number, nsqdPort, "POST /drain", "", "wait", podDrainWait, "timeout", s.text("timeout", podDrainTimeout))
	}
	select {
	case <-n.process.ended:
		w.endSidecar(n, model.Stop)
		hasLeft = true
	case <-deadline:
		w.endSidecar(n, model.Kill)
	}
	invariants.Sometimes("fault: a sidecar's disk is destroyed at its deadline")
	n.disk = nil
	w.tell(func(m *model.Model) {
		over()
		m.Down(n.number, model.Stop)
	})
	return hasLeft
}
