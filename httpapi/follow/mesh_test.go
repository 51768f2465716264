package follow

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"testing"

	"github.com/nsqmesh/nsqmesh/node/client/watch"
)

// directory is a lookup that the test controls. A real one would add the server's dependencies to the go.sum of every program that
// imports this package; node/client/integration tests with real nodes.
type directory struct {
	web *httptest.Server

	mu       sync.Mutex
	entries  []*entry
	deleted  bool // the last change deleted all topics
	stopping bool
	revision int
	changed  chan struct{} // closed and replaced at each change
}

// entry is a node that a directory lists.
type entry struct {
	node   watch.Node
	topics []string
}

func startDirectory(t testing.TB) *directory {
	d := newDirectory()
	t.Cleanup(d.stop)
	return d
}

func newDirectory() *directory {
	d := &directory{changed: make(chan struct{})}
	d.web = httptest.NewServer(d)
	return d
}

func (d *directory) stop() {
	d.web.Config.Close()
	d.web.Close()
}

// ServeHTTP answers GET /watch.
func (d *directory) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	q := req.URL.Query()
	r, changed := d.report(q["topic"])
	if r.Token == q.Get("since") && q.Get("wait") != "0s" {
		select {
		case <-changed:
		case <-req.Context().Done():
		}
		r, _ = d.report(q["topic"])
	}
	json.NewEncoder(w).Encode(r)
}

// RoundTrip answers without a network.
func (d *directory) RoundTrip(req *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	d.ServeHTTP(w, req)
	return w.Result(), nil
}

func (d *directory) report(topics []string) (r watch.Report, changed <-chan struct{}) {
	d.mu.Lock()
	defer d.mu.Unlock()
	r = watch.Report{Token: fmt.Sprintf("%p-%d", d, d.revision), Snapshot: true, Stopping: d.stopping, Publishers: []watch.Node{}}
	for _, e := range d.entries {
		r.Publishers = append(r.Publishers, e.node)
	}
	for _, name := range topics {
		t := watch.Topic{Topic: name, Deleted: d.deleted}
		for _, e := range d.entries {
			if slices.Contains(e.topics, name) {
				t.Producers = append(t.Producers, e.node)
			}
		}
		r.Topics = append(r.Topics, t)
	}
	return r, d.changed
}

func (d *directory) change(f func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	close(d.changed)
	d.revision, d.deleted, d.changed = d.revision+1, false, make(chan struct{})
	f()
}

// add lists a node until remove is called.
func (d *directory) add(f *fakeNsqd, zone, region string, topics ...string) (remove func()) {
	e := &entry{watch.Node{BroadcastAddress: "127.0.0.1", TCPPort: f.port(), Zone: zone, Region: region}, topics}
	d.change(func() { d.entries = append(d.entries, e) })
	return func() {
		d.change(func() { d.entries = slices.DeleteFunc(d.entries, func(o *entry) bool { return o == e }) })
	}
}

func (d *directory) deleteTopics() { d.change(func() { d.entries, d.deleted = nil, true }) }

// ExampleLookups returns the lookup addresses of the examples' mesh: one node with one message.
var ExampleLookups = sync.OnceValue(func() []string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		panic(err)
	}
	f, d := newNsqd(l), newDirectory()
	f.queue = []string{"an order"}
	d.add(f, "", "", "orders")
	return []string{d.web.URL}
})

func mesh(directories ...*directory) Mesh {
	m := Mesh{Log: slog.New(slog.DiscardHandler)}
	for _, d := range directories {
		m.Lookups = append(m.Lookups, d.web.URL)
	}
	return m
}
