package httpapi

import (
	"math"
	"net/http"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// History holds past values of the queues.
type History interface {
	// Read returns the last hour or day of the named series. If points is not 0, each list has that
	// many values at most.
	Read(names []string, day bool, points int) api.History

	Trends() api.Trends
	Base() api.HistoryBase
}

// maxSeries limits the number of series in one request.
const maxSeries = 1000

var (
	errInvalidSpan   = &apiError{http.StatusBadRequest, "INVALID_SPAN"}
	errInvalidPoints = &apiError{http.StatusBadRequest, "INVALID_POINTS"}
	errInvalidOf     = &apiError{http.StatusBadRequest, "INVALID_OF"}
)

// history answers /history: ?of= (repeatable), ?span=hour or day, ?points=.
func (a *Nsqd) history(_ *http.Request, q *params) (any, error) {
	span, of := q.Get("span"), q.all("of")
	if span != "" && span != "hour" && span != "day" {
		q.fail(errInvalidSpan)
	}
	points := q.number("points", 0, math.MaxInt, errInvalidPoints)
	if len(of) > maxSeries {
		q.fail(errInvalidOf)
	}
	if q.err != nil {
		return nil, q.err
	}
	return a.History.Read(of, span == "day", points), nil
}

// historyBase serves the counters of the last sample, so that a caller can compute rates from its first /stats.
func (a *Nsqd) historyBase(*http.Request, *params) (any, error) {
	answer := a.History.Base()
	answer.StartTime = a.Info.StartTime
	return answer, nil
}
