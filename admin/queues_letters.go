package admin

import (
	"context"
	"net/http"
	"net/url"
	"slices"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/standing"
	"github.com/nsqmesh/nsqmesh/node/access"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// A program names its dead letters by the queue that has given them up, because other queues may share their topic. The
// censuses that make such a call exact are those of the dead-letter topics.

// QueueLetters counts the dead letters of a queue.
type QueueLetters struct {
	Count int64 `json:"count"`
}

// holder is a queue that a call reads or changes, with its first census.
type holder struct {
	*queueCall
	before *standing.Census
}

// holdersOfLetters returns the topics that may hold the queue's letters: the one that its policy names, and the default
// one, which has those from before that policy. A dead-letter topic stands for the letters in it.
func (q *queueCall) holdersOfLetters(ctx context.Context) (all []holder, _ error) {
	own, err := q.begin(ctx, LeaderWait)
	if err != nil || own.HasLetters {
		return []holder{{q, own}}, err
	}
	topics := []string{policy.DefaultDeadLetters}
	if named := own.LettersGoTo; named != "" && named != policy.DefaultDeadLetters {
		if err := q.a.Allow(ctx, access.Need{Rights: access.Consume, Topic: named}); err != nil { // a search would leave them out in silence
			return nil, err
		}
		topics = append(topics, named)
	}
	for _, topic := range topics {
		call := &queueCall{a: q.a, req: q.req, topic: topic, origin: Of{Topic: q.topic, Channel: q.channel}.name()}
		all = append(all, holder{call, call.census(ctx, LeaderWait)})
	}
	return all, nil
}

// searchForLetters returns the search for the queue's letters in the topics of some holders.
func (q *queueCall) searchForLetters(holders ...holder) (url.Values, placeFilter) {
	return Params("topic", q.topic, "channel", q.channel, "state", api.Dead), func(topic string, _ api.Location) bool {
		return slices.ContainsFunc(holders, func(h holder) bool { return h.topic == topic })
	}
}

func (q *queueCall) countLetters(ctx context.Context) (any, error) {
	holders, err := q.holdersOfLetters(ctx)
	if err != nil {
		return nil, err
	}
	n, err := q.countLettersIn(ctx, holders...)
	return QueueLetters{Count: n}, err
}

// countLettersIn reads all letters of the holders, because no node counts them by their origin.
func (q *queueCall) countLettersIn(ctx context.Context, holders ...holder) (n int64, _ error) {
	if err := checkReach(holders); err != nil {
		return 0, err
	}
	search, isWanted := q.searchForLetters(holders...)
	search.Set("max", "1000")
	search.Set("no_bodies", "true")
	for more := mayHoldAny(holders); more; {
		page, err := q.search(ctx, search, isWanted)
		if err != nil {
			return 0, err
		}
		n, more = n+int64(len(page.Jobs)), page.Next != ""
		search.Set("next", page.Next)
	}
	return n, checkStayed(ctx, holders)
}

// sendBack returns the letters that the queue has given up or, if it is a dead-letter topic, those that wait in it.
func (q *queueCall) sendBack(ctx context.Context, kind Kind) (sent QueueChanged, _ error) {
	holders, err := q.holdersOfLetters(ctx)
	if err != nil {
		return sent, err
	}
	if h := holders[0]; h.queueCall == q {
		return q.take(ctx, kind, h.before, waitingIn(h.before))
	}
	chosen := make([]int64, len(holders))
	for i, h := range holders {
		if chosen[i], err = q.countLettersIn(ctx, h); err != nil {
			return sent, err
		}
		if h.before.HasChannels && chosen[i] > 0 {
			return sent, &apiError{http.StatusBadRequest, "INVALID_TOPIC: the letters wait in a channel of " + h.topic + "; name that topic and channel"}
		}
	}
	if q.channel == "" && slices.Max(chosen) == 0 { // without channels or letters, it is more likely a misspelt name than a queue
		return sent, &apiError{http.StatusBadRequest, "INVALID_TOPIC: " + q.topic + " is no dead-letter topic, and has no channels"}
	}
	for i, h := range holders {
		if chosen[i] == 0 {
			continue
		}
		part, err := h.take(ctx, kind, h.before, chosen[i])
		if err != nil && sent.Count > 0 {
			err = partlyDone(actions[kind].done + " " + Plural(sent.Count, "job") + ", but not those in " + h.topic + ": " + err.Error())
		}
		if err != nil {
			return QueueChanged{}, err
		}
		sent.Count += part.Count
	}
	return sent, nil
}
