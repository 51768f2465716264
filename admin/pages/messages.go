package pages

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/access"
	"github.com/nsqmesh/nsqmesh/node/typed"
)

const (
	messagesShown = 25       // on a page
	bodyShown     = 64 << 10 // bytes of each
	searchTime    = "5s"     // after which a page shows what it has
)

// messages is the page that lists and searches messages.
type messages struct {
	Topic, Channel                  string
	Text, ID, From, Until           string // as typed
	IgnoreCase                      bool
	Channels, States, Nodes, Forms  []choice
	Problem, Period                 string // what is wrong with the form; how its times were read
	Found                           []foundMessage
	Missing                         []api.Unsearched
	Progress, First, Next, NextWord string
	Bar                             []link // actions on all messages of the queue
	Actions                         []link // on the chosen ones
}

// IsPattern reports whether Topic stands for several topics.
func (m *messages) IsPattern() bool { return strings.Contains(m.Topic, "*") }

// foundMessage is a message as the page shows it.
type foundMessage struct {
	api.FoundMessage
	Size           int
	Shown          string // the body, formatted
	Cut            bool
	Copy           string // the exact body as a JSON string, because HTML changes line ends; empty if it is binary or cut
	Link, Download string
	Selectable     bool
	Actions        []link
	Replays        []link // by channel
}

func (p *Pages) messages(v *visit) error {
	body := &messages{
		Topic: strings.TrimSpace(v.param("topic")), Channel: v.param("channel"), Text: v.param("text"), ID: strings.TrimSpace(v.param("id")),
		From: v.param("from"), Until: v.param("until"), IgnoreCase: v.param("ignore_case") != "",
	}
	v.Title, v.Body = strings.TrimSuffix("Messages of "+subject(admin.Action{Topic: body.Topic, Channel: body.Channel}), " of "), body
	body.addChoices(v)
	q := url.Values{"max": {strconv.Itoa(messagesShown)}, "timeout": {searchTime}}
	for _, name := range []string{"topic", "channel", "text", "id", "ignore_case", "state", "node", "next"} {
		q[name] = formValues(v.req, name)
	}
	if body.Problem = body.readPeriod(q); body.Problem != "" {
		return nil
	}
	found, err := p.Admin.Find(v.ctx(), q)
	if why, bad := admin.BadSearch(err); bad {
		body.Problem = capital(why) + "."
		return nil
	} else if err != nil {
		return err
	}
	body.Missing, body.Progress = found.Missing, admin.DescribeProgress(found)
	if v.param("next") != "" {
		body.First = withParams(v.req.URL, "next", "", "done", "")
	}
	if found.Next != "" {
		body.Next, body.NextWord = withParams(v.req.URL, "next", found.Next, "done", ""), "Search further"
		if len(found.Messages) >= messagesShown {
			body.NextWord = "Next"
		}
	}
	replayable := map[string][]string{}
	for _, m := range found.Messages {
		if _, known := replayable[m.Topic]; !known {
			replayable[m.Topic] = p.replayableChannels(v, m.Topic, body.Channel)
		}
		body.Found = append(body.Found, p.foundMessage(v, m, replayable[m.Topic]))
	}
	p.addQueueActions(v, body)
	return nil
}

// addChoices fills the selects of the form.
func (m *messages) addChoices(v *visit) {
	channels, nodes := []string{"", "all"}, []string{"", "all"}
	for _, c := range v.mesh.Channels {
		if c.Topic == m.Topic {
			channels = append(channels, c.Name, c.Name)
		}
	}
	if m.Channel != "" && !slices.Contains(channels[2:], m.Channel) {
		channels = append(channels, m.Channel, m.Channel)
	}
	for _, n := range v.mesh.Nodes {
		if !n.Stock {
			nodes = append(nodes, n.Name, n.Name)
		}
	}
	m.Channels, m.Nodes = choices(m.Channel, channels...), choices(v.param("node"), nodes...)
	m.States = choices(v.param("state"), "", "any", api.Waiting, "waiting", api.InFlight, "in flight", api.Deferred, "deferred",
		api.Dead, "dead letter", api.Retained, "retained")
	m.Forms = choices(v.param("as"), "", "formatted", admin.AsText, "as published", admin.AsHex, "hex")
}

// readPeriod adds the times of the form to a query. It returns what is wrong with them.
func (m *messages) readPeriod(q url.Values) (problem string) {
	var understood []string
	for _, field := range []struct{ name, text string }{{"from", m.From}, {"until", m.Until}} {
		if strings.TrimSpace(field.text) == "" {
			continue
		}
		point, err := typed.ParsePoint(field.text, time.Now())
		if err != nil {
			return fmt.Sprintf("%s: %q %v.", capital(field.name), field.text, err)
		}
		q.Set(field.name, point.String())
		understood = append(understood, field.name+" "+point.Describe(time.Now()))
	}
	m.Period = strings.Join(understood, ", ")
	return ""
}

// choices builds the options of a select from value, name pairs.
func choices(chosen string, pairs ...string) (all []choice) {
	for i := 0; i+1 < len(pairs); i += 2 {
		all = append(all, choice{Name: pairs[i+1], Value: pairs[i], Chosen: pairs[i] == chosen})
	}
	return all
}

