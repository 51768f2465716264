package httpapi

import (
	"net/http"
	"net/url"
	"strings"

	"github.com/nsqmesh/nsqmesh/internal/openapi"
)

// Routes returns the method and path of every route, such as "POST /pub". The handler that NewLookupd returns has this method too.
func (r *router) Routes() (all []string) {
	for _, op := range r.routes {
		all = append(all, op.Method()+" "+routerPath(op))
	}
	return all
}

// Routes returns the method and path of every route.
func (a *Nsqd) Routes() []string { return a.routes.Routes() }

// routerPath returns the path in httprouter's notation.
func routerPath(op openapi.Operation) string {
	return strings.ReplaceAll(strings.ReplaceAll(op.Path(), "{", ":"), "}", "")
}

// Operations describes every route, with the rights that it asks for. The handler that NewLookupd returns has this method too.
func (r *router) Operations() (all []openapi.Operation) {
	for _, op := range r.routes {
		example := &url.URL{Path: op.Path(), RawQuery: "topic=TOPIC&channel=CHANNEL&to=TO"}
		needs, _ := r.Needs(&http.Request{Method: op.Method(), URL: example, Body: http.NoBody})
		var rights []string
		for _, n := range needs {
			rights = append(rights, n.String())
		}
		op.Rights = strings.Join(rights, ", and ")
		all = append(all, op)
	}
	return all
}

// Operations describes every route.
func (a *Nsqd) Operations() []openapi.Operation { return a.routes.Operations() }
