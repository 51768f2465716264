package cluster

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/cmd/cli"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// APIFlags configures the HTTP client of the tools.
type APIFlags struct {
	connectTimeout, RequestTimeout time.Duration
	rootCA, cert, key              string
	SkipVerify                     bool // of the servers' certificates
	Token                          cli.Token
}

// DefaultTimeout is the default request timeout of the tools.
const DefaultTimeout = 5 * time.Second

// NewAPIFlags returns the default timeouts.
func NewAPIFlags() APIFlags {
	return APIFlags{connectTimeout: 2 * time.Second, RequestTimeout: DefaultTimeout}
}

// Add declares the flags of a command.
func (a *APIFlags) Add(f *cli.Flags) {
	f.Add(&a.connectTimeout, "http-client-connect-timeout", "maximum `duration` of connecting over HTTP", cli.Positive)
	f.Add(&a.RequestTimeout, "http-client-request-timeout", "maximum `duration` of a whole HTTP request", cli.Positive)
	f.Add(&a.rootCA, "http-client-tls-root-ca-file", "PEM `file` of the authorities that sign the certificates of HTTPS servers")
	f.Add(&a.cert, "http-client-tls-cert", "PEM `file` of the client certificate")
	f.Add(&a.key, "http-client-tls-key", "PEM `file` of the client certificate's key")
	f.Add(&a.SkipVerify, "http-client-tls-insecure-skip-verify", "accept any certificate")
	a.Token.Add(f, "token", "to log in with")
}

// Client returns an HTTP client, or an error if files that the flags name cannot be used.
func (a *APIFlags) Client(std cli.Stdio) (*Client, error) {
	token, err := a.Token.Read(std)
	if err != nil {
		return nil, err
	}
	pool, err := Authorities(a.rootCA)
	if err != nil {
		return nil, fmt.Errorf("read --http-client-tls-root-ca-file: %w", err)
	}
	config := &tls.Config{RootCAs: pool, InsecureSkipVerify: a.SkipVerify}
	if a.cert != "" {
		pair, err := tls.LoadX509KeyPair(a.cert, a.key)
		if err != nil {
			return nil, fmt.Errorf("read --http-client-tls-cert and -key: %w", err)
		}
		config.Certificates = []tls.Certificate{pair}
	}
	c := &Client{dialer: net.Dialer{Timeout: a.connectTimeout}, token: token, tls: config.Clone()}
	c.HTTP = http.Client{
		Timeout:   a.RequestTimeout,
		Transport: &http.Transport{DialContext: c.dial, TLSClientConfig: config, IdleConnTimeout: time.Minute},
	}
	return c, nil
}

// NodeFlags names one node.
type NodeFlags struct {
	APIFlags
	Address string // of its nsqd's HTTP API

	addresses addressFlag
}

const defaultNode = "127.0.0.1:" + httpPort

// AddNode declares the flags of a command that talks to one node, by default the local one.
func AddNode(f *cli.Flags) *NodeFlags {
	n := &NodeFlags{APIFlags: NewAPIFlags(), Address: defaultNode}
	n.addresses.add(f)
	f.Add(&n.Address, "nsqd-http-address", "`host:port` of the node's nsqd HTTP, or its URL")
	n.APIFlags.Add(f)
	return n
}

// Get calls Client.Get for the node. If the default address is unreachable, the error names the flag to set.
func (n *NodeFlags) Get(ctx context.Context, client *Client, path string, into any) error {
	err := client.Get(ctx, withPort(n.Address, httpPort), path, nil, into)
	if _, refused := Refused(err); err != nil && !refused && n.Address == defaultNode {
		return fmt.Errorf("%w (name a node with --nsqd-http-address)", err)
	}
	return err
}

// Client sends HTTP requests to nodes and stock daemons.
type Client struct {
	HTTP   http.Client // it adds no token, so it serves for other hosts, too
	dialer net.Dialer

	// fallbacks maps a node's client address to the same port on its gossip host, or to "" if it has no other address.
	fallbacks sync.Map

	token      string
	tls        *tls.Config
	secure     sync.Map // maps a plain base URL to the one that gets the token
	registered sync.Map // has the addresses of nsqds that are not members
}

// firstDialTimeout is the timeout for connecting to the client address when there is a second address to try.
const firstDialTimeout = 300 * time.Millisecond

