package admin

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// Rollout is a comparison of the mesh with a definition, and the actions that end the differences.
type Rollout struct {
	api.Comparison
	Actions []Action `json:"actions"` // to be done in this order, up to the first that fails
}

// definitions serves export and apply. It only plans: the caller does the actions that she has been shown, and no others.
type definitions struct{ *Admin }

func (d definitions) export(req *http.Request) (any, error) {
	var e api.Export
	err := d.own.nsqd.get(req.Context(), "/definition", &e)
	return e, refusalOf(err)
}

func (d definitions) plan(req *http.Request) (any, error) {
	ctx := req.Context()
	var wanted api.Wanted
	in := json.NewDecoder(http.MaxBytesReader(nil, req.Body, maxActionBytes))
	in.DisallowUnknownFields() // a misspelt "topics" would prune them all
	if err := in.Decode(&wanted); err != nil {
		return nil, &apiError{http.StatusBadRequest, "INVALID_JSON: " + err.Error()}
	}
	if problems := d.hiddenParts(ctx, wanted); problems != nil {
		return refusedRollout(problems), nil
	}
	var r Rollout
	body, _ := json.Marshal(wanted) // strings cannot fail
	if err := d.own.nsqd.post(ctx, "/definition/compare", body, &r.Comparison); err != nil {
		return nil, refusalOf(err)
	}
	if sightOf(ctx) != nil { // these name the topics of others
		r.Kept, r.Gaps = nil, nil
	}
	held, err := d.toHold(ctx, &r.Comparison)
	if err != nil {
		return nil, err
	}
	r.Actions = actionsFor(r.Comparison, held)
	if problems := d.forbidden(ctx, r.Actions); problems != nil {
		return refusedRollout(problems), nil
	}
	err = d.addDrops(ctx, &r)
	return r, err
}

func refusedRollout(problems []api.Problem) Rollout {
	return Rollout{Comparison: api.Comparison{Problems: problems}, Actions: []Action{}}
}

// hiddenParts names what the user may not see, and so may not compare either.
func (d definitions) hiddenParts(ctx context.Context, w api.Wanted) (problems []api.Problem) {
	check := func(key []string, subject, topic string) {
		if err := d.allowView(ctx, topic); err != nil {
			problems = append(problems, api.Problem{Key: key, Text: subject + ": " + err.Error()})
		}
	}
	if w.Prune {
		check(nil, "prune", "")
	}
	for _, pattern := range slices.Sorted(maps.Keys(w.Policies)) {
		check(api.PolicyKey(pattern), "policy "+pattern, "")
	}
	for _, topic := range slices.Sorted(maps.Keys(w.Topics)) {
		q := api.QueueName{Topic: topic}
		check(q.Key(), q.String(), topic)
	}
	return problems
}

// toHold returns the topics that must be paused while they get their first channels, or the first would take all waiting messages.
func (d definitions) toHold(ctx context.Context, c *api.Comparison) (held []string, err error) {
	if len(c.Unread) == 0 {
		return nil, nil
	}
	d.invalidate()
	s, err := d.State(ctx)
	if err != nil {
		return nil, err
	}
	for _, t := range s.Topics {
		switch {
		case !slices.Contains(c.Unread, t.Name) || t.Paused == len(t.Nodes):
		case t.Paused == 0:
			held = append(held, t.Name)
		default: // the end of a hold would end that pause too
			c.Plan.Doubts = append(c.Plan.Doubts, t.Name+" is paused on only some nodes; on the others, only its first new channel gets the waiting messages")
		}
	}
	return held, nil
}

// actionsFor puts policies first, so that a new queue has its own from the first message, and deletes last, so that a channel which
// replaces another misses no message.
func actionsFor(c api.Comparison, held []string) []Action {
	all := []Action{}
	for _, step := range c.PolicySteps {
		all = append(all, Action{Kind: ChangePolicy, Pattern: step.Pattern, Policy: step.Set, Unset: step.Unset})
	}
	for i, q := range c.Create {
		holds := slices.Contains(held, q.Topic)
		if holds && (i == 0 || c.Create[i-1].Topic != q.Topic) {
			all = append(all, Action{Kind: PauseTopic, Topic: q.Topic})
		}
		all = append(all, actionOn(q, CreateTopic, CreateChannel))
		if holds && (i == len(c.Create)-1 || c.Create[i+1].Topic != q.Topic) {
			all = append(all, Action{Kind: UnpauseTopic, Topic: q.Topic})
		}
	}
	for _, q := range c.Delete {
		all = append(all, actionOn(q, DeleteTopic, DeleteChannel))
	}
	return all
}

func actionOn(q api.QueueName, onTopic, onChannel Kind) Action {
	if q.Channel == "" {
		return Action{Kind: onTopic, Topic: q.Topic}
	}
	return Action{Kind: onChannel, Topic: q.Topic, Channel: q.Channel}
}

func (d definitions) forbidden(ctx context.Context, all []Action) (problems []api.Problem) {
	for _, act := range all {
		q := api.QueueName{Topic: act.Topic, Channel: act.Channel}
		key, subject := q.Key(), q.String()
		if act.Pattern != "" {
			key, subject = api.PolicyKey(act.Pattern), "policy "+act.Pattern
		}
		if err := d.Allow(ctx, act.needs()...); err != nil {
			problems = append(problems, api.Problem{Key: key, Text: subject + ": " + err.Error()})
		}
	}
	return problems
}

func (d definitions) addDrops(ctx context.Context, r *Rollout) error {
	for _, q := range r.Delete {
		result, err := d.Preview(ctx, actionOn(q, DeleteTopic, DeleteChannel))
		if err != nil {
			return fmt.Errorf("count the messages of %v: %w", q, err)
		}
		r.Plan.Add(result.Plan)
	}
	return nil
}
