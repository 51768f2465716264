package sim

import (
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
	"github.com/nsqmesh/nsqmesh/internal/testing/model"
)

const sidecarArgs = "topic=S channel=S count=N for=D how=cleanly|kill|power-cut then=forget"

// firstSidecar is the number of the first sidecar, above those of all permanent nodes.
const firstSidecar = 40

// passSidecars starts sidecars that publish to a replicated or keyed topic, and with a channel also consume it. Then all
// end at once, and never return. The model learns of no blow, so their end excuses no loss.
func (w *world) passSidecars(s Step) {
	invariants.Sometimes("fault: sidecars come and go")
	var all []*node
	for range s.number("count", 1) {
		all = append(all, w.addSidecar())
	}
	time.Sleep(s.duration("for", model.Settle))
	for _, n := range all {
		w.publish(n.number, s.topic(), "tcp-batch", 3, 0, 0)
	}
	if s.channel() != "" && len(all) > 0 {
		w.consume(stepf("consume id=%d node=%d topic=%s channel=%s work=300ms", firstSidecar, all[0].number, s.topic(), s.channel()))
		time.Sleep(time.Second)
		w.closeConsumer(stepf("close id=%d how=politely", firstSidecar))
		time.Sleep(time.Second) // for its last answer to be relayed
	}
	for _, n := range all {
		w.endSidecar(n, blows[s.text("how", "cleanly")])
	}
	time.Sleep(2 * model.Settle) // until a power cut is noticed
	for _, n := range all {
		if running := w.running(); s.text("then", "") == "forget" && len(running) > 0 {
			w.call(running[0].number, lookupPort, "POST /mesh/forget", "", "node", nodeName(n.number))
		}
		w.tell(func(m *model.Model) {
			m.Down(n.number, model.Stop)
			m.Gone(n.number)
		})
	}
}

// addSidecar starts a sidecar. It is not among the world's nodes, which other steps stop, restart and replace.
func (w *world) addSidecar() *node {
	lasting := w.lastNode
	w.lastNode = firstSidecar + w.sidecars - 1
	n := w.addNode()
	delete(w.nodes, n.number)
	w.lastNode, w.sidecars, n.sidecar = lasting, w.sidecars+1, true
	w.tell(func(m *model.Model) {
		m.Sidecar(n.number)
		m.Up(n.number)
	})
	w.boot(n)
	return n
}

func (w *world) endSidecar(n *node, blow model.Blow) {
	switch {
	case n.process == nil:
	case blow == model.Stop:
		w.tell(func(m *model.Model) { m.Stopping(n.number) })
		w.halt(n)
	default:
		w.crash(n, blow, Step{})
	}
}

// passSidecars lets sidecars come and go in some of the plans whose messages they must forward. A policy in the
// config files of other nodes does not make them.
func (p *planner) passSidecars() {
	inOtherFiles := slices.ContainsFunc(p.script, func(s Step) bool { return s.Verb == "configure" && s.node() != 0 })
	if inOtherFiles || p.weakened || (!p.replicated() && p.keying == "") || p.nodes > 5 || p.IntN(4) > 0 {
		return
	}
	p.add("sidecars TOPIC {,CHANNEL} count={1,2,4} for={1s,6s} how={cleanly,kill,power-cut} {,then=forget}")
	p.add("{probe,backup}")
}
