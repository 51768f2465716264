// Package admin implements the admin API of a node. It queries all nodes of the mesh over their HTTP APIs, merges their answers,
// performs actions and checks rights. Handler serves this as JSON under /api/v1, and also serves the API of a stock nsqadmin. Package
// pages renders the same data as HTML.
//
// Nodes are queried concurrently and on demand, apart from two neighbours (Run); the local node is called in process. Answers are
// cached briefly (cache.mu), so ten open pages cause one request. They are shared: callers must not change them. Every answer has a
// Coverage that names the missing nodes. Unknown numbers are NaN.
//
// Pages find the user with UserOf and put FormToken into each form as the field TokenField.
//
// This package is a part of the program and may change.
package admin

import (
	"crypto/tls"
	"errors"
	"log/slog"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/httpapi/nodehttp"
	"github.com/nsqmesh/nsqmesh/httpapi/openapi"
	"github.com/nsqmesh/nsqmesh/node/access"
	"github.com/nsqmesh/nsqmesh/node/files"
)

const (
	// defaultTimeout is the default timeout of a request to a node.
	defaultTimeout = 2 * time.Second
	// cacheTTL is how long an answer is cached and shared between viewers.
	cacheTTL = time.Second
)

// Options configures an Admin.
type Options struct {
	Name    string       // of this node
	Address string       // of its HTTP API, as the registry shows it
	Version string       // of nsqmesh
	Cluster string       // name
	Nsqd    http.Handler // the local APIs, called in process and without authentication
	Lookupd http.Handler

	// MeshVersion returns a number that changes whenever the members in /mesh do. With nil, or 0, Run reads them each time.
	MeshVersion func() uint64

	// MeshMembers returns the members in /mesh, which spares Run the JSON of a large mesh. With nil, Run asks Lookupd.
	MeshMembers func() []api.Member

	// Weaknesses compares the guards of all nodes. It may be nil.
	Weaknesses func() []api.Weakness

	// RemovedEarly returns how many retained messages each topic has lost to a full disk since the last call. It may be nil.
	RemovedEarly func() map[string]int64

	// Known reports whether the mesh has a topic or channel, so that to create it again is no event. It may be nil.
	Known func(topic, channel string) bool

	// Deprecated: use Known.
	Names Names

	// Share gives a batch of events to other nodes, for their KeepCopies. It may be nil.
	Share func(batch []byte)

	Timeout     time.Duration     // timeout of a request to one node; 0 means 2 s
	TLS         *tls.Config       // for nodes that require HTTPS
	TLSRequired bool              // this node does, so the token of nodes is never sent without it
	Members     http.RoundTripper // outside a node, carries the requests to members with a user's token; may be nil
	Outside     *Outside          // instead of Nsqd and Lookupd; nil inside a node
	Doors       *Doors            // nil passes no requests on

	// HasCA has the certificates of other nodes verified with their names even where TLS is optional.
	HasCA bool

	// HTTPSPort returns the HTTPS port of the nsqd API that the sender of a request should use, or 0. It may be nil.
	HTTPSPort func(*http.Request) int

	// Secure lets the authorities of TLS change later. It may be nil.
	Secure func(*http.Transport)

	BasePath  string       // "" or "/nsq"
	AuditFile string       // the log of actions; empty keeps it in memory only
	EventFile string       // the same for node events
	CopyFile  string       // the same for the changes that other nodes have recorded
	Disk      files.System // holds these files; nil is that of the operating system

	Alerts Thresholds

	UserKeeper UserKeeper // nil outside a node

	ReadOnly bool          // rejects all actions
	Users    *access.Users // nil gives everyone the rights of a stranger at the Gate
	Gate     *access.Gate  // nil gives a stranger all rights
	Proxy    Proxy         // reverse proxies that are trusted to name the user
	Log      *slog.Logger
}

// Admin serves merged data and performs actions for the whole mesh.
type Admin struct {
	Options
	own          struct{ nsqd, lookupd caller }
	http         *http.Client
	tokens       *nodehttp.TokenGuard
	cache        *cache
	latest       atomic.Pointer[MeshState] // nil until the first state is built
	changes      atomic.Int64              // counts changes that invalidate earlier states
	lastKnown    lastKnown
	audit        auditLog
	events       auditLog
	copies       auditLog
	mirror       atomic.Pointer[logMirror] // the latest one, until it expires
	mirrorExpiry *time.Timer
	logins       *loginLimiter
	ended        chan struct{} // closed by End to stop event streams
}

