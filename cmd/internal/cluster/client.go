package cluster

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/nodehttp"
	"github.com/nsqmesh/nsqmesh/internal/textfile"
)

// APIFlags configures the HTTP client of the tools.
type APIFlags struct {
	ConnectTimeout, RequestTimeout time.Duration
	RootCA, Cert, Key              string
	SkipVerify                     bool // of the servers' certificates
	Token                          cli.Token

	flags *cli.Flags // nil unless Add has declared them
}

// DefaultTimeout is the default request timeout of the tools.
const DefaultTimeout = 5 * time.Second

// NewAPIFlags returns the default timeouts.
func NewAPIFlags() APIFlags {
	return APIFlags{ConnectTimeout: 2 * time.Second, RequestTimeout: DefaultTimeout}
}

// Add declares the flags of a command.
func (a *APIFlags) Add(f *cli.Flags) {
	a.flags = f
	f.Add(&a.ConnectTimeout, "http-client-connect-timeout", "maximum `duration` of connecting over HTTP", cli.Positive)
	f.Add(&a.RequestTimeout, "http-client-request-timeout", "maximum `duration` of a whole HTTP request", cli.Positive)
	f.Add(&a.RootCA, "http-client-tls-root-ca-file", "PEM `file` of the CAs that sign the certificates of servers")
	f.Add(&a.Cert, "http-client-tls-cert", "PEM `file` of the client certificate")
	f.Add(&a.Key, "http-client-tls-key", "PEM `file` of the client certificate's key")
	f.Add(&a.SkipVerify, "http-client-tls-insecure-skip-verify", "accept any certificate")
	a.Token.Add(f, "token", "to log in with")
}

// Client returns an HTTP client, or an error if files that the flags name cannot be used.
func (a *APIFlags) Client(std cli.Stdio) (*Client, error) {
	token, err := a.Token.Read(std)
	if err != nil {
		return nil, err
	}
	pool, err := a.rootCAs()
	if err != nil {
		return nil, fmt.Errorf("read --http-client-tls-root-ca-file: %w", err)
	}
	config := &tls.Config{RootCAs: pool, InsecureSkipVerify: a.SkipVerify}
	if a.Cert != "" {
		pair, err := tls.LoadX509KeyPair(a.Cert, a.Key)
		if err != nil {
			return nil, fmt.Errorf("read --http-client-tls-cert and -key: %w", err)
		}
		config.Certificates = []tls.Certificate{pair}
	}
	c := &Client{connectTimeout: a.ConnectTimeout, token: token, tls: config.Clone()}
	c.setTrust(a.RootCA != "" && !a.hasOnlyCAsFromContext(), a.SkipVerify || a.Cert != "")
	c.HTTP = *nodehttp.NewClient(a.ConnectTimeout, config)
	c.HTTP.Timeout = a.RequestTimeout
	return c, nil
}

// hasOnlyCAsFromContext reports whether the CA file comes from a saved context, but the address does not.
func (a *APIFlags) hasOnlyCAsFromContext() bool {
	return a.flags != nil && a.flags.FromContext("http-client-tls-root-ca-file") && !a.flags.FromContext("address")
}

// rootCAs returns the CAs to trust, or nil for the system's. If only the CA file comes from a context, the address may be
// of another mesh, so the system's CAs are trusted too.
func (a *APIFlags) rootCAs() (*x509.CertPool, error) {
	if !a.hasOnlyCAsFromContext() {
		return Authorities(a.RootCA)
	}
	pool, err := x509.SystemCertPool()
	if err != nil {
		pool = x509.NewCertPool()
	}
	pem, _ := textfile.ReadFile(a.RootCA) // a lost file must not stop a command for another mesh, and only makes it trust less
	pool.AppendCertsFromPEM(pem)
	return pool, nil
}

// Client sends the requests of a command to nodes and stock daemons. It chooses the way, and who gets the token.
type Client struct {
	HTTP           http.Client // it adds no token, so it serves for other hosts, too
	connectTimeout time.Duration

	mesh      *Cluster // finds the gateway, and who may get the token; nil if the user has named all nodes
	preferred sync.Map // maps the address of an nsqd to the route to try first
	fallbacks sync.Map // maps a node's client address to its fallback
	externals sync.Map // the keys are the external addresses that nodes have named as theirs

	token      string
	tls        *tls.Config
	givenHTTPS bool // the user has named a URL with HTTPS
	hasCAs     bool // the user has named the CAs of this mesh
	guard      *nodehttp.TokenGuard
	members    sync.Map // maps a host:port to whether a live member has it
}

func (c *Client) timeout() time.Duration { return cmp.Or(c.HTTP.Timeout, DefaultTimeout) }

// fallback is the other way to a node's client address.
type fallback struct {
	host   string // the node's gossip host, if that differs from its broadcast address
	member bool
}

// fallback returns the other host to dial if a node's client address is unreachable, or the zero value.
func (c *Client) fallback(address string) fallback {
	stored, _ := c.fallbacks.Load(address)
	f, _ := stored.(fallback)
	return f
}

