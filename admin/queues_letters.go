package admin

import (
	"context"
	"net/http"
	"net/url"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/access"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/standing"
)

// A program names its dead letters by the queue that has given them up, because other queues may share their topic. The
// census that makes such a call exact is that of the dead-letter topic.

// QueueLetters counts the dead letters of a queue.
type QueueLetters struct {
	Count int64 `json:"count"`
}

// beginAtLetters returns the call for the topic that holds the queue's letters, and its first census. own is the queue's
// census. A dead-letter topic stands for the letters in it.
func (q *queueCall) beginAtLetters(ctx context.Context, own *standing.Census) (*queueCall, *standing.Census, error) {
	switch topic := own.LettersGoTo; {
	case own.HasLetters:
		return q, own, nil
	case topic == "":
		return nil, nil, &apiError{http.StatusBadRequest, "INVALID_TOPIC: " + q.topic + " is no dead-letter topic, and discards what it gives up"}
	case topic != policy.DefaultDeadLetters: // a search would leave its letters out in silence
		if err := q.a.Allow(ctx, access.Need{Rights: access.Consume, Topic: topic}); err != nil {
			return nil, nil, err
		}
	}
	holder := &queueCall{a: q.a, req: q.req, topic: own.LettersGoTo, origin: Of{Topic: q.topic, Channel: q.channel}.name()}
	return holder, holder.census(ctx, LeaderWait), nil
}

// searchForLetters returns the search for the queue's letters, which are in the topic of holder.
func (q *queueCall) searchForLetters(holder *queueCall) (url.Values, placeFilter) {
	return Params("topic", q.topic, "channel", q.channel, "state", api.Dead), func(topic string, _ api.Location) bool { return topic == holder.topic }
}

func (q *queueCall) countLetters(ctx context.Context) (any, error) {
	own, err := q.begin(ctx, LeaderWait)
	if err != nil {
		return nil, err
	}
	holder, before, err := q.beginAtLetters(ctx, own)
	if err != nil {
		return nil, err
	}
	n, err := q.countLettersIn(ctx, holder, before)
	return QueueLetters{Count: n}, err
}

// countLettersIn reads all letters of the holder's topic, because no node counts them by their origin.
func (q *queueCall) countLettersIn(ctx context.Context, holder *queueCall, before *standing.Census) (n int64, _ error) {
	if why := doubtIn(before); why != "" {
		return 0, outOfReach(why)
	}
	search, isWanted := q.searchForLetters(holder)
	search.Set("max", "1000")
	search.Set("no_bodies", "true")
	for more := len(before.Shares) > 0; more; {
		page, err := q.search(ctx, search, isWanted)
		if err != nil {
			return 0, err
		}
		n, more = n+int64(len(page.Jobs)), page.Next != ""
		search.Set("next", page.Next)
	}
	return n, holder.checkStayed(ctx, before)
}

// sendBack returns the letters that the queue has given up or, if it is a dead-letter topic, those that wait in it.
func (q *queueCall) sendBack(ctx context.Context, kind Kind) (none QueueChanged, _ error) {
	own, err := q.begin(ctx, LeaderWait)
	if err != nil {
		return none, err
	}
	holder, before, err := q.beginAtLetters(ctx, own)
	switch {
	case err != nil:
		return none, err
	case holder == q:
		return q.take(ctx, kind, own, waitingIn(own))
	case before.HasChannels:
		return none, &apiError{http.StatusBadRequest, "INVALID_TOPIC: the letters wait in a channel of " + holder.topic + "; name that topic and channel"}
	}
	chosen, err := q.countLettersIn(ctx, holder, before)
	if err != nil {
		return none, err
	}
	return holder.take(ctx, kind, before, chosen)
}
