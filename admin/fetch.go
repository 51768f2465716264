package admin

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"iter"
	"maps"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/nodehttp"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

// caller calls one HTTP API of one node.
type caller struct {
	port nodehttp.Port

	// outside is used instead of port if it is not nil, as in a command.
	outside Call

	// node is the id of the member that is meant, so that another refuses the call. It may be empty.
	node string
}

func hasStatus(err error, status int) bool { return nodehttp.Status(err) == status }

func (c caller) get(ctx context.Context, target string, into any) error {
	return c.call(ctx, http.MethodGet, target, nil, into)
}

// post sends a POST and decodes the response, unless into is nil.
func (c caller) post(ctx context.Context, target string, body []byte, into any) error {
	return c.call(ctx, http.MethodPost, target, body, into)
}

// call sends a request to a node and decodes the response. Outside a node it uses the client that the command has
// supplied.
func (c caller) call(ctx context.Context, method, target string, body []byte, into any) error {
	if c.outside != nil {
		return shortError(c.outside(nodehttp.ForNode(ctx, c.node), method, target, body, into))
	}
	return shortError(c.port.Call(ctx, nodehttp.Request{Method: method, Target: target, Node: c.node, Body: body}, into))
}

var quietHeader = http.Header{"User-Agent": {api.QuietAgent}}

// inProcess returns the caller of an API of this node.
func inProcess(h http.Handler) caller {
	return caller{port: nodehttp.Port{Client: nodehttp.InProcess(h), URL: "http://own", Header: quietHeader}}
}

// shortError shortens an error for display. It drops the URL, because the node is named next to the error.
func shortError(err error) error {
	if u, ok := errors.AsType[*url.Error](err); ok {
		err = u.Err
	}
	if cert, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		if nodehttp.SaysExpired(cert.Error()) {
			return fmt.Errorf("cannot be asked over HTTPS: %w", cert)
		}
		return fmt.Errorf("requires HTTPS, and its certificate is not trusted (nodes take its CA from --tls-root-ca-file, commands from "+
			"--http-client-tls-root-ca-file): %w", cert)
	}
	if e, ok := errors.AsType[net.Error](err); ok && e.Timeout() { // this includes context.DeadlineExceeded
		return errTimeout
	}
	return err
}

var errTimeout = errors.New("did not answer in time")

// shortTimeout is the timeout for a node whose last request timed out. It is enough for a node that has recovered.
const shortTimeout = 100 * time.Millisecond

// cache is a short-lived cache that computes each value once for all concurrent callers. They share it and must not change it.
type cache struct {
	// timeout limits a request to one node.
	timeout time.Duration

	// mu guards the maps. It is not held while a value is computed.
	mu sync.Mutex

	values map[cacheKey]*cacheEntry

	// timedOut says for each address whether the last request to it timed out.
	timedOut map[string]bool
}

func newCache(timeout time.Duration) *cache {
	return &cache{timeout: timeout, values: map[cacheKey]*cacheEntry{}, timedOut: map[string]bool{}}
}

// cacheKey names a request to a node or, without an address, another cached value.
type cacheKey struct{ address, target string }

// cacheEntry is a value that may still be being computed. value and err are valid once done is
// closed.
type cacheEntry struct {
	done  chan struct{}
	value any
	err   error
}

// expiryTick is the tick at which cache entries expire, up to that much early. The answers to a
// periodic poll then expire while the node is awake for other checks, not a moment after them.
const expiryTick = cacheTTL / 20

// cached returns the cached value for key, or calls produce once for all concurrent callers and keeps the result for
// ttl, an error only briefly. If ctx ends first, produce keeps running for the other callers.
func cached[T any](ctx context.Context, c *cache, key cacheKey, ttl time.Duration, produce func() (T, error)) (T, error) {
	c.mu.Lock()
	entry := c.values[key]
	if entry == nil {
		entry = &cacheEntry{done: make(chan struct{})}
		c.values[key] = entry
		go func() {
			entry.value, entry.err = produce()
			close(entry.done)
			if entry.err != nil {
				ttl = min(ttl, cacheTTL)
			}
			done := entry.done // the timer must not keep the value of an entry that has been dropped
			time.AfterFunc(ttl-expiryTick+sleep.ToTick(expiryTick), func() {
				c.mu.Lock()
				defer c.mu.Unlock()
				if now := c.values[key]; now != nil && now.done == done {
					delete(c.values, key)
				}
			})
		}()
	}
	c.mu.Unlock()
	sleep.Until(ctx, entry.done)
	select {
	case <-entry.done: // a finished value counts even if ctx is done
		value, _ := entry.value.(T)
		return value, entry.err
	default:
		return *new(T), shortError(ctx.Err())
	}
}

// invalidate drops the entries whose targets begin with prefix. An empty prefix drops all.
func (c *cache) invalidate(prefix string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.values, func(k cacheKey, _ *cacheEntry) bool { return strings.HasPrefix(k.target, prefix) })
}

// noteResult remembers whether a request to a node has timed out, for timeoutFor.
func (c *cache) noteResult(address string, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.timedOut[address] = errors.Is(err, errTimeout)
}

// timeoutFor returns how long to wait for a node. It is short after a timeout, so that a hung node does not slow every
// page.
func (c *cache) timeoutFor(node *member) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case node.Self: // the local node is up, however busy it is
		return 5 * c.timeout
	case c.timedOut[node.addressOrID()]:
		return min(c.timeout, shortTimeout)
	}
	return c.timeout
}

