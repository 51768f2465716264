package httpapi

import (
	"net/http"
	"net/http/pprof"
	"runtime"
	"runtime/debug"
	"strconv"
)

// maxSymbolBody limits request bodies of the debug endpoints.
const maxSymbolBody = 1 << 20

// addPprof adds Go's profiles. The two daemons of stock NSQ have their index at different paths.
func addPprof(r *router, index string) {
	r.HandlerFunc("GET", index, pprof.Index)
	r.HandlerFunc("GET", "/debug/pprof/cmdline", pprof.Cmdline)
	r.HandlerFunc("GET", "/debug/pprof/profile", pprof.Profile)
	r.HandlerFunc("GET", "/debug/pprof/symbol", pprof.Symbol)
	r.Handler("POST", "/debug/pprof/symbol", http.MaxBytesHandler(http.HandlerFunc(pprof.Symbol), maxSymbolBody))
	for _, profile := range []string{"heap", "goroutine", "block", "threadcreate"} {
		r.Handler("GET", "/debug/pprof/"+profile, pprof.Handler(profile))
	}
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
