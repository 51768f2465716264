package admin

import (
	"context"
	"math"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// A graph adds up the histories of nodes, and replicated messages pass from one node to another. They must count once while a node is away,
// and at the moment of the takeover.

// countTakeoversOnce lowers the sums at takeovers. Each node reports its highest value for a point, so there the old and the new leader
// both report the same messages. A sum falls by no more than was taken over, and not below the level before and after, or that
// of a single node.
func (s *Series) countTakeoversOnce() {
	// The points of two nodes are up to one step apart.
	near := func(i int) float64 { return s.takenOver.back(i) + s.takenOver.back(i+1) }
	lower := func(sums, onOneNode Values) {
		for i := len(sums) - 1; i >= 0; i-- {
			if near(i) == 0 {
				continue
			}
			after := i
			for after >= 0 && near(after) > 0 {
				after--
			}
			excess := sums.back(i) - max(sums.back(i+1), sums.back(after), onOneNode.back(i))
			sums[len(sums)-1-i] -= min(max(excess, 0), near(i))
		}
	}
	lower(s.Depth, s.mostWaiting)
	lower(s.InFlight, s.mostInFlight)
}

// back returns the value that is some steps before the newest, or 0 if there is none.
func (v Values) back(steps int) float64 {
	if steps < 0 || steps >= len(v) || math.IsNaN(v[len(v)-1-steps]) {
		return 0
	}
	return v[len(v)-1-steps]
}

// share returns the part of a node's messages that stayed with it in a gap of a series, given the index of a point in the gap.
type share func(point int) float64

func always(part float64) share { return func(int) float64 { return part } }

// recordedShare goes by the number of replicated messages that a node has recorded before a gap. Earlier releases have recorded none,
// so then the estimate decides, which goes by today's policies.
func recordedShare(s api.Series, estimate share) share {
	return func(point int) float64 {
		last := lastKnownPoint(s, point)
		if last < 0 || last >= len(s.Replicated) || s.Replicated[last] <= 0 {
			return estimate(point)
		}
		return max(1-float64(s.Replicated[last])/float64(heldAt(s, last)), 0)
	}
}

// lastKnownPoint returns the latest point with a value, up to the given one, or -1.
func lastKnownPoint(s api.Series, point int) int {
	for point >= 0 && heldAt(s, point) < 0 {
		point--
	}
	return point
}

func hasGap(values []int64) bool {
	first := slices.IndexFunc(values, func(v int64) bool { return v >= 0 })
	return first >= 0 && slices.Min(values[first:]) < 0
}

// shareThatStayed is like shareThatStays, for the sum of all topics on a member that is back. It asks the member how many of its
// messages before each gap were in replicated topics.
func (a *Admin) shareThatStayed(ctx context.Context, s *MeshState, m *member, span Span, points int) share {
	names := []string{""}
	for i := range s.Topics {
		if t := &s.Topics[i]; t.Safety.Label() == replicated && len(names) < maxSummed {
			names = append(names, t.Name)
		}
	}
	if len(names) == 1 {
		return always(1)
	}
	past, err := fetch[api.History](ctx, a, m, a.nsqd(m), historyTarget(span, points, names...))
	if err != nil || len(past.Series) != len(names) {
		return always(1)
	}
	return func(point int) float64 {
		whole := past.Series[0]
		point = lastKnownPoint(whole, point)
		all := heldAt(whole, point)
		if all <= 0 {
			return 1
		}
		own := all
		for _, topic := range past.Series[1:] {
			own -= max(heldAt(topic, point), 0)
		}
		return float64(max(own, 0)) / float64(all)
	}
}

// heldAt returns the messages that were waiting or in flight at a point, or a negative number if that is unknown.
func heldAt(s api.Series, point int) int64 {
	if point < 0 || point >= min(len(s.Depth), len(s.InFlight)) {
		return -1
	}
	return s.Depth[point] + s.InFlight[point]
}

// shareThatStays estimates the part of a series' messages that stays with a member while it is away. Other nodes count the replicated ones.
// For the sum of all topics that is only known of a member that is away now.
func (s *MeshState) shareThatStays(m *member, series string) float64 {
	if topic, _, _ := strings.Cut(series, ":"); topic != "" {
		t := s.topic(topic)
		return float64(oneIf(t == nil || t.Safety.Label() != replicated))
	}
	at := s.stats[m]
	if at.whole == nil || at.whole.held() == 0 {
		return 1
	}
	return float64(at.now.held()) / float64(at.whole.held())
}
