package httpapi

import (
	"net/http"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/node"
)

// Draining empties the node before it is removed.
type Draining interface {
	Defaults() node.DrainOptions
	Drain(node.DrainOptions) error
	Cancel() error
	Draining() bool
	Status() node.DrainStatus
}

var (
	errInvalidWait    = &apiError{http.StatusBadRequest, "INVALID_WAIT"}
	errInvalidTimeout = &apiError{http.StatusBadRequest, "INVALID_TIMEOUT"}
)

// drain starts draining and returns at once. GET /drain shows the progress.
func (a *Nsqd) drain(_ *http.Request, q *params, _ admin.Action) (any, error) {
	o := a.Draining.Defaults()
	o.Wait = q.duration("wait", o.Wait, 0, errInvalidWait)
	o.Timeout = q.duration("timeout", o.Timeout, time.Nanosecond, errInvalidTimeout)
	o.Stay = q.isOn("stay")
	if q.err != nil {
		return nil, q.err
	}
	if err := a.Draining.Drain(o); err != nil {
		return nil, err
	}
	return a.Draining.Status().Drain, nil
}

func (a *Nsqd) cancelDrain(*http.Request, *params, admin.Action) (any, error) {
	if err := a.Draining.Cancel(); err != nil {
		return nil, err
	}
	return a.Draining.Status().Drain, nil
}

func (a *Nsqd) drainStatus(*http.Request, *params) (any, error) {
	return a.Draining.Status().Drain, nil
}