// New returns an Admin. It does not contact any node.
func New(o Options) *Admin {
	if o.Timeout <= 0 {
		o.Timeout = defaultTimeout
	}
	if o.MeshVersion == nil {
		o.MeshVersion = func() uint64 { return 0 }
	}
	o = o.withDeprecatedFields()
	if o.Gate == nil {
		o.Gate = access.NewGate(access.Options{Users: o.Users, Log: o.Log})
	}
	a := &Admin{
		Options: o, http: nodehttp.NewClient(o.Timeout, o.TLS), logins: newLoginLimiter(), ended: make(chan struct{}),
		lastKnown: lastKnown{stats: map[string]statsPair{}, histories: map[cacheKey]*storedHistory{}},
		cache:     newCache(o.Timeout),
	}
	a.mirrorExpiry = time.AfterFunc(mirrorLife, func() { a.mirror.Store(nil) })
	a.mirrorExpiry.Stop() // syncLogs starts it
	a.tokens = nodehttp.NewTokenGuard(o.Timeout, o.TLS)
	a.tokens.Verifies, a.tokens.NeedsTLS = o.HasCA, o.TLSRequired
	if o.Secure != nil {
		o.Secure(a.http.Transport.(*http.Transport))
	}
	a.audit = auditLog{disk: files.On(o.Disk), file: o.AuditFile, log: o.Log}
	a.events = auditLog{disk: files.On(o.Disk), file: o.EventFile, log: o.Log}
	a.copies = auditLog{disk: files.On(o.Disk), file: o.CopyFile, log: o.Log}
	a.own.nsqd, a.own.lookupd = o.ownAPIs()
	return a
}

// ownAPIs returns the callers of the node that the Admin runs in or, outside a node, of the one that it connects to.
func (o *Options) ownAPIs() (nsqd, lookupd caller) {
	switch {
	case o.Outside == nil:
		return inProcess(o.Nsqd), inProcess(o.Lookupd)
	case o.Address == "": // the lookups are not those of a node, so no nsqd belongs to them
		return inProcess(http.NotFoundHandler()), caller{outside: o.Outside.Lookupd}
	}
	return caller{outside: o.Outside.Nsqd(o.Address)}, caller{outside: o.Outside.Lookupd}
}

// Load reads the audit log, the event log, and the copies of what other nodes have recorded.
func (a *Admin) Load() error { return errors.Join(a.audit.load(), a.events.load(), a.copies.load()) }

// End stops all event streams, so that their server can shut down. Call it only once.
func (a *Admin) End() { close(a.ended) }

// Close closes the idle connections to other nodes.
func (a *Admin) Close() {
	a.http.CloseIdleConnections()
	a.tokens.Close()
}

// nsqd returns the caller of a member's nsqd API.
func (a *Admin) nsqd(m *member) caller {
	if m.Self {
		return a.own.nsqd
	}
	return a.remote(m, m.Address)
}

// lookupd returns the caller of a member's lookup API.
func (a *Admin) lookupd(m *member) caller {
	if m.Self {
		return a.own.lookupd
	}
	return a.remote(m, m.lookupAddress)
}

// remote returns the client for an HTTP API of another node. Outside a node, requests to members carry the user's
// token; inside one they carry the token of nodes, which the guard keeps from stock nsqds.
func (a *Admin) remote(m *member, address string) caller {
	port := nodehttp.Port{Client: a.http, URL: "http://" + address, Fallback: m.gossipHost, Header: quietHeader, Guard: a.tokens, Member: !m.Stock}
	switch {
	case a.Outside != nil && !m.Stock, a.onlyStock(): // among stock daemons alone, each is called like a member
		return caller{outside: a.Outside.Nsqd(address)}
	case a.Members != nil && !m.Stock: // also outside a node: this transport adds the user's token
		port.Client = &http.Client{Transport: a.Members}
	case a.Users != nil:
		port.Token = a.Users.NodeToken()
	}
	return caller{port: port}
}

// Handler serves the API and passes all other paths unchanged to pages. It authenticates requests to both.
func (a *Admin) Handler(pages http.Handler) http.Handler {
	return withSecurityHeaders(a.identify(a.pagesRouter(pages).mux))
}

func (a *Admin) pagesRouter(pages http.Handler) *router {
	mux := newRouter(a.BasePath)
	mux.otherwise("/", pages.ServeHTTP)
	mux.handle(openapi.Ping, func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte("OK")) })
	a.addAPI(mux, nodehttp.Entry{Port: nodehttp.PagesPort})
	a.nsqadminAPI(mux)
	if a.Users != nil {
		mux.handle(opLogIn, a.login)
		mux.handle(opLogOut, a.logout)
	}
	return mux
}

// withSecurityHeaders sets security headers on every response. Pages may replace the Content-Security-Policy with a looser one.
func withSecurityHeaders(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		head := w.Header()
		head.Set("Content-Security-Policy", "default-src 'none'; frame-ancestors 'none'; base-uri 'none'; form-action 'self'")
		head.Set("X-Content-Type-Options", "nosniff")
		head.Set("Referrer-Policy", "same-origin")
		h.ServeHTTP(w, req)
	})
}

// isAPI reports whether path belongs to a JSON API rather than to the pages.
func (a *Admin) isAPI(path string) bool {
	return strings.HasPrefix(path, a.BasePath+"/api/") || strings.HasPrefix(path, a.BasePath+"/config/")
}
