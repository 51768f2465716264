package pages

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// messageAction is an action on messages of one queue.
type messageAction struct {
	kind admin.Kind

	// states are those in which a message allows the action. On all messages, it takes only the first
	// state.
	states []string

	// one labels the action in the row of a message.
	one string

	// some labels it for the selected messages.
	some string

	// all labels it for the whole queue. It is empty if that is not offered.
	all string
}

var messageActions = []messageAction{
	{admin.SendBack, []string{api.Waiting, api.Deferred}, "Send back", "Send back", "Send back all"},
	{admin.ReleaseMessage, []string{api.Deferred}, "Release", "Release deferred", ""},
	{admin.Requeue, []string{api.InFlight}, "Release", "Release in flight", "Release all in flight"},
	{admin.MoveWaiting, []string{api.Waiting, api.Deferred}, "Move to topic", "Move to topic", "Move all to topic"},
	{admin.Move, []string{api.InFlight}, "Move to topic", "Move in flight to topic", "Move all in flight to topic"},
	{admin.DropWaiting, []string{api.Waiting, api.Deferred, api.InFlight}, "Drop", "Drop", ""},
}

// applies reports whether the action fits the message's state in one queue, and the user may perform it there.
func (a messageAction) applies(v *visit, m api.FoundMessage, where api.Location) bool {
	if !slices.Contains(a.states, where.State) || !v.MayOn(a.kind, m.Topic, where.Channel) {
		return false
	}
	switch a.kind {
	case admin.SendBack:
		return m.Letter != nil && v.MayOn(admin.Requeue, m.Letter.Topic, m.Letter.Channel)
	case admin.ReleaseMessage:
		return where.Channel != ""
	case admin.Move, admin.MoveWaiting:
		return v.May(admin.Publish)
	}
	return true
}

// formatChosen names a message in a link or form. It adds the timestamp to the id, because messages can share
// an id, and a checkbox has only one value.
func formatChosen(id string, timestamp time.Time) string {
	return id + "-" + strconv.FormatInt(timestamp.UnixNano(), 10)
}

// Chosen returns the value of the message's checkbox.
func (m foundMessage) Chosen() string { return formatChosen(m.ID, m.Timestamp) }

// parseChosen reads values of formatChosen, or bare ids. It takes any other text for an id, which the action refuses.
func parseChosen(values []string) (ids []string, timestamps []time.Time) {
	for _, value := range values {
		id, rest, _ := strings.Cut(value, "-")
		if at, err := strconv.ParseInt(rest, 10, 64); err == nil {
			value, timestamps = id, append(timestamps, time.Unix(0, at).UTC())
		}
		ids = append(ids, value)
	}
	return ids, timestamps
}

// actionsOn returns the links to what the user can do with a message in one queue.
func (p *Pages) actionsOn(v *visit, m api.FoundMessage, where api.Location) (all []link) {
	for _, a := range messageActions {
		if a.applies(v, m, where) {
			all = append(all, link{
				Label: a.one, Of: m.ID + " in " + queueName(m.Topic, where.Channel),
				Path: p.actionLink(a.kind, "topic", m.Topic, "channel", where.Channel, "id", formatChosen(m.ID, m.Timestamp)),
			})
		}
	}
	return all
}

// addQueueActions offers actions on several messages of the queue that the filter names. Actions on all of them are not offered beside a
// search, where "all" would seem to mean the matches.
func (p *Pages) addQueueActions(v *visit, body *messages) {
	for _, a := range messageActions {
		forSome, forAll := false, false
		for i, m := range body.Found {
			for _, where := range m.Places {
				if m.Topic == body.Topic && where.Channel == body.Channel && a.applies(v, m.FoundMessage, where) {
					body.Found[i].Selectable, forSome = true, true
					forAll = forAll || where.State == a.states[0] // an action on "all" takes only this state
				}
			}
		}
		if forSome {
			body.Actions = append(body.Actions, link{Label: a.some, Path: p.actionLink(a.kind)})
		}
		if forAll && a.all != "" && !body.Searches {
			queue := []string{"topic", body.Topic, "channel", body.Channel}
			for _, node := range formValues(v.req, "node") {
				queue = append(queue, "node", node)
			}
			body.Bar = append(body.Bar, link{Label: a.all, Path: p.actionLink(a.kind, queue...)})
		}
	}
}

// queuesOf returns links that narrow the list to each queue whose messages have actions, because one action works on one queue.
func queuesOf(v *visit, found []foundMessage) (all []link) {
	for _, m := range found {
		for _, where := range m.Actionable() {
			l := link{Label: queueName(m.Topic, where.Channel), Path: v.firstPage("topic", m.Topic, "channel", where.Channel)}
			if !slices.Contains(all, l) {
				all = append(all, l)
			}
		}
	}
	return all
}

// replayableChannels returns the channels of a topic that the user may replay. If only is set, other channels are left out.
func (p *Pages) replayableChannels(v *visit, topic, only string) (all []string) {
	t, err := p.Admin.Topic(v.ctx(), topic)
	if err != nil || t.Safety.Retention() == "" {
		return nil
	}
	for _, c := range t.ChannelRows {
		if c.Name == cmp.Or(only, c.Name) && !isEphemeral(c.Name) && v.MayOn(admin.Replay, topic, c.Name) {
			all = append(all, c.Name)
		}
	}
	return all
}
