package transfer

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/internal/testmesh"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

var (
	permanent = registry.Node{}
	relaying  = registry.Node{Relays: true}
	sidecar   = registry.Node{Sidecar: true}
)

type testMesh struct {
	*testmesh.Mesh
	t     *testing.T
	nodes map[string]*testNode // by id
}

// testNode has a real Sender, and only counts the messages that it receives.
type testNode struct {
	*testmesh.Node
	*Sender
	mesh *testMesh

	// answer decides the result for a batch. If it is nil, all are stored.
	answer   func(Batch) error
	received atomic.Int64
	latest   atomic.Pointer[Batch]

	askedForJournal atomic.Bool
}

func inMesh(t *testing.T, name string, test func(*testing.T, *testMesh)) {
	testmesh.Run(t, name, func(t *testing.T, m *testmesh.Mesh) { test(t, &testMesh{m, t, map[string]*testNode{}}) })
}

// add starts a node with some channels of the topic t. Without any, it lacks the topic.
func (m *testMesh) add(about registry.Node, channels ...string) *testNode {
	n := &testNode{mesh: m}
	n.Node = m.Add(about, func(o *queue.Options) {
		o.Republish = func(queue.Again) error { return queue.ErrNoQuorum } // a sidecar's buffer stays
	})
	n.Sender = New(Options{
		Broker: n.Broker, Registry: n.Registry, Peers: n.Peers, PolicyOf: n.PolicyOf,
		MaxMsgSize: testmesh.MaxMsgSize, Log: testmesh.Log, Relays: about.Relays, Sidecar: about.Sidecar,
		ShareDeletes: func(context.Context, string, string, []string) error { return nil },
		OwnJournal: func(_ context.Context, node string, _ int) (string, error) {
			m.nodes[node].askedForJournal.Store(true)
			return "", nil
		},
	})
	for _, name := range channels {
		n.Channel("t", name)
	}
	n.Receive(Moved, n.store)
	n.Receive(Forwarded, n.store)
	m.nodes[n.ID] = n
	n.Serve()
	m.t.Cleanup(n.Close)
	return n
}

func (n *testNode) topic() *queue.Topic { return n.Topic("t") }

// put publishes messages with a body to the topic t.
func (n *testNode) put(count int, body string) { n.Put("t", count, body) }

func (n *testNode) enforce(l policy.Limits) {
	n.Limits = l
	n.Broker.Enforce()
}

func (n *testNode) store(b Batch) Result {
	if n.answer != nil {
		if err := n.answer(b); err != nil {
			return Decline(err)
		}
	}
	n.received.Add(int64(len(b.Messages)))
	n.latest.Store(&b)
	return ResultOf(nil)
}

// after returns an answer that stores each batch after some time.
func (m *testMesh) after(d time.Duration) func(Batch) error {
	return func(Batch) error {
		sleep.For(m.t.Context(), d)
		return nil
	}
}

func refuse(Batch) error { return queue.ErrFull }

func oneMessage() []message.Message { return []message.Message{{ID: 1, Body: "x"}} }
