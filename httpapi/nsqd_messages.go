package httpapi

import (
	"cmp"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/errtext"
	"github.com/nsqmesh/nsqmesh/internal/names"
	"github.com/nsqmesh/nsqmesh/node"
	"github.com/nsqmesh/nsqmesh/node/access"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

const (
	// keysDefault is the number of keys that /channel/keys lists by default.
	keysDefault = 5

	// peekDefault is the number of messages that a peek shows by default.
	peekDefault = 10

	// peekMax is the most messages or keys that a request may ask for.
	peekMax = 100

	// peekBody is the number of bytes that a peek shows of each body.
	peekBody = 64 << 10
)

var (
	errInvalidState       = &apiError{http.StatusBadRequest, "INVALID_STATE"}
	errInvalidMax         = &apiError{http.StatusBadRequest, "INVALID_MAX"}
	errInvalidID          = &apiError{http.StatusBadRequest, "INVALID_ID"}
	errInvalidTimestamp   = &apiError{http.StatusBadRequest, "INVALID_TIMESTAMP: give one for each id, in their order, in Unix nanoseconds"}
	errInvalidTo          = &apiError{http.StatusBadRequest, "INVALID_TO"}
	errConnectionNotFound = &apiError{http.StatusNotFound, "CONNECTION_NOT_FOUND"}
)

// addMessages adds the routes for single messages and connections, which a stock nsqd does not have.
func (a *Nsqd) addMessages(r *router) {
	r.api(opPeekTopic, ofTopic(access.Consume), a.peekTopic)
	r.api(opPeekChannel, ofChannel(access.Consume), a.peekChannel)
	r.api(opListKeys, ofChannel(access.Consume), a.longestKeys)
	r.api(opListErrors, ofChannel(access.Consume), a.latestErrors)
	r.api(opListTraces, ofChannel(access.Consume), a.traces)
	r.api(opLocateMessage, ofMesh(access.Consume), a.findMessage)
	r.change(opRequeueInFlight, admin.Requeue, a.requeueInFlight)
	r.change(opReleaseMessages, admin.ReleaseMessage, a.releaseMessages)
	r.change(opRescheduleJob, admin.RescheduleJob, a.rescheduleJob)
	r.change(opRetryMessages, admin.Retry, a.retryMessages)
	r.change(opMoveInFlight, admin.Move, a.moveInFlight)
	r.change(opMoveFromTopic, admin.MoveWaiting, a.withdraw)
	r.change(opDropFromTopic, admin.DropWaiting, a.withdraw)
	r.change(opSendBackFromTopic, admin.SendBack, a.withdraw)
	r.change(opMoveFromChannel, admin.MoveWaiting, a.withdraw)
	r.change(opDropFromChannel, admin.DropWaiting, a.withdraw)
	r.change(opSendBackFromChannel, admin.SendBack, a.withdraw)
	r.change(opDisconnectClient, admin.Disconnect, a.disconnect)
}

// peekAnswer converts messages that were read without being consumed to the API's format, with bodies cut to peekBody.
func (a *Nsqd) peekAnswer(some []queue.Peeked, total, onDisk int64) api.Peek {
	answer := api.Peek{Messages: []api.Message{}, Total: total, OnDisk: onDisk}
	for i := range some {
		m := &some[i]
		answer.Messages = append(answer.Messages, api.Message{
			ID: m.ID.String(), Timestamp: m.Timestamp, Attempts: int(m.Attempts), Size: len(m.Body),
			Body: []byte(m.Body[:min(len(m.Body), peekBody)]), Cut: len(m.Body) > peekBody,
			Client: m.Consumer, LeftMs: int64(m.Left / time.Millisecond), Letter: node.DescribeLetter(a.Queues.Letter(m.ID)),
		})
	}
	return answer
}

// withoutForeignLetters removes the dead letters from channels that the sender may not consume.
func (a *Nsqd) withoutForeignLetters(req *http.Request, q *params, p api.Peek) api.Peek {
	origins := a.routes.checkOrigins(req, q, access.Consume)
	p.Messages = slices.DeleteFunc(p.Messages, func(m api.Message) bool { return origins.hides(q.Get("topic"), m.Letter) })
	p.Withheld = origins.hasWithheld()
	return p
}

// peekTopic shows the topic queue: messages that no channel has yet, because there is none or the topic is paused.
func (a *Nsqd) peekTopic(req *http.Request, q *params) (any, error) {
	topic, n := a.findTopic(q), q.number("max", peekDefault, peekMax, errInvalidMax)
	if q.err != nil {
		return nil, q.err
	}
	return a.withoutForeignLetters(req, q, a.peekAnswer(topic.Peek(n))), nil
}

// peekChannel shows a channel's first messages in one state, without consuming them.
func (a *Nsqd) peekChannel(req *http.Request, q *params) (any, error) {
	channel, n := a.findChannel(q), q.number("max", peekDefault, peekMax, errInvalidMax)
	state := cmp.Or(q.Get("state"), queue.Waiting)
	if !slices.Contains([]string{queue.Waiting, queue.InFlight, queue.Deferred}, state) {
		q.fail(errInvalidState)
	}
	if q.err != nil {
		return nil, q.err
	}
	return a.withoutForeignLetters(req, q, a.peekAnswer(channel.Peek(state, n))), nil
}

// longestKeys answers with the keys of a channel behind which most messages wait.
func (a *Nsqd) longestKeys(_ *http.Request, q *params) (any, error) {
	channel, n := a.findChannel(q), q.number("max", keysDefault, peekMax, errInvalidMax)
	if q.err != nil {
		return nil, q.err
	}
	return api.LongestKeys{Keys: channel.LongestKeys(n)}, nil
}

func (a *Nsqd) latestErrors(_ *http.Request, q *params) (any, error) {
	channel := a.findChannel(q)
	if q.err != nil {
		return nil, q.err
	}
	return channel.Failures(), nil
}

func (a *Nsqd) traces(_ *http.Request, q *params) (any, error) {
	channel, wanted := a.findChannel(q), map[string]bool{}
	for _, text := range q.all("error") {
		wanted[errtext.WithoutIDs(text)] = true
	}
	if q.err != nil {
		return nil, q.err
	}
	isUnwanted := func(t api.Trace) bool { return len(wanted) > 0 && !wanted[errtext.WithoutIDs(t.Error)] }
	return api.Traces{Traces: slices.DeleteFunc(channel.Traces(), isUnwanted)}, nil
}

// reclaimArg reads which messages in flight a request selects: those given by id=, or all, restricted to client= if it is given.
func reclaimArg(q *params) queue.Reclaim {
	r := queue.Reclaim{Consumer: q.Get("client")}
	for _, word := range q.all("id") {
		id, ok := message.ParseID([]byte(word))
		if !ok {
			q.fail(errInvalidID)
		}
		r.IDs = append(r.IDs, id)
	}
	return r
}

// requeueInFlight takes the selected messages away from their consumers, and queues them again.
func (a *Nsqd) requeueInFlight(_ *http.Request, q *params, _ admin.Action) (any, error) {
	channel, which := a.findChannel(q), reclaimArg(q)
	which.OnlyOwn = !q.onOff("relayed", true)
	if q.err != nil {
		return nil, q.err
	}
	return api.Affected{Messages: channel.Reclaim(which)}, nil
}

// releaseMessages makes the messages given by id= wait for a consumer, if they are deferred or in flight.
func (a *Nsqd) releaseMessages(_ *http.Request, q *params, _ admin.Action) (any, error) {
	channel, ids, withRelayed := a.findChannel(q), reclaimArg(q).IDs, q.onOff("relayed", true)
	if len(ids) == 0 {
		q.fail(missingArg("id"))
	}
	if q.err != nil {
		return nil, q.err
	}
	release := channel.ReleaseOwn
	if withRelayed {
		release = channel.Release
	}
	n, err := release(ids)
	return api.Affected{Messages: n}, err
}

// retryMessages ends the delays of the messages that wait for a retry or, with preview=true, counts them.
func (a *Nsqd) retryMessages(_ *http.Request, q *params, _ admin.Action) (any, error) {
	channel, preview := a.findChannel(q), q.isOn("preview")
	if q.err != nil {
		return nil, q.err
	}
	retry := channel.Retry
	if preview {
		retry = channel.CountRetries
	}
	n, err := retry()
	return api.Affected{Messages: n}, err
}

// moveInFlight moves in-flight messages of a channel to another topic, except dead letters from channels to which the
// sender lacks the rights.
func (a *Nsqd) moveInFlight(req *http.Request, q *params, act admin.Action) (any, error) {
	channel, which := a.findChannel(q), reclaimArg(q)
	to := targetTopic(q)
	if q.err != nil {
		return nil, q.err
	}
	origins := a.routes.checkOrigins(req, q, act.Kind.Need(act.Topic, act.Channel).Rights)
	which.Spares = func(id message.ID) bool { return origins.hidesID(a.Queues, act.Topic, id) }
	n, err := channel.Move(which, to)
	return api.Affected{Messages: n, Withheld: origins.hasWithheld()}, err
}

// targetTopic returns the name of the topic that messages move to.
func targetTopic(q *params) string {
	to := strings.Clone(q.Get("to")) // so that a new topic does not keep the request in memory
	if !names.ValidTopic(to) || to == q.Get("topic") {
		q.fail(errInvalidTo)
	}
	return to
}

// timestampsOf returns the timestamps of a request that names some ids: none, or one for each.
func timestampsOf(q *params, ids int) (all []int64) {
	words := q.all("timestamp")
	for _, word := range words {
		at, err := strconv.ParseInt(word, 10, 64)
		if err != nil || len(words) != ids {
			q.fail(errInvalidTimestamp)
		}
		all = append(all, at)
	}
	return all
}

// withdraw takes waiting messages out of a topic queue or a channel: those given by id=, or all. They are moved to another topic,
// dropped or, if they are dead letters, returned to their original channel.
func (a *Nsqd) withdraw(req *http.Request, q *params, act admin.Action) (any, error) {
	var channel *queue.Channel
	if strings.HasPrefix(req.URL.Path, "/channel/") {
		channel = a.findChannel(q)
	}
	topic := a.findTopic(q)
	w := queue.Withdrawal{IDs: reclaimArg(q).IDs, Back: act.Kind == admin.SendBack}
	w.Timestamps = timestampsOf(q, len(w.IDs))
	if channel != nil && act.Kind == admin.DropWaiting {
		w.Interrupt = q.isOn("interrupt")
	}
	if act.Kind == admin.MoveWaiting {
		w.To = targetTopic(q)
	}
	if q.err != nil {
		return nil, q.err
	}
	origins := a.routes.checkOrigins(req, q, act.Kind.Need(act.Topic, act.Channel).Rights)
	if origins != nil {
		w.Spares = func(l queue.Letter, known bool) bool { return origins.hides(act.Topic, node.DescribeLetter(l, known)) }
	}
	n, err := a.Withdraw(req.Context(), topic, channel, w)
	return api.Affected{Messages: n, Withheld: origins.hasWithheld()}, err
}

func (a *Nsqd) disconnect(_ *http.Request, q *params, _ admin.Action) (any, error) {
	address := q.required("address")
	if q.err != nil {
		return nil, q.err
	}
	if a.Disconnect(address) == 0 {
		return nil, errConnectionNotFound
	}
	return nil, nil
}
