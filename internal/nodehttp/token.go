package nodehttp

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
	"strconv"
	"strings"
	"sync"
	"time"
)

// Recipient is a server that a token might be sent to.
type Recipient struct {
	// Member is set for a member of the mesh, or a server that the user has named. No other gets a
	// token, because anybody can register with a node as an nsqd.
	Member bool

	HasTLS      bool
	RequiresTLS bool
}

// Way says how a token travels.
type Way int

// The ways.
const (
	// Withheld means that the token is not sent.
	Withheld Way = iota

	// Plain sends it in the clear.
	Plain

	// Encrypted sends it over TLS with a certificate for any name, which still hides it from
	// eavesdroppers.
	Encrypted

	// Verified sends it over TLS with a certificate that the sender trusts.
	Verified
)

// TokenGuard decides where a token goes, for commands and between nodes, over HTTP and TCP. Its fields must not change
// after the first request.
type TokenGuard struct {
	// Verifies is set if the sender verifies certificates with their names even where TLS is optional.
	Verifies bool

	// NeedsTLS is set if the sender itself requires TLS, and so never sends a token in the clear.
	NeedsTLS bool

	// Bare is an address beyond loopback that the user has written without a scheme, or empty. She has
	// then not chosen plain HTTP, so no request takes the token over the network in the clear.
	Bare string

	// HasNoLogins reports whether the member with an id has told the mesh that it takes no token. If
	// it is set, no token travels in the clear to such a member, nor to a port with Entry.NoLogins.
	// Neither is enough alone: the mesh learns of a restart late, and the answer of a port is cached.
	//
	// It is nil in a command, whose token may be meant for a proxy in front of the node, or for the
	// other members.
	HasNoLogins func(id string) bool

	// routes caches a *tokenRoute for the URL of each plain port, for routeTTL.
	routes sync.Map

	// encrypted is the client for the way Encrypted. It does not verify the server's name.
	encrypted *http.Client
}

// NewTokenGuard returns a guard that decides how tokens travel. Where it encrypts without verifying the peer's name,
// it takes its other TLS settings, such as VerifyConnection, from config, which may be nil.
func NewTokenGuard(connectTimeout time.Duration, config *tls.Config) *TokenGuard {
	return &TokenGuard{encrypted: NewClient(connectTimeout, Unverified(config))}
}

// Unverified returns a copy of config, which may be nil, that accepts any certificate.
func Unverified(config *tls.Config) *tls.Config {
	config = cmp.Or(config.Clone(), new(tls.Config))
	config.InsecureSkipVerify = true
	return config
}

// AnyName returns a copy of config that accepts a certificate of its RootCAs, whatever name that has. Where TLS is optional,
// a certificate often names the service, while nodes are reached by their addresses.
func AnyName(config *tls.Config) *tls.Config {
	lenient := Unverified(config)
	if !config.InsecureSkipVerify {
		lenient.VerifyConnection = func(s tls.ConnectionState) error { return VerifyChain(s.PeerCertificates, config.RootCAs) }
	}
	return lenient
}

// VerifyChain checks that one of roots has signed the certificates that a server has shown. It ignores their names.
func VerifyChain(shown []*x509.Certificate, roots *x509.CertPool) error {
	o := x509.VerifyOptions{Roots: roots, Intermediates: x509.NewCertPool()}
	for _, c := range shown[1:] { // a handshake fails without a certificate
		o.Intermediates.AddCert(c)
	}
	if _, err := shown[0].Verify(o); err != nil {
		return &tls.CertificateVerificationError{UnverifiedCertificates: shown, Err: err}
	}
	return nil
}

// Close closes the guard's idle connections.
func (g *TokenGuard) Close() { g.encrypted.CloseIdleConnections() }

// Decide returns how a token may travel: only to members, and over TLS wherever the member has it. The certificate's
// name is verified if either side requires TLS, or the sender insists.
func (g *TokenGuard) Decide(to Recipient) Way {
	switch {
	case !to.Member, !to.HasTLS && g.NeedsTLS:
		return Withheld
	case !to.HasTLS:
		return Plain
	case to.RequiresTLS || g.NeedsTLS || g.Verifies:
		return Verified
	}
	return Encrypted
}

// ErrPlainToken is wrapped by the errors of AllowPlain. No retry ends them.
var ErrPlainToken = errors.New("offers none; to send it unencrypted, write the address")

