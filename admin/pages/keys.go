package pages

import (
	"slices"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/node/access"
)

// duplicateTiles count the publishes that a topic with dedupe has left out.
func duplicateTiles(t *admin.TopicDetail) []tile {
	if t.Duplicates == 0 && !slices.ContainsFunc(t.Policy, func(s admin.HeldSetting) bool { return s.Setting == "dedupe" }) {
		return nil
	}
	left := tile{Name: "Duplicates", Value: formatCount(t.Duplicates), Note: "left out"}
	if t.OtherBodies > 0 {
		left.Note += ", " + formatCount(t.OtherBodies) + " with another body"
	}
	if t.WithoutID > 0 {
		left.Note += "; " + plural(t.WithoutID, "message") + " had no id"
	}
	return []tile{left}
}

// MayConsume reports whether the user may see the bodies of a channel, and so its keys.
func (v *visit) MayConsume(topic, channel string) bool {
	return v.User.May(access.Need{Rights: access.Consume, Topic: topic, Channel: channel})
}
