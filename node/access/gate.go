package access

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/loglimit"
)

// Options says what guards a node.
type Options struct {
	// Users holds the built-in accounts. It is nil without a users file.
	Users *Users

	// Servers is nil without authorization servers.
	Servers *Servers

	// Changes requires a login for every HTTP request that does more than view.
	Changes bool

	// Clients requires a login of every client, on TCP and HTTP. Only lookups and health checks stay open.
	Clients bool

	// CertificateOnTCP and CertificateOnHTTP say that the TCP port, or nsqd's HTTP port, refuses
	// clients without a certificate. The lookup port and the web UI, which a stock nsqd does not
	// have, must not be a way around that.
	CertificateOnTCP, CertificateOnHTTP bool

	Log *slog.Logger
}

// Gate authenticates and authorizes the clients on all ports of a node.
type Gate struct {
	opts Options

	// anonymous has the rights of an HTTP client without credentials, before its port restricts them
	// further.
	anonymous Principal

	// logLimit keeps repeated refusals from flooding the log.
	logLimit loglimit.Limiter

	// tokenlessLimit does so for clients that have shown no credentials. Monitors are among them, and
	// must not use up the lines for wrong tokens.
	tokenlessLimit loglimit.Limiter

	connections connectionCounts

	// mu guards refusals and answers.
	mu sync.Mutex

	// refusals counts the refusals of each kind since the start.
	refusals map[Refused]uint64

	// answers caches the answers of authorization servers for HTTP clients, which have no connection
	// to keep them in. It is cleared when it has maxAnswers.
	answers map[Credentials]*Principal
}

// NewGate returns the Gate that checks all clients of a node. The strictest option decides which rights anonymous HTTP
// clients lose. With the zero Options everybody may do everything.
func NewGate(o Options) *Gate {
	var needLogin Rights
	switch {
	case o.Clients:
		needLogin = AllRights
	case o.Changes:
		needLogin = AllRights &^ View
	case o.Users != nil:
		needLogin = Consume | Requeue | Move | Audit
	case o.Servers != nil: // all that a stock nsqd offers by HTTP stays open
		needLogin = Consume
	}
	o.Log = cmp.Or(o.Log, slog.New(slog.DiscardHandler))
	return &Gate{
		opts: o, anonymous: Principal{Role: Admin}.Without(needLogin), connections: connectionCounts{byUser: map[string]int{}},
		refusals: map[Refused]uint64{}, answers: map[Credentials]*Principal{},
	}
}

// Open reports whether anonymous HTTP clients may do everything, except at restricted ports.
func (g *Gate) Open() bool { return g.anonymous.withheld == 0 && !g.opts.CertificateOnTCP }

// Stranger returns the anonymous principal of a request, which has the rights that need no
// credentials, or else the principal that As has given it.
//
// If nsqd's ports require a client certificate, other ports must not be a way around that: a request
// without one may not consume. If even nsqd's HTTP port requires one, such a request from another
// machine may only view.
func (g *Gate) Stranger(req *http.Request) Principal {
	if p := identified(req); p != nil {
		return *p
	}
	p := g.anonymous
	p.limit = LimitOf(req.Context())
	hasCertificate := req.TLS != nil && len(req.TLS.PeerCertificates) > 0
	if !g.opts.CertificateOnTCP || hasCertificate {
		return p
	}
	if from, _ := netip.ParseAddrPort(req.RemoteAddr); g.opts.CertificateOnHTTP && !from.Addr().IsLoopback() {
		return p.Without(AllRights &^ View)
	}
	return p.Without(Consume)
}

// Credentials holds all that may identify a client.
type Credentials struct {
	// RemoteIP is empty on a Unix socket.
	RemoteIP string

	TLS bool

	// CommonName comes from the client's certificate, and is empty without one.
	CommonName string

	// Verified is set if a CA that the node trusts has signed that certificate.
	Verified bool

	// Secret is the body of AUTH, or a bearer token.
	Secret string
}

