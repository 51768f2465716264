package httpapi

import (
	"errors"
	"net/http"
	"slices"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node"
)

// countingRefusals wraps a publish handler, so that its errors are reported to Refused.
func (a *Nsqd) countingRefusals(publish handler) handler {
	if a.Refused == nil {
		return publish
	}
	return func(req *http.Request, q *params) (any, error) {
		answer, err := publish(req, q)
		isAwaited := !errors.Is(err, errInternal) && !errors.Is(err, node.ErrGivenUp) // with those, the client has gone
		if err != nil && isAwaited {
			a.countRefusal(q.Get("topic"), err)
		}
		return answer, err
	}
}

// countRefusal reports a failed publish to a.Refused. A protocol error counts as invalid; for any other the reason
// stays empty, and Refused goes by the underlying error.
func (a *Nsqd) countRefusal(topic string, err error) {
	var reason api.Reason
	if _, ofProtocol := errors.AsType[*apiError](err); ofProtocol {
		reason = api.RefusedInvalid
	}
	if hidden, ok := errors.AsType[withReason](err); ok {
		err = hidden.reason
	}
	a.Refused(topic, reason, err)
}

// countDenied reports a publisher or worker that was not let in. Each such publish counts as refused,
// whatever the cause, because that raises the alert for its topic.
func (a *Nsqd) countDenied(req *http.Request, l api.Lockout) {
	q := paramsOf(req)
	switch {
	case IsForWorkers(req.URL.Path):
		l.Topic, l.Channel = q.Get("topic"), q.Get("channel")
	case !isPublish(req):
		return
	default:
		if a.Refused != nil {
			a.Refused(q.Get("topic"), api.RefusedDenied, nil)
		}
		if l.Cause == api.LockoutPermission || l.Cause == api.LockoutTLS {
			return // the refusal says it all, whereas the other causes may concern any client
		}
	}
	if a.TurnedAway != nil {
		a.TurnedAway(l)
	}
}

func isPublish(req *http.Request) bool {
	return req.Method == http.MethodPost && (req.URL.Path == "/pub" || req.URL.Path == "/mpub")
}

// visibleRefusals returns the refusals of the topics that the sender may see.
func (a *Nsqd) visibleRefusals(req *http.Request) []api.TopicRefusal {
	if a.Refusals == nil {
		return nil
	}
	all := a.Refusals(req.Context())
	if hidden := a.routes.hiddenTopics(req); hidden != nil {
		return slices.DeleteFunc(all, func(r api.TopicRefusal) bool { return hidden(r.Topic) })
	}
	return all
}
