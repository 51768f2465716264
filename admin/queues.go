package admin

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/names"
	"github.com/nsqmesh/nsqmesh/internal/openapi"
	"github.com/nsqmesh/nsqmesh/internal/standing"
	"github.com/nsqmesh/nsqmesh/node/access"
)

// The routes below /api/v1/queue are for programs. Other routes say what they can, and name their gaps in side fields.
// These answer 200 only with the whole truth. 502 means that a change may be partly done, and any other status that
// nothing has changed. Each begins with a census, and checks its work by another.

// QueueCounts counts the jobs of a queue in the whole mesh.
type QueueCounts struct {
	// Waiting includes all jobs that have reached no channel yet, whatever their delay.
	Waiting int64 `json:"waiting"`

	// Delayed includes the jobs that wait for a retry.
	Delayed int64 `json:"delayed"`

	Running int64 `json:"running"`

	// Paused is set if the channel or its topic is paused.
	Paused bool `json:"paused"`
}

var errTopicPaused = &apiError{http.StatusConflict, "TOPIC_PAUSED: unpause the topic first"}

// outOfReach returns the error of a call that has changed nothing.
func outOfReach(why string) error {
	return &apiError{http.StatusServiceUnavailable, "INCOMPLETE: " + why}
}

// partlyDone returns the error of a change that may have acted, or may still act.
func partlyDone(why string) error { return &apiError{http.StatusBadGateway, "INCOMPLETE: " + why} }

// queueRoutes returns the routes below /api/v1/queue.
func (a *Admin) queueRoutes() []route {
	const (
		invalid  = "INVALID_REQUEST: an unknown argument, or a body; INVALID_TOPIC, INVALID_CHANNEL"
		notFound = "CHANNEL_NOT_FOUND"
		mayHave  = "INCOMPLETE: some jobs may be out of reach; nothing has changed"
		partly   = "INCOMPLETE: the change may be partly done, or may still act"
	)
	read := openapi.Errors{400: invalid, 404: notFound, 503: mayHave}
	change := openapi.Errors{400: invalid, 404: notFound, 409: "TOPIC_PAUSED", 502: partly, 503: mayHave}
	acts := func(kind Kind, do func(*queueCall, context.Context, Kind) (QueueChanged, error)) queueHandler {
		return func(q *queueCall, ctx context.Context) (any, error) {
			if a.readOnly(ctx) {
				return nil, ErrForbidden
			}
			return do(q, ctx, kind)
		}
	}
	return []route{
		a.queueRoute(access.View, (*queueCall).counts, openapi.Operation{
			ID: "countQueue", Route: "GET /api/v1/queue/counts", Summary: "Count all jobs of a queue, or fail",
			Answer: QueueCounts{}, Errors: read,
		}),
		a.queueRoute(access.Consume, (*queueCall).jobs, openapi.Operation{
			ID: "listQueue", Route: "GET /api/v1/queue/jobs", Summary: "List the jobs of a queue, or fail",
			Args: []openapi.Arg{
				openapi.Text("state", "waiting by default", "waiting", "delayed", "running", "dead"),
				openapi.Number("max", "up to 1000; 100 by default"), openapi.Text("next", "from the previous page"),
			},
			Answer: QueueJobs{}, Errors: read,
		}),
		a.queueRoute(access.Consume, (*queueCall).countLetters, openapi.Operation{
			ID: "countQueueLetters", Route: "GET /api/v1/queue/count-letters", Summary: "Count the dead letters that a queue has given up, or fail",
			Answer: QueueLetters{}, Errors: read,
		}),
		a.queueRoute(PauseChannel.rights(), acts(PauseChannel, (*queueCall).pause), openapi.Operation{
			ID: "pauseQueue", Route: "POST /api/v1/queue/pause", Summary: "Stop deliveries to all workers, or fail",
			Answer: QueueChanged{}, Errors: openapi.Errors{400: invalid, 404: notFound, 502: partly, 503: mayHave},
		}),
		a.queueRoute(UnpauseChannel.rights(), acts(UnpauseChannel, (*queueCall).pause), openapi.Operation{
			ID: "resumeQueue", Route: "POST /api/v1/queue/resume", Summary: "Resume deliveries to all workers, or fail",
			Answer: QueueChanged{}, Errors: change,
		}),
		a.queueRoute(DropWaiting.rights(), acts(DropWaiting, (*queueCall).dropWaiting), openapi.Operation{
			ID: "dropQueue", Route: "POST /api/v1/queue/drop-waiting", Summary: "Delete all waiting jobs, or fail",
			Answer: QueueChanged{}, Errors: change,
		}),
		a.queueRoute(SendBack.rights(), acts(SendBack, (*queueCall).sendBack), openapi.Operation{
			ID: "sendBackQueue", Route: "POST /api/v1/queue/send-back",
			Summary: "Send back the dead letters that a queue has given up, or all of a dead-letter topic, or fail",
			Answer:  QueueChanged{}, Errors: change,
		}),
	}
}

