package admin

import (
	"cmp"
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"net/http"
	"strings"

	"github.com/nsqmesh/nsqmesh/internal/openapi"
)

// router is a mux whose routes have descriptions.
type router struct {
	mux *http.ServeMux

	// base is the prefix of all paths, and may be empty.
	base string

	// operations describes the routes that were added, for the OpenAPI description.
	operations []openapi.Operation
}

func newRouter(base string) *router { return &router{mux: http.NewServeMux(), base: base} }

func (r *router) handle(op openapi.Operation, h http.HandlerFunc) {
	r.operations = append(r.operations, op)
	r.mux.Handle(op.Method()+" "+r.base+op.Path(), unlessPreview(op, h))
}

// otherwise handles the requests for a path that no route takes: with a page, or a refusal.
func (r *router) otherwise(path string, h http.HandlerFunc) { r.mux.Handle(r.base+path, h) }

// route is one operation of the API.
type route struct {
	need Need

	// answer returns a value to send as JSON, or an http.Handler that streams the response.
	answer func(*http.Request) (any, error)

	openapi.Operation
}

// described returns the operation with its Rights filled in, which it finds by asking need about an example request.
func (r route) described() openapi.Operation {
	example := new(http.Request)
	for _, part := range []string{"topic", "channel"} {
		if strings.Contains(r.Route, "{"+part+"}") {
			example.SetPathValue(part, strings.ToUpper(part))
		}
	}
	r.Rights = r.need(example).String()
	return r.Operation
}

func answerWith[T any](get func(context.Context) (*T, error)) func(*http.Request) (any, error) {
	return func(req *http.Request) (any, error) { return get(req.Context()) }
}

// ofState returns a function that extracts a part of the current state.
func ofState[T any](a *Admin, part func(*MeshState) *T) func(context.Context) (*T, error) {
	return func(ctx context.Context) (*T, error) {
		s, err := a.State(ctx)
		if err != nil {
			return nil, err
		}
		return part(s), nil
	}
}

func (s *MeshState) topicList() *TopicList { return &TopicList{Coverage: s.Coverage, Topics: s.Topics} }
func (s *MeshState) channelList() *ChannelList {
	return &ChannelList{Coverage: s.Coverage, Channels: s.Channels}
}
func (s *MeshState) nodeList() *NodeList { return &NodeList{Coverage: s.Coverage, Nodes: s.Nodes} }

// showMessages peeks at messages: ?state=, ?node= (repeatable), ?max=.
func (a *Admin) showMessages(req *http.Request) (any, error) {
	q := req.URL.Query()
	state := cmp.Or(State(q.Get("state")), Waiting)
	if state != Waiting && state != InFlight && state != Deferred {
		return nil, errInvalidState
	}
	most, err := positiveArg(q, "max", 10, 100)
	if err != nil {
		return nil, err
	}
	return a.Peek(req.Context(), req.PathValue("topic"), req.PathValue("channel"), state, q["node"], most)
}

// apiError is an error with the HTTP status and message to respond with.
type apiError struct {
	status int

	// text is a code such as NOT_FOUND, optionally followed by ": " and a reason.
	text string
}

func (e *apiError) Error() string { return e.text }

// ErrNotFound means that the requested object does not exist.
var ErrNotFound error = errUnknownPath

// NotFound reports whether err has status 404, and returns its text without the error code.
func NotFound(err error) (text string, missing bool) {
	e, ok := errors.AsType[*apiError](err)
	if !ok || e.status != http.StatusNotFound {
		return "", false
	}
	return strings.TrimSuffix(err.Error(), ": "+e.text), true
}

var (
	errUnknownPath  = &apiError{http.StatusNotFound, "NOT_FOUND"}
	errNoTopic      = &apiError{http.StatusNotFound, "TOPIC_NOT_FOUND"}
	errNoChannel    = &apiError{http.StatusNotFound, "CHANNEL_NOT_FOUND"}
	errNoNode       = &apiError{http.StatusNotFound, "NODE_NOT_FOUND"}
	errInvalidState = &apiError{http.StatusBadRequest, "INVALID_STATE"}
	errUnauthorized = &apiError{http.StatusUnauthorized, "UNAUTHORIZED"}
	errForbidden    = &apiError{http.StatusForbidden, "FORBIDDEN"}
	errInternal     = &apiError{http.StatusInternalServerError, "INTERNAL_ERROR"}
)

// routeHandler returns the handler of a route. An error that is not an apiError is logged and becomes a 500.
func (a *Admin) routeHandler(r route) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		var value any
		err := a.Allow(req.Context(), r.need(req))
		if err == nil {
			value, err = r.answer(req)
		}
		refused, isRefusal := errors.AsType[refusal](err)
		e, isAPIError := errors.AsType[*apiError](err)
		switch stream, isStream := value.(http.Handler); {
		case isStream:
			stream.ServeHTTP(w, req)
		case isRefusal:
			writeRefusal(w, req, refused)
		case err == nil:
			writeJSON(w, http.StatusOK, value)
		case !isAPIError && !a.InNode(): // this Admin runs inside a command, whose user gets the full error
			writeCause(w, err)
		case !isAPIError:
			a.Log.Error("failed to answer admin request", "method", req.Method, "path", req.URL.Path, "err", err)
			writeError(w, errInternal)
		default:
			writeError(w, e)
		}
	})
}

func writeError(w http.ResponseWriter, e *apiError) { writeJSON(w, e.status, stockMessage{e.text}) }

func writeJSON(w http.ResponseWriter, status int, value any) {
	body, err := json.Marshal(value)
	if err != nil {
		status = http.StatusInternalServerError
		body = []byte(`{"message":"INTERNAL_ERROR"}`)
	}
	w.Header().Set("Content-Type", "application/json; charset=utf-8")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(status)
	_, _ = w.Write(body) // an error means that the client is gone
}

// openAPIDocument describes all ports. A test writes it from the routes and types (go test ./admin -run OpenAPI -update) and compares.
//
//go:embed openapi.json
var openAPIDocument []byte
