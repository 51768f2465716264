package peers

import (
	"slices"
	"time"
)

// InTouchSince returns since when this node has heard from all other permanent members without a break, which is zero
// if there are none. It returns false if one is away or silent now. Those that have stopped empty count only if no
// other is left, because this node may then have started without the rest of its mesh.
func (p *Peers) InTouchSince() (since time.Time, _ bool) {
	if p.mesh == nil {
		return since, true
	}
	others := p.Members().Where(func(m Member) bool { return !m.Self && !m.Sidecar })
	if len(others) == 0 {
		return since, !p.registry.KnowsPermanentNode()
	}
	near := p.mesh.Neighbours()
	for _, m := range others {
		if m.Gossip == nil || !m.Alive || m.suspect {
			return time.Time{}, false
		}
		heardSince := m.Gossip.Since
		if slices.Contains(near, m.ID) { // a link shows a break seconds before the status does
			if heardSince = m.Gossip.HeardSince; heardSince.IsZero() {
				return time.Time{}, false
			}
		}
		if heardSince.After(since) {
			since = heardSince
		}
	}
	return since, true
}
