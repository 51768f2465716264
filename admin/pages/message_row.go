package pages

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

const (
	previewBytes = 200      // of a body, in its row
	bodyShown    = 64 << 10 // in a row that is opened; the page of one message shows all
)

// foundMessage is a row of the list of messages, with the details that appear when it is expanded.
type foundMessage struct {
	api.FoundMessage
	Size           int
	Preview, Shown string // the body on one line, and formatted
	Cut            bool
	Copy           string // the exact body as a JSON string, because HTML changes line ends; empty if it is binary or cut
	Link, Download string
	Due            time.Time // in the channel where that is soonest; zero unless it is deferred
	Selectable     bool
	Where          []location
	JobActions     []link
	Replays        []link // by channel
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
	which := admin.Query("topic", m.Topic, "id", m.ID)
	f := foundMessage{
		FoundMessage: m, Size: len(body), Preview: preview(body), Cut: len(body) > bodyShown && v.param("id") == "",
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

func preview(body []byte) string {
	start := truncate(body, previewBytes)
	text := fmt.Sprintf("binary: % x", start)
	if admin.IsText(body) {
		text = admin.OneLine(string(start))
	}
	if len(start) < len(body) {
		text += "…"
	}
	return text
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
		return tag{Label: "retained"} // not green, because it may have been dropped or given up
	case m.Letter != nil:
		return tag{Label: "dead", Class: "bad"}
	}
	return tag{Label: "waiting"}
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

// Attempts returns the highest number of deliveries in any channel.
func (m foundMessage) Attempts() (most int) {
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
