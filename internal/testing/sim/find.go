package sim

import (
	"cmp"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/testing/model"
)

// find reads the jobs of the latest messages. With every=D it does so in the background, so that the following steps
// meet reads that are under way.
func (w *world) find(s Step) {
	pause := s.duration("every", 0)
	read := func() {
		for i := range s.number("count", 1) {
			var last int
			w.tell(func(*model.Model) { last = w.published })
			w.findJob(s.node(), s.topic(), cmp.Or(w.jobOf(max(last-i%4, 0)), "none"))
			time.Sleep(pause)
		}
	}
	if pause > 0 {
		w.traffic.Go(read)
	} else {
		read()
	}
}

// findJob makes one call.
func (w *world) findJob(node int, topic, job string) {
	var end func(model.Outcome, string)
	w.tell(func(m *model.Model) { end = m.Find(node, topic, job) })
	a := w.call(node, nsqdPort, "POST /find", "", "topic", topic, "id", job)
	var found api.FoundJob
	var body string
	if a.into(&found) && found.Job != nil && found.Job.Body != nil {
		body = *found.Job.Body
	}
	w.tell(func(*model.Model) { end(a.outcome, body) })
}

var finding = one("find node=NODE TOPIC count={4,8}")

// findDuringFault reads jobs at two nodes while they are replaced, and one of those nodes ends.
func (p *planner) findDuringFault() {
	topic, node := "topic="+pick(p, p.topics...), p.node()
	p.add("traffic node=NODE %s count=30 every={3ms,30ms,300ms}", topic)
	p.add("find node=%d %s count=30 every={3ms,30ms,300ms}", node, topic)
	p.add("find node=NODE %s count=30 every={30ms,300ms}", topic)
	p.wait()
	p.add("stop node=%d %s", node, p.blow())
	p.wait()
	p.add("start node=%d", node)
}
