package access

import (
	"context"
	"net/http"
)

// Caller identifies the sender of an HTTP request, for a handler that checks needs by itself. own is nil without valid
// credentials; all has the rights of own and of an anonymous client. The only error is ErrTooManyConnections.
func (g *Gate) Caller(req *http.Request) (all Principal, own *Principal, err error) {
	anonymous := g.Stranger(req)
	own, unidentified := g.authenticate(req)
	if unidentified != nil {
		return anonymous, nil, nil
	}
	all = Principal{Name: own.Name, Role: own.Role, grants: []grant{rightsOf{*own}, rightsOf{anonymous}}}
	return all, own, g.countConnection(req.Context(), HTTP, req.RemoteAddr, own)
}

// rightsOf grants what a principal may do.
type rightsOf struct{ Principal }

func (r rightsOf) allows(n Need) bool { return r.May(n) }

// GuardsTCP reports whether clients of the TCP protocol must log in.
func (g *Gate) GuardsTCP() bool { return g.opts.Clients || g.opts.Servers != nil }

type callerKey struct{}

// As returns a context for a request that is already authenticated as p. The Gate gives it the rights of p alone.
func As(ctx context.Context, p *Principal) context.Context {
	return context.WithValue(ctx, callerKey{}, p)
}

// identified returns the principal of a request that is already authenticated (see As), or nil. It also returns nil for
// a node's requests to itself, which run with the node's own rights.
func identified(req *http.Request) *Principal {
	p, _ := req.Context().Value(callerKey{}).(*Principal)
	if p == nil || req.Context().Value(trustedKey{}) != nil {
		return nil
	}
	return p
}