// replayableChannels returns the channels that the user can move to a message of a topic: only, or all if that is empty.
func (p *Pages) replayableChannels(v *visit, topic, only string) (all []string) {
	t, err := p.Admin.Topic(v.ctx(), topic)
	if err != nil || !slices.ContainsFunc(t.Policy, func(s admin.HeldSetting) bool { return strings.HasPrefix(s.Setting, "retain") }) {
		return nil
	}
	for _, c := range t.ChannelRows {
		if c.Name == cmp.Or(only, c.Name) && !strings.HasSuffix(c.Name, "#ephemeral") && v.MayOn(admin.Replay, topic, c.Name) {
			all = append(all, c.Name)
		}
	}
	return all
}

func (p *Pages) foundMessage(v *visit, m api.FoundMessage, replayable []string) foundMessage {
	body, which := m.Bytes(), admin.Query("topic", m.Topic, "id", m.ID)
	f := foundMessage{FoundMessage: m, Size: len(body), Link: p.BasePath + "/messages" + which, Download: p.BasePath + "/messages/body" + which}
	if f.Cut = len(body) > bodyShown; f.Cut {
		end := bodyShown
		for m.Body != nil && !utf8.RuneStart(body[end]) {
			end--
		}
		body = body[:end]
	} else if admin.IsText(body) {
		text, _ := json.Marshal(m.Body) // a string cannot fail
		f.Copy = string(text)
	}
	f.Shown = admin.FormatBody(body, v.param("as"))
	for _, where := range m.Places {
		if m.Letter != nil && where.State == api.Waiting && v.MayOn(admin.SendBack, m.Topic, where.Channel) && f.Actions == nil {
			f.Actions = []link{{Label: "Send back", Path: p.actionLink(admin.SendBack, "topic", m.Topic, "channel", where.Channel, "id", m.ID)}}
		}
	}
	for _, channel := range replayable {
		f.Replays = append(f.Replays, link{Label: channel, Path: p.actionLink(admin.Replay, "topic", m.Topic, "channel", channel, "from", m.ID)})
	}
	return f
}

// messageActions are the actions on messages of one queue, each with the states that chosen ones may be in. "All" means the first state.
var messageActions = []struct {
	kind   admin.Kind
	states []string
	label  string
}{
	{admin.SendBack, []string{api.Waiting, api.Deferred}, "Send back"},
	{admin.MoveWaiting, []string{api.Waiting, api.Deferred}, "Move"},
	{admin.DropWaiting, []string{api.Waiting, api.Deferred, api.InFlight}, "Delete"},
	{admin.Requeue, []string{api.InFlight}, "Requeue in flight"},
	{admin.Move, []string{api.InFlight}, "Move in flight"},
}

// isIn reports whether a channel, or the topic queue, has the message in one of some states.
func (m *foundMessage) isIn(channel string, states ...string) bool {
	return slices.ContainsFunc(m.Places, func(w api.Location) bool { return w.Channel == channel && slices.Contains(states, w.State) })
}

// addQueueActions offers actions on the messages that the queue of the page holds itself. Actions on all of them are not offered beside a
// search, where "all" would seem to mean the matches.
func (p *Pages) addQueueActions(v *visit, body *messages) {
	searches := body.Text+body.ID+body.From+body.Until != ""
	for _, a := range messageActions {
		offered, forAll := false, false
		for i := range body.Found {
			m := &body.Found[i]
			here := m.isIn(body.Channel, a.states...)
			if here && m.Topic == body.Topic && (a.kind != admin.SendBack || m.Letter != nil) && v.MayOn(a.kind, body.Topic, body.Channel) {
				m.Selectable, offered = true, true
				forAll = forAll || m.isIn(body.Channel, a.states[0])
			}
		}
		if !offered {
			continue
		}
		body.Actions = append(body.Actions, link{Label: a.label, Path: p.actionLink(a.kind)})
		if verb, rest, _ := strings.Cut(a.label, " in "); forAll && !searches && a.kind != admin.DropWaiting { // deleting all is the Empty action
			body.Bar = append(body.Bar, link{Label: strings.TrimSuffix(verb+" all in "+rest, " in "),
				Path: p.actionLink(a.kind, "topic", body.Topic, "channel", body.Channel, "node", v.param("node"))})
		}
	}
}

// readsMessages is the need of a page that shows the bodies of those topics that its user may consume.
func readsMessages(*http.Request) access.Need {
	return access.Need{Rights: access.Consume, SomeTopic: true}
}

// download sends the body of a message as a file.
func (p *Pages) download(w http.ResponseWriter, req *http.Request) {
	topic, id := req.FormValue("topic"), req.FormValue("id")
	for q := (url.Values{"topic": {topic}, "id": {id}}); ; {
		found, err := p.Admin.Find(req.Context(), q)
		if _, bad := admin.BadSearch(err); bad || id == "" {
			break
		} else if err != nil {
			p.fail(w, p.visit(req), err)
			return
		}
		if i := slices.IndexFunc(found.Messages, func(m api.FoundMessage) bool { return m.ID == id }); i >= 0 {
			w.Header().Set("Content-Type", "application/octet-stream")
			w.Header().Set("Content-Disposition", "attachment; filename="+id)
			w.Header().Set("Cache-Control", "no-store")
			_, _ = w.Write(found.Messages[i].Bytes()) // an error means that the client is gone
			return
		}
		if q.Set("next", found.Next); found.Next == "" {
			break
		}
	}
	p.fail(w, p.visit(req), fmt.Errorf("no node that answers has this message any more: %w", admin.ErrNotFound))
}

// formatSince formats the time elapsed since t.
func formatSince(t time.Time) string { return formatMs(time.Since(t).Milliseconds()) }