// dial connects to a node's client address. That address may be unreachable inside a container network, so dial falls back to the
// same port on the node's gossip host.
func (c *Client) dial(ctx context.Context, network, address string) (net.Conn, error) {
	conn, _, err := c.dialEither(ctx, network, address)
	return conn, err
}

// dialEither is dial, and also returns which of the two addresses it used.
func (c *Client) dialEither(ctx context.Context, network, address string) (net.Conn, string, error) {
	if fallback := c.fallback(address); fallback != "" {
		first, cancel := context.WithTimeout(ctx, firstDialTimeout)
		defer cancel()
		if conn, err := c.dialer.DialContext(first, network, address); err == nil {
			return conn, address, nil
		}
		if conn, err := c.dialer.DialContext(ctx, network, fallback); err == nil {
			return conn, fallback, nil
		}
		c.fallbacks.Delete(address) // the node may have moved, or the first attempt was only too short
	}
	conn, err := c.dialer.DialContext(ctx, network, address)
	return conn, address, err
}

func (c *Client) fallback(address string) string {
	fallback, _ := c.fallbacks.Load(address)
	s, _ := fallback.(string)
	return s
}

// addFallbacks records the fallback addresses of a member's ports.
func (c *Client) addFallbacks(m *api.Member) {
	host, _, err := net.SplitHostPort(m.Address)
	if err != nil || host == m.BroadcastAddress {
		host = ""
	}
	for _, port := range []int{m.TCPPort, m.HTTPPort, m.LookupHTTPPort} {
		fallback := ""
		if host != "" {
			fallback = joinPort(host, port)
		}
		c.fallbacks.Store(joinPort(m.BroadcastAddress, port), fallback)
	}
}

// reachableAddress returns the address at which dial reaches a node, for clients with their own dialer. A name that works stays a name,
// because the node's certificate may have only that.
func (c *Client) reachableAddress(ctx context.Context, address string) string {
	if c.fallback(address) == "" {
		return address
	}
	conn, used, err := c.dialEither(ctx, "tcp", address)
	if err == nil {
		conn.Close()
	}
	return used
}

// Page is one page of a paginated response.
type Page struct {
	Body []byte
	Next string // the parameter next of the following page; empty if there is none

	Missing string // nodes whose data is missing
}

// statusError is a response with a status other than 200.
type statusError struct {
	status  int
	message string
	port    int // the HTTPS port, if the node requires TLS
}

func (r *statusError) Error() string {
	if why := r.explanation(); why != "" {
		return why
	}
	return fmt.Sprintf("%d %s", r.status, r.message)
}

// Code implements backup.CodedError.
func (r *statusError) Code() string {
	code, _, _ := strings.Cut(r.message, ":")
	return code
}

// explanation returns the explanation after the error code of a 4xx response, as in "INVALID_FROM: must be ...", or "".
func (r *statusError) explanation() string {
	code, why, _ := strings.Cut(r.message, ": ")
	if r.status/100 != 4 || strings.Trim(code, "ABCDEFGHIJKLMNOPQRSTUVWXYZ_") != "" {
		return ""
	}
	return why
}

// Get sends a GET and decodes the JSON response into into; a *string or *Page gets the raw body. If the node requires TLS, the
// request is repeated over HTTPS.
func (c *Client) Get(ctx context.Context, address, path string, query url.Values, into any) error {
	return c.request(ctx, http.MethodGet, address, path, query, nil, into)
}

// Post is like Get, but sends a POST. It ignores the response if into is nil.
func (c *Client) Post(ctx context.Context, address, path string, query url.Values, content []byte, into any) error {
	return c.request(ctx, http.MethodPost, address, path, query, content, into)
}

