package admin

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/nodehttp"
)

var errCannotRetry = errors.New("its release is too old for this, or it is a stock nsqd")

// retry ends the delays of a channel's messages that wait for a retry, on all nodes.
func (a *Admin) retry(ctx context.Context, mesh memberList, act Action) ([]NodeResult, error) {
	return a.retryOn(ctx, a.newPlanner(act, mesh).nodes, act, false)
}

// planRetry asks the nodes how many messages they would retry, and names those that would not take part.
func (p *planner) planRetry(ctx context.Context) {
	p.results, p.refused = p.a.retryOn(ctx, p.nodes, p.act, true)
	var messages int64
	for i := range p.results {
		r := &p.results[i]
		messages += r.Messages
		if r.err != nil {
			r.Text = r.err.Error()
			p.plan.Doubts = append(p.plan.Doubts, fmt.Sprintf("node %s does not take part: %s", r.Node, r.Text))
		}
	}
	p.plan.Notes = []string{"this retries " + Plural(messages, "message") + " now"}
}

// retryOn returns a result for each of the nodes that has the channel or may have it, including those that are down.
func (a *Admin) retryOn(ctx context.Context, nodes memberList, act Action, preview bool) ([]NodeResult, error) {
	nodes = filter(nodes, func(m *member) bool { return !m.reachable() || m.hasTopic(act.Topic) })
	all := runOnEach(ctx, nodes, func(ctx context.Context, m *member, r *NodeResult) error {
		var retried api.Affected
		err := a.nsqd(m).post(ctx, act.requestURI("preview", strconv.FormatBool(preview)), nil, &retried)
		if refusal, ok := errors.AsType[*nodehttp.StatusError](err); ok && refusal.Message == "NOT_FOUND" { // it lacks the route
			return errCannotRetry
		}
		r.recordAnswer(Retry, retried)
		if !preview {
			r.Text = actions[Retry].done + " " + Plural(r.Messages, "message")
		}
		return err
	})
	all = slices.DeleteFunc(all, func(r NodeResult) bool { return hasStatus(r.err, http.StatusNotFound) }) // it lacks the channel
	if len(all) == 0 {
		return nil, errNothingToDo
	}
	return all, nil
}
