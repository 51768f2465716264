package pages

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"encoding/json"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/nsqmesh/nsqmesh/admin"
)

// messagesShown is the number of messages on a page.
const messagesShown = 25

type messages struct {
	*admin.Peek
	States, Nodes, Forms []choice
	As                   string // display format of bodies
	Bar                  []link
	Actions              []link             // for the chosen messages
	Elsewhere            []admin.ChannelRow // channels with messages, shown when the topic queue is empty
}

func (p *Pages) messages(v *visit) error {
	topic, channel := v.param("topic"), v.param("channel")
	state := cmp.Or(admin.State(v.param("state")), admin.Waiting)
	t, err := p.Admin.Topic(v.ctx(), topic)
	if err != nil {
		return err
	}
	node, nodes := v.param("node"), []string{"", "all nodes"}
	for _, n := range t.Nodes {
		nodes = append(nodes, n, n)
	}
	peek, err := p.Admin.Peek(v.ctx(), topic, channel, state, formValues(v.req, "node"), messagesShown) // no node means all nodes
	if err != nil {
		return err
	}
	v.addCoverage(peek.Coverage)
	body := messages{Peek: peek, As: v.param("as"), Nodes: choices(node, nodes...), States: choices(string(state), string(admin.Waiting), "waiting")}
	body.Forms = choices(body.As, "", "text", "json", "JSON", "hex", "hex")
	if channel != "" {
		body.States = append(body.States, choices(string(state), string(admin.InFlight), "in flight", string(admin.Deferred), "deferred")...)
	} else {
		body.Elsewhere = slices.DeleteFunc(slices.Clone(t.ChannelRows), func(c admin.ChannelRow) bool { return c.Held() == 0 })
	}
	p.addMessageActions(v, &body, node, t.Stuck == admin.DeadLetters)
	v.Title, v.Body = "Messages of "+subject(admin.Action{Topic: topic, Channel: channel}), body
	return nil
}

func stateLabel(s admin.State) string { return strings.ReplaceAll(string(s), "_", " ") }

// choices builds the options of a select from value, name pairs.
func choices(chosen string, pairs ...string) (all []choice) {
	for i := 0; i+1 < len(pairs); i += 2 {
		all = append(all, choice{Name: pairs[i+1], Value: pairs[i], Chosen: pairs[i] == chosen})
	}
	return all
}

// addMessageActions adds the actions that the user may perform on the messages.
func (p *Pages) addMessageActions(v *visit, body *messages, node string, letters bool) {
	kinds := []admin.Kind{admin.SendBack, admin.MoveWaiting, admin.DropWaiting}
	words := map[admin.Kind]string{admin.SendBack: "Send back", admin.MoveWaiting: "Move", admin.DropWaiting: "Delete", admin.Requeue: "Requeue", admin.Move: "Move"}
	letters = letters || slices.ContainsFunc(body.Messages, func(m admin.Message) bool { return m.Letter != nil })
	switch {
	case len(body.Messages) == 0 || body.State == admin.Deferred:
		return
	case body.State == admin.InFlight:
		kinds = []admin.Kind{admin.Requeue, admin.Move}
	case !letters:
		kinds = kinds[1:]
	}
	for _, k := range kinds {
		if !v.MayOn(k, body.Topic, body.Channel) {
			continue
		}
		body.Actions = append(body.Actions, link{Label: words[k], Path: p.actionLink(k)})
		if k != admin.DropWaiting { // deleting all is the Empty action
			body.Bar = append(body.Bar, link{Label: words[k] + " all",
				Path: p.actionLink(k, "topic", body.Topic, "channel", body.Channel, "node", node)})
		}
	}
}

// display formats a body as text or indented JSON, or as a hex dump if it is binary or as is "hex".
func display(body []byte, as string) string {
	switch {
	case as == "hex" || !utf8.Valid(body) || bytes.ContainsRune(body, 0):
		return hex.Dump(body)
	case as == "json":
		var pretty bytes.Buffer
		if json.Indent(&pretty, body, "", "  ") == nil {
			return pretty.String()
		}
	}
	return string(body)
}

// formatSince formats the time elapsed since t.
func formatSince(t time.Time) string { return formatMs(time.Since(t).Milliseconds()) }
