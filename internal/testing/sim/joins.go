package sim

import (
	"time"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
	"github.com/nsqmesh/nsqmesh/internal/testing/model"
)

// joinTried adds a machine on which somebody has made and deleted the step's queue while it was alone. The model learns
// only of the join, because nothing else may show in the mesh.
func (w *world) joinTried(s Step) {
	if len(w.nodes) >= maxNodes || len(w.running()) == 0 {
		return
	}
	invariants.Sometimes("fault: a node joins that was tried alone")
	n, cuts := w.addNode(), w.cuts
	w.cutUnseen(n)
	w.boot(n)
	if n.process == nil {
		return
	}
	time.Sleep(model.Settle)
	for _, route := range []string{"POST /topic/create", about(s, "create"), about(s, "pause"), about(s, "delete")} {
		w.post(n.number, s, route)
	}
	w.post(n.number, s, "POST /topic/delete", "scope", "local")
	w.halt(n)

	w.net.Heal()
	w.cuts, w.hasCatalog = cuts, false
	w.tell(func(m *model.Model) { m.Up(n.number) })
	w.boot(n)
}

// joinWithAPast adds a node that was tried alone, or one that takes messages for a deleted topic before it finds the mesh.
func (p *planner) joinWithAPast() {
	if len(p.members()) >= maxNodes {
		return
	}
	node := p.nodes + 1
	if p.IntN(2) == 0 {
		p.add("join-tried TOPIC {,CHANNEL}")
	} else {
		p.add("create topic=imports")
		p.add("delete node=NODE topic=imports {,channel=billing}")
		p.add("wait for=7s")
		p.add("cut node=%d", node)
		p.add("join")
		p.add("create topic=imports")
		p.add("publish node=%d topic=imports count=3", node)
		p.add("heal")
	}
	p.nodes = node
	p.add("wait")
}
