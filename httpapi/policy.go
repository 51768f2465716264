package httpapi

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"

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
	r.api("GET", "/policy", ofTopic(access.View), a.list)
	r.api("POST", "/policy/set", changesPolicy, a.set)
	r.api("POST", "/policy/delete", managesAll, a.delete)
}

// list returns all policies, or those that match a topic, the most general first.
func (a policyAPI) list(_ *http.Request, q *params) (any, error) {
	answer := api.Policies{Rules: []api.PolicyRule{}}
	for _, rule := range a.Policies() {
		if topic, one := q.lookup("topic"); !one || policy.Matches(rule.Pattern, topic) {
			answer.Rules = append(answer.Rules, api.PolicyRule{Pattern: rule.Pattern, Policy: rule.Policy, Source: rule.Source})
		}
	}
	return answer, nil
}

// set reads the settings from a JSON object; numbers and booleans need no quotes.
func (a policyAPI) set(req *http.Request, q *params) (any, error) {
	pattern := q.required("pattern")
	if q.err != nil {
		return nil, q.err
	}
	body, err := readBody(req, maxPolicyBody)
	if err != nil {
		return nil, errInternal
	}
	var settings map[string]any
	in := json.NewDecoder(strings.NewReader(body))
	in.UseNumber()
	if err := in.Decode(&settings); err != nil {
		return nil, &apiError{http.StatusBadRequest, "INVALID_POLICY: the body must be a JSON object of settings"}
	}
	texts := policy.Policy{}
	for name, value := range settings {
		texts[name] = fmt.Sprint(value)
	}
	return nil, a.SetPolicy(req.Context(), strings.Clone(pattern), texts) // so that the policy does not keep the request in memory
}

func (a policyAPI) delete(req *http.Request, q *params) (any, error) {
	pattern := q.required("pattern")
	if q.err != nil {
		return nil, q.err
	}
	return nil, a.DeletePolicy(req.Context(), strings.Clone(pattern))
}
