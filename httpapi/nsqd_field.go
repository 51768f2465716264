package httpapi

import (
	"net/http"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node"
	"github.com/nsqmesh/nsqmesh/node/access"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// With the argument field, /cancel and /find search a topic for a job, whatever its policy.

// needsOfCancel adds the right to consume for a cancel by a field, whose answers would let a publisher probe any part of
// the bodies.
func needsOfCancel(req *http.Request, q *params) []access.Need {
	needs := ofTopic(access.Publish)(req, q)
	if len(q.all("field")) > 0 {
		needs = append(needs, ofTopic(access.Consume)(req, q)...)
	}
	return needs
}

func (a *Nsqd) byField(req *http.Request, q *params) node.ByField {
	topic, origins := q.Get("topic"), a.routes.checkOrigins(req, q, access.Consume)
	return node.ByField{Topic: topic, Field: q.Get("field"), Value: q.Get("id"), Hides: func(l *api.Letter) bool { return origins.hides(topic, l) }}
}

func (a *Nsqd) cancelByField(req *http.Request, q *params) (any, error) {
	wasAlone := a.unjoined()
	result, err := a.Node.CancelByField(req.Context(), a.byField(req, q), q.isOn("interrupt"))
	switch {
	case err != nil:
		return nil, err
	case result == message.NotFound && wasAlone:
		return nil, errUnjoined
	}
	return api.Cancellation{Result: result.String(), Field: q.Get("field")}, nil
}

func (a *Nsqd) findByField(req *http.Request, q *params) (any, error) {
	wasAlone := a.unjoined()
	m, err := a.Node.FindByField(req.Context(), a.byField(req, q))
	switch {
	case err != nil:
		return nil, err
	case m == nil && wasAlone:
		return nil, errUnjoined
	}
	return api.FoundJob{Job: describeJob(m), Field: q.Get("field")}, nil
}
