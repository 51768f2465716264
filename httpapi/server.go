package httpapi

import (
	"fmt"
	stdlog "log"
	"log/slog"
	"net/http"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/node/access"
)

const (
	// A client that needs longer for its header is stuck or hostile. Stock nsqd waits forever.
	readHeaderTimeout = 30 * time.Second
	// Far above any request of an NSQ client, far below the megabyte that net/http would keep for each connection.
	maxHeaderBytes = 64 << 10
	// A request may take a minute, plus a second for each minBodyRate bytes of its body. Stock nsqd waits forever.
	requestTimeout = time.Minute
	minBodyRate    = 16 << 10
	// unknownBody is the length assumed for a body that does not announce one.
	unknownBody = 5 << 20
)

// bodyTimeout returns how long a client may take to send a body.
func bodyTimeout(length int64) time.Duration {
	if length < 0 {
		length = unknownBody
	}
	return requestTimeout + time.Duration(length/minBodyRate)*time.Second
}

// prepareBody gives large bodies more time than the server's ReadTimeout, which is enough for all others.
func prepareBody(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if req.ContentLength < 0 || req.ContentLength >= minBodyRate {
			_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(bodyTimeout(req.ContentLength))) // fails if the client has left
		}
		req.Trailer = nil // no route reads it, and one line of a header can announce thousands
		h.ServeHTTP(w, req)
	})
}

// NewServer returns a server for one listener, plain or TLS. It speaks HTTP/1.1 only, as stock NSQ does. It keeps idle connections
// forever, because a publisher's POST that races with the close could not be retried safely.
func NewServer(h http.Handler, log *slog.Logger) *http.Server {
	protocols := new(http.Protocols)
	protocols.SetHTTP1(true)
	return &http.Server{
		Handler:           prepareBody(h),
		ReadHeaderTimeout: readHeaderTimeout,
		ReadTimeout:       requestTimeout, // net/http lifts it once the body has arrived
		IdleTimeout:       -1,
		MaxHeaderBytes:    maxHeaderBytes,
		Protocols:         protocols,
		ErrorLog:          stdlog.New(&errorLog{log: log}, "", 0),
	}
}

// TLSRequired returns the handler for the plain listener of a node that requires TLS. It rejects requests with the HTTPS port, which
// is 0 if there is no HTTPS listener, as clients of stock NSQ expect. Only /health/ is served, because orchestrators often cannot
// present a certificate or verify ours; the reasons are shown only over TLS.
func (a *Nsqd) TLSRequired(httpsPort int) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		switch req.Method + req.URL.Path {
		case "GET/health/live":
			a.ServeHTTP(w, req)
		case "GET/health/ready":
			a.readiness(false)(w, req)
		default:
			a.countDenied(req, access.LockoutWithoutTLS(req.RemoteAddr))
			if isPublish(req) || IsForWorkers(req.URL.Path) { // commands and nsqadmin send the others, and go on to HTTPS
				a.routes.gate.RecordUntried(access.HTTP, req.RemoteAddr, admin.ErrTLSRequired)
			}
			DemandTLS(w, httpsPort)
		}
	})
}

// ReadsOnly returns a handler that serves GET requests, such as the lookups of stock consumers, and refers all others to
// HTTPS.
func ReadsOnly(h http.Handler, httpsPort int) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if req.Method == http.MethodGet {
			h.ServeHTTP(w, req)
		} else {
			DemandTLS(w, httpsPort)
		}
	})
}

// DemandTLS responds with 403 TLS_REQUIRED. The JSON is written by hand, to match the spacing and field order of stock nsqd.
func DemandTLS(w http.ResponseWriter, httpsPort int) {
	w.Header()[versionHeader] = versionValue
	write(w, http.StatusForbidden, jsonType, fmt.Appendf(nil, `{"message": "TLS_REQUIRED", "https_port": %d}`, httpsPort))
}
