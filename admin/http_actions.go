package admin

import (
	"cmp"
	"encoding/json"
	"maps"
	"net/http"
	"net/url"
	"slices"

	"github.com/nsqmesh/nsqmesh/internal/openapi"
)

var (
	errNoPreview  = &apiError{http.StatusBadRequest, openapi.ErrNoPreview.Error()}
	errIgnoredIDs = &apiError{http.StatusBadRequest, `INVALID_ID: list the messages under "ids" in the body, or leave that out to take all`}
)

// sentAction is an Action as a client has sent it, with the fields that show a slip.
type sentAction struct {
	Action

	// SentClient hides Action.Client, in which an empty value looks like none.
	SentClient *string `json:"client"`

	// The routes of a single node have these arguments, but an Action does not.
	ID      any `json:"id"`
	Preview any `json:"preview"`
}

// checkChoice returns an error if the sender has tried to choose some messages, but the action would take all.
func (s *sentAction) checkChoice(req *http.Request) error {
	takesInFlight := s.Kind == Requeue || s.Kind == Move
	takesWaiting := slices.Contains([]Kind{MoveWaiting, DropWaiting, SendBack}, s.Kind)
	switch {
	case len(s.IDs) > 0, !takesInFlight && !takesWaiting:
		return nil
	case s.ID != nil, s.IDs != nil && s.Kind != Requeue: // a requeue takes no message out of its channel
		return errIgnoredIDs
	case takesInFlight && s.SentClient != nil && *s.SentClient == "":
		return errInvalidClient
	}
	query, err := url.ParseQuery(req.URL.RawQuery)
	if err != nil || slices.ContainsFunc(slices.Collect(maps.Keys(query)), openapi.NamesIDs) {
		return errIgnoredIDs
	}
	return nil
}

// readAction decodes the action in the body of a request.
func readAction(req *http.Request) (sent sentAction, _ error) {
	user := UserOf(req.Context())
	var body json.RawMessage
	switch err := jsonBody(req, user.maxBodyBytes()).Decode(&body); {
	case exceedsLimit(err):
		return sent, invalidJSON(err)
	case err != nil, json.Unmarshal(body, &sent) != nil:
		return sent, &apiError{http.StatusBadRequest, "INVALID_JSON"}
	case sent.SentClient != nil:
		sent.Client = *sent.SentClient
	}
	return sent, cmp.Or(sent.checkChoice(req), sent.CheckFilters(req.URL.Query(), body))
}

// doAction performs the action of a request. Do checks the rights for its kind.
func (a *Admin) doAction(req *http.Request) (any, error) {
	sent, err := readAction(req)
	switch {
	case err != nil:
		return nil, err
	case sent.Preview != nil && sent.Preview != false:
		return nil, errNoPreview
	}
	return a.Do(req.Context(), sent.Action)
}

func (a *Admin) previewAction(req *http.Request) (any, error) {
	sent, err := readAction(req)
	if err != nil {
		return nil, err
	}
	return a.Preview(req.Context(), sent.Action)
}

// unlessPreview refuses the requests that ask for a preview of a change that next would really make.
func unlessPreview(op openapi.Operation, next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, req *http.Request) {
		if op.IgnoresPreview(req) {
			writeError(w, errNoPreview)
			return
		}
		next(w, req)
	}
}
