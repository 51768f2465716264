package lookupd

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/names"
	"github.com/nsqmesh/nsqmesh/internal/nodehttp"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

// TopicLister lists the topics of this node's own nsqd.
type TopicLister interface {
	Topics() []string
	Channels(topic string) (channels []string, exists bool)
}

// Changes reports which topics changed.
type Changes interface {
	C() <-chan struct{} // receives after changes; signals may coalesce
	Names() []string    // topics that changed since the last call
}

// RegistrarOptions configures a Registrar.
type RegistrarOptions struct {
	Node           registry.Producer // sent to nsqlookupds in IDENTIFY
	Member         string            // this node's owner id, by which a node of its own mesh recognizes it
	MaxBodySize    int64             // of an answer
	ConnectTimeout time.Duration     // of HTTP requests
	RequestTimeout time.Duration
	Log            *slog.Logger
}

// Registrar registers this node with stock nsqlookupds.
type Registrar struct {
	o      RegistrarOptions
	queues TopicLister
	client *http.Client

	changed chan struct{} // signals a change of addrs

	mu    sync.Mutex
	addrs []string         // as set
	peers map[string]*peer // by address; only Run changes them
}

// NewRegistrar returns a Registrar without connections.
func NewRegistrar(o RegistrarOptions, q TopicLister) *Registrar {
	return &Registrar{o: o, queues: q, client: newClient(o), changed: make(chan struct{}, 1), peers: map[string]*peer{}}
}

// SetPeers sets the addresses of the nsqlookupds. Others are disconnected.
func (r *Registrar) SetPeers(addrs []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.addrs = slices.Clone(addrs)
	sleep.Signal(r.changed)
}

// Run keeps this node registered until ctx is done. It unregisters nothing then: the connections just end.
func (r *Registrar) Run(ctx context.Context, changes Changes) error {
	var runs sync.WaitGroup
	defer runs.Wait()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-r.changed:
			r.reconcile(ctx, &runs)
		case <-changes.C():
			r.enqueue(changes.Names())
		}
	}
}

// reconcile ends the peers whose addresses are gone, and starts those that are new.
func (r *Registrar) reconcile(ctx context.Context, runs *sync.WaitGroup) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for addr, p := range r.peers {
		if !slices.Contains(r.addrs, addr) {
			p.stop()
			delete(r.peers, addr)
		}
	}
	for _, addr := range r.addrs {
		if r.peers[addr] == nil {
			p := newPeer(r, addr)
			r.peers[addr] = p
			ctx, stop := context.WithCancel(ctx)
			p.stop = stop
			runs.Go(func() { p.run(ctx) })
		}
	}
}

// enqueue queues topics for all peers. It checks now whether each exists, because a deleted one may soon be created again.
func (r *Registrar) enqueue(topics []string) {
	if len(r.peers) == 0 { // needs no lock: only Run, the caller, changes r.peers
		return
	}
	for _, topic := range topics {
		_, exists := r.queues.Channels(topic)
		for _, p := range r.peers {
			p.enqueue(topic, !exists)
		}
	}
}

func (r *Registrar) list() []*peer {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Collect(maps.Values(r.peers))
}

const maxAnswer = 16 << 20

func newClient(o RegistrarOptions) *http.Client {
	dialer := &net.Dialer{Timeout: o.ConnectTimeout}
	return &http.Client{
		Timeout: o.RequestTimeout,
		Transport: &http.Transport{
			DialContext: dialer.DialContext, TLSHandshakeTimeout: o.ConnectTimeout,
			DisableKeepAlives: true, // topics are created rarely, and an idle connection may be dead by then
		},
	}
}

// Channels asks all nsqlookupds at the same time for the channels of a topic, and returns those of all answers, without the
// ephemeral ones. A new topic starts with these channels, so that they miss no message.
func (r *Registrar) Channels(ctx context.Context, topic string) []string {
	found := map[string]struct{}{}
	for _, answer := range askAll[struct{ Channels []string }](ctx, r, "/channels", url.Values{"topic": {topic}}) {
		for _, channel := range answer.Channels {
			if names.ValidChannel(channel) && !names.Ephemeral(channel) {
				found[channel] = struct{}{}
			}
		}
	}
	return slices.Sorted(maps.Keys(found))
}

// Tombstoned reports whether an nsqlookupd hides this node from the lookups of a topic.
func (r *Registrar) Tombstoned(ctx context.Context, topic string) bool {
	for _, answer := range askAll[struct{ Producers []api.Producer }](ctx, r, "/nodes", nil) {
		for _, p := range answer.Producers {
			if p.BroadcastAddress != r.o.Node.BroadcastAddress || p.HTTPPort != r.o.Node.HTTPPort {
				continue
			}
			if i := slices.Index(p.Topics, topic); i >= 0 && i < len(p.Tombstones) && p.Tombstones[i] {
				return true
			}
		}
	}
	return false
}

// askAll gets a path from all nsqlookupds at the same time. One that fails is logged, and its answer is empty.
func askAll[Answer any](ctx context.Context, r *Registrar, path string, query url.Values) []Answer {
	peers := r.list()
	answers := make([]Answer, len(peers))
	var asks sync.WaitGroup
	for i, p := range peers {
		asks.Go(func() {
			if err := p.getJSON(ctx, path, query, &answers[i]); err != nil {
				r.o.Log.Warn("failed to query nsqlookupd", "address", p.addr, "path", path, "query", query.Encode(), "err", err)
			}
		})
	}
	asks.Wait()
	return answers
}

func (p *peer) getJSON(ctx context.Context, path string, query url.Values, answer any) error {
	d := p.info.Load()
	if d == nil || d.BroadcastAddress == "" {
		return errors.New("not connected yet")
	}
	at := url.URL{Scheme: "http", Host: net.JoinHostPort(d.BroadcastAddress, strconv.Itoa(d.HTTPPort)), Path: path, RawQuery: query.Encode()}
	err := p.registrar.get(ctx, at, answer)
	if e, ok := errors.AsType[*nodehttp.StatusError](err); ok && e.Status == http.StatusForbidden && e.HTTPSPort > 0 { // it requires TLS
		at.Scheme, at.Host = "https", net.JoinHostPort(d.BroadcastAddress, strconv.Itoa(e.HTTPSPort))
		return p.registrar.get(ctx, at, answer)
	}
	return err
}

func (r *Registrar) get(ctx context.Context, at url.URL, answer any) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, at.String(), nil)
	if err != nil {
		return err
	}
	req.Header.Set("Accept", "application/vnd.nsq; version=1.0")
	resp, err := r.client.Do(req)
	if err != nil {
		return err
	}
	resp.Body, resp.ContentLength = http.MaxBytesReader(nil, resp.Body, maxAnswer), min(resp.ContentLength, maxAnswer)
	return nodehttp.Read(resp, answer)
}