// AllowPlain returns an error unless the token may travel unencrypted to a member without TLS.
func (g *TokenGuard) AllowPlain(address string) error {
	if g.Bare == "" || IsLoopback((&url.URL{Host: address}).Hostname()) {
		return nil
	}
	return noTLSError{fmt.Errorf("%s %w as http://%s", address, ErrPlainToken, g.Bare)}
}

// send sends a request with the port's token. For a plain port of a member, it switches to the member's HTTPS port if there
// is one.
func (g *TokenGuard) send(ctx context.Context, p Port, to *url.URL, r Request) (*http.Response, error) {
	secure := to.Scheme == "https"
	way := g.Decide(Recipient{Member: p.Member, HasTLS: secure, RequiresTLS: secure})
	if p.Member && !secure {
		root, target := splitRoot(p.URL, r.Target)
		found, err := g.route(ctx, p.anonymousAt(root), r.Node)
		if err == nil && found.way == Plain {
			err = g.AllowPlain(to.Host)
		}
		if _, noTLS := errors.AsType[noTLSError](err); noTLS && r.Method == http.MethodGet {
			return readAnonymously(ctx, p.anonymousAt(root), to, r, notSentError{err})
		}
		if err != nil {
			return nil, notSentError{err}
		}
		if to, err = url.Parse(found.urlOf(target)); err != nil {
			return nil, err
		}
		way = found.way
	}
	return g.portFor(way, p).sendOrUpgrade(ctx, to, r)
}

// portFor adapts a port to the way that its token may travel: it removes the token, or skips verifying the certificate.
func (g *TokenGuard) portFor(way Way, p Port) Port {
	switch way {
	case Withheld:
		p.Token = ""
	case Encrypted:
		p.Client = g.encrypted
	}
	return p
}

// readAnonymously sends a request without the token, which is enough for lookups and health checks. If the node demands
// a login, it returns cause, the reason why the token could not be sent.
func readAnonymously(ctx context.Context, p Port, to *url.URL, r Request, cause error) (*http.Response, error) {
	resp, err := p.sendTo(ctx, to, r)
	if err == nil && (resp.StatusCode == http.StatusUnauthorized || resp.StatusCode == http.StatusForbidden) {
		resp.Body.Close()
		return nil, cause
	}
	return resp, err
}

// splitRoot splits base+target in front of /api/v1, so that the rest can be sent to another port of the node. Without
// that path it returns both unchanged.
func splitRoot(base, target string) (root, rest string) {
	whole := base + target
	path, _, _ := strings.Cut(whole, "?")
	if i := strings.Index(path, API+"/"); i >= 0 {
		return whole[:i], whole[i:]
	}
	return base, target
}

// tokenRoute says where and how to send a request with a token that is addressed to a plain port.
type tokenRoute struct {
	way Way

	// root is the base URL of the chosen port, which may be the plain one itself.
	root string

	// prefix is the path under root that leads to the plain port's API. It is LookupdPath if the nsqd
	// API's port serves for a lookup port, and otherwise empty.
	prefix string

	// noLogins is set if the plain port was chosen, and has said that it takes no token.
	noLogins bool
}

// urlOf returns the URL for a request on the port that was chosen for the token. Every port serves /api/v1; other paths
// may need a prefix there to reach the original API.
func (r *tokenRoute) urlOf(target string) string {
	if strings.HasPrefix(target, API+"/") {
		return r.root + target
	}
	return r.root + r.prefix + target
}

// routeTTL is how long a route is used. A node may restart with another configuration.
const routeTTL = 10 * time.Second

// route returns where to send a token that is meant for a plain HTTP port. It caches the result only for routeTTL,
// because the node may restart with other TLS settings. node is the id of the member that is meant, if any.
func (g *TokenGuard) route(ctx context.Context, plain Port, node string) (*tokenRoute, error) {
	if known, ok := g.routes.Load(plain.URL); ok {
		if r := known.(*tokenRoute); !g.exposesNeedlessly(r, node) {
			return r, nil
		}
		g.routes.Delete(plain.URL)
	}
	r, err := g.findRoute(ctx, plain)
	if err != nil {
		return nil, err
	}
	if g.exposesNeedlessly(r, node) {
		r.way = Withheld
	}
	if r.way == Withheld {
		return r, nil // not cached, because the node needs the token as soon as it restarts with logins
	}
	g.routes.Store(plain.URL, r)
	time.AfterFunc(routeTTL, func() { g.routes.CompareAndDelete(plain.URL, r) })
	return r, nil
}

