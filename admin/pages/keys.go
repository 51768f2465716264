package pages

import (
	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/access"
)

// duplicateTiles count the publishes that a topic with dedupe or unique has left out.
func duplicateTiles(t *admin.TopicDetail) []tile {
	if t.Sets("unique") {
		return []tile{{Name: "Duplicates", Value: formatCount(t.Duplicates), Note: "left out by unique"}}
	}
	if t.Duplicates == 0 && !t.Sets("dedupe") {
		return nil
	}
	duplicates := tile{Name: "Duplicates", Value: formatCount(t.Duplicates), Note: "left out"}
	if t.OtherBodies > 0 {
		duplicates.Note += ", " + formatCount(t.OtherBodies) + " with another body"
	}
	if t.WithoutID > 0 {
		duplicates.Note += "; " + plural(t.WithoutID, "message") + " had no id"
	}
	return []tile{duplicates}
}

// keyRow is one of the longest keys of a channel, with the actions on the message that holds it.
type keyRow struct {
	admin.Key
	Actions []link
}

// keyRows returns the rows of a channel's busiest ordering keys, each with the actions on the message that holds it up.
func (p *Pages) keyRows(v *visit, c *admin.ChannelDetail) []keyRow {
	return mapSlice(c.LongestKeys, func(k admin.Key) keyRow {
		where := api.Location{Channel: c.Name, State: api.Waiting}
		switch {
		case k.ID == "":
			return keyRow{Key: k}
		case k.DelayedMs > 0:
			where.State = api.Deferred
		case k.InFlight > 0:
			where.State = api.InFlight
		}
		return keyRow{k, p.actionsOn(v, api.FoundMessage{Topic: c.Topic, ID: k.ID}, where)}
	})
}

// MayConsume reports whether the user may see the bodies of a channel, and so its keys.
func (v *visit) MayConsume(topic, channel string) bool {
	return v.User.May(access.Need{Rights: access.Consume, Topic: topic, Channel: channel})
}
