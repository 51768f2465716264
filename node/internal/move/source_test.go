package move

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/internal/durable"
	"github.com/nsqmesh/nsqmesh/node/internal/testmesh"
	"github.com/nsqmesh/nsqmesh/node/internal/transfer"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

// testNode is a node whose topics are durable.
type testNode struct {
	*testmesh.Node
	*Mover
}

func addNode(m *testmesh.Mesh) testNode {
	n := m.Add(registry.Node{})
	n.Limits.Durability = policy.OnDisk
	sender := transfer.New(transfer.Options{Broker: n.Broker, Registry: n.Registry, Peers: n.Peers, PolicyOf: n.PolicyOf})
	mover := New(Options{
		Broker: n.Broker, Journals: n.Journals, Peers: n.Peers, Log: testmesh.Log,
		Targets: sender.Targets, Pacer: &sender.Pacer, Stalls: sender.Stalls, PassOrigins: sender.Origins.Pass,
		ShareDeletes: func(context.Context, string, string, []string) error { return nil },
		Admit:        func(string, policy.Safety, []message.Message) error { return nil },
		Open:         func(topic string, _ ...string) (*queue.Topic, error) { return n.Broker.Topic(topic) },
	})
	n.Serve()
	return testNode{n, mover}
}

// inPair runs a subtest with two nodes, of which the first has a message in the topic t.
func inPair(t *testing.T, name string, test func(t *testing.T, from, to testNode)) {
	testmesh.Run(t, name, func(t *testing.T, m *testmesh.Mesh) {
		from, to := addNode(m), addNode(m)
		from.Channel("t", "c")
		from.Put("t", 1, "x")
		test(t, from, to)
	})
}

func (n testNode) drain(ctx context.Context, since time.Time) error {
	return n.Drain(ctx, n.Topic("t"), since, func(Moved) {})
}

// stallOn returns when another request of this node to a target has timed out.
func (n testNode) stallOn(to testNode) {
	ctx, stop := n.o.Stalls.Watch(context.Background(), to.ID, time.Now())
	<-ctx.Done()
	stop()
}

// fillLink keeps another backlog under way until ctx is done.
func (n testNode) fillLink(ctx context.Context) {
	batch := []message.Message{{Body: strings.Repeat("x", queue.MoveBytes)}}
	go n.o.Pacer.Send(ctx, batch, func() error { return testmesh.Silent(ctx, "") })
	synctest.Wait()
}

func wantOnlyOn(t *testing.T, holder, other testNode) {
	t.Helper()
	synctest.Wait()
	if here, there := holder.Channel("t", "c").Depth(), other.Channel("t", "c").Depth(); here != 1 || there != 0 {
		t.Errorf("%s has %d messages, and %s has %d", holder.Name, here, other.Name, there)
	}
}

func TestLogPassesOverANodeThatHasStalledInItsRound(t *testing.T) {
	inPair(t, "in a drain", func(t *testing.T, from, to testNode) {
		began := time.Now()
		from.stallOn(to)
		if err := from.drain(t.Context(), began); err == nil || !strings.Contains(err.Error(), "not answered in time") {
			t.Errorf("got %v", err)
		}
		wantOnlyOn(t, from, to)
		must(t, from.drain(t.Context(), time.Now()))
		wantOnlyOn(t, to, from)
	})
	inPair(t, "but not in a later one", func(t *testing.T, from, to testNode) {
		from.stallOn(to)
		from.Evict("t", Eviction{Journal: durable.Of(from.Topic("t")).Logs()[0].JournalName(), Needed: func() bool { return true }})
		from.reconcile(t.Context(), "t", from.stateOf("t"))
		wantOnlyOn(t, to, from)
	})
}

func TestStallEndsEveryStepButTheOneThatCompletesAMove(t *testing.T) {
	for i, do := range []string{doOffer, doAppend, doComplete} {
		inPair(t, do, func(t *testing.T, from, to testNode) {
			go from.stallOn(to)
			time.Sleep(stepTimeout - time.Second)
			var steps atomic.Int64
			to.Before(func(ctx context.Context, kind string) error {
				if kind == stepCall.Name && int(steps.Add(1)) == i+1 {
					sleep.For(ctx, 2*time.Second)
				}
				return ctx.Err()
			})
			switch err := from.drain(t.Context(), time.Now()); {
			case do == doComplete:
				must(t, err)
				wantOnlyOn(t, to, from)
			case err == nil || int(steps.Load()) > i+1:
				t.Errorf("got %v after %d steps", err, steps.Load())
			default:
				wantOnlyOn(t, from, to)
			}
		})
	}
}

func TestStepsThatAreOverWatchTheirNodeNoLonger(t *testing.T) {
	inPair(t, "after a move", func(t *testing.T, from, to testNode) {
		must(t, from.drain(t.Context(), time.Now()))
		to.Before(func(_ context.Context, kind string) error {
			t.Errorf("the target still gets a %s", kind)
			return nil
		})
		time.Sleep(stepTimeout)
	})
}

func TestOnlyALogThatAnyNodeMayTakeWaitsForOtherBacklogs(t *testing.T) {
	inPair(t, "on a full link", func(t *testing.T, from, to testNode) {
		from.fillLink(t.Context())
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		began := time.Now()
		if from.drain(ctx, began) == nil {
			t.Error("the log went out of turn")
		}
		wantOnlyOn(t, from, to)

		from.stallOn(to)
		sink, _ := durable.Of(to.Topic("t")).Sink()
		ctx, cancel = context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		must(t, from.moveAll(ctx, from.Topic("t"), durable.Log.Movable, Location{to.ID, sink}, began, func(Moved) {}))
		wantOnlyOn(t, to, from)
	})
}

func TestCopyIsKeptWhileItsPageWaitsForTheLink(t *testing.T) {
	inPair(t, "for minutes", func(t *testing.T, from, to testNode) {
		busy, freeLink := context.WithCancel(t.Context())
		from.fillLink(busy)
		drained := make(chan error, 1)
		go func() { drained <- from.drain(t.Context(), time.Now()) }()
		for range 3 * abandonedAfter / time.Second {
			time.Sleep(time.Second)
			to.sweep(to.Topic("t"))
		}
		freeLink()
		must(t, <-drained)
		wantOnlyOn(t, to, from)
	})
}
