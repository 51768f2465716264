package gossip

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"sync"
)

// With gossip keys and no certificates, a link continues in TLS 1.3 after its handshake. Neither end looks at a certificate. Instead both
// prove again that they hold a gossip key, this time over a secret that only the two ends of this TLS session can derive (channel binding,
// RFC 9266). Somebody in the middle has a different session with each end, so the proofs do not fit. He cannot keep the link plain either,
// because the first proofs cover both hellos with their offers to encrypt.

// anonymousTLS returns the configuration for both ends. TLS needs some certificate, so the process makes one.
var anonymousTLS = sync.OnceValues(func() (*tls.Config, error) {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return nil, err
	}
	blank := new(x509.Certificate)
	cert, err := x509.CreateCertificate(rand.Reader, blank, blank, public, private)
	return &tls.Config{
		Certificates: []tls.Certificate{{Certificate: [][]byte{cert}, PrivateKey: private}},
		MinVersion:   tls.VersionTLS13, SessionTicketsDisabled: true,
		InsecureSkipVerify: true, // the proofs in encrypt identify the peer
	}, err
})

// encrypt upgrades a connection to TLS without checking certificates. To rule out a man in the middle, both ends then
// prove their gossip key again, bound to this TLS session.
func (hs handshake) encrypt(raw net.Conn, dialler bool, hellos [2][]byte) (net.Conn, credential, error) {
	config, err := anonymousTLS()
	if err != nil {
		return nil, credential{}, fmt.Errorf("make a certificate: %w", err)
	}
	conn, err := startTLS(context.Background(), raw, dialler, config)
	if err != nil {
		return nil, credential{}, err
	}
	state := conn.ConnectionState()
	binding, err := state.ExportKeyingMaterial("EXPORTER-Channel-Binding", nil, 32)
	if err != nil {
		return nil, credential{}, fmt.Errorf("TLS: %w", err)
	}
	proved, err := hs.exchangeProofs(conn, dialler, hellos, string(binding))
	return encryptedConn{conn}, proved, err
}

// encryptedConn closes at once, as a plain connection does.
type encryptedConn struct{ *tls.Conn }

// Close skips the TLS goodbye, which would wait for a peer that does not read.
func (c encryptedConn) Close() error { return c.NetConn().Close() }
