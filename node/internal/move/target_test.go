package move

import (
	"context"
	"io"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/durable"
	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// testTarget is a node that has accepted the offer of a log, and got the first of its two messages.
type testTarget struct {
	mover *Mover

	// rest and complete are the steps that remain.
	rest, complete step

	// createErr fails the creation of queues, and openErr is what Options.Open returns.
	createErr, openErr error
}

func newBroker(t *testing.T, creating func(topic, channel string) error) (*queue.Broker, *durable.Journals) {
	b, journals := durable.NewBroker(queue.Options{
		DataPath: t.TempDir(), MemQueueSize: 10, MaxBytesPerFile: 1 << 20, MaxMsgSize: 1 << 10, SyncEvery: 1, SyncTimeout: time.Second,
		Policy:   func(string) *policy.Limits { return &policy.Limits{Durability: policy.OnDisk} },
		Creating: creating, Clock: new(message.Clock), Log: slog.New(slog.DiscardHandler),
	}, durable.Options{})
	must(t, b.Load())
	t.Cleanup(func() { _ = b.Close() })
	must(t, b.Ensure(queue.Names{Topic: "t"}))
	return b, journals
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newTarget(t *testing.T) *testTarget {
	source, _ := newBroker(t, nil)
	must(t, source.Ensure(queue.Names{Topic: "t", Channels: []string{"c"}}))
	must(t, source.FindTopic("t").Put([]message.Message{{Body: "x"}, {Body: "y"}}))
	synctest.Wait()
	log := durable.Of(source.FindTopic("t")).Logs()[0]
	export := log.Export()
	page, _, err := export.Read(PageBytes)
	must(t, err)
	outline, err := export.Outline()
	must(t, err)

	n := &testTarget{}
	broker, journals := newBroker(t, func(string, string) error { return n.createErr })
	n.mover = &Mover{o: Options{Broker: broker, Journals: journals,
		Open: func(string, ...string) (*queue.Topic, error) { return nil, n.openErr },
	}}
	name := journal.Name{Topic: "t", Move: n.mover.newID()}.String()
	stepOf := func(do string, page []message.Message) step {
		return step{Do: do, Journal: log.JournalName(), Log: name, Messages: page}
	}
	n.rest, n.complete = stepOf(doAppend, page[1:]), stepOf(doComplete, nil)
	n.complete.Outlines = map[string]journal.Outline{name: outline}
	n.want(t, stepOf(doOffer, nil), true)
	n.want(t, stepOf(doAppend, page[:1]), true)
	return n
}

// want executes a step, and checks whether it is confirmed.
func (n *testTarget) want(t *testing.T, s step, confirmed bool) reply {
	t.Helper()
	r, err := n.mover.answerStep(t.Context(), s)
	if (err == nil && r.Refusal == "") != confirmed {
		t.Fatalf("%s has the reply %+v (%v), want it confirmed: %t", s.Do, r, err, confirmed)
	}
	return r
}

func (n *testTarget) hasArrived(t *testing.T) bool {
	t.Helper()
	return n.want(t, step{Do: doResolve, Journal: n.rest.Journal, Log: n.rest.Log}, true).Arrived
}

func (n *testTarget) sweepAfter(d time.Duration) {
	time.Sleep(d)
	n.mover.sweep(n.mover.o.Broker.FindTopic("t"))
}

// The source drops its log on either confirmation.
func TestTargetConfirmsNoCopyThatItDoesNotDeliver(t *testing.T) {
	for name, spoil := range map[string]func(*testing.T, *testTarget){
		"a page has come twice":        func(t *testing.T, n *testTarget) { n.want(t, n.rest, true) },
		"the cursors are missing":      func(_ *testing.T, n *testTarget) { n.complete.Outlines = nil },
		"the step is unknown":          func(_ *testing.T, n *testTarget) { n.complete.Do = "finish" },
		"the name is invalid":          func(_ *testing.T, n *testTarget) { n.complete.Log = "t" },
		"it does not lead the journal": func(_ *testing.T, n *testTarget) { n.complete.Journal = "00000000000000aa" },
		"it must not open the topic":   func(_ *testing.T, n *testTarget) { n.openErr = queue.ErrTopicNotFound },
		"it cannot create the channel": func(_ *testing.T, n *testTarget) { n.createErr = io.ErrShortWrite },
		"the source has given up":      func(t *testing.T, n *testTarget) { n.hasArrived(t) },
		"the source was silent":        func(_ *testing.T, n *testTarget) { n.sweepAfter(abandonedAfter + time.Second) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newTarget(t)
				n.want(t, n.rest, true)
				spoil(t, n)
				n.want(t, n.complete, false)
				if n.hasArrived(t) {
					t.Error("the target says that the copy has arrived")
				}
			})
		})
	}
}

func TestTargetConfirmsNeitherAShortCopyNorALateStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTarget(t)
		n.want(t, n.complete, false)
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if _, err := n.mover.answerStep(ctx, n.rest); err == nil {
			t.Error("a step is confirmed after its time")
		}
	})
}

func TestCompleteCopyKeepsItsMessagesWhateverFollows(t *testing.T) {
	for _, forgotten := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			n := newTarget(t)
			n.sweepAfter(stepTimeout)
			n.want(t, n.rest, true)
			n.openErr = queue.ErrTooMany // a limit of channels must not keep a log out
			n.want(t, n.complete, true)
			n.openErr = nil
			n.want(t, n.rest, false)
			n.want(t, n.complete, false)
			if forgotten {
				n.want(t, step{Do: doForget, Journal: n.rest.Journal, Log: n.rest.Log}, true)
			}
			n.mover.o.Broker.Clock().Set(forgottenAfter)
			n.sweepAfter(2 * abandonedAfter)
			if !n.hasArrived(t) {
				t.Error("the target says that the copy has not arrived")
			}
			if got := n.mover.o.Broker.FindTopic("t").FindChannel("c").Depth(); got != 2 {
				t.Errorf("the channel has %d messages, want 2", got)
			}
		})
	}
}

func TestEmptyCopyOutlivesTheTimeThatTheMeshWasOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTarget(t)
		n.want(t, n.rest, true)
		n.want(t, n.complete, true)
		must(t, n.mover.o.Broker.FindTopic("t").FindChannel("c").Empty())
		n.mover.o.Broker.Clock().Set(2 * forgottenAfter)
		n.mover.started = time.Now()
		if n.sweepAfter(time.Minute); !n.hasArrived(t) {
			t.Error("the source would deliver its original again")
		}
		n.mover.started = time.Now().Add(-keptAfterStart)
		if n.sweepAfter(time.Minute); n.hasArrived(t) {
			t.Error("the empty copy stays forever")
		}
	})
}
