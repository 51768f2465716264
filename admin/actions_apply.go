package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// Rollout is a comparison of the mesh with a definition, and the actions that end the differences.
type Rollout struct {
	api.Comparison

	// Actions are to be done in this order, up to the first that fails.
	Actions []Action `json:"actions"`
}

// definitions serves export and apply. The client sends back the planned actions, so only those that the user has seen are
// done.
type definitions struct{ *Admin }

// export serves the mesh's policies, topics and channels, for nsqmesh export.
func (d definitions) export(req *http.Request) (any, error) {
	var e api.Export
	err := d.own.nsqd.get(req.Context(), "/definition", &e)
	return e, asAPIError(err)
}

// plan serves the first step of nsqmesh apply: it returns the actions that would give the mesh the wanted policies,
// topics and channels, or the rights that the user lacks for them. It changes nothing.
func (d definitions) plan(req *http.Request) (any, error) {
	ctx := req.Context()
	var wanted api.Wanted
	in := jsonBody(req, maxSmallBody)
	in.DisallowUnknownFields() // a misspelt "topics" would prune them all
	if err := in.Decode(&wanted); err != nil {
		return nil, invalidJSON(err)
	}
	if problems := d.hiddenParts(ctx, wanted); problems != nil {
		return refusedRollout(problems), nil
	}
	c, err := d.compare(ctx, wanted)
	if err != nil {
		return nil, asAPIError(err)
	}
	r := Rollout{Comparison: c}
	if topicFilterOf(ctx) != nil { // these lists may name topics that the user must not see
		r.Kept, r.Gaps = nil, nil
	}
	toPause, err := d.topicsToPause(ctx, &r.Comparison)
	if err != nil {
		return nil, err
	}
	r.Actions = actionsFor(r.Comparison, toPause)
	if problems := d.forbidden(ctx, r.Actions); problems != nil {
		return refusedRollout(problems), nil
	}
	return r, nil
}

// maxProblems limits how many missing rights a plan lists.
const maxProblems = 100

// refusedRollout returns the plan for an nsqmesh apply that must not run: the problems, and no actions.
func refusedRollout(problems []api.Problem) Rollout {
	return Rollout{Comparison: api.Comparison{Problems: problems}, Actions: []Action{}}
}

