package server

import (
	"github.com/nsqmesh/nsqmesh/node/access"
	"github.com/nsqmesh/nsqmesh/node/files"
)

// openGate creates the gate that all doors ask, from the users file and the authorization servers.
func (s *Server) openGate() (err error) {
	o := s.opts
	if o.AuthFile != "" {
		if files.Exposed(o.AuthFile) {
			s.log.Warn("other users can read the users file, which holds the secret that signs sessions: make it readable only by this node",
				"file", o.AuthFile)
		}
		if s.users, err = access.OpenUsers(o.AuthFile, s.log); err != nil {
			return err
		}
	}
	guards := access.Options{Users: s.users, Changes: o.AuthGuardAPI && s.users != nil, Clients: o.AuthClients, Log: s.log}
	guards.CertificateOnTCP = o.TLSClientAuthPolicy != ""
	guards.CertificateOnHTTP = guards.CertificateOnTCP && o.TLSRequired == TLSRequiredEverywhere
	if len(o.AuthHTTPAddresses) > 0 {
		guards.Servers = access.NewServers(access.ServerOptions{
			Addresses: o.AuthHTTPAddresses, Post: o.AuthHTTPRequestMethod == "post",
			ConnectTimeout: o.HTTPClientConnectTimeout, RequestTimeout: o.HTTPClientRequestTimeout,
			TLS: s.tls.outgoing, Log: s.log,
		})
	}
	s.gate = access.NewGate(guards)
	return nil
}
