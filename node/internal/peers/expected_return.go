package peers

import (
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/gossip"
)

// ExpectedReturn says whether missing members are worth asking again.
type ExpectedReturn int

const (
	NoneExpected ExpectedReturn = iota // none is missing that runs and could answer
	MaybeCutOff                        // one counts as dead, but may only be cut off
	BackSoon                           // one is merely silent, or the mesh is still recovering from a split
)

// HealTime is how long gossip may take to find all members again after a split has ended.
const HealTime = 15 * time.Second

// ExpectedReturn returns whether the missing members are worth asking again, judged by the one that is most likely to return.
func (p *Peers) ExpectedReturn(missing Missing) (best ExpectedReturn) {
	if p.mesh == nil || len(missing) == 0 {
		return NoneExpected
	}
	met := p.mesh.Members()
	for _, m := range missing {
		var g gossip.Member // stays zero if gossip has not met the member
		if i := slices.IndexFunc(met, func(other gossip.Member) bool { return other.ID == m.ID }); i >= 0 {
			g = met[i]
		}
		switch {
		case g.Status == gossip.Left:
		case g.Status.Alive() || isHealing(met, g.Since):
			return BackSoon
		default:
			best = MaybeCutOff // it counts as dead, but may only be cut off
		}
	}
	return best
}

// HasStopped reports whether a member has said that it stops, unlike one that may only be cut off.
func (p *Peers) HasStopped(id string) bool {
	hasLeft := func(m gossip.Member) bool { return m.ID == id && m.Status == gossip.Left }
	return p.mesh != nil && slices.ContainsFunc(p.mesh.Members(), hasLeft)
}

// isHealing reports whether a member that was declared dead at the given time may only be behind a network split: at
// least half of the members seem dead, or another one has just come back.
func isHealing(met []gossip.Member, died time.Time) bool {
	alive, dead := 0, 0
	for _, m := range met {
		switch {
		case m.Status == gossip.Alive && m.Since.After(died) && time.Since(m.Since) < HealTime:
			return true
		case m.Status.Alive():
			alive++
		case m.Status == gossip.Dead:
			dead++
		}
	}
	return dead >= alive
}
