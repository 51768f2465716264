package access

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"net/http"
	"net/http/httptest"
	"testing"
)

// withCertificate returns the state of a connection on which a client showed a certificate.
func withCertificate(name string, verified bool) *tls.ConnectionState {
	state := &tls.ConnectionState{PeerCertificates: []*x509.Certificate{{Subject: pkix.Name{CommonName: name}}}}
	if verified {
		state.VerifiedChains = [][]*x509.Certificate{state.PeerCertificates}
	}
	return state
}

func TestOtherPortsAreNoWayAroundCertificates(t *testing.T) {
	onTCP, everywhere := Options{CertificateOnTCP: true}, Options{CertificateOnTCP: true, CertificateOnHTTP: true}
	for name, c := range map[string]struct {
		o    Options
		from string
		tls  *tls.ConnectionState
		has  Rights
	}{
		"with a certificate":          {everywhere, "192.0.2.1:1", withCertificate("x", false), AllRights},
		"without, from another host":  {everywhere, "192.0.2.1:1", nil, View},
		"without, over TLS":           {everywhere, "192.0.2.1:1", new(tls.ConnectionState), View},
		"without, from the same host": {everywhere, "127.0.0.1:1", nil, AllRights &^ Consume},
		"where plain HTTP is allowed": {onTCP, "192.0.2.1:1", nil, AllRights &^ Consume},
	} {
		req, gate := httptest.NewRequest(http.MethodGet, "/", nil), NewGate(c.o)
		req.RemoteAddr, req.TLS = c.from, c.tls
		var has Rights
		for r := View; r < AllRights; r <<= 1 {
			if gate.Admit(req, Need{Rights: r, Topic: "orders"}) == nil {
				has |= r
			}
		}
		if has != c.has || gate.Open() {
			t.Errorf("%s: may %s, want %s", name, has, c.has)
		}
	}
}
