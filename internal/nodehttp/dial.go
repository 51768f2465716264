package nodehttp

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"strings"
	"time"
)

// fallbackKey is the context key of Port.Fallback.
type fallbackKey struct{}

// idleTimeout outlasts the pause between two refreshes of a page. A single command leaves several connections to every
// node, which must not stay for long.
const idleTimeout = 5 * time.Second

// NewClient returns a client that keeps a few idle connections to each of many nodes.
func NewClient(connectTimeout time.Duration, config *tls.Config) *http.Client {
	protocols := new(http.Protocols)
	protocols.SetHTTP1(true)
	return &http.Client{Transport: &http.Transport{
		DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
			fallback, _ := ctx.Value(fallbackKey{}).(string)
			conn, _, err := Dial(ctx, connectTimeout, address, fallback)
			return conn, err
		},
		TLSClientConfig: config, IdleConnTimeout: idleTimeout, MaxIdleConnsPerHost: 4, Protocols: protocols,
	}}
}

// firstDialTimeout is the timeout for connecting to the client address when there is a second host to try.
const firstDialTimeout = 300 * time.Millisecond

// Dial connects to a node's client address. That address may be unreachable inside a container network, so Dial falls back to the same
// port on another host, the node's gossip host. It also returns which of the two addresses it used.
func Dial(ctx context.Context, timeout time.Duration, address, fallback string) (_ net.Conn, used string, _ error) {
	dialer := net.Dialer{Timeout: timeout}
	host, port, _ := net.SplitHostPort(address)
	if fallback != "" && fallback != host {
		hasty := net.Dialer{Timeout: firstDialTimeout}
		if conn, err := hasty.DialContext(ctx, "tcp", address); err == nil {
			return conn, address, nil
		}
		second := net.JoinHostPort(fallback, port)
		if conn, err := dialer.DialContext(ctx, "tcp", second); err == nil {
			return conn, second, nil
		}
	}
	conn, err := dialer.DialContext(ctx, "tcp", address) // the first attempt may only have been too short
	return conn, address, err
}

// NeverArrived reports whether a request has failed before its node could read it, so that even a change may be sent again.
func NeverArrived(err error) bool {
	_, notSent := errors.AsType[notSentError](err)
	return notSent || failedToDial(err) || Distrusted(err)
}

func failedToDial(err error) bool {
	failure, ok := errors.AsType[*net.OpError](err)
	return ok && failure.Op == "dial"
}

// Distrusted reports whether one side has rejected the certificate of the other.
func Distrusted(err error) bool {
	if _, untrusted := errors.AsType[*tls.CertificateVerificationError](err); untrusted {
		return true
	}
	alert, ok := errors.AsType[*net.OpError](err)
	return ok && alert.Op == "remote error" // crypto/tls reports a peer's alert this way
}

// SaysExpired reports whether the text of an error says that the certificate of either side, or its
// CA, has expired or is not valid yet. Only the text survives a node that passes a request on.
func SaysExpired(text string) bool {
	return strings.Contains(text, "x509: certificate has expired") || strings.Contains(text, "tls: expired certificate")
}