// maxCachedTarget limits the requests whose answers are cached, because users choose parts of them.
const maxCachedTarget = 16 << 10

// fetch gets target from a member, or from the cache if it was fetched within cacheTTL.
func fetch[T any](ctx context.Context, a *Admin, m *member, c caller, target string) (*T, error) {
	if err := m.unreachableError(); err != nil {
		return nil, err
	}
	if m.Address == "" && !m.Self {
		if m.lacksDocument() {
			return nil, errJoining
		}
		return nil, errNoAPI
	}
	cache := a.cacheOf(ctx)
	ctx, cancel := context.WithTimeout(ctx, cache.timeoutFor(m))
	defer cancel()
	ttl := keepIf(len(target) <= maxCachedTarget, cacheTTL)
	return cached(ctx, cache, cacheKey{m.addressOrID(), target}, ttl, func() (*T, error) {
		ctx, cancel := context.WithTimeout(context.Background(), cache.timeout) // other callers share this request
		defer cancel()
		into, askedAt := new(T), time.Now()
		err := c.get(ctx, target, into)
		cache.noteResult(m.addressOrID(), err)
		if err != nil {
			return nil, err
		}
		if s, ok := any(into).(*statsAnswer); ok {
			s.at, s.askedAt = time.Now().Add(-time.Duration(s.AgeMs)*time.Millisecond), askedAt
		}
		return into, nil
	})
}

var (
	errNoAPI   = errors.New("has no HTTP API (--http-address)")
	errJoining = errors.New("is still joining: its addresses and topics are not known yet")
)

// reply is the answer of one member.
type reply[T any] struct {
	member *member

	// value may be nil or incomplete if err is not nil.
	value *T

	err  error
	took time.Duration
}

// replies holds the replies of several members, in the order of the member list.
type replies[T any] []reply[T]

// ask calls get for all members at the same time.
func ask[T any](members memberList, get func(*member) (*T, error)) replies[T] {
	all := make(replies[T], len(members))
	var asked sync.WaitGroup
	for i, m := range members {
		asked.Go(func() {
			began := time.Now()
			value, err := get(m)
			all[i] = reply[T]{m, value, err, time.Since(began)}
		})
	}
	asked.Wait()
	return all
}

// askAll sends a request to all members at the same time.
func askAll[T any](ctx context.Context, a *Admin, members memberList, target string) replies[T] {
	return ask(members, func(m *member) (*T, error) { return fetch[T](ctx, a, m, a.nsqd(m), target) })
}

func (r replies[T]) answered() iter.Seq2[*member, *T] {
	return func(yield func(*member, *T) bool) {
		for _, one := range r {
			if one.err == nil && !yield(one.member, one.value) {
				return
			}
		}
	}
}

// noteUnchecked marks the members that failed to report part, such as "policies", which raises an alert. Sidecars and
// members without that route are exempt. A refusal for lack of rights counts only if the part is required.
func (r replies[T]) noteUnchecked(part string, required bool) {
	for _, one := range r {
		counts := one.member.Answers // a member that does not answer at all is reported as down
		if nodehttp.Forbidden(one.err) {
			counts = required
		}
		if counts && one.err != nil && !hasStatus(one.err, http.StatusNotFound) && !one.member.Sidecar {
			one.member.whyUnchecked = "its " + part + " cannot be checked: " + one.err.Error()
		}
	}
}

// coverage lists the members that did not answer, except those that left the mesh. on404, if not empty, replaces the reason for
// members that answered 404.
func (r replies[T]) coverage(on404 string) Coverage {
	c := Coverage{At: time.Now(), Missing: []Missing{}}
	for _, one := range r {
		if one.member.Standing().IsStopped() {
			continue
		}
		c.Asked++
		c.TookMs = max(c.TookMs, milliseconds(one.took))
		if one.err == nil {
			continue
		}
		missing := Missing{Node: one.member.Name, Address: one.member.Address, Reason: one.err.Error()}
		missing.Forbidden = nodehttp.Forbidden(one.err)
		if on404 != "" && hasStatus(one.err, http.StatusNotFound) {
			missing.Reason = on404
		}
		c.Missing = append(c.Missing, missing)
	}
	return c
}

// And merges two records of which nodes have answered, for a result that took two rounds of requests.
func (c Coverage) And(d Coverage) Coverage {
	c.TookMs += d.TookMs
	c.Asked = max(c.Asked, d.Asked)
	c.Uncounted = slices.Concat(c.Uncounted, d.Uncounted)
	c.Missing = slices.Clone(c.Missing)
	for _, m := range d.Missing {
		if !slices.ContainsFunc(c.Missing, func(n Missing) bool { return n.Node == m.Node }) {
			c.Missing = append(c.Missing, m)
		}
	}
	slices.SortFunc(c.Missing, func(a, b Missing) int { return strings.Compare(a.Node, b.Node) })
	return c
}

func milliseconds(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }

// VitalsOf asks the member with an id for its vitals. The answer is never cached.
func (a *Admin) VitalsOf(ctx context.Context, id string) (v api.Vitals, err error) {
	members, err := a.recentMembers(ctx)
	i := slices.IndexFunc(members, func(m *member) bool { return m.ID == id })
	if i < 0 {
		return v, cmp.Or(err, errors.New("it is no member of the mesh"))
	}
	err = a.nsqd(members[i]).get(ctx, vitalTarget, &v)
	return v, err
}
