package admin

import (
	"context"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/nodehttp"
)

// round is the asking of the nodes for one request of a command. A script that has published a message expects it in the next depth, so
// a round has a cache of its own, which begins empty. The pages keep theirs.
type round struct {
	cache   *cache
	timeout time.Duration // of a request to one node
	changes atomic.Int64  // Admin.changes when the cache was last used
}

type roundKey struct{}

// maxRoundTimeout limits the timeout that a command can ask for.
const maxRoundTimeout = time.Minute

// roundOf returns nil unless the request of ctx wants fresh answers.
func roundOf(ctx context.Context) *round {
	r, _ := ctx.Value(roundKey{}).(*round)
	return r
}

// freshIfAsked gives a round to each request that asks for one.
func (a *Admin) freshIfAsked(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if timeout, err := time.ParseDuration(req.Header.Get(nodehttp.FreshHeader)); err == nil && timeout > 0 {
			r := &round{cache: newCache(), timeout: min(timeout, maxRoundTimeout)}
			req = req.WithContext(context.WithValue(req.Context(), roundKey{}, r))
		}
		h.ServeHTTP(w, req)
	})
}

// cacheOf returns the cache for the request of ctx.
func (a *Admin) cacheOf(ctx context.Context) *cache {
	r := roundOf(ctx)
	if r == nil {
		return a.cache
	}
	changes := a.changes.Load()
	before := r.changes.Swap(changes)
	if before != changes {
		r.cache.invalidate("")
	}
	return r.cache
}

// timeoutOf returns the timeout of a request to one node.
func (a *Admin) timeoutOf(ctx context.Context) time.Duration {
	if r := roundOf(ctx); r != nil {
		return r.timeout
	}
	return a.Timeout
}

// detached returns a context for work that outlasts its request and serves other users, too. It keeps only the round.
func detached(ctx context.Context) context.Context {
	return context.WithValue(context.Background(), roundKey{}, roundOf(ctx))
}
