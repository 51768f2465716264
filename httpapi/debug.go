package httpapi

import (
	"net/http"
	"net/url"
	"runtime"
	"runtime/debug"
	"strconv"
	"strings"

	"github.com/nsqmesh/nsqmesh/internal/openapi"
)

const (
	pprofPath = "/debug/pprof/"

	// maxSymbolBody limits the request bodies of the debug routes, in bytes.
	maxSymbolBody = 1 << 20
)

// addPprof adds Go's profiles. The two daemons of stock NSQ have their index at different paths.
func addPprof(r *router, index openapi.Operation) {
	r.raw(index, profiles, servePprof)
	r.raw(opResolveSymbols, profiles, http.MaxBytesHandler(http.HandlerFunc(servePprof), maxSymbolBody).ServeHTTP)
	for _, name := range []string{"cmdline", "profile", "symbol", "heap", "goroutine", "block", "threadcreate"} {
		r.raw(opProfile(name), profiles, servePprof)
	}
}

// servePprof serves a profile if the program imports net/http/pprof. That import changes http.DefaultServeMux, so it is left to the
// program: a node may be embedded in one that must not show its profiles.
func servePprof(w http.ResponseWriter, req *http.Request) {
	route := &http.Request{Method: http.MethodGet, URL: &url.URL{Path: req.URL.Path}} // net/http/pprof registers only GET
	if route.URL.Path+"/" == pprofPath {
		route.URL.Path = pprofPath
	}
	if h, pattern := http.DefaultServeMux.Handler(route); strings.Contains(pattern, pprofPath) {
		h.ServeHTTP(w, req)
		return
	}
	writeError(w, errNotFound)
}

// setBlockRate sets the rate of the block profile. It also accepts the rate in a form body, as some tools send it.
func setBlockRate(req *http.Request, _ *params) (any, error) {
	req.Body = http.MaxBytesReader(nil, req.Body, maxSymbolBody)
	rate, err := strconv.Atoi(req.FormValue("rate"))
	if err != nil {
		return nil, &apiError{http.StatusBadRequest, "invalid block rate : " + err.Error()}
	}
	runtime.SetBlockProfileRate(rate)
	return nil, nil
}

func freeMemory(*http.Request, *params) (any, error) {
	debug.FreeOSMemory()
	return nil, nil
}
