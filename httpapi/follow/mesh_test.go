package follow

import (
	"context"
	"log/slog"
	"net"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/nsqmesh/nsqmesh/httpapi"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

// directory is the lookup API of a node, with a registry that the test controls.
type directory struct {
	*registry.Registry
	web *httptest.Server
}

func startDirectory(t testing.TB) *directory {
	t.Helper()
	d := newDirectory()
	t.Cleanup(d.stop)
	return d
}

func newDirectory() *directory {
	r := registry.New(registry.Options{ID: strings.Repeat("0", 31) + "1"}, nil)
	web := httptest.NewServer(httpapi.NewLookupd(httpapi.LookupdOptions{
		Directory: r, Metadata: intents{r}, Log: slog.New(slog.DiscardHandler),
	}))
	return &directory{r, web}
}

func (d *directory) stop() {
	d.web.CloseClientConnections()
	d.web.Close()
}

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

// intents applies changes to the registry only, without queues.
type intents struct{ *registry.Registry }

func (m intents) CreateTopic(_ context.Context, topic string) error {
	m.Intend(registry.Intent{Kind: registry.Create, Topic: topic})
	return nil
}

func (m intents) CreateChannel(_ context.Context, topic, channel string) error {
	m.Intend(registry.Intent{Kind: registry.Create, Topic: topic, Channel: channel})
	return nil
}

func (m intents) DeleteTopic(_ context.Context, topic string) error {
	m.Intend(registry.Intent{Kind: registry.Delete, Topic: topic})
	return nil
}

func (m intents) DeleteChannel(_ context.Context, topic, channel string) error {
	m.Intend(registry.Intent{Kind: registry.Delete, Topic: topic, Channel: channel})
	return nil
}

// add lists a node.
func (d *directory) add(f *fakeNsqd, zone, region string, topics ...string) *registry.RegisteredNsqd {
	g := d.Identify(registry.Producer{
		RemoteAddress: f.address(), BroadcastAddress: "127.0.0.1", TCPPort: f.port(), TopologyZone: zone, TopologyRegion: region,
	})
	for _, topic := range topics {
		g.Register(topic, "")
	}
	return g
}

func mesh(directories ...*directory) Mesh {
	m := Mesh{Log: slog.New(slog.DiscardHandler)}
	for _, d := range directories {
		m.Lookups = append(m.Lookups, d.web.URL)
	}
	return m
}
