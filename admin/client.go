package admin

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// maxAnswer limits the size of a node's response, in bytes.
const maxAnswer = 256 << 20

// caller calls one HTTP API of one node.
type caller struct {
	own    http.Handler // for the local node, which is called in process
	client *http.Client // for all other nodes
	base   string       // "http://host:port", as clients reach the node
	gossip string       // host where other members reach it
	token  string       // of this node; empty if none is required

	tokenNeedsTLS bool
}

// statusError is a response with a status other than 200.
type statusError struct {
	status  int
	message string
	port    int // the HTTPS port, if the node requires HTTPS
}

func (r *statusError) Error() string {
	if r.message == "" {
		return fmt.Sprintf("answered %d %s", r.status, http.StatusText(r.status))
	}
	return fmt.Sprintf("answered %d %s", r.status, r.message)
}

// hasStatus reports whether err is a response with the given status.
func hasStatus(err error, status int) bool {
	r, ok := errors.AsType[*statusError](err)
	return ok && r.status == status
}

// newClient returns a client that keeps a few idle connections to each of many nodes.
func newClient(o Options) *http.Client {
	protocols := new(http.Protocols)
	protocols.SetHTTP1(true)
	transport := &http.Transport{
		DialContext:     nodeDialer{net.Dialer{Timeout: o.Timeout}}.dial,
		TLSClientConfig: o.TLS, IdleConnTimeout: time.Minute, MaxIdleConnsPerHost: 4, Protocols: protocols,
	}
	if o.Secure != nil {
		o.Secure(transport)
	}
	return &http.Client{Transport: transport}
}

// firstDialTimeout is the timeout for connecting to the client address when the gossip host is available as a fallback.
const firstDialTimeout = 300 * time.Millisecond

// gossipHost is the context key of the fallback host.
type gossipHost struct{}

type nodeDialer struct{ net.Dialer }

// dial connects to a node's client address. That address may be unreachable from other nodes, as in a container network, so dial
// falls back to the same port on the node's gossip host.
func (d nodeDialer) dial(ctx context.Context, network, address string) (net.Conn, error) {
	host, port, _ := net.SplitHostPort(address)
	gossip, _ := ctx.Value(gossipHost{}).(string)
	if gossip == "" || gossip == host {
		return d.DialContext(ctx, network, address)
	}
	first, cancel := context.WithTimeout(ctx, firstDialTimeout)
	defer cancel()
	conn, err := d.DialContext(first, network, address)
	if err == nil {
		return conn, nil
	}
	conn, gossipErr := d.DialContext(ctx, network, net.JoinHostPort(gossip, port))
	if gossipErr != nil {
		return nil, errors.Join(err, gossipErr)
	}
	return conn, nil
}

// get sends a GET and decodes the response.
func (c caller) get(ctx context.Context, target string, into any) error {
	return c.call(ctx, http.MethodGet, target, nil, into)
}

// post sends a POST and decodes the response, unless into is nil.
func (c caller) post(ctx context.Context, target string, body []byte, into any) error {
	return c.call(ctx, http.MethodPost, target, body, into)
}

// call sends a request, and repeats it over HTTPS if the node requires that.
func (c caller) call(ctx context.Context, method, target string, body []byte, into any) error {
	err := c.callOnce(ctx, c.base, method, target, body, into)
	r, ok := errors.AsType[*statusError](err)
	address, plain := strings.CutPrefix(c.base, "http://")
	if !ok || r.status != http.StatusForbidden || r.port <= 0 || !plain {
		return err
	}
	host, _, _ := net.SplitHostPort(address)
	return c.callOnce(ctx, "https://"+net.JoinHostPort(host, strconv.Itoa(r.port)), method, target, body, into)
}

