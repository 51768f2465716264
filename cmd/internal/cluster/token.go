package cluster

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/nodehttp"
)

// nodehttp.TokenGuard decides where the token goes. This file tells it who is a member, and applies its decision to TCP.

// LogIn sets up a TCP client to send the user's token with AUTH, unless config has its own secret. Connect through
// Cluster.Dialer, which withholds the token from untrusted servers. Call LogIn before the first request, because it
// also makes TCP and HTTP trust the same certificates.
func (c *Client) LogIn(config *nsq.Config) {
	c.shareTrust(config)
	if c.token == "" || config.AuthSecret != "" {
		return
	}
	config.AuthSecret = c.token
	config.LookupdAuthorization = false // lookups need no token, and may be plain HTTP
	// Turn TLS on if a member that offers it may get the token only over a verified connection.
	config.TlsV1 = config.TlsV1 || c.guard.Decide(nodehttp.Recipient{Member: true, HasTLS: true}) == nodehttp.Verified
	if config.TlsConfig == nil {
		config.TlsConfig = c.tls // package client verifies with it where TLS is required
	}
}

// setTrust decides how a node's certificate is checked before it gets the token, where the node offers
// TLS without requiring it. hasCAs says that the user has named the CAs in c.tls, and hasOtherTLS that
// she has given other TLS options, such as a client certificate.
func (c *Client) setTrust(hasCAs, hasOtherTLS bool) {
	c.hasCAs = hasCAs
	if hasCAs {
		// Her own CAs show that a certificate belongs to the mesh, whatever name it has.
		c.guard = nodehttp.NewTokenGuard(c.connectTimeout, nodehttp.AnyName(c.tls))
		return
	}
	// Otherwise only its name can show that. A user who has set up TLS gets the usual check, as c.tls
	// configures it. For any other, the token is encrypted but the certificate is not checked.
	c.guard = nodehttp.NewTokenGuard(c.connectTimeout, c.tls)
	c.guard.Verifies = hasOtherTLS
}

// noteGiven takes the HTTP addresses that the user has named. If one is beyond loopback and has no scheme, the token
// goes to no other host in the clear.
func (c *Client) noteGiven(addresses ...string) {
	for _, address := range addresses {
		if !strings.Contains(address, "://") && !isLoopbackAddress(address) {
			c.guard.Bare = address
		}
	}
}

// shareTrust copies the CAs and client certificates from HTTP to TCP, or back, if only one of them is configured.
func (c *Client) shareTrust(config *nsq.Config) {
	tcp := config.TlsConfig
	httpConfigured := c.hasCAs || c.guard.Verifies
	tcpConfigured := tcp != nil && (tcp.RootCAs != nil || tcp.InsecureSkipVerify)
	switch {
	case httpConfigured && tcp == nil:
		config.TlsConfig = c.tls
	case httpConfigured && !tcpConfigured:
		tcp.RootCAs, tcp.InsecureSkipVerify = c.tls.RootCAs, c.tls.InsecureSkipVerify
		tcp.Certificates = append(tcp.Certificates, c.tls.Certificates...)
	case !httpConfigured && tcpConfigured && !c.givenHTTPS: // a given URL may be a proxy with a public certificate
		c.tls = &tls.Config{RootCAs: tcp.RootCAs, InsecureSkipVerify: tcp.InsecureSkipVerify, Certificates: tcp.Certificates}
		c.HTTP.Transport = nodehttp.NewClient(c.connectTimeout, c.tls).Transport
		bare := c.guard.Bare
		c.setTrust(tcp.RootCAs != nil, tcp.InsecureSkipVerify)
		c.guard.Bare = bare
	}
}

// guardToken wraps a TCP connection, so that its handshake withholds or encrypts the token as the TokenGuard decides.
func (c *Cluster) guardToken(ctx context.Context, conn net.Conn, address string, config *nsq.Config) net.Conn {
	if c.API.token == "" || config.AuthSecret != c.API.token {
		return conn
	}
	to := nodehttp.Recipient{Member: c.trustsWithToken(ctx, address), HasTLS: true} // a server without TLS declines it
	return guardedConn{conn, c.API.guard.Decide(to), c.API.hasCAs, c.API.guard.AllowPlain(address)}
}

