package access

import (
	"context"
	"net/http"
	"slices"
)

// PlainPort says what an HTTP port without TLS leaves to HTTPS. The zero value leaves nothing.
type PlainPort struct {
	// NoBodies is set if the node requires TLS, so that this port shows no message to anybody.
	NoBodies bool

	// BodiesAt is the HTTPS port that does show messages, or 0 if there is none.
	BodiesAt int

	// LoginAt is the HTTPS port of the same API if a certificate logs in there, and otherwise 0.
	LoginAt int
}

type plainPortKey struct{}

// Mark wraps the handler of a non-TLS port, so that PlainPortOf can tell from a request which operations need HTTPS.
func (p PlainPort) Mark(h http.Handler) http.Handler {
	if p == (PlainPort{}) {
		return h
	}
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		h.ServeHTTP(w, req.WithContext(context.WithValue(req.Context(), plainPortKey{}, p)))
	})
}

// PlainPortOf returns the restrictions of the non-TLS port through which a request came, or the zero value.
func PlainPortOf(ctx context.Context) PlainPort {
	p, _ := ctx.Value(plainPortKey{}).(PlainPort)
	return p
}

// Withholds reports whether a request would show message bodies, and this port refuses that because it lacks TLS.
func (p PlainPort) Withholds(needs ...Need) bool {
	return p.NoBodies && slices.ContainsFunc(needs, func(n Need) bool { return n.Rights&Consume != 0 })
}
