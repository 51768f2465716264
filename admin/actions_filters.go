package admin

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// searchFilters are the arguments with which our searches and peeks show fewer messages of a topic.
var searchFilters = []string{"channel", "text", "any_id", "error", "from", "until", "state", "no_dead", "node", "origin", "max", "next"}

// CheckFilters returns an error if a request has a filter of a search, but its action would ignore that and take all
// messages. The body may be a form or a JSON object. The nodes' routes and the admin API both ask here.
func (act *Action) CheckFilters(query url.Values, body []byte) error {
	if len(act.IDs) > 0 || !slices.Contains([]Kind{Requeue, Move, MoveWaiting, DropWaiting, SendBack}, act.Kind) {
		return nil
	}
	for _, args := range []url.Values{query, filtersInBody(body)} {
		for _, name := range searchFilters {
			if slices.ContainsFunc(args[name], func(value string) bool { return !act.staysWithin(name, value) }) {
				return &apiError{http.StatusBadRequest, "INVALID_REQUEST: " + name + " narrows only a search, and nothing was changed; " +
					"send the ids that the search has found, or leave " + name + " out to take all"}
			}
		}
	}
	return nil
}

// staysWithin reports whether the action takes only messages that match a filter anyway.
func (act *Action) staysWithin(name, value string) bool {
	switch {
	case value == "": // a search ignores it too
		return true
	case name == "channel":
		return value == act.Channel
	case name == "node":
		return slices.Equal(act.Nodes, []string{value})
	case name != "state":
		return false
	case act.Kind == Requeue, act.Kind == Move:
		return value == api.InFlight
	case value == api.Dead:
		return act.Kind == SendBack
	}
	return value == api.Waiting && act.Channel != "" // a topic also gives up its deferred messages
}

// filtersInBody returns the searchFilters in a form or a JSON object, and may return other arguments too.
func filtersInBody(body []byte) url.Values {
	var object map[string]json.RawMessage
	if json.Unmarshal(body, &object) != nil {
		form, _ := url.ParseQuery(string(body)) // it returns the readable part
		return form
	}
	filters := url.Values{}
	for _, name := range searchFilters {
		var value any
		_ = json.Unmarshal(object[name], &value) // it stays nil if the field is absent
		list, isList := value.([]any)
		if !isList && value != nil {
			list = []any{value}
		}
		for _, one := range list {
			filters.Add(name, fmt.Sprint(one))
		}
	}
	return filters
}
