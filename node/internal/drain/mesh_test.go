package drain

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
	"github.com/nsqmesh/nsqmesh/node/internal/homes"
	"github.com/nsqmesh/nsqmesh/node/internal/move"
	"github.com/nsqmesh/nsqmesh/node/internal/testmesh"
	"github.com/nsqmesh/nsqmesh/node/internal/transfer"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

// testNode has the parts that a drain uses. It stores the logs that it receives, and only counts other messages.
type testNode struct {
	*testmesh.Node
	*Drainer
	t *testing.T

	// answer decides the result for a batch with messages. If it is nil, all are stored.
	answer            func(transfer.Batch) error
	received, history atomic.Int64
}

var (
	permanent = registry.Node{}
	sidecar   = registry.Node{Sidecar: true}
	onDisk    = policy.Limits{Durability: policy.OnDisk}
)

// stepOfLog is the kind of the requests that move a log.
const stepOfLog = "move-step"

func addNode(t *testing.T, m *testmesh.Mesh, about registry.Node) *testNode {
	n := &testNode{Node: m.Add(about), t: t}
	shareDeletes := func(context.Context, string, string, []string) error { return nil }
	sender := transfer.New(transfer.Options{
		Broker: n.Broker, Registry: n.Registry, Peers: n.Peers, PolicyOf: n.PolicyOf, ShareDeletes: shareDeletes,
		MaxMsgSize: testmesh.MaxMsgSize, Log: testmesh.Log,
	})
	sender.Receive(transfer.Moved, n.store)
	mover := move.New(move.Options{
		Broker: n.Broker, Journals: n.Journals, Peers: n.Peers, ShareDeletes: shareDeletes, Log: testmesh.Log,
		Targets: sender.Targets, Pacer: &sender.Pacer, Stalls: sender.Stalls, PassOrigins: sender.Origins.Pass,
		Space: func() (free, reserve int64) { return 1 << 40, 0 },
		Admit: func(string, policy.Safety, []message.Message) error { return nil },
		Open:  func(topic string, _ ...string) (*queue.Topic, error) { return n.Broker.Topic(topic) },
	})
	noHomes := homes.New(homes.Options{
		Broker: n.Broker, Journals: n.Journals, Registry: n.Registry, Peers: n.Peers, PolicyOf: n.PolicyOf,
		Homed: func() bool { return false },
	})
	n.Drainer = New(Node{
		Broker: n.Broker, Registry: n.Registry, Homes: noHomes, Mover: mover, Sender: sender, Sidecar: about.Sidecar, Refuse: n.Broker.Refuse,
	}, Options{}, testmesh.Log)
	n.Serve()
	t.Cleanup(sender.Close)
	t.Cleanup(n.End)
	return n
}

// inPair runs a subtest with a node to drain, and a permanent one.
func inPair(t *testing.T, name string, drained registry.Node, test func(t *testing.T, from, to *testNode)) {
	testmesh.Run(t, name, func(t *testing.T, m *testmesh.Mesh) { test(t, addNode(t, m, drained), addNode(t, m, permanent)) })
}

func (n *testNode) store(b transfer.Batch) transfer.Result {
	if n.answer != nil && len(b.Messages) > 0 {
		if err := n.answer(b); err != nil {
			return transfer.Decline(err)
		}
	}
	if b.History {
		n.history.Add(int64(len(b.Messages)))
	} else {
		n.received.Add(int64(len(b.Messages)))
	}
	return transfer.ResultOf(nil)
}

// slowDown delays the node's answers to all batches and logs.
func (n *testNode) slowDown(d time.Duration) {
	n.Before(testmesh.Slow(stepOfLog, d))
	n.answer = func(transfer.Batch) error {
		sleep.For(n.t.Context(), d)
		return nil
	}
}

// beginJob publishes a message to the channel a of the topic t, and returns the worker that has taken it.
func (n *testNode) beginJob() *queue.Subscription {
	worker := n.Subscribe("t", "a", queue.Terms{})
	n.Put("t", 1, "x")
	testkit.Wait(n.t, "the job", func() bool { return len(worker.Take(make([]message.Message, 0, 1))) > 0 })
	return worker
}

// patient are the options of a drain that does not wait for consumers, and has time for retries.
var patient = Options{Timeout: 5 * time.Minute, Stay: true}

func (n *testNode) begin(o Options) {
	n.t.Helper()
	if err := n.Drain(o); err != nil {
		n.t.Fatal(err)
	}
}

// wantDrain returns the virtual time in which a drain ends with some state.
func (n *testNode) wantDrain(o Options, state string) time.Duration {
	n.t.Helper()
	began := time.Now()
	n.begin(o)
	<-n.done
	if s := n.Status(); s.State != state {
		n.t.Fatalf("the drain has ended with %+v, want %s", s, state)
	}
	return time.Since(began)
}
