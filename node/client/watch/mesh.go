// Package watch tells a program which nodes have a topic and which accept publishes, as soon as that changes. It is for authors of
// client libraries; node/client and httpapi/follow use it.
//
//	w, err := watch.New(watch.Mesh{Lookups: []string{"10.0.0.1:4161"}}, "orders", func(r *watch.Report) {
//		if t := r.Find("orders"); t != nil {
//			connectTo(t.Producers)
//		}
//	})
//	w.Run(ctx)
//
// It long-polls GET /watch of one lookup at a time, and regularly polls stock nsqlookupds, which have no /watch.
//
// The exported API of this package is stable: programs that use it keep working with later releases.
package watch

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/nsqio/go-nsq"
)

// ErrLookup is returned for an invalid lookup address.
var ErrLookup = errors.New("bad lookup address")

// Mesh holds the lookup addresses of a mesh and the location of the client.
type Mesh struct {
	// Lookups are lookup HTTP addresses (port 4161) of some nodes: host:port, or a URL to which /watch is added. One that
	// answers is enough.
	Lookups []string

	// Zone and Region are those of the client; a Producer prefers nodes with the same ones.
	Zone, Region string

	// HTTP is the client for lookups. It must not have a Timeout, because watches are long polls. The default ignores HTTP_PROXY, so
	// that no secret reaches a proxy unasked.
	HTTP *http.Client

	// Log gets a line when a lookup begins to fail or to answer. If it is nil, a Watcher uses
	// slog.Default.
	Log *slog.Logger
}

// Watcher follows the lookups of a Mesh. Watchers with the same settings share one request for up to 50 topics.
type Watcher struct {
	// Poll is the interval for polling lookups without /watch, a minute by default. Change it before Run.
	Poll time.Duration

	// Jitter is the fraction of Poll by which the intervals vary, 0.3 by default. Change it before Run.
	Jitter float64

	// Timeout limits how long a lookup may take to answer, a minute by default. A lookup gets three seconds at first, and more only
	// while none answers in time. Change it before Run.
	Timeout time.Duration

	// Secret is sent to the lookups, as go-nsq does, unless it is empty. A host:port beyond loopback does not get it,
	// because it would cross the network unencrypted: begin that address with https://, or http:// to allow it. Set it before Run.
	Secret string

	// Tried is closed once a lookup has answered or all have failed.
	Tried chan struct{}

	mesh    Mesh
	lookups []endpoint

	// topic is the watched topic, or empty if only the nodes that accept publishes are of interest.
	topic string

	onReport func(*Report)

	// markTried closes Tried. Only its first call counts.
	markTried func()

	// group is nil unless the watcher is running. The lock of groups guards it.
	group *group
}

var plainClient = &http.Client{Transport: &http.Transport{IdleConnTimeout: 90 * time.Second, ForceAttemptHTTP2: true}}

// New returns a Watcher that calls onReport with every update about a topic and about the nodes that
// accept publishes. A publisher leaves topic empty. Nothing happens until [Watcher.Run] or
// [Watcher.Start].
//
// Watchers that share a request get the same reports, one after another. So onReport should return
// soon, and must not change its report.
func New(m Mesh, topic string, onReport func(*Report)) (*Watcher, error) {
	m.HTTP, m.Log = cmp.Or(m.HTTP, plainClient), cmp.Or(m.Log, slog.Default())
	w := &Watcher{Poll: time.Minute, Jitter: 0.3, Timeout: time.Minute, Tried: make(chan struct{}), mesh: m, topic: topic, onReport: onReport}
	w.markTried = sync.OnceFunc(func() { close(w.Tried) })
	for _, address := range m.Lookups {
		u, err := parseLookup(address)
		if err != nil {
			return nil, err
		}
		isLocal := u.Hostname() == "localhost" || net.ParseIP(u.Hostname()).IsLoopback()
		w.lookups = append(w.lookups, endpoint{url: u, getsSecret: isLocal || strings.Contains(address, "://")})
	}
	if w.lookups == nil {
		return nil, fmt.Errorf("%w: there is none", ErrLookup)
	}
	return w, nil
}

// Configure sets Poll, Jitter, Timeout and Secret as go-nsq would from config. Call it before Run. A consumer with
// "no-relay" in its user agent gets no relayed messages, so it is told exactly the nodes that have its topic.
func (w *Watcher) Configure(config *nsq.Config) {
	w.Poll, w.Jitter, w.Timeout = config.LookupdPollInterval, config.LookupdPollJitter, config.LookupdPollTimeout
	if config.LookupdAuthorization {
		w.Secret = config.AuthSecret
	}
	if w.topic != "" && strings.Contains(config.UserAgent, "no-relay") {
		for _, l := range w.lookups {
			query := l.url.Query()
			query.Set("for", "inspect")
			l.url.RawQuery = query.Encode()
		}
	}
}

// endpoint is the address of a lookup.
type endpoint struct {
	url *url.URL

	// getsSecret is set if the address is on loopback, or the program has chosen its scheme.
	getsSecret bool
}

// String tells endpoints apart, for the key of a group.
func (e endpoint) String() string { return fmt.Sprint(e.url, e.getsSecret) }

// parseLookup accepts the same nsqlookupd addresses as go-nsq, and returns the base URL of the endpoints.
func parseLookup(address string) (*url.URL, error) {
	given := address
	if !strings.Contains(address, "://") {
		if _, _, err := net.SplitHostPort(address); err != nil {
			return nil, fmt.Errorf("%w: %w", ErrLookup, err)
		}
		address = "http://" + address
	}
	u, err := url.Parse(address)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrLookup, err)
	}
	if u.Host == "" || (u.Scheme != "http" && u.Scheme != "https") {
		return nil, fmt.Errorf("%w: %q", ErrLookup, given)
	}
	u.Path = strings.TrimSuffix(strings.TrimSuffix(u.Path, "/"), "/lookup")
	return u, nil
}
