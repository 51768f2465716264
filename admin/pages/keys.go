package pages

import (
	"slices"

	"github.com/nsqmesh/nsqmesh/admin"
)

// duplicateTiles count the publishes that a topic with dedupe has left out.
func duplicateTiles(t *admin.TopicDetail) []tile {
	if t.Duplicates == 0 && !slices.ContainsFunc(t.Policy, func(s admin.HeldSetting) bool { return s.Setting == "dedupe" }) {
		return nil
	}
	left := tile{Name: "Duplicates", Value: formatCount(t.Duplicates), Note: "left out"}
	if t.WithoutID > 0 {
		left.Note += "; " + formatCount(t.WithoutID) + " had no id"
	}
	return []tile{left}
}
