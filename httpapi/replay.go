package httpapi

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/names"
	"github.com/nsqmesh/nsqmesh/internal/typed"
	"github.com/nsqmesh/nsqmesh/node"
	"github.com/nsqmesh/nsqmesh/node/access"
	"github.com/nsqmesh/nsqmesh/node/journal"
)

const (
	pageDefault = 1000
	pageMax     = 10000
)

var errInvalidNext = &apiError{http.StatusBadRequest, "INVALID_NEXT"}

// replay moves a channel to a point in its topic's history or, with preview=true, only reports the effect.
func replay(n *node.Node) executor {
	return func(req *http.Request, q *params, _ admin.Action) (any, error) {
		return runReplay(req.Context(), n, q, node.Replay{Preview: q.isOn("preview")})
	}
}

// runReplay completes r with the request's channel and its parameters from and skip, and moves that channel to that point
// among its topic's retained messages.
func runReplay(ctx context.Context, n *node.Node, q *params, r node.Replay) (any, error) {
	r.Topic, r.Channel = q.channel()
	r.From, r.KeepWaiting = q.required("from"), !q.isOn("skip")
	ctx = q.withScope(ctx)
	if q.err != nil {
		return nil, q.err
	}
	if names.Ephemeral(r.Channel) {
		return nil, &apiError{http.StatusBadRequest, "INVALID_ARG_CHANNEL: an ephemeral channel cannot be replayed"}
	}
	if from, err := typed.ParsePoint(r.From, time.Now().UTC()); err == nil { // n.Replay reports an invalid point
		r.From = from.String() // all nodes get it in its normal form
	}
	return n.Replay(ctx, r)
}

// createFrom wraps the handler that creates a channel. With from=, the channel starts at that point in the history, on all nodes
// where it is missing.
func createFrom(create executor, n *node.Node) executor {
	return func(req *http.Request, q *params, act admin.Action) (any, error) {
		if _, given := q.lookup("from"); !given {
			return create(req, q, act)
		}
		answer, err := runReplay(req.Context(), n, q, node.Replay{New: true})
		if err != nil {
			return nil, err
		}
		if _, err := create(req, q, act); err != nil { // so that lookups know it, too
			return nil, err
		}
		return answer, nil
	}
}

// messages serves a page of a topic's retained messages from the whole mesh, one JSON object per line, without dead
// letters that the sender may not see. X-Nsqmesh-Next holds the token for the next page, unless no more can come.
// X-Nsqmesh-Missing names the nodes that are left out.
func (a *Nsqd) messages(w http.ResponseWriter, req *http.Request) int {
	q := paramsOf(req)
	name, r := parseReading(&q)
	ctx := q.withScope(req.Context())
	if q.err != nil {
		return writeError(w, a.routes.clientError(req, q.err))
	}
	began := time.Now()
	page, err := a.Node.History(ctx, name, r)
	if err != nil {
		return writeError(w, a.routes.clientError(req, err))
	}
	if page.More || r.Until.End || r.Until.Time > began.UnixNano() {
		if r.From.End { // pin "end" to now, so that a journal that appears later is not skipped
			r.From = journal.Point{Time: began.UnixNano()}
		}
		r.Places = page.Places
		w.Header().Set(api.NextHeader, formatNext(r))
	}
	if len(page.Missing) > 0 {
		w.Header().Set(api.MissingHeader, strings.Join(page.Missing, ", "))
	}
	if origins := a.routes.checkOrigins(req, &q, access.Consume); origins != nil {
		a.Node.LearnOrigins(req.Context(), name, page.Messages)
		page.Messages = slices.DeleteFunc(page.Messages, func(m node.RetainedMessage) bool { return origins.hidesID(a.Queues, name, m.ID) })
	}
	var b bytes.Buffer
	for i := range page.Messages {
		b.Write(messageLine(name, &page.Messages[i]))
	}
	write(w, http.StatusOK, []string{"application/x-ndjson"}, b.Bytes())
	return http.StatusOK
}

// parseReading parses the topic and the range of messages that a request asks for.
func parseReading(q *params) (topic string, r node.Reading) {
	topic, most := q.required("topic"), q.number("max", pageDefault, pageMax, errInvalidMax)
	var err error
	if text, ok := q.lookup("next"); ok {
		if r, err = parseNext(text); err != nil {
			q.fail(errInvalidNext)
		}
		r.Most = most
		return topic, r
	}
	r.Most = most
	now := time.Now()
	if r.Until, err = journal.ParsePoint(q.text("until", "end"), now); err != nil {
		q.fail(&apiError{http.StatusBadRequest, "INVALID_UNTIL: " + err.Error()})
	}
	if r.From, err = journal.ParsePoint(q.text("from", "start"), now); err != nil {
		q.fail(err)
	}
	return topic, r
}

// formatNext encodes the token for the next page: the absolute range, so that it does not move with the clock, and the position in
// each journal.
func formatNext(r node.Reading) string {
	text, _ := json.Marshal(r) // numbers and names cannot fail
	return base64.RawURLEncoding.EncodeToString(text)
}

// parseNext decodes the token for the next page of /messages, which formatNext has written.
func parseNext(text string) (r node.Reading, err error) {
	b, err := base64.RawURLEncoding.DecodeString(text)
	if err != nil {
		return r, err
	}
	return r, json.Unmarshal(b, &r)
}

// messageLine encodes a retained message as one line of /messages.
func messageLine(topic string, m *node.RetainedMessage) []byte {
	line := api.KeptMessage{Topic: topic, ID: m.ID.String(), Timestamp: time.Unix(0, m.Timestamp).UTC(), Node: m.Node}
	if utf8.ValidString(m.Body) {
		line.Body = &m.Body
	} else {
		line.Base64 = []byte(m.Body)
	}
	b, _ := json.Marshal(line) // nothing in it can fail
	return append(b, '\n')
}
