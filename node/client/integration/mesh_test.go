package integration

import (
	"log/slog"
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/cmd/server"
	"github.com/nsqmesh/nsqmesh/cmd/server/servertest"
	"github.com/nsqmesh/nsqmesh/httpapi/follow"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// Both consumers learn of each node that gets the topic, reconnect to one that restarts, and leave when the topic is deleted.
func TestConsumersFollowAMesh(t *testing.T) {
	nodes := servertest.StartMesh(t, 2, func(o *server.Options) { o.Relay = false })
	mesh := follow.Mesh{Lookups: []string{nodes[0].LookupHTTP}, Log: slog.New(slog.DiscardHandler)}
	var handled [2]atomic.Int32
	count := func(n *atomic.Int32) nsq.HandlerFunc { return func(*nsq.Message) error { n.Add(1); return nil } }
	post := func(path string) {
		resp, err := http.Post("http://"+nodes[0].LookupHTTP+path, "", nil)
		if err != nil || resp.StatusCode != http.StatusOK {
			t.Fatal(path, resp, err)
		}
		resp.Body.Close()
	}
	own := newConsumer(t, count(&handled[0]), 1)
	config := nsq.NewConfig()
	config.MaxInFlight = 10
	config.Logger = nil
	stock, _ := follow.NewConsumer("t", "other", config)
	stock.AddHandler(count(&handled[1]))
	defer stock.Stop()
	if own.Follow(mesh) != nil || stock.Follow(mesh) != nil {
		t.Fatal("failed to follow")
	}
	connected := func(n int) func() bool {
		return func() bool { return own.Stats().Connections == n && stock.Stats().Connections == n }
	}
	served := func(n *servertest.Node) {
		p, before := newProducer(t, n.TCP), [2]int32{handled[0].Load(), handled[1].Load()}
		testkit.Wait(t, "messages for both", func() bool { // a channel misses those that were published before its SUB
			return p.Publish("t", []byte("x")) == nil && handled[0].Load() > before[0] && handled[1].Load() > before[1]
		})
	}
	served(nodes[0])
	served(nodes[1])
	testkit.Wait(t, "connections to both nodes", connected(2))
	nodes[1].Restart()
	served(nodes[1])
	testkit.Wait(t, "connections to both nodes again", connected(2))
	post("/topic/delete?topic=t&scope=mesh")
	testkit.Wait(t, "no connection", connected(0))
}
