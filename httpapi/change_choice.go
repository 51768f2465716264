package httpapi

import (
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/internal/openapi"
)

// narrowingArgs lists the optional arguments without which a change takes more messages. At the
// routes of stock NSQ an empty scope means the default, as callers expect.
var narrowingArgs = map[admin.Kind][]string{
	admin.Replay:      {"scope"},
	admin.Requeue:     {"id", "client"},
	admin.Move:        {"id", "client", "origin"},
	admin.MoveWaiting: {"id", "origin"},
	admin.DropWaiting: {"id", "origin"},
	admin.SendBack:    {"id", "origin"},
}

var errIgnoredChoice = &apiError{http.StatusBadRequest, "INVALID_REQUEST: only id=ID in the URL chooses a message; repeat it for more, and send no body"}

// choiceInBody matches a form or a JSON object with ids or a preview, and a bare list of ids.
var choiceInBody = regexp.MustCompile(`(?i)(^|[&;"])(ids?|preview)[=\[%"]|^\W*[0-9a-f]{16}\b`)

// maxCheckedBody is how much of a body is searched for choiceInBody.
const maxCheckedBody = 16 << 10

// checkChoice returns an error if a request tries to narrow a change in a way that would have no effect:
// with an empty argument, as from an unset variable, with ids where the route does not read them, or with the
// filters of a search.
func checkChoice(act *admin.Action, req *http.Request, q *params) error {
	for _, name := range narrowingArgs[act.Kind] {
		if slices.Contains(q.all(name), "") {
			return &apiError{http.StatusBadRequest, "INVALID_" + strings.ToUpper(name)}
		}
	}
	if !slices.Contains(narrowingArgs[act.Kind], "id") {
		return nil
	}
	query := req.URL.Query()
	for name := range query {
		if name != "id" && openapi.NamesIDs(name) {
			return errIgnoredChoice
		}
	}
	body, err := io.ReadAll(io.LimitReader(req.Body, maxCheckedBody))
	if err != nil || choiceInBody.Match(body) {
		return errIgnoredChoice
	}
	for _, name := range narrowingArgs[act.Kind] { // the route applies these
		query.Del(name)
	}
	if err := act.CheckFilters(query, body); err != nil {
		return &apiError{http.StatusBadRequest, err.Error()}
	}
	return nil
}