type guardedConn struct {
	net.Conn
	way    nodehttp.Way
	hasCAs bool

	// plainErr says why the token must not travel unencrypted, or is nil.
	plainErr error
}

// AllowPlainSecret is asked by package client before it sends the token to a server that has declined TLS.
func (g guardedConn) AllowPlainSecret() error { return g.plainErr }

// CloseWrite lets package client end the connection without losing what it has written.
func (g guardedConn) CloseWrite() error {
	if half, ok := g.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return g.Close()
}

// Configure protects the token in this connection's handshake: it removes the token for an untrusted server, or turns
// on TLS for it. Package client calls it with a copy of the configuration.
func (g guardedConn) Configure(config *nsq.Config) {
	switch {
	case g.way == nodehttp.Withheld:
		config.AuthSecret = ""
	case config.TlsV1, g.way != nodehttp.Encrypted:
	case g.hasCAs:
		config.TlsV1, config.TlsConfig = true, nodehttp.AnyName(config.TlsConfig)
	default:
		config.TlsV1, config.TlsConfig = true, nodehttp.Unverified(config.TlsConfig)
	}
}

// trustsWithToken reports whether a host:port may get the token: the user has named it, or it is a live member. If all
// lookupds are stock ones, there are no members, and every address is trusted, as in the stock tools.
func (c *Cluster) trustsWithToken(ctx context.Context, address string) bool {
	named := func(given string) bool { u, err := BaseURL(given); return err == nil && u.Host == address }
	isLiveMember := func() bool { live, _ := c.API.members.Load(address); return live == true }
	usesOnlyNamedNodes := len(c.Named) > 0
	if usesOnlyNamedNodes || slices.ContainsFunc(c.Lookupds, named) || isLiveMember() {
		return true
	}
	sawStock, sawNsqmesh := false, false
	for _, lookupd := range c.Lookupds {
		var mesh api.Mesh
		err := c.getAt(ctx, lookupd, "/mesh", withoutComparing, &mesh)
		sawStock = sawStock || IsNotFound(err)
		sawNsqmesh = sawNsqmesh || err == nil
		if err == nil && len(mesh.Members) == 0 { // a node without gossip
			self, _ := c.answeringNode(ctx)
			c.API.members.Store(self.HTTP, true)
			c.API.members.Store(self.tcp, true)
		}
		c.API.addMesh(&mesh)
		if isLiveMember() {
			return true
		}
	}
	if sawStock && !sawNsqmesh {
		c.API.members.Store(address, true) // so that a tool can reconnect while its nsqlookupds are down
	}
	return isLiveMember()
}

// anonymous returns a Port that sends no token. It has no timeout, so requests need a context with a deadline.
func (c *Client) anonymous(base *url.URL) nodehttp.Port {
	return nodehttp.Port{Client: &http.Client{Transport: c.HTTP.Transport}, URL: base.String(), Fallback: c.fallback(base.Host).host}
}

// port returns an HTTP endpoint for an address. It sends the user's token only if the address is trusted with it.
func (c *Client) port(ctx context.Context, address string) (nodehttp.Port, error) {
	base, err := BaseURL(address)
	if err != nil {
		return nodehttp.Port{}, err
	}
	trusted := c.token != "" && (c.mesh == nil || c.mesh.trustsWithToken(ctx, base.Host))
	port := c.anonymous(base)
	port.Token, port.Guard, port.Member = c.token, c.guard, trusted
	return port, nil
}

// RoundTrip sends a request to a member of the mesh, with the token.
func (c *Client) RoundTrip(req *http.Request) (*http.Response, error) {
	r := nodehttp.Request{Method: req.Method, Target: req.URL.RequestURI(), Header: req.Header}
	if req.Body != nil {
		defer req.Body.Close()
		var err error
		if r.Body, err = io.ReadAll(req.Body); err != nil {
			return nil, err
		}
	}
	port, err := c.port(req.Context(), req.URL.Scheme+"://"+req.URL.Host)
	if err != nil {
		return nil, err
	}
	return port.Send(req.Context(), r)
}

// Package client finds these methods by type assertion.
var _ interface {
	CloseWrite() error
	Configure(*nsq.Config)
} = guardedConn{}