type queueHandler func(*queueCall, context.Context) (any, error)

// queueRoute returns a route about the queue that the arguments topic and channel name.
func (a *Admin) queueRoute(rights access.Rights, handle queueHandler, op openapi.Operation) route {
	op.Tag = openapi.Mesh
	op.Args = append([]openapi.Arg{openapi.Text("topic", "").Required(), openapi.Text("channel", "none only if the topic has none")}, op.Args...)
	need := func(req *http.Request) access.Need {
		if req.URL == nil { // route.described asks for an example
			return access.Need{Rights: rights, Topic: "TOPIC", Channel: "CHANNEL"}
		}
		args := req.URL.Query()
		return access.Need{Rights: rights, Topic: args.Get("topic"), Channel: args.Get("channel")}
	}
	answer := func(req *http.Request) (any, error) {
		q, err := a.readQueueCall(req, op)
		if err != nil {
			return nil, err
		}
		return handle(q, req.Context())
	}
	return route{need, answer, op}
}

// queueCall is a request about a queue.
type queueCall struct {
	a              *Admin
	req            *http.Request
	args           url.Values
	topic, channel string

	// origin is as in Action.
	origin string
}

// readQueueCall refuses whatever a route would ignore, so that a change never takes more than was meant.
func (a *Admin) readQueueCall(req *http.Request, op openapi.Operation) (*queueCall, error) {
	if a.Census == nil {
		return nil, errUnknownPath
	}
	args, err := url.ParseQuery(req.URL.RawQuery)
	if err != nil {
		return nil, &apiError{http.StatusBadRequest, "INVALID_REQUEST: the arguments cannot be read"}
	}
	for name, values := range args {
		if !op.Takes(name) || len(values) > 1 {
			return nil, &apiError{http.StatusBadRequest, fmt.Sprintf("INVALID_REQUEST: the argument %.40q is unknown or repeated", name)}
		}
	}
	q := &queueCall{a: a, req: req, args: args, topic: args.Get("topic"), channel: args.Get("channel")}
	switch {
	case hasBody(req):
		return nil, &apiError{http.StatusBadRequest, "INVALID_REQUEST: send no body"}
	case !names.ValidTopic(q.topic):
		return nil, errInvalidTopic
	case args.Has("channel") && !names.ValidChannel(q.channel):
		return nil, errInvalidChannel
	}
	return q, nil
}

func hasBody(req *http.Request) bool {
	if req.ContentLength >= 0 {
		return req.ContentLength > 0
	}
	_, err := io.ReadFull(req.Body, make([]byte, 1)) // some clients send no body in chunks
	return err != io.EOF
}

// census counts the queue, and waits up to patience for an election or a move.
func (q *queueCall) census(ctx context.Context, patience time.Duration) *standing.Census {
	return new(q.a.Census(ctx, q.topic, q.channel, time.Now().Add(patience)))
}

// begin takes the first census of a call. It refuses a wrong or missing channel, which would look like an empty queue.
func (q *queueCall) begin(ctx context.Context, patience time.Duration) (*standing.Census, error) {
	c := q.census(ctx, patience)
	switch {
	case c.HasChannels && q.channel == "":
		return nil, &apiError{http.StatusNotFound, "CHANNEL_NOT_FOUND: name one of the channels of " + q.topic}
	case c.HasChannels && !c.Sum().HasChannel && !q.isKnown():
		return nil, q.noChannel(c)
	}
	return c, nil
}

// isKnown reports whether the mesh has the channel, even if no node has opened it yet.
func (q *queueCall) isKnown() bool {
	return q.channel != "" && q.a.Known != nil && q.a.Known(q.topic, q.channel)
}

// noChannel returns the error for a channel that no answering node has.
func (q *queueCall) noChannel(c *standing.Census) error {
	if c.Gap != "" {
		return outOfReach(c.Gap)
	}
	return &apiError{http.StatusNotFound, "CHANNEL_NOT_FOUND: " + q.topic + " has no such channel; a worker or `nsqmesh channel create` makes it"}
}

// doubtIn says why a census may not be the whole truth, or returns "".
func doubtIn(c *standing.Census) string {
	return cmp.Or(c.Gap, c.Unsettled)
}

func (q *queueCall) counts(ctx context.Context) (any, error) {
	c, err := q.begin(ctx, LeaderWait)
	if err != nil {
		return nil, err
	}
	if why := doubtIn(c); why != "" {
		return nil, outOfReach(why)
	}
	sum := c.Sum()
	return QueueCounts{Waiting: waitingIn(c), Delayed: sum.Deferred, Running: sum.InFlight, Paused: sum.Paused || sum.TopicPaused}, nil
}
