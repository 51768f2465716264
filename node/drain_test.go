package node

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
	"github.com/nsqmesh/nsqmesh/internal/testing/wiretest"
	"github.com/nsqmesh/nsqmesh/node/internal/transfer"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

var quickDrain = DrainOptions{Wait: 50 * time.Millisecond, Timeout: 20 * time.Second, Stay: true}

// startDrainer runs a Drainer for the first node, which knows the others.
func startDrainer(t *testing.T, nodes ...*testNode) (*Drainer, *testStreams) {
	t.Helper()
	syncRegistries(t, nodes...)
	r := nodes[0].reach(nodes[1:]...)
	d := nodes[0].NewDrainer(quickDrain)
	background(t, d.Run)
	return d, r
}

func (n *testNode) channel(t *testing.T, topic, channel string) *queue.Channel {
	t.Helper()
	c, err := n.Channel(topic, channel)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// put publishes the messages of batchOf one by one.
func (n *testNode) put(t *testing.T, topic string, words ...string) {
	t.Helper()
	q, err := n.Topic(topic)
	if err != nil {
		t.Fatal(err)
	}
	for _, w := range words {
		if err := n.Publish(q, n.batchOf(w)); err != nil {
			t.Fatal(err)
		}
	}
}

type nopConsumer struct{}

func (nopConsumer) Wake()          {}
func (nopConsumer) String() string { return "" }
func (nopConsumer) Close()         {}

func subscribe(t *testing.T, c *queue.Channel) *queue.Subscription {
	t.Helper()
	s, err := c.Subscribe(nopConsumer{}, queue.Terms{})
	if err != nil {
		t.Fatal(err)
	}
	s.SetReady(100)
	return s
}

// contents describes what a node has: "topic 2" waits in the topic, "topic:channel 3+1" has one deferred.
func (n *testNode) contents() (all []string) {
	for _, t := range n.broker.Stats("", "") {
		if t.Depth > 0 {
			all = append(all, fmt.Sprintf("%s %d", t.Name, t.Depth))
		}
		for _, c := range t.Channels {
			if c.Depth+c.Deferred+c.InFlight > 0 {
				all = append(all, fmt.Sprintf("%s:%s %d+%d", t.Name, c.Name, c.Depth, c.Deferred))
			}
		}
	}
	return all
}

func waitForState(t *testing.T, d *Drainer, s string) DrainStatus {
	t.Helper()
	testkit.Wait(t, s, func() bool { return d.Status().State == s })
	return d.Status()
}

func TestDrainTransfersMessages(t *testing.T) {
	for name, c := range map[string]struct {
		before func(t *testing.T, a *testNode)
		want   []string // on the other node
	}{
		"a channel without consumers, to that channel only": {func(t *testing.T, a *testNode) {
			a.channel(t, "t", "one")
			a.put(t, "t", "x", "y")
			a.channel(t, "t", "two")
		}, []string{"t:one 2+0"}},
		"a topic without channels": {func(t *testing.T, a *testNode) {
			a.put(t, "t", "x", "y", "z@1h")
		}, []string{"t 3"}},
		"a paused topic, which is paused there": {func(t *testing.T, a *testNode) {
			a.channel(t, "t", "c")
			a.channel(t, "t", "d")
			must(t, a.PauseTopic(t.Context(), "t", true))
			a.put(t, "t", "x")
		}, []string{"t 1"}},
		"a paused channel, with a consumer": {func(t *testing.T, a *testNode) {
			subscribe(t, a.channel(t, "t", "c"))
			must(t, a.PauseChannel(t.Context(), "t", "c", true))
			a.put(t, "t", "x")
		}, []string{"t:c 1+0"}},
		"deferred messages stay deferred": {func(t *testing.T, a *testNode) {
			a.channel(t, "t", "c")
			a.put(t, "t", "x@1h", "y@2h")
		}, []string{"t:c 0+2"}},
		"more than memory holds": {func(t *testing.T, a *testNode) {
			a.channel(t, "t", "c")
			for range 250 {
				a.put(t, "t", "x")
			}
		}, []string{"t:c 250+0"}},
		"nothing ephemeral": {func(t *testing.T, a *testNode) {
			a.channel(t, "t", "c#ephemeral")
			a.channel(t, "u#ephemeral", "c")
			a.put(t, "t", "x")
			a.put(t, "u#ephemeral", "x")
		}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			a, b := newNode(t, 1), newNode(t, 2)
			c.before(t, a)
			testkit.Wait(t, "a registers the topic", func() bool { return a.knows("t") })
			d, _ := startDrainer(t, a, b)
			syncRegistries(t, a, b)
			must(t, d.Drain(quickDrain))
			s := waitForState(t, d, Drained)
			if got := b.contents(); !slices.Equal(got, c.want) {
				t.Errorf("the other node has %q, want %q; moved %d", got, c.want, s.Moved)
			}
			for _, left := range a.contents() {
				if !strings.Contains(left, "#ephemeral") {
					t.Errorf("%s remains on the drained node", left)
				}
			}
		})
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newMemoryNode returns a node whose topics are in memory, so that a drain moves them channel by channel.
func newMemoryNode(t *testing.T, number int) *testNode {
	t.Helper()
	n := newNode(t, number)
	n.configure(inMemory)
	return n
}

func TestDrainWaitsForConsumers(t *testing.T) {
	a, b := newMemoryNode(t, 1), newMemoryNode(t, 2)
	c := a.channel(t, "t", "c")
	s := subscribe(t, c)
	a.put(t, "t", "1", "2", "3")
	d, _ := startDrainer(t, a, b)
	must(t, d.Drain(DrainOptions{Wait: time.Minute, Timeout: time.Minute, Stay: true}))
	testkit.Wait(t, "it waits", func() bool { return a.broker.Refusal() != nil })
	got := s.Take(make([]message.Message, 0, 10))
	if len(got) != 3 {
		t.Fatalf("the consumer got %d messages, want 3", len(got))
	}
	ids := []message.ID{got[0].ID, got[1].ID, got[2].ID}
	s.Finish(ids, func(_ int, err error) { t.Error(err) })
	if st := waitForState(t, d, Drained); st.Moved != 0 || len(b.contents()) != 0 {
		t.Errorf("moved %d, %q, want nothing", st.Moved, b.contents())
	}
}

func TestDrainSaysThatItWaitsForReplicas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newNode(t, 1)
		var needed atomic.Bool
		needed.Store(true)
		a.o.Replicated = func() int {
			if needed.Load() {
				return 2
			}
			return 0
		}
		d, _ := startDrainer(t, a)
		must(t, d.Drain(quickDrain))
		testkit.Wait(t, "the reason", func() bool { return strings.Contains(d.Status().Error, "2 replicated journals") })
		needed.Store(false)
		if s := waitForState(t, d, Drained); s.Error != "" {
			t.Errorf("a drained node still reports %q", s.Error)
		}
	})
}

