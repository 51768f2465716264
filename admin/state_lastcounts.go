package admin

import (
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/standing"
)

// LastCounts keeps through restarts whether an absent member had messages. gossip.Mesh documents the methods.
type LastCounts interface {
	SetLastCount(id string, at time.Time, empty bool)
	LastCount(id string) (empty, known bool)
}

// applyLastCount sets whether an absent member had messages when it was last seen. last has its counters, unless
// m.SeenMs is negative. The result is saved for the time when no node has them any more.
func (a *Admin) applyLastCount(m *member, last *statsAnswer) {
	if m.Standing() == standing.Up {
		return
	}
	known := m.SeenMs >= 0
	empty := known && last.strandsNothing(m)
	if a.LastCounts != nil {
		if known {
			a.LastCounts.SetLastCount(m.ID, last.at, empty)
		}
		empty, known = a.LastCounts.LastCount(m.ID)
	}
	m.idleSidecar = empty && m.Sidecar && m.Standing() == standing.Lost
	m.hadMessages = known && !empty
}

// saveLastCounts saves the same for the members that this node has polled until they went. Perhaps nobody asks for
// the state of the mesh before the next restart.
func (a *Admin) saveLastCounts(polled, members memberList) {
	for _, m := range members {
		wasPolled := slices.ContainsFunc(polled, func(p *member) bool { return p.ID == m.ID })
		if !wasPolled || !m.effects().Has(standing.MayHoldMessages) || a.LastCounts == nil {
			continue
		}
		if last := a.lastKnown.get(m.identity()); last != nil {
			a.LastCounts.SetLastCount(m.ID, last.at, last.strandsNothing(m))
		}
	}
}

// strandsNothing reports whether an absent member's counters are complete, and show no messages that went with it.
// After a clean stop, those are only the ones on its disk.
func (s *statsAnswer) strandsNothing(m *member) bool {
	hasMessages := func(t api.Topic) bool {
		stakes := s.exposureOf(m, &t)
		return stakes.OnDisk > 0 || (stakes.Total() > 0 && !m.Standing().IsStopped())
	}
	return !slices.ContainsFunc(s.Topics, hasMessages) && len(s.Uncounted.Queues()) == 0
}
