package server

import (
	"crypto/tls"
	"crypto/x509"
	"net"
	"net/http"

	"github.com/nsqmesh/nsqmesh/cmd/internal/certs"
	"github.com/nsqmesh/nsqmesh/node/access"
)

// securePort adapts an API and its TLS configuration to a listener. Requests at a plain port (config is nil) are marked
// with what needs HTTPS. With --auth-client-ca-file, the HTTPS ports of the nsqd and lookup APIs ask for an optional
// certificate to log in with, unless their configuration already asks for one.
func (s *Server) securePort(l net.Listener, api http.Handler, config *tls.Config) (http.Handler, *tls.Config) {
	switch {
	case config == nil:
		return s.plainPort(l).Mark(api), nil
	case s.tls.logins != nil && config == s.tls.clients && config.ClientAuth == tls.NoClientCert:
		config = config.Clone()
		config.ClientAuth = tls.RequestClientCert
		return withCertificateLogin(api, s.tls.logins), config
	}
	return api, config
}

// plainPort returns what the clients of a listener without TLS must use HTTPS for, and at which port: to read message
// bodies if TLS is required, and to log in with a certificate.
func (s *Server) plainPort(l net.Listener) (p access.PlainPort) {
	o, all := s.opts, s.listeners
	if o.TLSRequired == TLSRequiredEverywhere {
		p.NoBodies, p.BodiesAt = true, portOf(all.https)
	}
	if o.AuthClients && (s.tls.logins != nil || o.TLSClientAuthPolicy == "require-verify") {
		switch l {
		case all.http:
			p.LoginAt = portOf(all.https)
		case all.lookupHTTP:
			p.LoginAt = portOf(all.lookupHTTPS)
		}
	}
	return p
}

// withCertificateLogin verifies the client certificate of each request, and removes it unless the CAs have signed it. The
// TLS handshake must accept any certificate, because other nodes present theirs but log in with a token.
func withCertificateLogin(api http.Handler, authorities *certs.Source) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		state, checked := *req.TLS, *req
		chains, err := authorities.Verify(state.PeerCertificates, x509.ExtKeyUsageClientAuth)
		if err != nil {
			state.PeerCertificates = nil
		}
		state.VerifiedChains, checked.TLS = chains, &state
		api.ServeHTTP(w, &checked)
	})
}
