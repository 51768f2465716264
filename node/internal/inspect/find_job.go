package inspect

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"unicode/utf8"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/internal/search"
	"github.com/nsqmesh/nsqmesh/node/names"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// ErrNoSuchID means that an id can be neither that of a message, nor that of a job in the topics of a search.
var ErrNoSuchID = errors.New("is not the id of a message, which has 16 hex digits")

// queriesOf returns what a search may mean. Each query is asked only if those before it match nothing: the message with
// the id, then the job's unfinished messages and dead letters, and then its history, which would bury the others.
func (in *Inspector) queriesOf(s *Search, scopes []search.Scope) (all []search.Query, _ error) {
	q := search.Query{Scopes: scopes, ID: s.ID, Text: []byte(s.Text), IgnoreCase: s.IgnoreCase, OwnFields: s.OwnFields}
	if s.Job == "" || s.ID != 0 {
		all = append(all, q)
	}
	if s.Job == "" {
		return all, nil
	}
	rules, topics := in.o.Policies(), in.topicsOf(s)
	var present, past []search.Scope
	var why error
	for _, scope := range scopes {
		fields, err := jobFields(rules, topics, scope.Topic, s.Job)
		if scope.JobFields = fields; fields == nil {
			why = cmp.Or(why, err)
			continue
		}
		if len(scope.States) == 0 {
			if rules.For(scope.Topic).Retains() {
				scope.States = []string{api.Retained}
				past = append(past, scope)
			}
			scope.States = unfinished
		}
		present = append(present, scope)
	}
	for _, scopes := range [][]search.Scope{present, past} {
		if scopes != nil {
			q.Scopes, q.ID, q.Job = scopes, 0, []byte(s.Job)
			all = append(all, q)
		}
	}
	switch {
	case all != nil:
		return all, nil
	case why != nil:
		return nil, fmt.Errorf("%.100q %w, and %w", s.Job, ErrNoSuchID, why)
	}
	return nil, fmt.Errorf("%.100q %w, and only topics with the setting replace know the ids of jobs", s.Job, ErrNoSuchID)
}

// jobFields returns the fields that may hold a job's id in a topic: its own, and those of the searched topics that send it
// dead letters. The error says why the id does not fit the topic's own field.
func jobFields(rules policy.Rules, searched []string, topic, id string) (fields []string, misfit error) {
	for _, source := range searched {
		if source != topic && !slices.Contains(rules.DeadLetterTopicsOf(source), topic) {
			continue
		}
		f := rules.For(source).Replace
		if _, err := f.ParseValue(id); err == nil && !f.IsZero() && !slices.Contains(fields, f.String()) {
			fields = append(fields, f.String())
		} else if source == topic {
			misfit = err
		}
	}
	return fields, misfit
}

// jobID returns the id by which a message can be cancelled, or "" if it has none that JSON can carry.
func jobID(rules policy.Rules, h *search.Hit) string {
	p := rules.For(h.Topic)
	if p.Replace.IsZero() || names.Ephemeral(h.Topic) {
		return ""
	}
	id := p.Replace.FormatJobID(string(h.Body), p.RequireFields)
	if len(id) > names.MaxJobID || !utf8.ValidString(id) {
		return ""
	}
	return id
}