// addMesh records the addresses in an answer of /mesh.
func (c *Client) addMesh(mesh *api.Mesh) {
	c.addMembers(mesh.Members)
	if mesh.ExternalAddress != "" {
		c.externals.Store(mesh.ExternalAddress, true)
		c.members.Store(mesh.ExternalAddress, true)
	}
}

// IsExternal reports whether a node has named a TCP address as its --external-address.
func (c *Client) IsExternal(address string) bool {
	_, known := c.externals.Load(address)
	return known
}

// addMembers records two facts about each client address of the members: the gossip host to fall back to if the address
// is unreachable, and whether a live member has it, so that it may get the token.
func (c *Client) addMembers(members []api.Member) {
	live := map[string]bool{} // a live member may have taken the address of a dead one
	for i := range members {
		m := &members[i]
		host, _, err := net.SplitHostPort(m.Address)
		if err != nil || host == m.BroadcastAddress {
			host = ""
		}
		for _, port := range []int{m.TCPPort, m.HTTPPort, m.LookupHTTPPort} {
			c.fallbacks.Store(joinPort(m.BroadcastAddress, port), fallback{host: host, member: true})
			for _, h := range []string{m.BroadcastAddress, cmp.Or(host, m.BroadcastAddress)} {
				address := joinPort(h, port)
				live[address] = live[address] || m.Self || m.Present()
			}
		}
	}
	for address, isLive := range live {
		c.members.Store(address, isLive)
	}
}

// reachableAddress returns a node's address if it can be dialled, and otherwise tries the same port on the node's
// gossip host. A host name that works is kept, because the node's certificate may have only that name.
func (c *Client) reachableAddress(ctx context.Context, address string) string {
	if c.fallback(address).host == "" {
		return address
	}
	used, err := c.tryAddress(ctx, address)
	if err != nil {
		c.fallbacks.Delete(address) // the node may have moved
	}
	return used
}

// tryAddress connects to a port of a node, and returns the address that it used.
func (c *Client) tryAddress(ctx context.Context, address string) (used string, err error) {
	conn, used, err := nodehttp.Dial(ctx, c.connectTimeout, address, c.fallback(address).host)
	if err == nil {
		conn.Close()
	}
	return used, err
}

// Page is one page of a paginated response.
type Page struct {
	Body []byte
	Next string // the parameter next of the following page; empty if there is none

	Missing string // nodes whose data is missing
}

// Get sends a GET to the nsqd API of a node, and decodes the JSON response into into; a *string or *Page gets the raw body. If the node
// requires TLS, the request is repeated over HTTPS.
func (c *Client) Get(ctx context.Context, address, path string, query url.Values, into any) error {
	r := newRequest(http.MethodGet, path, query, nil)
	return explainError(address, r, c.toNsqd(ctx, address, r, into))
}

// Post is like Get, but sends a POST. It ignores the response if into is nil.
func (c *Client) Post(ctx context.Context, address, path string, query url.Values, content []byte, into any) error {
	r := newRequest(http.MethodPost, path, query, content)
	return explainError(address, r, c.toNsqd(ctx, address, r, into))
}

func newRequest(method, path string, query url.Values, body []byte) nodehttp.Request {
	target := url.URL{Path: path, RawQuery: query.Encode()}
	return nodehttp.Request{Method: method, Target: target.RequestURI(), Body: body}
}

// direct is like call, and words the error for the user.
func (c *Client) direct(ctx context.Context, address string, r nodehttp.Request, into any) error {
	return explainError(address, r, c.call(ctx, address, r, into))
}

// call sends a request straight to an address, not through another node. If into is a *Page, it gets the raw body and
// the paging headers.
func (c *Client) call(ctx context.Context, address string, r nodehttp.Request, into any) error {
	ctx, cancel := context.WithTimeout(ctx, c.timeout())
	defer cancel()
	port, err := c.port(ctx, address)
	if err != nil {
		return err
	}
	page, paged := into.(*Page)
	if !paged {
		return port.Call(ctx, r, into)
	}
	var raw nodehttp.Raw
	err = port.Call(ctx, r, &raw)
	*page = Page{raw.Body, raw.Header.Get(api.NextHeader), raw.Header.Get(api.MissingHeader)}
	return err
}

// BaseURL parses host:port or a URL, which needs no port.
func BaseURL(address string) (*url.URL, error) {
	isURL := strings.Contains(address, "://")
	if !isURL {
		address = "http://" + address
	}
	u, err := url.Parse(address)
	switch {
	case err != nil:
		return nil, cli.WrongUsage("address %s: %v", address, err)
	case u.Host == "":
		return nil, cli.WrongUsage("address %s: missing host", address)
	case u.Port() == "" && (!isURL || strings.HasSuffix(u.Host, ":")): // "http://host:$PORT" ends in a colon if the variable is not set
		return nil, cli.WrongUsage("address %s: missing port", address)
	}
	u.Path, u.RawQuery = strings.TrimRight(u.Path, "/"), ""
	return u, nil
}

// Authorities reads a PEM file of certificates. Without a file it returns nil, which stands for the system's authorities.
func Authorities(file string) (*x509.CertPool, error) {
	if file == "" {
		return nil, nil
	}
	pem, err := textfile.ReadFile(file)
	if err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(pem) {
		return nil, errors.New("failed to append certificate to pool")
	}
	return pool, nil
}