// NewCredentials returns the credentials of a connection. state is nil without TLS.
func NewCredentials(remoteAddress string, state *tls.ConnectionState, secret string) Credentials {
	c := Credentials{TLS: state != nil, Secret: secret}
	c.RemoteIP, _, _ = net.SplitHostPort(remoteAddress)
	if state != nil && len(state.PeerCertificates) > 0 {
		c.CommonName, c.Verified = state.PeerCertificates[0].Subject.CommonName, len(state.VerifiedChains) > 0
	}
	return c
}

// BearerToken returns the token of a request, or nothing.
func BearerToken(req *http.Request) string {
	if token, ok := strings.CutPrefix(req.Header.Get("Authorization"), "Bearer "); ok {
		return token
	}
	return ""
}

// ErrUnknown means that credentials name nobody, as opposed to an authorization server that could not be asked.
var ErrUnknown = errors.New("the credentials are not known")

// Identify returns the principal of a client of the TCP protocol.
func (g *Gate) Identify(ctx context.Context, c Credentials) (p *Principal, err error) {
	if g.opts.Clients { // built-in users count on TCP only if every client must log in
		if p = g.builtInUser(c); p != nil {
			return p, g.countConnection(ctx, TCP, c.RemoteIP, p)
		}
	}
	err = ErrUnknown
	if g.opts.Servers != nil {
		p, err = g.opts.Servers.Query(ctx, c)
	}
	if err != nil {
		g.RecordStranger(TCP, c.RemoteIP, err)
	}
	return p, err
}

// builtInUser returns the user, of the file or of the mesh, that a token or a verified certificate names, or nil.
func (g *Gate) builtInUser(c Credentials) *Principal {
	if g.opts.Users == nil {
		return nil
	}
	a := g.opts.Users.ByToken(c.Secret)
	if a == nil && g.opts.Clients && c.Verified {
		a = g.opts.Users.ByName(c.CommonName)
	}
	if a == nil {
		return nil
	}
	return &a.Principal
}

// Admit authorizes an HTTP request, and returns nil, a *Refusal or ErrTooManyConnections. Everybody has the rights of
// an anonymous client, so credentials are checked only for what goes beyond those.
func (g *Gate) Admit(req *http.Request, needs ...Need) error {
	anonymous := g.Stranger(req)
	if anonymous.May(needs...) {
		return nil
	}
	p, cause := g.authenticate(req)
	for _, n := range needs {
		if n.Rights = anonymous.lacks(n); n.Rights == 0 {
			continue
		}
		if cause != nil {
			g.RecordStranger(HTTP, req.RemoteAddr, cause)
			return &Refusal{Need: n, Stranger: true, Unchecked: !isBadLogin(cause)}
		}
		if err := g.Check(HTTP, req.RemoteAddr, p, n); err != nil {
			return err
		}
	}
	return g.countConnection(req.Context(), HTTP, req.RemoteAddr, p)
}

// Sender returns who has sent an HTTP request. Without valid credentials that is the anonymous principal.
func (g *Gate) Sender(req *http.Request) *Principal {
	if p, err := g.authenticate(req); err == nil {
		return p
	}
	return new(g.Stranger(req))
}

var (
	errNoToken = errors.New("no token was sent")
	crossSite  = http.NewCrossOriginProtection()
	thisNode   = Principal{Name: nodeName, Role: Admin}
)

// CrossSite reports whether a browser sends a change on behalf of another site.
func CrossSite(req *http.Request) bool {
	if crossSite.Check(req) == nil {
		return false
	}
	// A reverse proxy may have replaced the Host, so check again with the one that the browser used.
	original := *req
	original.Host = req.Header.Get("X-Forwarded-Host") // no page can make a browser send this header
	return original.Host == "" || crossSite.Check(&original) != nil
}

// authenticate identifies the sender of an HTTP request: as this node, as a built-in user, or through an authorization server.
func (g *Gate) authenticate(req *http.Request) (*Principal, error) {
	if req.Context().Value(trustedKey{}) != nil {
		return &thisNode, nil
	}
	if p := identified(req); p != nil {
		return p, nil
	}
	c := NewCredentials(req.RemoteAddr, req.TLS, BearerToken(req))
	c.Verified = c.Verified && !CrossSite(req) // a browser shows its certificate for the forms of any site
	switch p := g.builtInUser(c); {
	case p != nil:
		return p, nil
	case c.Secret == "":
		return nil, errNoToken
	case g.opts.Servers == nil:
		return nil, ErrUnknown
	}
	return g.askServers(req.Context(), c)
}

