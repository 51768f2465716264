package limits

import "slices"

// share is a part of the limits that a node holds without a coordinator.
type share struct {
	slots int
	rate  float64 // a fraction
}

func wholeShare(limit Limit) share { return share{limit.InFlight, 1} }

// equalShare returns this node's part in a mesh that has nodes of protocol 5, which keep to theirs without asking. The
// nodes that have the topic get equal parts, and at least one slot each. Those with the lowest ids get the remainder.
// A topic's home gets the whole limit.
func equalShare(limit Limit, self string, holders []string) share {
	if limit.IsHome {
		return wholeShare(limit)
	}
	all := slices.Compact(slices.Sorted(slices.Values(append(slices.Clone(holders), self))))
	nodes, before := len(all), slices.Index(all, self)
	return share{max((limit.InFlight+nodes-1-before)/nodes, 1), 1 / float64(nodes)}
}
