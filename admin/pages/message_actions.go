package pages

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/policy"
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

// addQueueActions offers actions on several messages of one queue: that of the filter or, if it has none of them, their only
// one. Actions on all are offered only for the filter's own queue, and not beside a search, where "all" would seem to mean
// the matches.
func (p *Pages) addQueueActions(v *visit, body *messages) {
	named, queues := api.QueueName{Topic: body.Topic, Channel: body.Channel}, queuesOf(body.Found)
	if body.Selected = named; !slices.Contains(queues, named) && !body.ByID {
		body.Queues = narrowerLists(v, body.Found)
		if len(queues) == 1 {
			body.Selected = queues[0]
		}
	}
	for _, a := range messageActions {
		forSome, forAll := false, false
		for i, m := range body.Found {
			for _, where := range m.Places {
				if m.Topic == body.Selected.Topic && where.Channel == body.Selected.Channel && a.applies(v, m.FoundMessage, where) {
					body.Found[i].Selectable, forSome = true, true
					forAll = forAll || where.State == a.states[0] // an action on "all" takes only this state
				}
			}
		}
		if forSome {
			body.Actions = append(body.Actions, link{Label: a.some, Path: p.actionLink(a.kind)})
		}
		if forAll && a.all != "" && !body.Searches && body.Selected == named {
			queue := []string{"topic", body.Topic, "channel", body.Channel}
			for _, node := range formValues(v.req, "node") {
				queue = append(queue, "node", node)
			}
			body.Bar = append(body.Bar, link{Label: a.all, Path: p.actionLink(a.kind, queue...)})
		}
	}
}

// queuesOf returns the queues in which the user can act on some of the messages.
func queuesOf(found []foundMessage) (all []api.QueueName) {
	for _, m := range found {
		for _, where := range m.Actionable() {
			if queue := (api.QueueName{Topic: m.Topic, Channel: where.Channel}); !slices.Contains(all, queue) {
				all = append(all, queue)
			}
		}
	}
	return all
}

// narrowerLists returns links that narrow the list to each queue whose messages have actions. A dead letter that the filter
// has found by its origin leads to that, because its own queue may hold the letters of others too.
func narrowerLists(v *visit, found []foundMessage) (all []link) {
	topics, channel := formValues(v.req, "topic"), v.param("channel")
	for _, m := range found {
		hasTopic := len(topics) == 0 || slices.ContainsFunc(topics, func(t string) bool { return policy.Matches(t, m.Topic) })
		for _, where := range m.Actionable() {
			to, state := api.QueueName{Topic: m.Topic, Channel: where.Channel}, v.param("state")
			if !hasTopic || (channel != "" && channel != to.Channel) || !v.MayConsume(to.Topic, to.Channel) {
				if m.Letter == nil {
					continue
				}
				to, state = api.QueueName{Topic: m.Letter.Topic, Channel: m.Letter.Channel}, api.Dead
			}
			l := link{Label: queueName(to.Topic, to.Channel), Path: v.firstPage("topic", to.Topic, "channel", to.Channel, "state", state)}
			if l.Path != v.firstPage() && !slices.Contains(all, l) {
				all = append(all, l)
			}
		}
	}
	return all
}

// chosenMessage is one of the messages that a question is about.
type chosenMessage struct {
	ID string

	// Excerpt is nil if the message was not found, or the user may not read it. IsGone is set if it has left the queue.
	Excerpt *excerpt
	IsGone  bool
}

// errNoSelection keeps a selection without a message from becoming an action on all.
var errNoSelection = fmt.Errorf("no message was selected. Go back, and tick those that you mean: %w", admin.ErrNotFound)

// describeChosen returns the first messages that an action names. A question needs no body, so no search makes it fail.
func (p *Pages) describeChosen(v *visit, a admin.Action) ([]chosenMessage, error) {
	if len(a.IDs) == 0 && v.param("selection") != "" {
		return nil, errNoSelection
	}
	if len(a.IDs) == 0 || a.Kind == admin.CancelJob || a.Kind == admin.RescheduleJob { // those show their job
		return nil, nil
	}
	ids := a.IDs[:min(len(a.IDs), messagesShown)]
	all := mapSlice(ids, func(id string) chosenMessage { return chosenMessage{ID: id} })
	q, isOwnQueue := admin.Params("topic", a.Topic, "channel", a.Channel), v.MayConsume(a.Topic, a.Channel)
	if !isOwnQueue && a.Kind.NeedsOnlyOrigins(a.Topic) { // a team finds its letters by its own topics
		q = admin.Params("state", api.Dead)
	}
	q.Set("any_id", strings.Join(ids, ","))
	ctx, cancel := context.WithTimeout(v.ctx(), describeTime)
	defer cancel()
	if found, err := p.Admin.Find(ctx, q); err == nil {
		for i := range all {
			at := slices.IndexFunc(found.Messages, func(m api.FoundMessage) bool {
				return m.Topic == a.Topic && m.ID == ids[i] && (i >= len(a.Timestamps) || m.Timestamp.Equal(a.Timestamps[i]))
			})
			if at >= 0 {
				all[i].Excerpt = new(excerptOf(found.Messages[at].Bytes()))
			}
			all[i].IsGone = at < 0 && isOwnQueue && admin.SearchedAll(found) && !found.Withheld
		}
	}
	return all, nil
}

// describeTime is how long a question waits for the bodies of its messages.
const describeTime = 5 * time.Second

// replayableChannels returns the channels of a topic that the user may replay. If only is set, other channels are left out.
func (p *Pages) replayableChannels(v *visit, topic, only string) (all []string) {
	for _, c := range p.Admin.ChannelsWithHistory(v.ctx(), v.mesh, topic) {
		if c.Name == cmp.Or(only, c.Name) && !isEphemeral(c.Name) && v.MayOn(admin.Replay, topic, c.Name) {
			all = append(all, c.Name)
		}
	}
	return all
}
