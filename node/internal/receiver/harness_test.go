package receiver

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

const (
	jobTimeout = 10 * time.Second
	touchLimit = time.Minute
)

// testNode is a Service over a real broker with the channel t/c.
type testNode struct {
	*Service
	t       *testing.T
	broker  *queue.Broker
	channel *queue.Channel
	mesh    *testMesh
}

// testMesh passes answers between services, in their real format.
type testMesh struct {
	nodes  map[string]*Service
	silent bool
	calls  atomic.Int32

	// established is the answer of IsEstablished.
	established bool
}

func (m *testMesh) HasOthers() bool         { return len(m.nodes) > 1 }
func (m *testMesh) IsGone(node string) bool { return m.nodes[node] == nil }

func (m *testMesh) IsEstablished(string, string, time.Duration) bool { return m.established }

func (m *testMesh) Answer(_ context.Context, node string, a Answer, receipts []Receipt) ([]Cause, error) {
	m.calls.Add(1)
	passed, err := decodeAnswer(encodeAnswer(passedAnswer{a, receipts}))
	if err != nil || m.silent {
		return nil, errors.New("no answer")
	}
	return decodeCauses(encodeCauses(m.nodes[node].AnswerHere(passed.Answer, passed.receipts)))
}

// inBubble runs a test on virtual time, with one node whose topic t has a policy, unless that is nil.
func inBubble(t *testing.T, p *policy.Limits, test func(t *testing.T, n *testNode), edits ...func(*queue.Options)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		test(t, newTestNode(t, &testMesh{nodes: map[string]*Service{}}, p, edits...))
	})
}

func newTestNode(t *testing.T, mesh *testMesh, p *policy.Limits, edits ...func(*queue.Options)) *testNode {
	o := queue.Options{
		DataPath: t.TempDir(), MemQueueSize: 10000, MaxBytesPerFile: 1 << 24, SyncEvery: 2500, SyncTimeout: time.Second,
		MaxMsgSize: 1 << 20, MsgTimeout: jobTimeout, MaxMsgTimeout: touchLimit, MaxReqTimeout: time.Hour,
		Policy: func(topic string) *policy.Limits { return map[string]*policy.Limits{"t": p}[topic] },
	}
	for _, edit := range edits {
		edit(&o)
	}
	n := &testNode{t: t, broker: queue.New(o), mesh: mesh}
	n.must(n.broker.Load())
	t.Cleanup(func() { n.must(n.broker.Close()) })
	var err error
	n.channel, err = n.channelOf("t", "c")
	n.must(err)
	n.start(fmt.Sprintf("%032x", len(mesh.nodes)+1))
	return n
}

// start gives the node a new Service, as a restart does.
func (n *testNode) start(id string) {
	n.Service = New(Options{Node: id, Channel: n.channelOf, Mesh: n.mesh, MaxMsgTimeout: touchLimit})
	n.mesh.nodes[id] = n.Service
	n.t.Cleanup(n.Close)
}

func (n *testNode) channelOf(topic, channel string) (*queue.Channel, error) {
	t, err := n.broker.Topic(topic)
	if err != nil {
		return nil, err
	}
	return t.Channel(channel)
}

func (n *testNode) must(err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatal(err)
	}
}

// publish publishes each word of a text.
func (n *testNode) publish(bodies string) {
	n.t.Helper()
	var batch []message.Message
	for body := range strings.FieldsSeq(bodies) {
		batch = append(batch, message.Message{Body: body})
	}
	n.must(n.broker.FindTopic("t").Put(batch))
	synctest.Wait()
}

// got is a message as a worker has it.
type got struct {
	body, receipt string
	attempts      int
}

func pollOf(clientID string, most int, wait time.Duration) *Poll {
	return &Poll{Identity: Identity{Topic: "t", Channel: "c", Timeout: jobTimeout, ClientID: clientID, Host: "proxy"}, Max: most, Wait: wait}
}

func (n *testNode) receive(ctx context.Context, p *Poll) (all []got, err error) {
	err = n.Receive(ctx, p, func(b *Batch) error {
		for i, m := range b.Messages {
			all = append(all, got{m.Body, string(b.AppendReceipt(nil, i)), int(m.Attempts)})
		}
		return nil
	})
	return all, err
}

// want polls, and checks the bodies that come, with spaces between them.
func (n *testNode) want(p *Poll, bodies string) []got {
	n.t.Helper()
	all, err := n.receive(n.t.Context(), p)
	n.must(err)
	if have := bodiesOf(all); have != bodies {
		n.t.Fatalf("received %q, want %q", have, bodies)
	}
	return all
}

func bodiesOf(all []got) string {
	var bodies []string
	for _, m := range all {
		bodies = append(bodies, m.body)
	}
	return strings.Join(bodies, " ")
}

type pollResult struct {
	messages []got
	err      error
}

// background starts a poll, and returns when it waits or has ended.
func (n *testNode) background(ctx context.Context, p *Poll) <-chan pollResult {
	result := make(chan pollResult, 1)
	go func() {
		all, err := n.receive(ctx, p)
		result <- pollResult{all, err}
	}()
	synctest.Wait()
	return result
}

// ended returns the result of a poll that must have ended without any time passing.
func (n *testNode) ended(poll <-chan pollResult) pollResult {
	n.t.Helper()
	synctest.Wait()
	if len(poll) == 0 {
		n.t.Fatal("the poll still waits")
	}
	return <-poll
}

func (n *testNode) answer(a Answer, messages ...got) []Cause {
	var texts []string
	for _, m := range messages {
		texts = append(texts, m.receipt)
	}
	receipts, err := ParseReceipts(texts)
	if err != nil {
		n.t.Error(err)
	}
	return n.Answer(n.t.Context(), a, receipts)
}

// wantCause answers some messages, and checks that all get one cause.
func (n *testNode) wantCause(want Cause, a Answer, messages ...got) {
	n.t.Helper()
	if causes := n.answer(a, messages...); !slices.Equal(causes, slices.Repeat([]Cause{want}, len(messages))) {
		n.t.Fatalf("%s has the causes %q, want %q", a.Verb, causes, want)
	}
}

var (
	finish = Answer{Verb: Finish}
	touch  = Answer{Verb: Touch}
)

func after(verb Verb, delay time.Duration) Answer { return Answer{Verb: verb, Delay: &delay} }

func sleepFor(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}
