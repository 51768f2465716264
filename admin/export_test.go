package admin

import (
	"net/http"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/nodehttp"
	"github.com/nsqmesh/nsqmesh/internal/openapi"
)

// These names are for the test of openapi.json, which needs package httpapi and so cannot be in this package.

type (
	StockLatency = stockLatency
	Object       = object
)

var OpenAPIDocument = openAPIDocument

// OwnOperations returns the routes of the admin port, and those that all ports have.
func OwnOperations(t *testing.T) (pages, shared []openapi.Operation) {
	a, _ := everyKindOfUser(t)
	a.Doors = &Doors{}
	everywhere := newRouter("")
	a.addAPI(everywhere, nodehttp.Entry{})
	return a.pagesRouter(http.NotFoundHandler()).operations, everywhere.operations
}