func (c caller) callOnce(ctx context.Context, base, method, target string, body []byte, into any) error {
	ctx = context.WithValue(ctx, gossipHost{}, c.gossip)
	req, err := http.NewRequestWithContext(ctx, method, base+target, bytes.NewReader(body))
	if err != nil {
		return fmt.Errorf("create request for %s: %w", base, err)
	}
	req.Header.Set("Accept", "application/vnd.nsq; version=1.0")
	req.Header.Set("User-Agent", api.QuietAgent)
	if c.token != "" && (req.URL.Scheme == "https" || !c.tokenNeedsTLS) {
		req.Header.Set("Authorization", "Bearer "+c.token)
	}
	status, answer, err := c.exchange(req)
	switch {
	case err != nil:
		return shortError(err)
	case status != http.StatusOK:
		var said api.Error
		_ = json.Unmarshal(answer, &said) // the body may not be JSON
		if said.Reason != "" {
			said.Message += ": " + said.Reason
		}
		return &statusError{status, said.Message, said.HTTPSPort}
	case into == nil:
		return nil
	}
	if err := json.Unmarshal(answer, into); err != nil {
		return fmt.Errorf("decode response: %w", err)
	}
	return nil
}

// localCaller is the RemoteAddr of the requests that the pages pass to this node's own handlers. No connection has that address.
const localCaller = "admin"

func (c caller) exchange(req *http.Request) (status int, answer []byte, err error) {
	if c.own != nil {
		req.RequestURI, req.RemoteAddr = req.URL.RequestURI(), localCaller
		w := &localResponse{header: http.Header{}, status: http.StatusOK}
		c.own.ServeHTTP(w, req)
		return w.status, w.Bytes(), nil
	}
	resp, err := c.client.Do(req)
	if err != nil {
		return 0, nil, err
	}
	defer resp.Body.Close()
	var body bytes.Buffer
	body.Grow(int(max(min(resp.ContentLength, maxAnswer), 0)) + bytes.MinRead)
	_, err = body.ReadFrom(io.LimitReader(resp.Body, maxAnswer))
	return resp.StatusCode, body.Bytes(), err
}

// localResponse records the response of a local handler.
type localResponse struct {
	bytes.Buffer
	header http.Header
	status int
}

func (w *localResponse) Header() http.Header    { return w.header }
func (w *localResponse) WriteHeader(status int) { w.status = status }

// shortError shortens an error for display. It drops the URL, because the node is named next to the error.
func shortError(err error) error {
	if u, ok := errors.AsType[*url.Error](err); ok {
		err = u.Err
	}
	if cert, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return fmt.Errorf("requires HTTPS, and its certificate is not trusted (set its CA with --tls-root-ca-file on all nodes): %w", cert.Err)
	}
	if e, ok := errors.AsType[net.Error](err); ok && e.Timeout() { // as context.DeadlineExceeded is
		return errTimeout
	}
	return err
}

var errTimeout = errors.New("did not answer in time")

// shortTimeout is the timeout for a node whose last request timed out. It is enough for a node that has recovered.
const shortTimeout = 100 * time.Millisecond

// cache is a short-lived cache that computes each value once for all concurrent callers. They share it and must not change it.
type cache struct {
	mu       sync.Mutex
	values   map[cacheKey]*cacheEntry
	timedOut map[string]bool // by address: whether the node's last request timed out
}

// cacheKey is a cache key: a request to a node or, without an address, the name of another cached value.
type cacheKey struct{ address, target string }

// cacheEntry is a cache entry. value and err are valid once done is closed.
type cacheEntry struct {
	done  chan struct{}
	value any
	err   error
}

