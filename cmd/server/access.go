package server

import (
	"context"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/node/access"
)

// readUsers opens the users file, if the options name one.
func (s *Server) readUsers() (err error) {
	file := s.opts.AuthFile
	if file == "" {
		return nil
	}
	if files.Exposed(file) {
		s.log.Warn("other users can read the users file, which holds the secret that signs sessions: make it readable only by this node", "file", file)
	}
	s.users, err = access.OpenUsers(file, s.log)
	return err
}

// openGate creates the gate, which authorizes requests on all ports by the users file and the authorization servers.
func (s *Server) openGate() {
	o := s.opts
	if s.users != nil && s.hasOthers {
		s.users.Hold() // until learnUsers
	}
	guards := access.Options{Users: s.users, Changes: o.AuthGuardAPI && s.users != nil, Clients: o.AuthClients, Log: s.log}
	guards.CertificateOnTCP = o.TLSClientAuthPolicy != ""
	guards.CertificateOnHTTP = guards.CertificateOnTCP && o.TLSRequired == TLSRequiredEverywhere
	if len(o.AuthHTTPAddresses) > 0 {
		guards.Servers = access.NewServers(access.ServerOptions{
			Addresses: o.AuthHTTPAddresses, Post: o.AuthHTTPRequestMethod == "post",
			ConnectTimeout: o.HTTPClientConnectTimeout, RequestTimeout: o.HTTPClientRequestTimeout,
			TLS: s.tls.outgoing, Secure: s.tls.secure, Log: s.log,
		})
	}
	s.gate = access.NewGate(guards)
}

// learnUsers fetches the changes of users and the logouts that this node missed while it was down, and then allows logins. If
// no other node answers, it uses its saved users, so that the last node of a mesh can still serve clients.
func (s *Server) learnUsers(ctx context.Context) {
	if s.users != nil {
		s.node.Users.Learn(ctx)
		s.users.Release(true)
	}
}
