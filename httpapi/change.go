package httpapi

import (
	"cmp"
	"net/http"
	"strings"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/openapi"
	"github.com/nsqmesh/nsqmesh/node"
	"github.com/nsqmesh/nsqmesh/node/access"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// executor is the handler of a route that makes a change. It checks the parameters, because their errors differ
// between routes as in NSQ. Its answer says what it has done, to the client and in the event.
type executor func(*http.Request, *params, admin.Action) (any, error)

// change adds a route that makes a change. The same Action is checked for rights, executed, and recorded as the event.
func (r *router) change(op openapi.Operation, kind admin.Kind, do executor) {
	r.api(op, r.needOf(op, kind), func(req *http.Request, q *params) (any, error) {
		act := readAction(op, kind, req, q)
		if err := checkChoice(&act, req, q); err != nil {
			return nil, err
		}
		if op.Takes("preview") && q.isOn("preview") {
			return do(req, q, act)
		}
		reports := op.Takes("report") && q.isOn("report")
		answer, err := r.events.Execute(req, act, func() (any, error) { return do(req, q, act) })
		switch dropped, isReport := answer.(api.Dropped); {
		case !isReport || reports:
			return answer, err
		case len(dropped.KeptBy) > 0:
			return api.Dropped{KeptBy: dropped.KeptBy}, err
		}
		return nil, err // NSQ answers without a body
	})
}

// needOf returns the function that finds the rights for a route that makes a change: those of the requested action.
func (r *router) needOf(op openapi.Operation, kind admin.Kind) need {
	return func(req *http.Request, q *params) []access.Need {
		act := readAction(op, kind, req, q)
		return act.Needs(r.isLookupAPI)
	}
}

// readAction returns the action of a request. It reads only the arguments that the route declares, so that a stray one
// changes neither the rights nor the event.
func readAction(op openapi.Operation, kind admin.Kind, req *http.Request, q *params) admin.Action {
	arg := func(name string) string {
		if !op.Takes(name) {
			return ""
		}
		return strings.Clone(q.Get(name)) // a new topic must not keep the request in memory
	}
	act := admin.Action{
		Kind: kind, Topic: arg("topic"), Channel: arg("channel"), Pattern: arg("pattern"), Name: arg("server"),
		From: arg("from"), To: arg("to"), Client: cmp.Or(arg("client"), arg("address")),
	}
	switch {
	case op.Takes("id"):
		act.IDs = q.all("id")
	case op.Takes("node"):
		act.Nodes = []string{arg("node")}
	case kind == admin.SetPolicy, kind == admin.ChangePolicy:
		c, _ := readChange(policy.Merge, req, q) // the executor refuses what cannot be read
		act.Policy, act.Unset = c.Set, c.Unset
	case kind == admin.RaftTransfer:
		act.Name, act.To = act.To, ""
	case kind == admin.SetOption:
		act.Name = optionOf(req)
	}
	return act
}

// reportingDrops wraps the executor of a delete or an empty, so that it answers with the counters of the dropped messages.
func reportingDrops(do executor) executor {
	return func(req *http.Request, q *params, act admin.Action) (any, error) {
		var dropped api.Dropped
		_, err := do(req.WithContext(node.ReportDrops(req.Context(), &dropped)), q, act)
		return dropped, err
	}
}
