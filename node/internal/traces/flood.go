package traces

import (
	"cmp"
	"slices"
	"time"
)

// floodPause is the longest time between two traces of one flood.
const floodPause = 10 * time.Second

// continuesFlood reports whether a new trace only varies a word of many others, such as a customer's name, and the last
// such trace came a moment ago. It notes the time of each such trace. Store.mu is held.
func (c *channel) continuesFlood(e *Example) bool {
	if !c.hasManyLike(e) {
		return false
	}
	previous := c.flooded
	c.flooded = e.Time
	return e.Time.Sub(previous).Abs() <= floodPause
}

// hasManyLike reports whether maxPerKind examples have the frames of e, and e has all features that many of the closest
// ones share. Those features are the words that do not vary, so another error from the same frames lacks some.
func (c *channel) hasManyLike(e *Example) bool {
	type neighbour struct {
		*Example
		shared int
	}
	var closest []neighbour
	for _, old := range slices.Backward(c.examples) {
		if old.place == e.place && old != e {
			closest = append(closest, neighbour{old, old.features.countShared(&e.features)})
		}
	}
	if len(closest) < maxPerKind {
		return false
	}
	slices.SortStableFunc(closest, func(a, b neighbour) int { return cmp.Compare(b.shared, a.shared) })
	var holders [sketchBits]uint8
	for _, old := range closest[:maxPerKind] {
		for feature := range old.features.without(&e.features) {
			holders[feature]++
			if 3*holders[feature] > maxPerKind { // the closest may be of three floods
				return false
			}
		}
	}
	return true
}
