package transfer

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/gossip"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/internal/testdisk"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

// testMesh links nodes by pipes. All of them are alive, and answer every probe.
type testMesh struct {
	t     *testing.T
	nodes map[string]*testNode // by id
}

// testNode has a real broker, registry and Sender, and only counts the moved messages that it receives.
type testNode struct {
	*Sender
	mesh   *testMesh
	disk   testdisk.Disk
	limits policy.Limits // of all topics

	// answer decides the result for a batch. If it is nil, all are stored.
	answer   func(Batch) error
	received atomic.Int64

	listeners sync.Map // of pipeListener, by purpose
}

func newMesh(t *testing.T) *testMesh { return &testMesh{t, map[string]*testNode{}} }

func (m *testMesh) check(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

// add starts a node with some channels of the topic t. Without any, it lacks the topic.
func (m *testMesh) add(about registry.Node, channels ...string) *testNode {
	n, log := &testNode{mesh: m}, slog.New(slog.DiscardHandler)
	about.TCPPort = 1 + len(m.nodes)
	about.Name = fmt.Sprint("n", about.TCPPort)
	broker := queue.New(queue.Options{DataPath: m.t.TempDir(), Disk: &n.disk, MemQueueSize: 10_000, MaxMsgSize: 1 << 20, Log: log})
	m.check(broker.Load())
	r := registry.New(registry.Options{ID: fmt.Sprintf("%032x", about.TCPPort), Generation: 1}, links{n})
	r.SetNode(about)
	n.Sender = New(Options{
		Broker: broker, Registry: r, Peers: peers.New(links{n}, r), MaxMsgSize: 1 << 20, Log: log, Relays: about.Relays, Sidecar: about.Sidecar,
		PolicyOf:     func(string) policy.Limits { return n.limits },
		ShareDeletes: func(context.Context, string, string, []string) error { return nil },
	})
	var topic registry.Topic
	for _, name := range channels {
		_, err := n.topic().Channel(name)
		m.check(err)
		topic.Channels = append(topic.Channels, registry.Channel{Name: name})
		r.SetTopic("t", topic)
	}
	n.Receive(Moved, n.store)
	var serving sync.WaitGroup
	serving.Go(func() { _ = n.o.Peers.Serve(m.t.Context()) })
	m.t.Cleanup(func() {
		n.Close()
		serving.Wait()
		_ = broker.Close() // its disk may be failing
	})
	m.nodes[r.ID()] = n
	m.gossip()
	return n
}

// gossip gives each node the documents of all others.
func (m *testMesh) gossip() {
	for _, to := range m.nodes {
		for _, from := range m.nodes {
			for _, chunk := range from.o.Registry.Answer(to.o.Registry.Missing(from.o.Registry.Digest())) {
				_, err := to.o.Registry.Merge(chunk)
				m.check(err)
			}
		}
	}
}

func (n *testNode) topic() *queue.Topic {
	t, err := n.o.Broker.Topic("t")
	n.mesh.check(err)
	return t
}

// put publishes messages with a body to the topic t.
func (n *testNode) put(count int, body string) {
	for range count {
		n.mesh.check(n.topic().Put([]message.Message{{Body: body}}))
	}
}

func (n *testNode) store(b Batch) Result {
	if n.answer != nil {
		if err := n.answer(b); err != nil {
			return Decline(err)
		}
	}
	n.received.Add(int64(len(b.Messages)))
	return ResultOf(nil)
}

// links is a node's end of a testMesh. It implements peers.Mesh and registry.Membership.
type links struct{ of *testNode }

func (links) Broadcast([]byte)                      {}
func (links) Alive(string) bool                     { return true }
func (links) Forgotten(string) bool                 { return false }
func (links) Missing() map[string]time.Time         { return nil }
func (links) Names() map[string]string              { return nil }
func (links) Expect(string, time.Time)              {}
func (links) Members() []gossip.Member              { return nil }
func (links) Neighbours() []string                  { return nil }
func (links) SilentSince(string, time.Time) bool    { return false }
func (links) CatchUp(context.Context, string) error { return nil }

func (links) Call(context.Context, string, string, []byte) ([]byte, error)         { return nil, nil }
func (links) Handle(string, func(context.Context, string, []byte) ([]byte, error)) {}

func (l links) StreamListener(purpose string) net.Listener { return l.of.listener(purpose) }

func (l links) DialStream(ctx context.Context, id, purpose string) (net.Conn, error) {
	near, far := net.Pipe()
	select {
	case l.of.mesh.nodes[id].listener(purpose).conns <- far:
		return near, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (n *testNode) listener(purpose string) pipeListener {
	l, _ := n.listeners.LoadOrStore(purpose, pipeListener{conns: make(chan net.Conn), test: n.mesh.t.Context()})
	return l.(pipeListener)
}

// pipeListener accepts connections until its test ends.
type pipeListener struct {
	net.Listener
	conns chan net.Conn
	test  context.Context
}

func (pipeListener) Close() error { return nil }

func (l pipeListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.test.Done():
		return nil, net.ErrClosed
	}
}