func TestDrainTransfersUnfinishedMessagesAtTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := newMemoryNode(t, 1), newMemoryNode(t, 2)
		s := subscribe(t, a.channel(t, "t", "c"))
		a.put(t, "t", "1", "2")
		got := s.Take(make([]message.Message, 0, 10))
		d, _ := startDrainer(t, a, b)
		must(t, d.Drain(DrainOptions{Timeout: time.Second, Stay: true}))
		testkit.Wait(t, "it moves", func() bool { return d.Status().State == Moving })
		s.Finish([]message.ID{got[0].ID}, func(_ int, err error) { t.Error(err) })
		if st := waitForState(t, d, Drained); st.Moved != 1 || !slices.Equal(b.contents(), []string{"t:c 1+0"}) {
			t.Errorf("moved %d, %q, want one message", st.Moved, b.contents())
		}
		again := subscribe(t, b.channel(t, "t", "c")).Take(make([]message.Message, 0, 10))
		if len(again) != 1 || again[0].ID != got[1].ID || again[0].Attempts != 2 {
			t.Errorf("got %+v, want the unfinished message with 2 attempts", again)
		}
	})
}

func TestADrainingNodeIsMarkedAndRefusesPublishes(t *testing.T) {
	a, b := newNode(t, 1), newNode(t, 2)
	d, _ := startDrainer(t, a, b)
	must(t, d.Drain(quickDrain))
	waitForState(t, d, Drained)
	syncRegistries(t, a, b)
	if !d.Draining() || !slices.ContainsFunc(b.registry.Lookups.View().Nodes(), draining) {
		t.Error("the node is not marked as draining")
	}
	topic, err := a.Topic("t")
	must(t, err)
	if err := topic.Put([]message.Message{{Body: "x"}}); !errors.Is(err, queue.ErrDraining) {
		t.Error(err)
	}
	must(t, d.Cancel())
	syncRegistries(t, a, b)
	if d.Draining() || slices.ContainsFunc(b.registry.Lookups.View().Nodes(), draining) {
		t.Error("it still counts as draining")
	}
	a.put(t, "t", "x")
	if err := d.Cancel(); !errors.Is(err, ErrNotDraining) {
		t.Error(err)
	}
	select {
	case <-d.Left():
		t.Error("the node left despite Stay")
	default:
	}
}

func TestDrainThatComesDuringACancelStartsAfterIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, stalled := newNode(t, 1), make(chan struct{})
		a.o.Replicated = func() int {
			<-stalled // the cancel has to wait for this step of the drain
			return 0
		}
		d, _ := startDrainer(t, a)
		must(t, d.Drain(quickDrain))
		time.Sleep(quickDrain.Timeout / 2)
		results := make(chan error, 2)
		go func() { results <- d.Cancel() }()
		synctest.Wait()
		go func() { results <- d.Drain(quickDrain) }()
		synctest.Wait()
		close(stalled)
		must(t, errors.Join(<-results, <-results))
		waitForState(t, d, Drained)
	})
}

