package server

import (
	"net"
	"net/http"

	"github.com/nsqmesh/nsqmesh/httpapi"
	"github.com/nsqmesh/nsqmesh/node/access"
	"github.com/nsqmesh/nsqmesh/node/nsqd"
)

// guardWorkers protects the routes for consuming over HTTP as the TCP port is protected. It demands
// TLS if the TCP port does. If a client cannot reach the TCP port's address, then without a login it
// gets only what a stock nsqd's HTTP port offers. Other routes pass unchanged.
func (s *Server) guardWorkers(api *httpapi.Nsqd) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		switch tcp := s.listeners.tcp; {
		case !httpapi.IsForWorkers(req.URL.Path):
		case s.opts.TLSRequired != TLSNotRequired && req.TLS == nil:
			api.TLSRequired(max(portOf(s.listeners.https), 0)).ServeHTTP(w, req)
			return
		case tcp != nil && !reaches(localIP(req), tcp):
			req = s.gate.WithLimit(req, max(access.LimitOf(req.Context()), access.LikeNsqd), "")
		}
		api.ServeHTTP(w, req)
	})
}

// socketKey is the key of a request's net.Conn, below TLS, in its context.
type socketKey struct{}

// hasHungUp reports whether the client of a request has closed its connection. The request's context says so only once
// a goroutine of net/http has run, and on a busy machine a later publish can overtake that.
func hasHungUp(req *http.Request) bool {
	socket, _ := req.Context().Value(socketKey{}).(net.Conn)
	return isAtEnd(socket)
}

// clients returns the statistics of the TCP connections, and of the workers that use HTTP.
func (s *Server) clients() []nsqd.ClientStats {
	all := s.tcp.Clients()
	for _, worker := range s.node.Workers.Stats() {
		all = append(all, nsqd.ClientStats(worker))
	}
	return all
}

// disconnect ends the TCP connections and HTTP workers with the given address, as the client
// statistics show it, and returns how many there were.
func (s *Server) disconnect(address string) int {
	return s.tcp.Disconnect(address) + s.node.Workers.Disconnect(address)
}
