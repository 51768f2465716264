package httpapi

import (
	"fmt"
	"net/http"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/names"
)

var errInvalidJobID = &apiError{http.StatusBadRequest, fmt.Sprintf("INVALID_ID: an id has 1 to %d bytes", names.MaxJobID)}

// cancelJob removes the job with an id. Programs do that as often as they publish, so it is neither logged nor audited.
func (a *Nsqd) cancelJob(req *http.Request, q *params) (any, error) {
	topic, id, epoch := q.required("topic"), q.required("id"), q.epoch()
	cancel := a.Node.CancelInEpoch
	if q.isOn("interrupt") {
		cancel = a.Node.Interrupt
	}
	switch {
	case q.err != nil:
		return nil, q.err
	case !names.ValidTopic(topic):
		return nil, errInvalidTopic
	case id == "" || len(id) > names.MaxJobID:
		return nil, errInvalidJobID
	case a.isGivenUp(req, epoch):
		return nil, errCancelHungUp
	case len(q.all("field")) > 0:
		return a.cancelByField(req, q)
	}
	result, err := cancel(req.Context(), epoch, topic, id)
	if err != nil {
		return nil, orExiting(err)
	}
	return api.Cancellation{Result: result.String()}, nil
}
