package admin

import (
	"cmp"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// idsPerAction keeps the ids of one action, with their timestamps, within the 64 KiB that a node allows for a URL.
const idsPerAction = 1000

var errInvalidTimestamps = &apiError{http.StatusBadRequest, `INVALID_TIMESTAMP: "timestamps" needs one for each of "ids", in their order`}

// chosenMessage is one of the messages that an action names. Its timestamp is zero if the action has none.
type chosenMessage struct {
	id        string
	timestamp time.Time
}

func (c chosenMessage) compare(other chosenMessage) int {
	return cmp.Or(cmp.Compare(c.id, other.id), c.timestamp.Compare(other.timestamp))
}

// matches reports whether a search has found this message.
func (c chosenMessage) matches(m *api.FoundMessage) bool {
	return m.ID == c.id && (c.timestamp.IsZero() || c.timestamp.Equal(m.Timestamp))
}

// chosen returns the messages that the action names, oldest first.
func (act *Action) chosen() []chosenMessage {
	all := make([]chosenMessage, len(act.IDs))
	for i, id := range act.IDs {
		all[i].id = id
		if i < len(act.Timestamps) {
			all[i].timestamp = act.Timestamps[i]
		}
	}
	slices.SortFunc(all, chosenMessage.compare) // ids sort by age
	return all
}

// choiceParams returns the arguments that name the action's messages at the route of a node.
func (act *Action) choiceParams() (params []string) {
	for _, id := range act.IDs {
		params = append(params, "id", id)
	}
	for _, at := range act.Timestamps {
		params = append(params, "timestamp", strconv.FormatInt(at.UnixNano(), 10))
	}
	return params
}

// SplitByIDs divides an action into some that nodes accept.
func SplitByIDs(act Action) (parts []Action) {
	// The oldest come first, so moved messages keep their order. The parts have equal sizes, because only
	// the preview of a small one has details, which would seem to be those of all.
	all := act.chosen()
	count := (len(all) + idsPerAction - 1) / idsPerAction
	for i := range count {
		part := act
		part.IDs, part.Timestamps = nil, nil
		for _, c := range all[i*len(all)/count : (i+1)*len(all)/count] {
			part.IDs = append(part.IDs, c.id)
			if len(act.Timestamps) > 0 {
				part.Timestamps = append(part.Timestamps, c.timestamp)
			}
		}
		parts = append(parts, part)
	}
	return parts
}