// maxAnswers limits the answers of authorization servers that are kept.
const maxAnswers = 1000

// askServers returns the answer of an authorization server, and keeps it until it expires.
func (g *Gate) askServers(ctx context.Context, c Credentials) (*Principal, error) {
	key, digest := c, sha256.Sum256([]byte(c.Secret))
	key.Secret = string(digest[:]) // a server may also answer for a stranger's long token, with no rights
	g.mu.Lock()
	p := g.answers[key]
	g.mu.Unlock()
	if p != nil && !p.Expired(time.Now()) {
		return p, nil
	}
	p, err := g.opts.Servers.Query(ctx, c)
	if err != nil {
		return nil, err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.answers) >= maxAnswers {
		clear(g.answers)
	}
	g.answers[key] = p
	return p, nil
}

// Check returns a *Refusal for the first need that the principal does not meet. from is the client's address, for the
// log.
func (g *Gate) Check(entry Door, from string, p *Principal, needs ...Need) error {
	for _, n := range needs {
		if n.Rights = p.lacks(n); n.Rights != 0 {
			r := &Refusal{Who: p.Name, Need: n}
			g.record(Refused{entry, n.Rights.first().String()}, from, p.Name, r)
			return r
		}
	}
	return nil
}

// Refusal says which right is missing.
type Refusal struct {
	// Who is the name of the refused user. It is empty if there is none.
	Who string

	// Stranger is set if the client is anonymous: it sent no credentials, or unknown ones.
	Stranger bool

	// Need holds only the rights that are missing.
	Need Need

	// Unchecked is set with Stranger if the token may be valid, but no authorization server has answered.
	Unchecked bool
}

func (r *Refusal) Error() string {
	switch {
	case r.Stranger:
		return "this needs credentials with " + r.Need.String()
	case r.Who == "":
		return "this needs " + r.Need.String()
	}
	return r.Who + " lacks " + r.Need.String()
}

// Door is an entry point of a node. It labels refusals in metrics and logs.
type Door string

// The entry points.
const (
	TCP Door = "tcp"

	// HTTP stands for the APIs of both nsqd and nsqlookupd.
	HTTP Door = "http"

	// Pages stands for the web UI and the admin API.
	Pages Door = "admin"

	// Mesh stands for gossip and the links between nodes.
	Mesh Door = "mesh"
)

// Refused is a kind of refusal: where, and the right that was missing, "login", "untried", "connection" or "network".
type Refused struct {
	Door  Door
	Right string
}

// Refusals returns the number of refusals of each kind since the start.
func (g *Gate) Refusals() map[Refused]uint64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	return maps.Clone(g.refusals)
}

// RecordStranger counts and logs that an anonymous client was refused, because it had no valid
// credentials.
func (g *Gate) RecordStranger(entry Door, from string, why error) {
	g.record(Refused{entry, "login"}, from, "", why)
}

const untried = "untried"

// RecordUntried counts and logs a client that did not get as far as a login: it lacks the required
// TLS, or has left when it was asked to log in.
func (g *Gate) RecordUntried(entry Door, from string, why error) {
	g.record(Refused{entry, untried}, from, "", why)
}

// record counts a refusal, and logs one a minute for each user and kind. Clients without credentials
// go by their host instead, so that a monitor hides no forgotten program.
func (g *Gate) record(kind Refused, from, who string, why error) {
	g.mu.Lock()
	g.refusals[kind]++
	g.mu.Unlock()
	limit := &g.logLimit
	if kind.Right == untried || errors.Is(why, errNoToken) {
		limit = &g.tokenlessLimit
		who, _, _ = net.SplitHostPort(from)
	}
	if suppressed, ok := limit.Allow(string(kind.Door) + " " + kind.Right + " " + who); ok {
		g.opts.Log.Warn("access refused", "door", kind.Door, "from", from, "err", why, "suppressed", suppressed, "right", kind.Right)
	}
}
