package httpapi

import (
	"net/http"
	"slices"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node"
	"github.com/nsqmesh/nsqmesh/node/access"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// With the argument field, /cancel and /find search a topic for a job, whatever its policy.

// needsOfCancel asks more of a cancel by a field, which can match a whole backlog. Its sender must be able to remove the
// messages anyway: by consuming each channel or, for dead letters, by dropping them.
func (a *Nsqd) needsOfCancel(req *http.Request, q *params) []access.Need {
	needs, topic := ofTopic(access.Publish)(req, q), q.Get("topic")
	if len(q.all("field")) == 0 {
		return needs
	}
	needs = append(needs, access.Need{Rights: access.Consume, Topic: topic})
	if a.Node == nil {
		return needs
	}
	for _, channel := range a.Node.KnownChannels(topic) {
		needs = append(needs, access.Need{Rights: access.Consume, Topic: topic, Channel: channel})
	}
	if slices.Contains(a.Node.Policies().DeadLetterTopics(), topic) {
		needs = append(needs, access.Need{Rights: access.Move, Topic: topic})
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
