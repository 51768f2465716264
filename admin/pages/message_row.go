package pages

import (
	"encoding/json"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// bodyShown is how many bytes an expanded row shows. The page of one message shows all.
const bodyShown = 64 << 10

// foundMessage is a row of the list of messages, with the details that appear when it is expanded.
type foundMessage struct {
	api.FoundMessage

	// Size is that of the whole body, in bytes.
	Size int

	Excerpt excerpt

	// IsOpen expands the row. RepeatsBody is set if an earlier row of the same job shows the body.
	IsOpen, RepeatsBody bool

	// Shown is the formatted body, for the expanded row.
	Shown string

	// Cut is set if Shown has only the first bodyShown bytes.
	Cut bool

	// Copy is the exact body for the Copy button. It is a JSON string, because HTML changes line ends.
	// It is empty if the body is binary or cut.
	Copy string

	Link, Download string

	// Due is the soonest due time in any channel. It is zero unless the message is deferred.
	Due time.Time

	// Selectable gives the row a checkbox, because an action on several messages applies to it.
	Selectable bool

	Where []location

	Story story

	// JobActions act on the job in all channels, whereas those of Where act in one queue.
	JobActions []link

	// Replays has a link for each channel that the user may replay from this message.
	Replays []link
}

// location is a queue that has a message, with the actions on the message there.
type location struct {
	api.Location
	Actions []link
}

// foundMessage builds the table row of a search result, with links to the actions on it and to a replay from it for
// each channel in replayable. A long body is cut unless the user asked for this id.
func (p *Pages) foundMessage(v *visit, m api.FoundMessage, replayable []string) foundMessage {
	body := m.Bytes()
	which := admin.Query("topic", admin.TopicToSearch(&m), "id", m.ID)
	f := foundMessage{
		FoundMessage: m, Size: len(body), Excerpt: excerptOf(body), Cut: len(body) > bodyShown && v.param("id") == "",
		Link: p.BasePath + "/messages" + which, Download: p.BasePath + "/messages/body" + which,
	}
	if f.Cut {
		body = truncate(body, bodyShown)
	} else if admin.IsText(body) {
		text, _ := json.Marshal(m.Body) // a string cannot fail
		f.Copy = string(text)
	}
	f.Shown = admin.FormatBody(body, v.param("as"))
	for _, where := range m.Places {
		f.Where = append(f.Where, location{where, p.actionsOn(v, m, where)})
	}
	f.Due = soonestDue(m, v.now())
	f.JobActions = p.jobActions(v, m)
	for _, channel := range replayable {
		f.Replays = append(f.Replays, link{Label: channel, Path: p.actionLink(admin.Replay, "topic", m.Topic, "channel", channel, "from", m.ID)})
	}
	return f
}

// openOnce opens the rows of one id. Its dead letters are messages of their own, so a job may have several rows. A letter
// then repeats neither the body nor the errors of an earlier row, and stays closed if it has nothing to add.
func openOnce(rows []foundMessage) {
	for i := range rows {
		row := &rows[i]
		for _, earlier := range rows[:i] {
			if row.Letter == nil || !earlier.isOriginOf(row.Letter) {
				continue
			}
			row.RepeatsBody = true
			row.Story.Causes = slices.DeleteFunc(row.Story.Causes, func(c *cause) bool { return earlier.Story.find(c.Origin, c.Error) != nil })
		}
		row.IsOpen = !row.RepeatsBody || len(row.Story.Causes) > 0
	}
}

// isOriginOf reports whether m is the job that has become a dead letter, or another letter of that job.
func (m foundMessage) isOriginOf(l *api.Letter) bool {
	isSibling := m.Letter != nil && m.Letter.Topic == l.Topic && m.Letter.OriginalID == l.OriginalID
	return l.OriginalID != "" && (isSibling || (m.Topic == l.Topic && m.ID == l.OriginalID))
}

// soonestDue returns when a message is first due in any channel, or the zero time unless it is deferred.
func soonestDue(m api.FoundMessage, now time.Time) (soonest time.Time) {
	for _, where := range m.Places {
		if due := where.Due(now); !due.IsZero() && (soonest.IsZero() || due.Before(soonest)) {
			soonest = due
		}
	}
	return soonest
}

// truncate returns at most n bytes of a body, and splits no character of a text.
func truncate(body []byte, n int) []byte {
	if len(body) <= n {
		return body
	}
	end := n
	for end > n-utf8.UTFMax && !utf8.RuneStart(body[end]) {
		end--
	}
	return body[:end]
}

// State returns the tag for the message's most active state. A message may have a different state in each channel.
func (m foundMessage) State() tag {
	has := func(state string) bool { return hasState(m.FoundMessage, state) }
	switch {
	case has(api.InFlight):
		return tag{Label: "in flight", Class: "note"}
	case has(api.Deferred):
		return tag{Label: "deferred", Class: "warn"}
	case !has(api.Waiting):
		return tag{Label: "retained"} // it is not green, because it may have been dropped or given up
	case m.Letter != nil:
		return tag{Label: "dead", Class: "bad"}
	}
	return tag{Label: "waiting"}
}

// DescribePlace says where the message is. A dead letter waits for no worker, so it is "kept".
func (m foundMessage) DescribePlace(where api.Location) string {
	if m.Letter != nil && where.State == api.Waiting {
		where.State = "kept"
	}
	return admin.DescribePlace(where)
}

// Queue says in a few words where a message is or, of a dead letter, where it comes from.
func (m foundMessage) Queue() string {
	if m.Letter != nil {
		return "from " + queueName(m.Letter.Topic, m.Letter.Channel)
	}
	channels := mapSlice(m.Places, func(w api.Location) string { return w.Channel })
	return queueName(m.Topic, strings.Join(slices.DeleteFunc(channels, func(name string) bool { return name == "" }), ", "))
}

func queueName(topic, channel string) string { return strings.TrimSuffix(topic+"/"+channel, "/") }

// MostAttempts returns the highest number of deliveries in any channel.
func (m foundMessage) MostAttempts() (most int) {
	if m.Letter != nil {
		most = m.Letter.Attempts
	}
	for _, w := range m.Places {
		most = max(most, w.Attempts)
	}
	return most
}

// Actionable returns the locations of the message in which the user can act on it.
func (m foundMessage) Actionable() []location {
	return slices.DeleteFunc(slices.Clone(m.Where), func(w location) bool { return len(w.Actions) == 0 })
}