func TestANodeLeavesWhenItIsDrained(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := newNode(t, 1), newNode(t, 2)
		d, _ := startDrainer(t, a, b)
		must(t, d.Drain(DrainOptions{Timeout: time.Minute}))
		select {
		case <-d.Left():
		case <-time.After(20 * time.Second):
			t.Fatal("the drained node did not leave")
		}
		if err := d.Cancel(); !errors.Is(err, ErrLeaving) {
			t.Error(err)
		}
		if err := d.Drain(quickDrain); !errors.Is(err, ErrLeaving) {
			t.Error(err)
		}
	})
}

func TestTransferFailsOverToNextNode(t *testing.T) {
	a, b, c := newMemoryNode(t, 1), newMemoryNode(t, 2), newMemoryNode(t, 3)
	a.channel(t, "t", "c")
	for range 2500 {
		a.put(t, "t", "x")
	}
	d, r := startDrainer(t, a, b, c)
	var first string
	batches := 0
	r.before = func(owner string) error {
		if batches++; first == "" {
			first = owner
		}
		if batches > 1 && owner == first {
			return errors.New("gone")
		}
		return nil
	}
	must(t, d.Drain(quickDrain))
	if s := waitForState(t, d, Drained); s.Moved != 2500 || len(s.MovedTo) != 2 {
		t.Errorf("moved %d to %v, want 2500 to two nodes", s.Moved, s.MovedTo)
	}
}

func TestALostAnswerMakesADuplicateAndLosesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := newMemoryNode(t, 1), newMemoryNode(t, 2)
		a.channel(t, "t", "c")
		a.put(t, "t", "1", "2")
		d, r := startDrainer(t, a, b)
		lost := false
		r.after = func(string) error {
			if !lost {
				lost = true
				return errors.New("link broke")
			}
			return nil
		}
		must(t, d.Drain(quickDrain))
		waitForState(t, d, Drained)
		if got := b.contents(); !slices.Equal(got, []string{"t:c 4+0"}) {
			t.Errorf("the other node has %q, want both messages twice", got)
		}
	})
}

func TestDrainWithoutOtherNodesKeepsMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newMemoryNode(t, 1)
		s := subscribe(t, a.channel(t, "t", "c"))
		d, _ := startDrainer(t, a)
		a.put(t, "t", "1", "2")
		must(t, d.Drain(DrainOptions{Wait: time.Millisecond, Timeout: 300 * time.Millisecond}))
		st := waitForState(t, d, Failed)
		if !errors.Is(st.Err, transfer.ErrNoTarget) || !errors.Is(st.Err, ErrDrainTimeout) || st.Waiting != 2 {
			t.Errorf("got %+v, want transfer.ErrNoTarget, ErrDrainTimeout and 2 waiting", st)
		}
		if got := s.Take(make([]message.Message, 0, 10)); len(got) != 2 {
			t.Errorf("the consumer got %d messages, want 2", len(got))
		}
		must(t, d.Cancel())
		a.put(t, "t", "3")
	})
}

func TestDrainingNodeRejectsTransfers(t *testing.T) {
	a, b := newNode(t, 1), newNode(t, 2)
	b.refuse(queue.ErrDraining)
	p := transfer.Batch{Topic: "t", Channel: "c", Messages: []message.Message{{ID: 1, Body: "x"}}}
	if err := b.receiveMoved(p).Err; !errors.Is(err, queue.ErrDraining) {
		t.Error(err)
	}
	must(t, a.receiveMoved(p).Err)
	if got := a.contents(); !slices.Equal(got, []string{"t:c 1+0"}) {
		t.Errorf("got %q, want one message", got)
	}
}

func draining(n registry.NodeTopics) bool { return n.Draining }

func TestRefusedBatchesLeaveTheirStreamUsable(t *testing.T) {
	a, b := newNode(t, 1), newNode(t, 2)
	a.reach(b)
	conn, err := a.mesh.DialStream(t.Context(), b.registry.ID(), "hand-over")
	must(t, err)
	exchange := func(frame, want string) {
		t.Helper()
		_, err := conn.Write(wiretest.Parse(t, frame))
		must(t, err)
		answer := make([]byte, 100)
		size, _ := conn.Read(answer)
		wiretest.Bytes(t, answer[:size], want)
	}
	const number = " 04 0000000000000007 "
	const batch = "00000026" + number + "03 00 01 01't' 01'c' 01 0000000000000001 0000000000000002 0003 00 01'x'"
	exchange(batch, "0000000b"+number+"01 00")
	exchange("0000000a"+number+"'?'", "00000026"+number+"03 00 'malformed batch of messages'")
	b.refuse(queue.ErrDraining)
	exchange(batch, "00000013"+number+"03 00 'draining'")
	b.refuse(nil)
	exchange(batch, "0000000b"+number+"01 00")
	exchange("ffffffff", "") // too large, so the stream ends
	if got := b.contents(); !slices.Equal(got, []string{"t:c 2+0"}) {
		t.Errorf("got %q, want two messages", got)
	}
}
