// Package testmesh links nodes by pipes, on virtual time. Each has real queues and a real registry,
// and a test adds the one part of a node that it is about. Nothing is gossiped unless the test says so.
package testmesh

import (
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/gossip"
	"github.com/nsqmesh/nsqmesh/internal/testing/testdisk"
	"github.com/nsqmesh/nsqmesh/node/internal/durable"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

// MaxMsgSize is the size of the largest message, in bytes.
const MaxMsgSize = 1 << 20

// Log logs nothing.
var Log = slog.New(slog.DiscardHandler)

// Mesh is a set of nodes that all have links to each other.
type Mesh struct {
	// HasCatalog makes the Catalog of each node active.
	HasCatalog bool

	t *testing.T

	// mu guards nodes, and the status and hook of each.
	mu    sync.Mutex
	nodes []*Node

	// committing guards commands, and how many of them each Catalog has applied.
	committing sync.Mutex
	commands   [][]byte
}

// Run runs a subtest with an empty mesh.
func Run(t *testing.T, name string, test func(*testing.T, *Mesh)) {
	t.Run(name, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { test(t, &Mesh{t: t}) }) })
}

// Check ends the test after an error.
func (m *Mesh) Check(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

// Node holds what the parts of a node are built on.
type Node struct {
	ID, Name string
	Broker   *queue.Broker
	Journals *durable.Journals
	Registry *registry.Registry
	Peers    *peers.Peers
	Catalog  Catalog
	Disk     testdisk.Disk

	// Limits is the policy of all topics. Those that exist get it at Broker.Enforce.
	Limits policy.Limits

	// Empty is the node's gossip.Member.Empty.
	Empty bool

	// Unlinked makes the node nobody's neighbour, as most are in a large mesh. Calls still reach it.
	Unlinked bool

	mesh      *Mesh
	status    gossip.Status
	hook      Hook
	handlers  sync.Map // of gossip.Handler, by kind
	listeners sync.Map // of pipeListener, by purpose
	streams   sync.Map // a set of net.Conn
}

// Add returns a new node. Names and ids rise, from n1 on. The node takes streams only after Serve.
func (m *Mesh) Add(about registry.Node, edits ...func(*queue.Options)) *Node {
	number, dir := 1+len(m.all()), m.t.TempDir()
	n := &Node{ID: fmt.Sprintf("%032x", number), Name: fmt.Sprint("n", number), mesh: m, status: gossip.Alive}
	n.Catalog.of = n
	n.Registry = registry.New(registry.Options{ID: n.ID, Generation: 1, DataPath: dir, Disk: &n.Disk}, links{n})
	about.Name, about.TCPPort = n.Name, number
	n.Registry.SetNode(about)
	n.Peers = peers.New(links{n}, n.Registry)
	o := queue.Options{
		DataPath: dir, Disk: &n.Disk, Clock: new(message.Clock), NodeID: int64(number), Log: Log,
		MemQueueSize: 10_000, MaxMsgSize: MaxMsgSize, MsgTimeout: time.Minute, ReplicatesElsewhere: about.Sidecar,
		Policy: func(string) *policy.Limits { return new(n.Limits) },
		Claims: func(string, string, []queue.Delivery) []queue.Claim { return nil },
	}
	for _, edit := range edits {
		edit(&o)
	}
	n.Broker, n.Journals = durable.NewBroker(o, durable.Options{Mesh: links{n}})
	m.Check(n.Broker.Load())
	m.t.Cleanup(func() { _ = n.Broker.Close() }) // its disk may be failing
	m.mu.Lock()
	defer m.mu.Unlock()
	m.nodes = append(m.nodes, n)
	return n
}

// LoseRegistry gives the node the registry of its next run, which has nothing of the last and is not advertised yet.
// The test must build its part of the node again.
func (n *Node) LoseRegistry() {
	n.Registry = registry.New(registry.Options{ID: n.ID, Generation: 2, Hold: true}, links{n})
	n.Registry.SetNode(registry.Node{Name: n.Name})
	n.Peers = peers.New(links{n}, n.Registry)
}

func (m *Mesh) all() []*Node {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.nodes
}

// Serve makes the node known, and runs the handlers of its streams until the test ends.
func (n *Node) Serve() {
	var serving sync.WaitGroup
	serving.Go(func() { _ = n.Peers.Serve(n.mesh.t.Context()) })
	n.mesh.t.Cleanup(serving.Wait)
	n.mesh.Gossip()
}

// Gossip gives each node the documents of all others.
func (m *Mesh) Gossip() {
	for _, to := range m.all() {
		for _, from := range m.all() {
			m.Check(to.pull(from))
		}
	}
}

func (n *Node) pull(from *Node) error {
	for _, chunk := range from.Registry.Answer(n.Registry.Missing(from.Registry.Digest())) {
		if _, err := n.Registry.Merge(chunk); err != nil {
			return err
		}
	}
	return nil
}

// PolicyOf returns Limits for any topic.
func (n *Node) PolicyOf(string) policy.Limits { return n.Limits }

// Topic returns a topic, which it creates if that is missing.
func (n *Node) Topic(name string) *queue.Topic {
	t, err := n.Broker.Topic(name)
	n.mesh.Check(err)
	return t
}

// Channel is like Topic for a channel. It also lists the topic with its channels in the node's registry.
func (n *Node) Channel(topic, name string) *queue.Channel {
	c, err := n.Topic(topic).Channel(name)
	n.mesh.Check(err)
	var listed registry.Topic
	for _, each := range n.Topic(topic).Channels() {
		listed.Channels = append(listed.Channels, registry.Channel{Name: each.Name()})
	}
	n.Registry.SetTopic(topic, listed)
	return c
}

// Put publishes count messages with the same body.
func (n *Node) Put(topic string, count int, body string) {
	for range count {
		n.mesh.Check(n.Topic(topic).Put([]message.Message{{Body: body}}))
	}
}

// Subscribe adds a consumer that is ready for one message, and takes none by itself.
func (n *Node) Subscribe(topic, channel string, terms queue.Terms) *queue.Subscription {
	s, err := n.Channel(topic, channel).Subscribe(consumer{}, terms)
	n.mesh.Check(err)
	s.SetReady(1)
	return s
}

type consumer struct{}

func (consumer) Wake()          {}
func (consumer) String() string { return "" }
func (consumer) Close()         {}
