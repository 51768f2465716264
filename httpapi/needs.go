package httpapi

import (
	"encoding/json"
	"errors"
	"net/http"
	"strings"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/access"
)

// need says which rights a request requires. No route can be added without one. It reads parameters as the route's handler does, and
// one that is missing or malformed asks for more rights, never for fewer.
type need func(*http.Request, *params) []access.Need

// nothing requires no rights. It guards lookups and health checks, which stock clients and orchestrators send
// anonymously.
func nothing(*http.Request, *params) []access.Need { return nil }

// ofMesh needs rights to all topics.
func ofMesh(r access.Rights) need {
	return func(*http.Request, *params) []access.Need { return []access.Need{{Rights: r}} }
}

// ofTopic needs rights to the topic of the request.
func ofTopic(r access.Rights) need {
	return func(_ *http.Request, q *params) []access.Need {
		return []access.Need{{Rights: r, Topic: q.Get("topic")}}
	}
}

// ofChannel needs rights to the channel of the request.
func ofChannel(r access.Rights) need {
	return func(_ *http.Request, q *params) []access.Need {
		return []access.Need{{Rights: r, Topic: q.Get("topic"), Channel: q.Get("channel")}}
	}
}

var (
	viewsAll   = ofMesh(access.View)
	managesAll = ofMesh(access.Manage)
	profiles   = ofMesh(access.Profile)
)

// Needs returns the rights that a request requires, if it has a route. The handler that NewLookupd returns has this method too.
func (r *router) Needs(req *http.Request) (needs []access.Need, known bool) {
	route := req.URL.Path
	if option, ok := strings.CutPrefix(route, "/config/"); ok && !strings.Contains(option, "/") {
		route = "/config/:opt"
	}
	n := r.needs[req.Method+" "+route]
	if n == nil {
		return nil, false
	}
	return n(req, new(paramsOf(req))), true
}

// Needs returns the rights that a request requires, if it has a route that other ports may pass requests to. Those of
// workers are none, because only the nsqd ports have their guards.
func (a *Nsqd) Needs(req *http.Request) (needs []access.Need, known bool) {
	if IsForWorkers(req.URL.Path) {
		return nil, false
	}
	return a.routes.Needs(req)
}

// guarded wraps a route with the check of the rights that needsOf returns. A refused client is referred to another port
// if it may succeed there. The check is skipped if neither the node nor the port restricts anything.
func (r *router) guarded(needsOf need, next answerer) answerer {
	open := r.gate.Open()
	return func(w http.ResponseWriter, req *http.Request) int {
		if open && access.LimitOf(req.Context()) == access.NoLimit {
			return next(w, req)
		}
		q := paramsPool.Get().(*params)
		*q = paramsOf(req)
		err := r.gate.Admit(req, needsOf(req, q)...)
		paramsPool.Put(q)
		if err == nil {
			return next(w, req)
		}
		r.onDenied(req, err)
		if access.Redirect(w, req, err) {
			return http.StatusTemporaryRedirect
		}
		if port := access.PlainPortOf(req.Context()).LoginAt; port > 0 && access.BearerToken(req) == "" {
			DemandTLS(w, port) // stock nsqadmin follows, and shows its certificate there
			return http.StatusForbidden
		}
		return refuse(w, req, err)
	}
}

var errCrossSite = errors.New("a page of another site has sent this request")

// sameSite rejects cross-site requests of browsers (CSRF). Requests with a bearer token pass, because browsers never add
// one.
func sameSite(next answerer) answerer {
	return func(w http.ResponseWriter, req *http.Request) int {
		if access.CrossSite(req) && access.BearerToken(req) == "" {
			return refuse(w, req, errCrossSite)
		}
		return next(w, req)
	}
}

// requireTLSForBodies refuses to send message bodies over a plain port of a node that requires TLS, and names the HTTPS
// port.
func requireTLSForBodies(needsOf need, next answerer) answerer {
	return func(w http.ResponseWriter, req *http.Request) int {
		if port := access.PlainPortOf(req.Context()); port.NoBodies && port.Withholds(needsOf(req, new(paramsOf(req)))...) {
			DemandTLS(w, port.BodiesAt)
			return http.StatusForbidden
		}
		return next(w, req)
	}
}

var errAuthUnavailable = &apiError{http.StatusServiceUnavailable,
	"AUTH_UNAVAILABLE: no authorization server could check the token; ask again"}

// refuse answers with 401, 403 or 429, and names the missing right or the limit. A worker whose
// token could not be checked gets 503, because it would not repeat its request after a 401.
func refuse(w http.ResponseWriter, req *http.Request, err error) int {
	status, code := http.StatusForbidden, "FORBIDDEN"
	if errors.Is(err, access.ErrTooManyConnections) {
		status, code = http.StatusTooManyRequests, "LIMIT_REACHED"
		w.Header().Set("Connection", "close")
	}
	if r, ok := errors.AsType[*access.Refusal](err); ok && r.Stranger {
		if r.Unchecked && IsForWorkers(req.URL.Path) {
			return writeError(w, errAuthUnavailable)
		}
		status, code = http.StatusUnauthorized, "UNAUTHORIZED"
		w.Header().Set("Www-Authenticate", `Bearer realm="nsqmesh"`)
	}
	body, _ := json.Marshal(api.Refusal{Message: code, Reasons: access.Explain(req.Context(), err)}) // strings cannot fail
	w.Header()[versionHeader] = versionValue
	write(w, status, jsonType, body)
	return status
}
