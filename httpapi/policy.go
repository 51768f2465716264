package httpapi

import (
	"io"
	"net/http"
	"strings"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node"
	"github.com/nsqmesh/nsqmesh/node/access"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

const maxPolicyBody = 1 << 16

// policyAPI serves the policy routes, which both the nsqd and the nsqlookupd API have.
type policyAPI struct{ *node.Node }

func addPolicies(r *router, n *node.Node) {
	a := policyAPI{n}
	r.api(opListNodePolicies, ofTopic(access.View), a.list)
	r.change(opSetPolicy, admin.SetPolicy, a.change(policy.Replace))
	r.change(opChangePolicy, admin.ChangePolicy, a.change(policy.Merge))
	r.change(opDeletePolicy, admin.DeletePolicy, a.change(policy.Delete))
	r.api(opPreviewPolicy, r.needOf(opPreviewPolicy, admin.ChangePolicy), a.preview)
}

// list returns all policies, or those of a topic and its channels, or those of one channel, the most general first.
func (a policyAPI) list(_ *http.Request, q *params) (any, error) {
	answer := api.Policies{Rules: []api.PolicyRule{}, Abilities: policy.Abilities(), Ignored: map[string][]string{}}
	topic, hasTopic := q.lookup("topic")
	channel := q.Get("channel")
	answer.Defaults, answer.Homes = policy.DefaultsOf(topic), a.Homes(topic)
	answer.Schedules = Schedules(a.Node, topic)
	for _, e := range a.ScheduleEntries(topic) {
		answer.ScheduleEntries = append(answer.ScheduleEntries, api.ScheduleEntry{Times: e.Times, Body: e.Body, Off: e.Off, NextTick: e.Next, LastTick: e.Last})
	}
	for _, rule := range a.Policies() {
		if !hasTopic || (policy.Concerns(rule.Pattern, topic) && (channel == "" || policy.Applies(rule.Pattern, topic, channel))) {
			answer.Rules = append(answer.Rules, api.PolicyRule{Pattern: rule.Pattern, Policy: rule.Policy, Source: rule.Source})
			if ignored := policy.Ignored(rule); len(ignored) > 0 {
				answer.Ignored[rule.Pattern] = ignored
			}
		}
	}
	return answer, nil
}

// Schedules returns the state of a topic's schedule as a node sees it or, for "", that of all.
func Schedules(n *node.Node, topic string) map[string]api.Schedule {
	all := map[string]api.Schedule{}
	for name, status := range n.Schedules(topic) {
		s := api.Schedule{NextTick: status.Next, LastTick: status.Last, LastKnown: status.LastKnown}
		if status.Err != nil {
			s.Obstacle, s.LateMs = status.Err.Error(), status.Late.Milliseconds()
		}
		all[name] = s
	}
	return all
}

// change returns the handler that sets, changes or deletes a policy. With preview=true it only reports the effect.
func (a policyAPI) change(verb policy.Verb) executor {
	return func(req *http.Request, q *params, _ admin.Action) (any, error) {
		c, err := readChange(verb, req, q)
		if err != nil {
			return nil, err
		}
		if q.isOn("preview") {
			return a.PreviewPolicy(req.Context(), c)
		}
		return a.ChangePolicy(req.Context(), c)
	}
}

// preview reports the effect of a change without making it. The parameter action names the kind of change.
func (a policyAPI) preview(req *http.Request, q *params) (any, error) {
	c, err := readChange(policy.Verb(q.text("action", string(policy.Merge))), req, q)
	if err != nil {
		return nil, err
	}
	return a.PreviewPolicy(req.Context(), c)
}

// readChange parses the policy change of a request. It leaves the body readable for a second call.
func readChange(verb policy.Verb, req *http.Request, q *params) (policy.Change, error) {
	pattern := q.required("pattern")
	if q.err != nil {
		return policy.Change{}, q.err
	}
	body, err := readBody(req, maxPolicyBody)
	if err != nil {
		req.Body = http.NoBody
		return policy.Change{}, errInternal
	}
	req.Body = io.NopCloser(strings.NewReader(body))                      // the check of rights reads it ahead of the executor
	return policy.ParseChange(verb, strings.Clone(pattern), []byte(body)) // so that the policy does not keep the request in memory
}
