package httpapi

import (
	"net/http"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

var rescheduleErrors = errorTable{
	{node.ErrJobChanged, http.StatusConflict, "JOB_CHANGED: "},
	{queue.ErrAway, http.StatusServiceUnavailable, "NOT_HOME: "},
}

// rescheduleJob gives the job in one message of this node a new delay.
func (a *Nsqd) rescheduleJob(req *http.Request, q *params, _ admin.Action) (any, error) {
	topic, delay := a.findTopic(q), q.required("defer")
	id, ok := message.ParseID([]byte(q.required("id")))
	if !ok || id == 0 || len(q.all("id")) > 1 {
		q.fail(errInvalidID)
	}
	if q.err != nil {
		return nil, q.err
	}
	var m message.Message
	if err := a.setDelay(topic, &m, delay); err != nil {
		return nil, err
	}
	ran, err := a.Node.Reschedule(req.Context(), topic, id, m)
	if err != nil {
		return nil, orExiting(rescheduleErrors.translate(err))
	}
	return api.Rescheduling{Ran: ran}, nil
}
