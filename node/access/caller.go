package access

import (
	"context"
	"net/http"
)

// Caller identifies the sender of a request to an HTTP API, for a handler that checks several needs by itself. all has what Admit
// allows her: her own rights and those of a stranger. own is nil if she has no valid credentials. The error is ErrTooManyConnections.
func (g *Gate) Caller(req *http.Request) (all Principal, own *Principal, err error) {
	stranger := g.Stranger(req)
	own, unknown := g.sender(req)
	if unknown != nil {
		return stranger, nil, nil
	}
	all = Principal{Name: own.Name, Role: own.Role, grants: []grant{rightsOf{*own}, rightsOf{stranger}}}
	return all, own, g.seat(req.Context(), HTTP, req.RemoteAddr, own)
}

// rightsOf grants what a principal may do.
type rightsOf struct{ Principal }

func (r rightsOf) allows(n Need) bool { return r.May(n) }

// GuardsTCP reports whether clients of the TCP protocol must log in.
func (g *Gate) GuardsTCP() bool { return g.o.Clients || g.o.Servers != nil }

type callerKey struct{}

// As returns a context for a request that another door has identified. At the Gate it has the rights of p, and not those of a stranger.
func As(ctx context.Context, p *Principal) context.Context {
	return context.WithValue(ctx, callerKey{}, p)
}

// identified returns the principal of As, or nil. The requests that a node makes on her behalf are its own.
func identified(req *http.Request) *Principal {
	p, _ := req.Context().Value(callerKey{}).(*Principal)
	if p == nil || req.Context().Value(trustedKey{}) != nil {
		return nil
	}
	return p
}
