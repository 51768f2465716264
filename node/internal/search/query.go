package search

import (
	"slices"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/internal/field"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// Query says which messages are wanted. Apart from Scopes, a field with its zero value restricts
// nothing.
type Query struct {
	// Scopes lists the queues to search. Without any, nothing is found.
	Scopes []Scope `json:"scopes"`

	// ID is the id of the message or, for a dead letter, of its original.
	ID message.ID `json:"id,omitempty"`

	// IDs is like ID for any of several.
	IDs []message.ID `json:"ids,omitempty"`

	// Text must be a part of the body in any spelling, or an id that matches as ID does.
	Text []byte `json:"text,omitempty"`

	// Job is the value that one of a scope's JobFields must have, as a user types it.
	Job []byte `json:"job,omitempty"`

	IgnoreCase bool `json:"ignore_case,omitempty"`

	// OwnFields keeps a JSON field in Text from matching JSON that is quoted inside a string.
	OwnFields bool `json:"own_fields,omitempty"`

	// NoBodies leaves the bodies out of the hits.
	NoBodies bool `json:"no_bodies,omitempty"`
}

// isSelective reports whether a query has a filter that few messages pass, as a rule.
func (q *Query) isSelective() bool {
	return q.ID != 0 || len(q.IDs) > 0 || len(q.Text) > 0 || len(q.Job) > 0
}

// Scope is a topic, or one channel of it, that is searched.
type Scope struct {
	Topic   string `json:"topic"`
	Channel string `json:"channel,omitempty"`

	// States lists the wanted states of api.Location. If it is empty, all are wanted.
	States []string `json:"states,omitempty"`

	// Dead is set if the topic holds dead letters.
	Dead bool `json:"dead,omitempty"`

	// Letters, unless it is nil, admits only dead letters that are known to come from this origin.
	Letters *Origin `json:"letters,omitempty"`

	// JobFields names the fields of a body that may hold Query.Job.
	JobFields []string `json:"job_fields,omitempty"`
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
	// id is Query.ID, or 0 for any.
	id message.ID

	// anyOf holds Query.IDs in order.
	anyOf []message.ID

	// textAsID is Query.Text read as a message id, or 0 if it is none.
	textAsID message.ID

	text textMatcher

	// jobs holds the wanted job id for each field, by the field's name. It is nil unless a job is wanted.
	jobs map[string]field.TypedID

	period  Period
	origins Origins
}

func newMatcher(q *Question, origins Origins) matcher {
	m := matcher{id: q.Query.ID, text: newTextMatcher(&q.Query), period: q.Cursor.Period, origins: origins}
	m.anyOf = slices.Sorted(slices.Values(q.Query.IDs))
	if id, ok := message.ParseID([]byte(m.text.literal)); ok {
		m.textAsID = id
	}
	if len(q.Query.Job) > 0 {
		m.jobs = q.Query.jobIDs()
	}
	return m
}

// jobIDs returns the wanted job for each field of the scopes that can hold its id.
func (q *Query) jobIDs() map[string]field.TypedID {
	all := map[string]field.TypedID{}
	for i := range q.Scopes {
		for _, name := range q.Scopes[i].JobFields {
			f, badField := field.Parse(name)
			if id, badID := f.ParseID(string(q.Job)); badField == nil && badID == nil {
				all[name] = id
			}
		}
	}
	return all
}

// matches reports whether a message passes the search's filters: publish time, id, job, text (in the body, or as the id)
// and, if only dead letters are wanted, the queue that they come from.
func (w *matcher) matches(scope *Scope, m *message.Message) bool {
	return w.period.includes(m.Timestamp) && (w.id == 0 || w.hasID(scope, m, w.id)) && (w.jobs == nil || w.isJob(scope, m.Body)) &&
		(len(w.anyOf) == 0 || w.hasID(scope, m, w.anyOf...)) &&
		(w.text.matches(m.Body) || (w.textAsID != 0 && w.hasID(scope, m, w.textAsID))) &&
		(scope.Letters == nil || scope.Letters.includes(w.origins(scope, m)))
}

// isJob reports whether one of the scope's JobFields has the wanted job id in a body.
func (w *matcher) isJob(scope *Scope, body string) bool {
	return slices.ContainsFunc(scope.JobFields, func(name string) bool {
		return w.jobs[name].Matches(body)
	})
}

// hasID reports whether a message has one of the sorted ids or, if it is a dead letter, had one originally.
func (w *matcher) hasID(scope *Scope, m *message.Message, ids ...message.ID) bool {
	if _, found := slices.BinarySearch(ids, m.ID); found || !scope.Dead {
		return found
	}
	l := w.origins(scope, m)
	if l == nil {
		return false
	}
	original, isKnown := message.ParseID([]byte(l.OriginalID))
	_, found := slices.BinarySearch(ids, original)
	return isKnown && found
}
