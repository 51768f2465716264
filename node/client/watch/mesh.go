// Package watch finds the nodes of a mesh, or the nsqds of stock nsqlookupds, for client libraries: those that have a topic and those that
// accept publishes. It long-polls GET /watch of one lookup at a time, and regularly polls lookups that have no /watch.
package watch

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"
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

	HTTP *http.Client // for lookups; a plain one if nil. It must not have a Timeout, because watches are long polls
	Log  *slog.Logger // slog.Default() if nil
}

// Watcher follows the lookups of a Mesh. All Watchers of a process with the same lookups, http.Client and Secret share one request.
type Watcher struct {
	// Poll is the interval for polling lookups without /watch, a minute by default. Change it before Run.
	Poll time.Duration

	// Secret is sent to the lookups, as go-nsq does, unless it is empty. Set it before Run.
	Secret string

	// Tried is closed once a lookup has answered or all have failed.
	Tried chan struct{}

	mesh      Mesh
	lookups   []*lookup
	topic     string // the only one of interest, or empty; nodes that accept publishes are always reported
	onReport  func(*Report)
	markTried func()

	asked int // lookups without /watch that have answered in this round; only the group's run uses it
}

var plainClient = &http.Client{}

// New returns a Watcher that calls onReport with every update about a topic and about the nodes that accept publishes.
func New(m Mesh, topic string, onReport func(*Report)) (*Watcher, error) {
	if m.HTTP == nil {
		m.HTTP = plainClient
	}
	if m.Log == nil {
		m.Log = slog.Default()
	}
	w := &Watcher{Poll: time.Minute, Tried: make(chan struct{}), mesh: m, topic: topic, onReport: onReport}
	w.markTried = sync.OnceFunc(func() { close(w.Tried) })
	for _, address := range m.Lookups {
		u, err := parseLookup(address)
		if err != nil {
			return nil, err
		}
		w.lookups = append(w.lookups, &lookup{url: u})
	}
	if w.lookups == nil {
		return nil, fmt.Errorf("%w: there is none", ErrLookup)
	}
	return w, nil
}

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
	if u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
		return nil, fmt.Errorf("%w: %q", ErrLookup, given)
	}
	u.Path = strings.TrimSuffix(strings.TrimSuffix(u.Path, "/"), "/lookup")
	return u, nil
}
