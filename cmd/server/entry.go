package server

import (
	"net/http"
	"strings"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi"
	"github.com/nsqmesh/nsqmesh/internal/nodehttp"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

// withMeshAPI returns a handler that serves the admin API, which covers the whole mesh, under
// nodehttp.API and passes all other paths to own. The CLI then needs only an nsqd or lookup port.
func (s *Server) withMeshAPI(own http.Handler, port admin.APIPort) http.Handler {
	own = s.countUploads(own)
	mesh := s.countAdminUploads(s.admin.APIHandler(port))
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if !strings.HasPrefix(req.URL.Path, nodehttp.API+"/") {
			own.ServeHTTP(w, req)
			return
		}
		if sleep.Until(req.Context(), s.apisReady) { // the nsqd API serves a moment before the lookup API exists
			mesh.ServeHTTP(w, req)
		}
	})
}

// connectAPIs gives the admin API this node's HTTP and TCP handlers, to which it passes requests of commands. It then
// releases the requests that have been waiting for those handlers to exist.
func (s *Server) connectAPIs() {
	doors := s.admin.Doors
	doors.Nsqd, doors.Lookupd = s.nsqdAPI.(admin.GuardedAPI), s.lookupdAPI.(admin.GuardedAPI)
	if s.listeners.tcp != nil {
		doors.TCP = s.tcp.ServeConn
	}
	close(s.apisReady)
}

// plainLookupd returns the handler of the lookup port without TLS, which stock consumers need even if the node requires
// TLS. In that case it refuses the admin API. If there is an HTTPS lookup port, this one is read-only.
func (s *Server) plainLookupd() http.Handler {
	httpsPort, tlsRequired := max(portOf(s.listeners.lookupHTTPS), 0), s.opts.TLSRequired == TLSRequiredEverywhere
	plain := s.withMeshAPI(s.lookupdAPI, admin.APIPort{Lookupd: true, HTTPSPort: httpsPort, Partial: httpsPort > 0 || tlsRequired})
	if httpsPort > 0 {
		plain = httpapi.ReadsOnly(plain, httpsPort)
	}
	if !tlsRequired {
		return plain
	}
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		// EntryPath stays open, because it only describes this port and needs no login.
		if path := req.URL.Path; strings.HasPrefix(path, nodehttp.API+"/") && path != nodehttp.EntryPath {
			httpapi.DemandTLS(w, max(portOf(s.listeners.https), 0))
			return
		}
		plain.ServeHTTP(w, req)
	})
}

// httpsPortFor returns the port to which a client is referred for nsqd's API over HTTPS. It returns 0 if TLS is
// optional and the client cannot reach that port.
func (s *Server) httpsPortFor(req *http.Request) int {
	if s.opts.TLSRequired != TLSRequiredEverywhere && !reaches(localIP(req), s.listeners.https) {
		return 0
	}
	return portOf(s.listeners.https)
}
