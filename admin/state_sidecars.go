package admin

import (
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// LastCounts keeps through restarts whether a lost sidecar had messages. gossip.Mesh documents the methods.
type LastCounts interface {
	SetLastCount(id string, at time.Time, empty bool)
	LastSeenEmpty(id string) bool
}

func (m *member) isLostSidecar() bool { return m.Sidecar && m.Standing() == api.MemberLost }

// isIdleSidecar reports whether a member is a lost sidecar that had no messages when it was last seen. If s has its
// last counters, it saves the answer for the time when no node has them any more.
func (a *Admin) isIdleSidecar(s *MeshState, m *member) bool {
	if !m.isLostSidecar() {
		return false
	}
	isCounted := m.SeenMs >= 0
	empty := isCounted && s.stats[m].now.showsNoMessages(m)
	if a.LastCounts == nil {
		return empty
	}
	if isCounted {
		a.LastCounts.SetLastCount(m.ID, s.stats[m].now.at, empty)
	}
	return a.LastCounts.LastSeenEmpty(m.ID)
}

// saveLastCounts saves the same for the sidecars that this node has polled until they were lost.
// Perhaps nobody asks for the state of the mesh before the next restart.
func (a *Admin) saveLastCounts(polled, members memberList) {
	for _, m := range filter(members, (*member).isLostSidecar) {
		wasPolled := slices.ContainsFunc(polled, func(p *member) bool { return p.ID == m.ID })
		if last := a.lastKnown.get(m.identity()); wasPolled && last != nil && a.LastCounts != nil {
			a.LastCounts.SetLastCount(m.ID, last.at, last.showsNoMessages(m))
		}
	}
}

// showsNoMessages reports whether a member's counters are complete, and have no messages of its own.
func (s *statsAnswer) showsNoMessages(m *member) bool {
	hasMessages := func(t api.Topic) bool { return s.exposureOf(m, &t).Total() > 0 }
	return !slices.ContainsFunc(s.Topics, hasMessages) && len(s.Uncounted.Queues()) == 0
}
