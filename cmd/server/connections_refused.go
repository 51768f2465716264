package server

import (
	"net/http"
	"strings"

	"github.com/nsqmesh/nsqmesh/node/access"
)

// closeRefused ends the connection of a request that lacks a login, a right or TLS. It may count
// against no user's limit, and idle connections are kept forever. So a program that leaks one with
// each error would use up the node's file descriptors.
func closeRefused(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		next.ServeHTTP(&refusalWriter{w, req}, req)
	})
}

// refusalWriter adds "Connection: close" to the refusal of req.
type refusalWriter struct {
	http.ResponseWriter
	req *http.Request
}

// WriteHeader implements http.ResponseWriter.
func (w *refusalWriter) WriteHeader(status int) {
	if status == http.StatusUnauthorized || (status == http.StatusForbidden && !asksForHTTPSPort(w.req)) {
		w.Header().Set("Connection", "close")
	}
	w.ResponseWriter.WriteHeader(status)
}

// Unwrap lets an http.ResponseController reach the connection.
func (w *refusalWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// asksForHTTPSPort reports whether a 403 is a normal step for a request's sender. Nodes, commands and
// nsqadmin without a token send each request to the plain port first, over the same few connections.
func asksForHTTPSPort(req *http.Request) bool {
	return req.TLS == nil && access.BearerToken(req) == "" && strings.Contains(req.Header.Get("Accept"), "application/vnd.nsq")
}

// http.ResponseController finds this method by type assertion.
var _ interface{ Unwrap() http.ResponseWriter } = (*refusalWriter)(nil)