// exposesNeedlessly reports whether a route takes a token in the clear to a node that has no use for it.
func (g *TokenGuard) exposesNeedlessly(r *tokenRoute, node string) bool {
	betweenNodes := g.HasNoLogins != nil
	return betweenNodes && r.way == Plain && (r.noLogins || g.HasNoLogins(node))
}

// findRoute finds the safest port on which the node behind a plain port accepts a token: the HTTPS
// port of the same API, else that of the node's nsqd API, else the plain port itself. It asks without
// sending the token.
func (g *TokenGuard) findRoute(ctx context.Context, plain Port) (*tokenRoute, error) {
	base, err := url.Parse(plain.URL)
	if err != nil {
		return nil, err
	}
	entry, err := plain.describe(ctx)
	if err != nil {
		return nil, err
	}
	if entry.HTTPSPort > 0 { // the same API has an HTTPS port; otherwise that of the nsqd API has to serve
		way := g.Decide(Recipient{Member: true, HasTLS: true, RequiresTLS: true})
		return &tokenRoute{way: way, root: OverHTTPS(base, entry.HTTPSPort).String()}, nil
	}
	host := base.Hostname()
	if entry.Instead != "" { // for want of TLS the port names the nsqd API's address, whose host is in the certificate
		nsqd, err := plain.anonymousAt("http://" + entry.Instead).describe(ctx)
		if err == nil {
			host, _, _ = net.SplitHostPort(entry.Instead)
			entry.NsqdHTTPSPort, entry.TLSRequired = nsqd.HTTPSPort, true
		} else if entry.NsqdHTTPSPort == 0 {
			return nil, noTLSError{err}
		}
	}
	direct := &tokenRoute{way: g.Decide(Recipient{Member: true}), root: plain.URL, noLogins: entry.NoLogins}
	if entry.NsqdHTTPSPort == 0 {
		return direct, nil
	}
	secure := &tokenRoute{
		way:  g.Decide(Recipient{Member: true, HasTLS: true, RequiresTLS: entry.TLSRequired}),
		root: "https://" + net.JoinHostPort(host, strconv.Itoa(entry.NsqdHTTPSPort)),
	}
	if entry.Port == LookupdPort {
		secure.prefix = LookupdPath
	}
	there, err := g.portFor(secure.way, plain.anonymousAt(secure.root)).describe(ctx)
	notThere := failedToDial(err) || (err == nil && there.Node != entry.Node)
	switch {
	case notThere && IsLoopback(base.Hostname()) && entry.Instead == "":
		return direct, nil // only this one port is forwarded, as by ssh or kubectl, and loopback is no network
	case err != nil:
		return nil, noTLSError{err}
	}
	return secure, nil
}

// describe asks a port which API it serves, and which HTTPS ports its node has. It falls back to /info for a stock
// daemon, which names at most the HTTPS port of the same API.
func (p Port) describe(ctx context.Context) (entry Entry, err error) {
	for _, path := range []string{EntryPath, "/info"} {
		to, err := url.Parse(p.URL + path)
		if err != nil {
			return entry, err
		}
		resp, err := p.sendTo(ctx, to, Request{Method: http.MethodGet})
		if err != nil {
			return entry, err
		}
		err = Read(resp, &entry)
		switch refusal, _ := errors.AsType[*StatusError](err); Status(err) {
		case http.StatusNotFound, http.StatusUnauthorized: // try the next path
		case http.StatusForbidden: // a node that requires TLS names its HTTPS port in the refusal
			return Entry{HTTPSPort: refusal.HTTPSPort}, nil
		case http.StatusBadRequest: // an HTTPS server answers plain HTTP this way
			return entry, fmt.Errorf("%s answered 400: if it serves HTTPS, begin its address with https://", p.URL)
		default:
			return entry, err
		}
	}
	return entry, nil
}

// noTLSError says why the HTTPS port of a node cannot be used.
type noTLSError struct{ cause error }

func (e noTLSError) Error() string { return "send the token over HTTPS: " + e.cause.Error() }
func (e noTLSError) Unwrap() error { return e.cause }

// notSentError is a failure before the request itself.
type notSentError struct{ error }

func (e notSentError) Unwrap() error { return e.error }

// IsLoopback reports whether a host, without a port, stands for this machine alone.
func IsLoopback(host string) bool { return host == "localhost" || net.ParseIP(host).IsLoopback() }
