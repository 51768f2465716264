package admin

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/nodehttp"
	"github.com/nsqmesh/nsqmesh/node/access"
)

// Every HTTP port of a node is an entry to the whole mesh. Each keeps its own rules of access: the port of the pages requires a login if
// there are users, and may be read-only; on the others a caller has the rights that their own routes give her.

// APIPort describes a port of the nsqd or the lookup API.
type APIPort struct {
	// Lookupd is set for the lookup API, and not for the nsqd API.
	Lookupd bool

	// HTTPSPort is where the same API is served with TLS, if this port is plain. Zero means none.
	HTTPSPort int

	// Partial is set if the port refuses some requests because it has no TLS.
	Partial bool
}

type apiPortKey struct{}

// onAPIPort reports whether a request arrived on an nsqd or lookup port, whose access rules differ from the web UI's.
func onAPIPort(ctx context.Context) bool { return ctx.Value(apiPortKey{}) != nil }

// readOnly reports whether a request has come through pages that are read-only.
func (a *Admin) readOnly(ctx context.Context) bool { return a.ReadOnly && !onAPIPort(ctx) }

// APIHandler serves /api/v1 on an nsqd or lookup port, so that a command can reach the whole mesh through any port.
func (a *Admin) APIHandler(port APIPort) http.Handler {
	entry := nodehttp.Entry{Port: nodehttp.NsqdPort, HTTPSPort: port.HTTPSPort}
	if port.Lookupd {
		entry.Port = nodehttp.LookupdPort
	}
	if port.Partial { // this port refuses some requests without TLS, so commands are referred to the nsqd port
		entry.Instead = a.Address
	}
	routes := newRouter("")
	a.addAPI(routes, entry)
	guarded := withSecurityHeaders(a.identify(routes.mux))
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		guarded.ServeHTTP(w, req.WithContext(context.WithValue(req.Context(), apiPortKey{}, true)))
	})
}

// addAPI adds the routes of /api/v1, which every HTTP port serves. In a node these include the description of the port
// (entry), and proxies to its other ports and to other members, so that a command needs only one address.
func (a *Admin) addAPI(mux *router, entry nodehttp.Entry) {
	for _, r := range a.routes() {
		mux.handle(r.described(), freshIfAsked(a.routeHandler(r)))
	}
	mux.handle(opGetOpenAPI, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json; charset=utf-8")
		_, _ = w.Write(openAPIDocument)
	})
	mux.otherwise("/api/", func(w http.ResponseWriter, _ *http.Request) {
		if !a.Gate.Open() { // the connection may count for no user
			w.Header().Set("Connection", "close")
		}
		writeError(w, errUnknownPath)
	})
	if a.Doors == nil {
		return
	}
	mux.handle(opGetEntry, func(w http.ResponseWriter, req *http.Request) {
		answer := entry
		answer.Node, answer.TLSRequired = a.Name, a.TLSRequired
		answer.NoLogins = a.Gate.Open()
		if a.HTTPSPort != nil {
			answer.NsqdHTTPSPort = a.HTTPSPort(req)
		}
		answer.Stranger = req.URL.Query().Get("check") == "true" && a.isRefusedByPeers(req.Context())
		writeJSON(w, http.StatusOK, answer)
	})
	via := forwarder{a}
	for _, method := range []string{http.MethodGet, http.MethodPost, http.MethodPut} {
		mux.handle(opVia(method, "Lookupd", nodehttp.LookupdPath, "this node's lookup API"), via.toLookupd)
		mux.handle(opVia(method, "Nsqd", nodehttp.NsqdPath+"{node}", "the nsqd API of `self`, or of a member by its HTTP address"), via.toNsqd)
	}
	mux.handle(opOpenTCP, via.toTCP)
}

// checkTimeout limits how long a neighbour that hangs delays a command.
const checkTimeout = time.Second

// isRefusedByPeers reports whether other nodes reject this node's requests, so that a command must call them itself. That
// happens without a users file, which gives nodes their token, or if they do not trust this node's certificate.
func (a *Admin) isRefusedByPeers(ctx context.Context) bool {
	if a.Users == nil && !a.Gate.Open() {
		return true
	}
	members, err := a.recentMembers(ctx)
	if err != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	return slices.ContainsFunc(askAll[api.Vitals](ctx, a, members.neighbours(), vitalTarget), func(r reply[api.Vitals]) bool {
		return nodehttp.Forbidden(r.err) || nodehttp.Distrusted(r.err)
	})
}

// checkRights asks the gate whether the user meets the needs, by the rules of the port on which the request arrived.
func (a *Admin) checkRights(ctx context.Context, needs []access.Need) error {
	v := visitorOf(ctx)
	switch {
	case !a.InNode() && ctx.Value(visitorKey{}) == nil: // a command is calling, and the nodes check its token
		return nil
	case !onAPIPort(ctx):
		return a.Gate.Check(access.Pages, v.user.From, &v.user.Principal, needs...)
	case v.refused != nil:
		return v.refused
	}
	err := a.Gate.Check(access.HTTP, v.user.From, &v.user.Principal, needs...)
	if r, ok := errors.AsType[*access.Refusal](err); ok {
		anonymous := v.account == nil // she gets 401 rather than 403
		return &access.Refusal{Who: r.Who, Need: r.Need, Stranger: anonymous}
	}
	return err
}

// writeRefusal sends the response for an error of Allow: a redirect, a demand for TLS, or the status 401, 403 or 429.
func writeRefusal(w http.ResponseWriter, req *http.Request, err error) {
	refuse := func(status int, code string) {
		writeJSON(w, status, api.Refusal{Message: code, Reasons: access.Explain(req.Context(), err)})
	}
	demandTLS := func(port int) {
		writeJSON(w, http.StatusForbidden, api.Error{Message: "TLS_REQUIRED", HTTPSPort: port})
	}
	refused, lacksRight := errors.AsType[*access.Refusal](err)
	anonymous := lacksRight && refused.Stranger
	plain := access.PlainPortOf(req.Context())
	switch {
	case access.Redirect(w, req, err):
	case errors.Is(err, ErrTLSRequired):
		demandTLS(plain.BodiesAt)
	case errors.Is(err, access.ErrTooManyConnections):
		w.Header().Set("Connection", "close")
		refuse(http.StatusTooManyRequests, "LIMIT_REACHED")
	case anonymous && plain.LoginAt > 0 && access.BearerToken(req) == "": // over HTTPS, a client certificate can log in
		demandTLS(plain.LoginAt)
	case anonymous:
		w.Header().Set("Www-Authenticate", `Bearer realm="nsqmesh"`)
		refuse(errUnauthorized.status, errUnauthorized.text)
	default:
		refuse(errForbidden.status, errForbidden.text)
	}
}

// showAudit serves the audit log. On an nsqd or lookup port every caller also has the rights of anonymous ones, which
// may cover all topics but must not reveal the log. So a caller there who lacks the right to audit gets only the
// entries that her own account may view.
func (a *Admin) showAudit(req *http.Request) (any, error) {
	ctx := req.Context()
	audit := access.Need{Rights: access.Audit}
	v := visitorOf(ctx)
	switch {
	case !onAPIPort(ctx) || v.user.May(audit):
		return a.Audit(ctx)
	case v.account == nil || !v.account.May(ViewsSome(req)):
		return nil, a.Allow(ctx, audit)
	}
	return a.Audit(WithUser(ctx, User{Principal: *v.account, From: v.user.From}))
}
