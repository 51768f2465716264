package sim

import (
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
	"github.com/nsqmesh/nsqmesh/internal/testing/model"
)

// setClock puts the wall clock of a machine ahead of the true time, or behind it. It stays so through restarts, and to the end.
func (w *world) setClock(s Step) {
	n := w.nodes[s.node()]
	if n == nil {
		return
	}
	invariants.Sometimes("fault: clocks differ")
	w.tell(func(m *model.Model) {
		ahead := s.duration("ahead", 0)
		if w.published > 0 {
			invariants.Sometimes("fault: a clock jumps")
			m.ClockSet(n.number, ahead-time.Until(n.clock.Time()))
		}
		// Virtual time moves in round steps. Without a few odd nanoseconds, a clock that is set back would repeat not
		// only ids, as a real one does, but also the exact timestamps by which nodes tell such messages apart.
		n.clock.Set(ahead + time.Duration(w.published))
	})
}

// skew returns the widest gap between the clocks of a script, the true one included.
func (s Script) skew() time.Duration {
	var behind, ahead time.Duration
	for _, step := range s {
		behind, ahead = min(behind, step.duration("ahead", 0)), max(ahead, step.duration("ahead", 0))
	}
	return ahead - behind
}

// setClock gives a node a wrong clock. Where age matters, the error is too small to count, or larger than most limits of a plan.
func (p *planner) setClock(node int) {
	settings := p.settings + p.otherSettings + p.keying
	if strings.Contains(settings, "dedupe") || strings.Contains(settings, "retain=") || strings.Contains(settings, "message-ttl") {
		p.add("clock node=%d ahead={-,}{200ms,25s,45s}", node)
		return
	}
	p.add("clock node=%d ahead={-,}{200ms,3s,15s}", node)
}

func (p *planner) stepClock() {
	p.take(deferring)
	p.setClock(p.busyNode())
}