// hiddenParts returns a problem for each part of a file for nsqmesh apply that the user may not view. Pruning and
// policies need the right to view all topics, written as the empty topic.
func (d definitions) hiddenParts(ctx context.Context, w api.Wanted) (problems []api.Problem) {
	check := func(key []string, subject, topic string) {
		if len(problems) == maxProblems {
			return
		}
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

// topicsToPause returns the topics to pause while their first channels are created, so that all of those get the backlog.
func (d definitions) topicsToPause(ctx context.Context, c *api.Comparison) (toPause []string, err error) {
	withoutChannels := c.Unread // these topics are about to get several
	if len(withoutChannels) == 0 {
		return nil, nil
	}
	d.invalidate(ctx)
	s, err := d.State(ctx)
	if err != nil {
		return nil, err
	}
	for _, t := range s.Topics {
		switch {
		case !slices.Contains(withoutChannels, t.Name) || t.Paused == len(t.Nodes):
		case t.Paused == 0:
			toPause = append(toPause, t.Name)
		default: // unpausing afterwards would also end the operator's pause
			c.Plan.Doubts = append(c.Plan.Doubts, t.Name+" is paused on only some nodes; on the others, only its first new channel gets the waiting messages")
		}
	}
	return toPause, nil
}

// actionsFor returns the actions that remove the differences. Policies come first, so that they apply to a new queue's first
// message. Deletes come last, so that a channel which replaces another misses no message. A topic in toPause is paused
// around the creation of its channels, which are adjacent in c.Create.
func actionsFor(c api.Comparison, toPause []string) []Action {
	all := make([]Action, 0, len(c.PolicySteps)+len(c.Create)+2*len(toPause)+len(c.Delete))
	for _, step := range c.PolicySteps {
		all = append(all, Action{Kind: ChangePolicy, Pattern: step.Pattern, Policy: step.Set, Unset: step.Unset})
	}
	for i, q := range c.Create {
		pauses := slices.Contains(toPause, q.Topic)
		if pauses && (i == 0 || c.Create[i-1].Topic != q.Topic) {
			all = append(all, Action{Kind: PauseTopic, Topic: q.Topic})
		}
		all = append(all, actionOn("create", q))
		if pauses && (i == len(c.Create)-1 || c.Create[i+1].Topic != q.Topic) {
			all = append(all, Action{Kind: UnpauseTopic, Topic: q.Topic})
		}
	}
	for _, q := range c.Delete {
		all = append(all, actionOn("delete", q))
	}
	return all
}

// actionOn returns the action for a verb, such as "delete", on a topic or channel.
func actionOn(verb string, q api.QueueName) Action {
	if q.Channel == "" {
		return Action{Kind: Kind(verb + "-topic"), Topic: q.Topic}
	}
	return Action{Kind: Kind(verb + "-channel"), Topic: q.Topic, Channel: q.Channel}
}

// forbidden returns a problem for each action of an nsqmesh apply that the user lacks the rights for.
func (d definitions) forbidden(ctx context.Context, all []Action) (problems []api.Problem) {
	for _, act := range all {
		if len(problems) == maxProblems {
			break
		}
		q := api.QueueName{Topic: act.Topic, Channel: act.Channel}
		key, subject := q.Key(), q.String()
		if act.Pattern != "" {
			key = api.PolicyKey(act.Pattern)
			subject = "policy " + act.Pattern
		}
		if err := d.Allow(ctx, act.needs()...); err != nil {
			problems = append(problems, api.Problem{Key: key, Text: subject + ": " + err.Error()})
		}
	}
	return problems
}

// compare returns how the mesh differs from the policies, topics and channels that nsqmesh apply wants. Pruning spares
// a queue in use, which must then keep its policies, so compare adds those to wanted and compares again.
func (d definitions) compare(ctx context.Context, wanted api.Wanted) (c api.Comparison, err error) {
	body, _ := json.Marshal(wanted) // strings cannot fail
	if err := d.own.nsqd.post(ctx, "/definition/compare", body, &c); err != nil {
		return c, err
	}
	spared, err := d.planDeletes(ctx, &c)
	var notes []string
	policies := map[string]map[string]string{}
	for _, p := range c.Policies {
		i := slices.IndexFunc(spared, func(q api.QueueName) bool { return belongsTo(p.Pattern, q) })
		if _, listed := wanted.Policies[p.Pattern]; i >= 0 && !listed {
			policies[p.Pattern] = p.Before
			notes = append(notes, fmt.Sprintf("policy %s is not pruned: it applies to %v", p.Pattern, spared[i]))
		}
	}
	if notes != nil {
		maps.Copy(policies, wanted.Policies)
		wanted.Policies = policies
		c, err = d.compare(ctx, wanted)
		c.Plan.Add(api.Plan{Notes: notes})
	}
	return c, err
}

// belongsTo reports whether the policy for pattern belongs to the queue q, and so must not be pruned while q stays. A
// policy for a whole topic does not belong to any of its channels.
func belongsTo(pattern string, q api.QueueName) bool {
	_, channels := policy.SplitPattern(pattern)
	return policy.Concerns(pattern, q.Topic) && (q.Channel == "" || policy.Matches(channels, q.Channel))
}

// planDeletes works out what pruning by nsqmesh apply would lose. It takes queues that may have a consumer off c.Delete
// and returns them, because clients create channels by subscribing, before any file lists them.
func (d definitions) planDeletes(ctx context.Context, c *api.Comparison) (spared []api.QueueName, _ error) {
	mesh, err := d.members(ctx)
	if err != nil {
		return nil, err
	}
	withLeavers, err := d.recentMembers(ctx) // consumers also wait for a node that has stopped empty
	if err != nil {
		return nil, err
	}
	down := filter(withLeavers, func(m *member) bool { return !m.Sidecar && (m.Stopping || !m.reachable()) })
	deadline := previewDeadline(ctx)
	c.Delete = slices.DeleteFunc(c.Delete, func(q api.QueueName) bool {
		p := d.preview(ctx, mesh, actionOn("delete", q), deadline, func(p *planner) { p.planDelete(ctx, p.countQueue(ctx)) })
		if why := p.whyInUse(ctx, down); why != "" {
			c.Plan.Notes = append(c.Plan.Notes, fmt.Sprintf("%v is not pruned: %s", q, why))
			spared = append(spared, q)
			return true
		}
		c.Plan.Add(p.plan)
		return false
	})
	return spared, nil
}

// whyInUse returns why the queue may have a consumer, or "" if it has none. The permanent nodes that are down count
// only if messages are at stake, so that a lost node does not stop all pruning. Call planDelete first.
func (p *planner) whyInUse(ctx context.Context, down memberList) string {
	if p.consumers > 0 {
		return "it has " + Plural(p.consumers, "consumer")
	}
	for _, m := range p.nodes {
		if !m.lacksHTTPPort() && slices.Contains(p.silent, m.Name) {
			return m.Name + " does not answer, and may have a consumer of it"
		}
	}
	mayHaveMessages := len(p.plan.Drops) > 0 || len(p.plan.Doubts) > 0
	for _, m := range down {
		if mayHaveMessages || p.mayHoldUncounted(ctx, m) {
			return m.Name + " is down, and may have a consumer or messages of it"
		}
	}
	return ""
}

// mayHoldUncounted reports whether a node that is down may hold messages of the action's topic. Its last counters cannot
// tell, because it may have taken messages since.
func (p *planner) mayHoldUncounted(ctx context.Context, m *member) bool {
	if m.leftEmpty || m.reachable() {
		return false
	}
	isOurs := func(t api.Topic) bool { return t.Name == p.act.Topic }
	return m.Address == "" || slices.ContainsFunc(p.a.registeredTopics(ctx, m.Address), isOurs)
}

// Progress says how far the actions of a rollout have come.
type Progress struct {
	// Done counts the actions that were performed.
	Done int `json:"done"`

	// Failure says why the next action was not done. It is absent if all were.
	Failure string `json:"failure,omitempty"`
}

// apply performs the actions that plan has returned for nsqmesh apply. They share an id, which groups them in the audit
// log.
func (d definitions) apply(req *http.Request) (any, error) {
	all, err := d.readActions(req)
	if err != nil {
		return nil, invalidJSON(err)
	}
	r := Rollout{Actions: all}
	id := strconv.FormatInt(time.Now().UnixNano(), 36)
	members := &memberResolver{Admin: d.Admin}
	return r.Run(req.Context(), func(ctx context.Context, act Action) (*Result, error) { return d.do(ctx, act, id, members) }), nil
}

// readActions decodes the actions of an apply, up to the first that is invalid or not allowed. The apply will end there, so
// the rest need no memory.
func (d definitions) readActions(req *http.Request) (all []Action, _ error) {
	in := jsonBody(req, maxSmallBody)
	user := UserOf(req.Context())
	switch first, err := in.Token(); {
	case err != nil || first == nil: // null is an empty list
		return nil, err
	case first != json.Delim('['):
		return nil, errors.New("the body must be a list of actions")
	}
	for in.More() {
		var act Action
		if err := in.Decode(&act); err != nil {
			return nil, err
		}
		all = append(all, act)
		if !user.May(act.needs()...) || act.check() != nil {
			return all, nil
		}
	}
	_, err := in.Token() // a list that is cut short does nothing
	return all, err
}

// Run performs the actions of an nsqmesh apply in order, up to the first failure. If ctx ends it stops between two
// actions, but not while it has a topic paused. Deleting a queue that is already gone is no failure.
func (r Rollout) Run(ctx context.Context, do func(context.Context, Action) (*Result, error)) Progress {
	advice := "" // it is set while a topic is paused, and is added to a failure
	for done, act := range r.Actions {
		if topicPaused := advice != ""; ctx.Err() != nil && !topicPaused {
			return Progress{done, "interrupted"}
		}
		if act.Kind == PauseTopic {
			advice = fmt.Sprintf("; %s may be paused, so that all its new channels get its messages: "+
				"apply the file again, then run nsqmesh topic unpause %[1]s", act.Topic)
		}
		result, err := do(context.WithoutCancel(ctx), act)
		if err == nil {
			err = result.Err()
		}
		gone := act.dropsQueue() && (errors.Is(err, errNothingToDo) || hasStatus(err, http.StatusNotFound))
		if err != nil && !gone {
			return Progress{done, fmt.Sprintf("%s %s: %v%s", act.Kind, cmp.Or(act.Pattern, act.queue()), err, advice)}
		}
		if act.Kind == UnpauseTopic {
			advice = ""
		}
	}
	return Progress{Done: len(r.Actions)}
}
