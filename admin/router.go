package admin

import (
	"net/http"

	"github.com/nsqmesh/nsqmesh/httpapi/openapi"
)

// router is a mux whose routes have descriptions.
type router struct {
	mux        *http.ServeMux
	base       string
	operations []openapi.Operation
}

func newRouter(base string) *router { return &router{mux: http.NewServeMux(), base: base} }

func (r *router) handle(op openapi.Operation, h http.HandlerFunc) {
	r.operations = append(r.operations, op)
	r.mux.Handle(op.Method()+" "+r.base+op.Path(), h)
}

// otherwise handles the requests for a path that no route takes: with a page, or a refusal.
func (r *router) otherwise(path string, h http.HandlerFunc) { r.mux.Handle(r.base+path, h) }