// cached returns the cached value for k, or calls produce and caches its result for age. If ctx ends first, produce keeps running
// for the other callers.
func cached[T any](ctx context.Context, m *cache, k cacheKey, age time.Duration, produce func() (T, error)) (T, error) {
	m.mu.Lock()
	p := m.values[k]
	if p == nil {
		p = &cacheEntry{done: make(chan struct{})}
		m.values[k] = p
		go func() {
			p.value, p.err = produce()
			close(p.done)
			if p.err != nil {
				age = min(age, cacheTTL)
			}
			time.AfterFunc(age, func() {
				m.mu.Lock()
				defer m.mu.Unlock()
				if m.values[k] == p {
					delete(m.values, k)
				}
			})
		}()
	}
	m.mu.Unlock()
	select { // prefer a finished value even if ctx is done
	case <-p.done:
	default:
		select {
		case <-p.done:
		case <-ctx.Done():
			var none T
			return none, shortError(ctx.Err())
		}
	}
	value, _ := p.value.(T)
	return value, p.err
}

// invalidate drops the cached answers for target or, if target is empty, all cached values.
func (m *cache) invalidate(target string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	maps.DeleteFunc(m.values, func(k cacheKey, _ *cacheEntry) bool { return target == "" || k.target == target })
}

// noteResult records whether a request to a node timed out.
func (m *cache) noteResult(address string, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.timedOut[address] = errors.Is(err, errTimeout)
}

// timeoutFor returns how long a caller waits for a node.
func (a *Admin) timeoutFor(node *member) time.Duration {
	a.cache.mu.Lock()
	defer a.cache.mu.Unlock()
	switch {
	case node.Self: // the local node is up, however busy it is
		return 5 * a.Timeout
	case a.cache.timedOut[node.Address]:
		return min(a.Timeout, shortTimeout)
	}
	return a.Timeout
}

// fetch gets target from a member, or from the cache if it was fetched within cacheTTL.
func fetch[T any](ctx context.Context, a *Admin, m *member, c caller, target string) (*T, error) {
	if err := m.unreachableError(); err != nil {
		return nil, err
	}
	if m.Address == "" && !m.Self {
		return nil, errNoAPI
	}
	ctx, cancel := context.WithTimeout(ctx, a.timeoutFor(m))
	defer cancel()
	return cached(ctx, a.cache, cacheKey{m.Address, target}, cacheTTL, func() (*T, error) {
		ctx, cancel := context.WithTimeout(context.Background(), a.Timeout)
		defer cancel()
		into := new(T)
		err := c.get(ctx, target, into)
		a.cache.noteResult(m.Address, err)
		if err != nil {
			return nil, err
		}
		if s, ok := any(into).(*statsAnswer); ok {
			s.at = time.Now().Add(-time.Duration(s.AgeMs) * time.Millisecond)
		}
		return into, nil
	})
}

var errNoAPI = errors.New("has no HTTP API (--http-address)")

// reply is the answer of one member.
type reply[T any] struct {
	member *member
	value  *T
	err    error
	took   time.Duration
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

// answered iterates over the members that answered and their answers.
func (r replies[T]) answered() iter.Seq2[*member, *T] {
	return func(yield func(*member, *T) bool) {
		for _, one := range r {
			if one.err == nil && !yield(one.member, one.value) {
				return
			}
		}
	}
}

// coverage lists the members that did not answer, except those that left the mesh. on404, if not empty, replaces the reason for
// members that answered 404.
func (r replies[T]) coverage(on404 string) Coverage {
	c := Coverage{At: time.Now(), Missing: []Missing{}}
	for _, one := range r {
		if one.member.Status == "left" {
			continue
		}
		c.Asked++
		c.TookMs = max(c.TookMs, milliseconds(one.took))
		if one.err == nil {
			continue
		}
		missing := Missing{Node: one.member.Name, Address: one.member.Address, Reason: one.err.Error()}
		if on404 != "" && hasStatus(one.err, http.StatusNotFound) {
			missing.Reason = on404
		}
		c.Missing = append(c.Missing, missing)
	}
	return c
}

// And merges the coverage of two parts of an answer.
func (c Coverage) And(d Coverage) Coverage {
	c.TookMs += d.TookMs
	c.Asked = max(c.Asked, d.Asked)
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
