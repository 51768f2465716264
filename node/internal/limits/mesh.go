package limits

import (
	"hash/fnv"
	"slices"
	"time"
)

// Mesh is this node's view of the members.
type Mesh struct {
	// Live lists the members that are up, including this node.
	Live []Member

	// Ended lists the members that have died or left.
	Ended []End

	// RoundTrip is the longest round trip to a live member.
	RoundTrip time.Duration
}

// Member is a node that is up.
type Member struct {
	ID string

	// Sidecar is set for a node that may go at any moment, and so is the last choice as a coordinator.
	Sidecar bool
}

// End says since when a member is down.
type End struct {
	ID string
	At time.Time

	// Clean is set if the member has stopped in order, and so has waited for its consumers.
	Clean bool
}

func (m Mesh) end(id string) (_ End, ended bool) {
	if i := slices.IndexFunc(m.Ended, func(e End) bool { return e.ID == id }); i >= 0 {
		return m.Ended[i], true
	}
	return End{}, false
}

// settledAt returns when the deliveries that dead members have left behind are surely reported.
func (m Mesh) settledAt() (latest time.Time) {
	for _, e := range m.Ended {
		if at := e.At.Add(strayTime); !e.Clean && at.After(latest) {
			latest = at
		}
	}
	return latest
}

// coordinator returns the member that divides the limits of a topic's channels. Each topic ranks the members in its own
// order, so a member that comes or goes affects only the topics for which it ranks first. skip may be nil.
func (m Mesh) coordinator(topic string, skip func(id string) bool) (best string) {
	var highest uint64
	for _, node := range m.Live {
		if rank := node.rank(topic); (best == "" || rank > highest) && (skip == nil || !skip(node.ID)) {
			best, highest = node.ID, rank
		}
	}
	return best
}

// rank returns the member's priority as the coordinator of a topic; the highest wins. The formula is
// part of the protocol, because all nodes must arrive at the same coordinator.
func (m Member) rank(topic string) uint64 {
	h := fnv.New64a()
	_, _ = h.Write([]byte(m.ID + " " + topic))
	sum := h.Sum64()
	rank := (sum ^ sum>>32) * 0x9e3779b97f4a7c15 >> 1 // FNV alone barely changes its high bits with the last bytes
	if !m.Sidecar {
		rank |= 1 << 63
	}
	return rank
}
