package search

import (
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// Query says which messages are wanted. A field with its zero value restricts nothing.
type Query struct {
	Scopes     []Scope    `json:"scopes"`
	ID         message.ID `json:"id,omitempty"`   // of the message or, for a dead letter, of its original
	Text       []byte     `json:"text,omitempty"` // is part of the body, or such an id
	IgnoreCase bool       `json:"ignore_case,omitempty"`
}

// Scope is a topic, or one channel of it, that is searched.
type Scope struct {
	Topic   string   `json:"topic"`
	Channel string   `json:"channel,omitempty"`
	States  []string `json:"states,omitempty"`
	Dead    bool     `json:"dead,omitempty"`    // the topic holds dead letters
	Letters *Origin  `json:"letters,omitempty"` // only those that are known to come from there
}

// Origin restricts dead letters to those of some topics and of one channel. A field with its zero value restricts nothing.
type Origin struct {
	Topics  []string `json:"topics,omitempty"`
	Channel string   `json:"channel,omitempty"`
}

// Wants reports whether messages in one of these states are wanted.
func (s *Scope) Wants(states ...string) bool {
	return len(s.States) == 0 || slices.ContainsFunc(states, func(state string) bool { return slices.Contains(s.States, state) })
}

// Covers reports whether the scope includes a channel or, for the empty name, the topic itself.
func (s *Scope) Covers(channel string) bool { return s.Channel == "" || s.Channel == channel }

// includes reports whether l describes a dead letter from the wanted topics and channel. An empty field allows any.
func (o *Origin) includes(l *api.Letter) bool {
	return l != nil && (o.Topics == nil || slices.Contains(o.Topics, l.Topic)) && (o.Channel == "" || o.Channel == l.Channel)
}

// matcher tests all of a query but the state.
type matcher struct {
	id, textAsID message.ID
	text         string
	ignoreCase   bool
	period       Period
	origins      Origins
}

func newMatcher(q *Question, origins Origins) matcher {
	m := matcher{id: q.Query.ID, text: string(q.Query.Text), ignoreCase: q.Query.IgnoreCase, period: q.Cursor.Period, origins: origins}
	if m.ignoreCase {
		m.text = strings.ToLower(m.text)
	}
	if id, ok := message.ParseID([]byte(m.text)); ok {
		m.textAsID = id
	}
	return m
}

// matches reports whether a message passes the search's filters: publish time, id, text (in the body, or as the id)
// and, if only dead letters are wanted, the queue that they come from.
func (w *matcher) matches(scope *Scope, m *message.Message) bool {
	return w.period.includes(m.Timestamp) && (w.id == 0 || w.hasID(scope, m, w.id)) &&
		(w.contains(m.Body) || (w.textAsID != 0 && w.hasID(scope, m, w.textAsID))) &&
		(scope.Letters == nil || scope.Letters.includes(w.origins(scope, m)))
}

func (w *matcher) contains(body string) bool {
	if w.ignoreCase && w.text != "" {
		body = strings.ToLower(body)
	}
	return strings.Contains(body, w.text)
}

// hasID reports whether a message has the id or, if it is a dead letter, had that id originally.
func (w *matcher) hasID(scope *Scope, m *message.Message, id message.ID) bool {
	if m.ID == id || !scope.Dead {
		return m.ID == id
	}
	l := w.origins(scope, m)
	return l != nil && l.OriginalID == id.String()
}
