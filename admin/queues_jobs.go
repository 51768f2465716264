package admin

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/standing"
)

// QueueJobs is a page of copies of jobs. It is empty only at the end.
type QueueJobs struct {
	// Jobs have empty receipts, because they are not delivered.
	Jobs []api.ReceivedMessage `json:"jobs"`

	// Next is the argument next for the following page. It is absent at the end.
	Next string `json:"next,omitempty"`
}

// jobStates maps the values of the argument state to the states of a search.
var jobStates = map[string]string{"": api.Waiting, "waiting": api.Waiting, "delayed": api.Deferred, "running": api.InFlight, "dead": api.Dead}

var errInvalidNext = &apiError{http.StatusBadRequest, "INVALID_NEXT"}

// jobs lists a page of jobs. A search could miss or repeat one that changes its store, so no page follows such a move.
func (q *queueCall) jobs(ctx context.Context) (any, error) {
	state, next := jobStates[q.args.Get("state")], q.args.Get("next")
	firstPlaces, cursor, _ := strings.Cut(next, ".")
	most, err := positiveArg(q.args, "max", 100, 1000)
	switch {
	case state == "":
		return nil, errInvalidState
	case err != nil:
		return nil, err
	case next != "" && cursor == "":
		return nil, errInvalidNext
	}
	holders, err := q.holdersOf(ctx, state)
	if err == nil {
		err = checkReach(holders)
	}
	if err != nil {
		return nil, err
	}
	places := digestOfPlaces(holders)
	switch {
	case next != "" && places != firstPlaces:
		return nil, outOfReach("jobs have moved since the first page; begin again without next")
	case !mayHoldAny(holders):
		return QueueJobs{Jobs: []api.ReceivedMessage{}}, nil
	}

	search, isWanted := q.searchFor(state, holders[0].before)
	if state == api.Dead {
		search, isWanted = q.searchForLetters(holders...)
	}
	search.Set("max", strconv.Itoa(most))
	search.Set("next", cursor)
	page, err := q.search(ctx, search, isWanted)
	if err != nil {
		return nil, err
	}
	if err := checkStayed(ctx, holders); err != nil {
		return nil, err
	}
	page.Next = keepIf(page.Next != "", places+"."+page.Next)
	return page, nil
}

// placeFilter reports whether a search has found a message of a topic in a wanted place.
type placeFilter func(topic string, at api.Location) bool

// searchFor returns the search for the queue's jobs in one state.
func (q *queueCall) searchFor(state string, c *standing.Census) (url.Values, placeFilter) {
	search := Params("topic", q.topic, "state", state)
	if sum := c.Sum(); sum.HasChannel && (sum.InTopic == 0 || state != api.Waiting) {
		search.Set("channel", q.channel)
	} else if state == api.Waiting { // as in the counts, all jobs in the topic itself are waiting
		search.Add("state", api.Deferred)
	}
	return search, func(_ string, at api.Location) bool {
		if at.Channel == "" {
			return state == api.Waiting
		}
		return at.Channel == q.channel && at.State == state
	}
}

// holdersOf returns where the queue's jobs in a state are.
func (q *queueCall) holdersOf(ctx context.Context, state string) ([]holder, error) {
	if state == api.Dead {
		return q.holdersOfLetters(ctx)
	}
	before, err := q.begin(ctx, LeaderWait)
	return []holder{{q, before}}, err
}

// checkReach returns an error if a first census may not be the whole truth.
func checkReach(holders []holder) error {
	for _, h := range holders {
		if why := doubtIn(h.before); why != "" {
			return outOfReach(why)
		}
	}
	return nil
}

func mayHoldAny(holders []holder) bool {
	return slices.ContainsFunc(holders, func(h holder) bool { return len(h.before.Shares) > 0 })
}

// checkStayed returns an error if jobs have moved since the first censuses.
func checkStayed(ctx context.Context, holders []holder) error {
	for _, h := range holders {
		if after := h.census(ctx, 0); !standing.HaveStayed(h.before.Shares, after.Shares) {
			return outOfReach("jobs have moved meanwhile")
		}
	}
	return nil
}

// digestOfPlaces returns a word that changes when jobs move. It is the same whichever node is asked.
func digestOfPlaces(holders []holder) string {
	sum := fnv.New64a()
	for _, h := range holders {
		for _, s := range h.before.Shares {
			fmt.Fprintln(sum, s.NodeID, s.Mark)
		}
	}
	return strconv.FormatUint(sum.Sum64(), 36)
}

// search returns the first page of a search that has messages in a wanted place, or its end.
func (q *queueCall) search(ctx context.Context, search url.Values, isWanted placeFilter) (QueueJobs, error) {
	page := QueueJobs{Jobs: []api.ReceivedMessage{}}
	for {
		found, err := q.a.Find(ctx, search)
		switch {
		case isUnknownTopic(err): // it has nothing, not even dead letters
			return page, nil
		case err != nil:
			return page, asUnchanged(err)
		case len(found.Missing) > 0:
			return page, outOfReach(found.Missing[0].Node + " " + found.Missing[0].Reason)
		case found.Withheld:
			return page, &apiError{http.StatusForbidden, "FORBIDDEN: some dead letters come from channels, or are in topics, to which you lack the right"}
		}
		for i := range found.Messages {
			m := &found.Messages[i]
			if at := slices.IndexFunc(m.Places, func(at api.Location) bool { return isWanted(m.Topic, at) }); at >= 0 {
				job := api.ReceivedMessage{ID: m.ID, Attempts: m.Places[at].Attempts, Timestamp: m.Timestamp, Body: m.Body, Base64: m.Base64}
				if l := m.Letter; l != nil {
					job.Attempts, job.Error = l.Attempts, l.Error
				}
				page.Jobs = append(page.Jobs, job)
			}
		}
		if page.Next = found.Next; page.Next == "" || len(page.Jobs) > 0 {
			return page, nil
		}
		search.Set("next", page.Next)
	}
}

func isUnknownTopic(err error) bool {
	e, isAPI := errors.AsType[*apiError](err)
	return isAPI && strings.HasPrefix(e.text, "TOPIC_NOT_FOUND")
}