func (c *Client) request(ctx context.Context, method, address, path string, query url.Values, content []byte, into any) error {
	base, err := BaseURL(address)
	if err != nil {
		return err
	}
	base, token, err := c.destination(ctx, base)
	if err == nil {
		err = c.requestOnce(ctx, method, base, token, path, query, content, into)
	}
	if r, ok := errors.AsType[*statusError](err); ok && r.status == http.StatusForbidden && r.port > 0 {
		err = c.requestOnce(ctx, method, overHTTPS(base, r.port), token, path, query, content, into)
	}
	switch r, refused := errors.AsType[*statusError](err); {
	case err == nil || refused && r.explanation() != "":
		return err
	case errors.Is(err, errPages):
		return cli.WrongUsage("%s serves pages for a browser, not the API that commands use %s", address, usualPorts)
	case strings.Contains(err.Error(), "malformed HTTP response"):
		return cli.WrongUsage("%s is not an HTTP port %s", address, usualPorts)
	case strings.Contains(err.Error(), "://"): // Go's own errors name the URL
		return err
	}
	return fmt.Errorf("%s %s%s: %w", method, base, path, err)
}

// errPages means that the admin port has answered, whose pages have some of the paths of the APIs.
var errPages = errors.New("the answer is a page")

const usualPorts = "(those of a node are 4151 for nsqd and 4161 for lookups, unless configured otherwise)"

// BaseURL parses host:port or a URL with a port.
func BaseURL(address string) (*url.URL, error) {
	if !strings.Contains(address, "://") {
		address = "http://" + address
	}
	u, err := url.Parse(address)
	switch {
	case err != nil:
		return nil, cli.WrongUsage("address %s: %v", address, err)
	case u.Port() == "":
		return nil, cli.WrongUsage("address %s: missing port", address)
	}
	u.Path, u.RawQuery = strings.TrimRight(u.Path, "/"), ""
	return u, nil
}

func (c *Client) requestOnce(ctx context.Context, method string, base *url.URL, token, path string, query url.Values, content []byte, into any) error {
	target := *base
	target.Path, target.RawQuery = base.Path+path, query.Encode()
	req, err := http.NewRequestWithContext(ctx, method, target.String(), bytes.NewReader(content))
	if err != nil {
		return err
	}
	req.Header.Set("Accept", "application/vnd.nsq; version=1.0")
	setToken(req, token)
	resp, err := c.HTTP.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return fmt.Errorf("read answer: %w", err)
	}
	if strings.HasPrefix(resp.Header.Get("Content-Type"), "text/html") && resp.Header.Get("Content-Security-Policy") != "" {
		return errPages
	}
	if resp.StatusCode != http.StatusOK {
		return parseStatusError(resp.StatusCode, body)
	}
	switch into := into.(type) {
	case nil:
		return nil
	case *string:
		*into = string(body)
		return nil
	case *Page:
		into.Body, into.Next, into.Missing = body, resp.Header.Get(api.NextHeader), resp.Header.Get(api.MissingHeader)
		return nil
	}
	if err := json.Unmarshal(body, into); err != nil {
		return fmt.Errorf("decode answer: %w", err)
	}
	return nil
}

func parseStatusError(status int, body []byte) error {
	var answer struct {
		api.Error
		api.Health
	}
	if json.Unmarshal(body, &answer) != nil || answer.Message == "" && len(answer.Reasons) == 0 {
		answer.Message = http.StatusText(status)
	}
	if len(answer.Reasons) > 0 {
		answer.Message = strings.Join(answer.Reasons, "; ")
	}
	if status == http.StatusUnauthorized {
		answer.Message += " (give a valid token with --token-file or $" + cli.EnvPrefix + "TOKEN)"
	}
	return &statusError{status, answer.Message, answer.HTTPSPort}
}

// Refused reports whether a node answered with an error, and its message.
func Refused(err error) (message string, refused bool) {
	if r, ok := errors.AsType[*statusError](err); ok {
		return r.message, true
	}
	return "", false
}

// IsNotFound reports whether a node answered 404.
func IsNotFound(err error) bool {
	r, ok := errors.AsType[*statusError](err)
	return ok && r.status == http.StatusNotFound
}

// Authorities reads a PEM file of certificates. Without a file it returns nil, which stands for the system's authorities.
func Authorities(file string) (*x509.CertPool, error) {
	if file == "" {
		return nil, nil
	}
	pem, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(pem) {
		return nil, errors.New("failed to append certificate to pool")
	}
	return pool, nil
}

// IsForbidden reports whether a node answered that a token or a right is missing.
func IsForbidden(err error) bool {
	r, ok := errors.AsType[*statusError](err)
	return ok && (r.status == http.StatusUnauthorized || r.status == http.StatusForbidden)
}
