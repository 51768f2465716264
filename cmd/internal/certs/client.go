package certs

import (
	"cmp"
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"time"
)

// handshakeTimeout applies to a transport without its own. net/http lets a dial outlive the request that began it.
const handshakeTimeout = 10 * time.Second

// Secure makes a transport verify each new connection with the authorities that are in force then. The transport needs a DialContext and
// a TLSClientConfig.
//
// A callback in that config could not do it: VerifyConnection is not told which IP address was dialled.
func (s *Source) Secure(t *http.Transport) {
	t.DialTLSContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		raw, err := t.DialContext(ctx, network, address)
		if err != nil {
			return nil, err
		}
		config := t.TLSClientConfig.Clone()
		config.RootCAs = s.Pool()
		config.ServerName, _, _ = net.SplitHostPort(address)
		ctx, cancel := context.WithTimeout(ctx, cmp.Or(t.TLSHandshakeTimeout, handshakeTimeout))
		defer cancel()
		conn := tls.Client(raw, config)
		if err := conn.HandshakeContext(ctx); err != nil {
			raw.Close()
			return nil, err
		}
		return conn, nil
	}
}
