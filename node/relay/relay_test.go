package relay

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
	"unsafe"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// mesh is a set of nodes that reach each other over pipes.
type mesh struct {
	t      testing.TB
	tcp    bool // instead of pipes
	memory int  // messages in memory
	nodes  map[string]*node
	closer map[string]int // 2 for nodes in the zone of the others, 1 in their region

	policy    atomic.Pointer[policy.Limits] // of all topics
	version   atomic.Uint64                 // of notes
	forbidden atomic.Bool                   // by policy
	dead      sync.Map                      // names of the nodes that the others have given up

	mu    sync.Mutex
	conns []*pipe
	sent  int // bytes
	cut   bool
	notes map[string]Note
}

type node struct {
	mesh    *mesh
	name    string
	dir     string
	broker  atomic.Pointer[queue.Broker]
	relay   *Relay
	streams chan net.Conn // nil while the node is down; guarded by mesh.mu
	changed chan struct{}
	lookups atomic.Int64 // calls of Options.Owners
	changes Changes      // guarded by mesh.mu
	stop    context.CancelFunc
	done    chan struct{}
}

// pipe is one end of a stream. It counts what is sent.
type pipe struct {
	net.Conn
	mesh *mesh
	peer string
	mute atomic.Bool // what is written gets lost
}

func (p *pipe) Write(b []byte) (int, error) {
	p.mesh.mu.Lock()
	p.mesh.sent += len(b)
	p.mesh.mu.Unlock()
	if p.mute.Load() {
		return len(b), nil
	}
	return p.Conn.Write(b)
}

type listener struct {
	node    *node
	streams chan net.Conn
}

func (l listener) Accept() (net.Conn, error) {
	c, ok := <-l.streams
	if !ok {
		return nil, net.ErrClosed
	}
	return c, nil
}

func (l listener) Close() error {
	l.node.mesh.mu.Lock()
	defer l.node.mesh.mu.Unlock()
	l.node.streams = nil
	close(l.streams)
	return nil
}

func (l listener) Addr() net.Addr { return nil }

func (m *mesh) dial(from, to string) (net.Conn, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.cut || m.nodes[to].streams == nil {
		return nil, errors.New("unreachable")
	}
	a, b := net.Pipe()
	if m.tcp {
		a, b = connect(m.t)
	}
	near, far := &pipe{Conn: a, mesh: m, peer: to}, &pipe{Conn: b, mesh: m, peer: from}
	m.conns = append(m.conns, near, far)
	m.nodes[to].streams <- far
	return near, nil
}

func connect(t testing.TB) (near, far net.Conn) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if near, err = net.Dial("tcp", l.Addr().String()); err != nil {
		t.Fatal(err)
	}
	if far, err = l.Accept(); err != nil {
		t.Fatal(err)
	}
	return near, far
}

// muteStreams makes all streams discard writes, without an error at either end.
func (m *mesh) muteStreams() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, c := range m.conns {
		c.mute.Store(true)
	}
}

// forbid sets the policy, and notifies the nodes.
func (m *mesh) forbid(forbidden bool) {
	m.forbidden.Store(forbidden)
	m.signal()
}

// signal tells the nodes that some topics have changed, or anything if there are none.
func (m *mesh) signal(topics ...string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, n := range m.nodes {
		n.changes = Changes{Topics: append(n.changes.Topics, topics...), All: n.changes.All || topics == nil}
		select {
		case n.changed <- struct{}{}:
		default:
		}
	}
}

// breakStreams ends all streams; with cut set no new ones are made.
func (m *mesh) breakStreams(cut bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, c := range m.conns {
		_ = c.Close()
	}
	m.conns, m.cut = nil, cut
}

func newMesh(t testing.TB, names ...string) *mesh {
	m := &mesh{t: t, memory: 100, nodes: map[string]*node{}}
	m.start(names...)
	return m
}

func (m *mesh) start(names ...string) {
	m.notes = map[string]Note{}
	for _, name := range names {
		m.nodes[name] = &node{mesh: m, name: name, dir: m.t.TempDir(), changed: make(chan struct{}, 1)}
	}
	for _, n := range m.nodes {
		n.start()
	}
}

func (n *node) start() {
	log := slog.New(slog.DiscardHandler)
	broker := queue.New(queue.Options{
		DataPath: n.dir, NodeID: int64(n.name[0]), MemQueueSize: int64(n.mesh.memory), MaxBytesPerFile: 1 << 20, SyncEvery: 100, SyncTimeout: time.Second,
		MaxMsgSize: 1 << 20, MsgTimeout: time.Minute, MaxMsgTimeout: time.Hour, MaxReqTimeout: time.Hour, Log: log,
		Policy: func(string) *policy.Limits { return n.mesh.policy.Load() },
	})
	if err := broker.Load(); err != nil {
		n.mesh.t.Fatal(err)
	}
	n.broker.Store(broker)
	l := listener{n, make(chan net.Conn, 64)}
	n.mesh.mu.Lock()
	n.streams = l.streams
	n.mesh.mu.Unlock()
	n.relay = New(Options{
		Broker: broker, Node: n.name, Board: n, Changed: n.changed, Listen: l, Log: log, MaxMsgSize: 1 << 20,
		Owners: func(topic string) (owners []string) {
			n.lookups.Add(1)
			for name, other := range n.mesh.nodes {
				if other != n && other.broker.Load() != nil && other.broker.Load().FindTopic(topic) != nil {
					owners = append(owners, name)
				}
			}
			return owners
		},
		Peers: func() map[string]int {
			all := map[string]int{}
			for name := range n.mesh.nodes {
				if _, dead := n.mesh.dead.Load(name); !dead {
					all[name] = 2 - n.mesh.closer[name]
				}
			}
			return all
		},
		Changes: func() (c Changes) {
			n.mesh.mu.Lock()
			defer n.mesh.mu.Unlock()
			c, n.changes = n.changes, c
			return c
		},
		Forgotten: func(node string) bool {
			forgotten, _ := n.mesh.dead.Load(node)
			return forgotten == "forgotten"
		},
		Allowed: func(string) bool { return !n.mesh.forbidden.Load() },
		Channel: func(topic, channel string) (*queue.Channel, error) {
			t := broker.FindTopic(topic)
			if t == nil {
				return nil, errors.New("no such topic")
			}
			return t.Channel(channel)
		},
		Dial: func(_ context.Context, to string) (net.Conn, error) { return n.mesh.dial(n.name, to) },
		Peer: func(c net.Conn) string { return c.(*pipe).peer },
	})
	ctx, cancel := context.WithCancel(context.Background())
	n.stop, n.done = cancel, make(chan struct{})
	go func() {
		_ = n.relay.Run(ctx)
		close(n.done)
	}()
}

// end stops the node, which writes its messages to disk.
func (n *node) end() {
	n.stop()
	<-n.done
	if err := n.broker.Load().Close(); err != nil {
		n.mesh.t.Error(err)
	}
}

func (m *mesh) end() {
	for _, n := range m.nodes {
		n.end()
	}
	time.Sleep(2 * sessionLife) // sessions end
}

func (m *mesh) topic(node, topic string) *queue.Topic {
	t, err := m.nodes[node].broker.Load().Topic(topic)
	if err != nil {
		m.t.Fatal(err)
	}
	m.signal(topic)
	return t
}

func (m *mesh) channel(node, topic, channel string) *queue.Channel {
	c, err := m.topic(node, topic).Channel(channel)
	if err != nil {
		m.t.Fatal(err)
	}
	return c
}

func (m *mesh) publish(node string, bodies ...string) {
	m.t.Helper()
	batch := make([]message.Message, len(bodies))
	for i := range batch {
		batch[i].Body = bodies[i]
	}
	if err := m.topic(node, "t").Put(batch); err != nil {
		m.t.Fatal(err)
	}
}

// consumer takes messages whenever it may.
type consumer struct {
	subscription *queue.Subscription
	wake         chan struct{}
}

func (c *consumer) Wake() {
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

func (c *consumer) Close() {}

func (m *mesh) consume(node string, ready int) *consumer {
	c := &consumer{wake: make(chan struct{}, 1)}
	s, err := m.channel(node, "t", "c").Subscribe(c, queue.Terms{})
	if err != nil {
		m.t.Fatal(err)
	}
	c.subscription = s
	s.SetReady(ready)
	return c
}

// take returns the bodies that come until nothing happens any more.
func (c *consumer) take() (got []message.Message) {
	for {
		batch := c.subscription.Take(make([]message.Message, 0, 100))
		if len(batch) > 0 {
			got = append(got, batch...)
			continue
		}
		synctest.Wait()
		select {
		case <-c.wake:
		case <-time.After(2 * time.Second):
			return got
		}
	}
}

func bodies(batch []message.Message) (all []string) {
	for _, m := range batch {
		all = append(all, m.Body)
	}
	return all
}

func noFailure(t *testing.T) func(int, error) {
	return func(_ int, err error) { t.Errorf("answer refused: %v", err) }
}

func TestReadyConsumerGetsMessagesOfAnotherNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMesh(t, "a", "b", "c")
		defer m.end()
		m.topic("b", "t")
		m.publish("c", "from c, before there is a consumer")
		c := m.consume("a", 10)
		got := c.take()
		m.publish("b", "one", "two")
		got = append(got, c.take()...)
		if want := []string{"from c, before there is a consumer", "one", "two"}; !slices.Equal(bodies(got), want) {
			t.Fatalf("got %q, want %q", bodies(got), want)
		}
		owner := m.channel("b", "t", "c")
		if st := m.nodes["b"].broker.Load().Stats("t", "c")[0].Channels[0]; st.InFlight != 2 || st.Depth != 0 || st.ClientCount != 0 {
			t.Errorf("at the owner: %+v, want InFlight 2, Depth 0, ClientCount 0", st)
		}
		if st := m.nodes["a"].broker.Load().Stats("t", "c")[0].Channels[0]; st.InFlight != 0 || st.Depth != 0 {
			t.Errorf("the messages are counted once more at the consumer's node: %+v, want InFlight 0, Depth 0", st)
		}
		c.subscription.Finish(message.IDs(got[:2]), noFailure(t))
		c.subscription.Requeue(message.IDs(got[2:]), []time.Duration{time.Minute}, noFailure(t))
		synctest.Wait()
		if st := m.nodes["b"].broker.Load().Stats("t", "c")[0].Channels[0]; st.InFlight != 0 || st.Deferred != 1 {
			t.Errorf("at the owner after FIN and REQ: %+v, want InFlight 0, Deferred 1", st)
		}
		time.Sleep(time.Minute)
		again := c.take()
		if len(again) != 1 || again[0].ID != got[2].ID || again[0].Attempts != 2 || again[0].Timestamp != got[2].Timestamp {
			t.Errorf("requeued message came as %+v", again)
		}
		c.subscription.Finish(message.IDs(again), noFailure(t))
		synctest.Wait()
		if d := owner.Depth(); d != 0 {
			t.Errorf("depth %d, want 0", d)
		}
	})
}

func TestRequeueAndTimeoutOfARelayedMessageCountOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMesh(t, "a", "b")
		defer m.end()
		m.publish("b", "x")
		c := m.consume("a", 1)
		c.subscription.Requeue(message.IDs(c.take()), []time.Duration{0}, noFailure(t))
		c.take()
		c.subscription.SetReady(0)
		time.Sleep(time.Hour)
		for node, want := range map[string]int64{"a": 0, "b": 1} {
			if st := m.nodes[node].broker.Load().Stats("t", "c")[0].Channels[0]; st.RequeueCount != want || st.TimeoutCount != want {
				t.Errorf("node %s counts %d requeues and %d timeouts, want %d of each", node, st.RequeueCount, st.TimeoutCount, want)
			}
		}
	})
}

func TestOnlyTopicsWithConsumersAreLookedAt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMesh(t, "a", "b")
		defer m.end()
		watched := func() []string { synctest.Wait(); return slices.Sorted(maps.Keys(m.nodes["a"].relay.planner.topics)) }
		for i := range 20 {
			m.channel("a", fmt.Sprint("idle", i), "c")
		}
		for _, body := range []string{"for the first consumer", "for one that comes after it has left"} {
			m.publish("b", body)
			c := m.consume("a", 1)
			got := c.take()
			if !slices.Equal(bodies(got), []string{body}) || !slices.Equal(watched(), []string{"t"}) {
				t.Fatalf("got %q and the topics %q, want %q and t alone", bodies(got), watched(), body)
			}
			c.subscription.Finish(message.IDs(got), noFailure(t))
			c.subscription.Close()
			if left := watched(); len(left) > 0 {
				t.Fatalf("got the topics %q without a consumer, want none", left)
			}
		}
	})
}

func TestNothingIsSentWhileConsumersAreReady(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMesh(t, "a", "b")
		defer m.end()
		a, b := m.consume("a", 10), m.consume("b", 10)
		a.take()
		b.take()
		m.mu.Lock()
		before := m.sent
		m.mu.Unlock()
		for i := range 50 {
			for node, c := range map[string]*consumer{"a": a, "b": b} {
				m.publish(node, fmt.Sprint(i))
				got := c.take()
				if len(got) != 1 {
					t.Fatalf("%s got %d messages", node, len(got))
				}
				c.subscription.Finish(message.IDs(got), noFailure(t))
			}
		}
		m.mu.Lock()
		defer m.mu.Unlock()
		if m.sent != before {
			t.Errorf("%d bytes were sent", m.sent-before)
		}
	})
}

func TestConsumerGetsNoMoreThanItsReadyCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMesh(t, "a", "b", "c")
		defer m.end()
		c := m.consume("a", 1)
		for i := range 10 {
			m.publish([]string{"a", "b", "c"}[i%3], fmt.Sprint(i))
		}
		seen := map[string]bool{}
		for range 10 {
			got := c.take()
			if len(got) != 1 || seen[got[0].Body] || got[0].Attempts != 1 {
				t.Fatalf("got %+v after %d", got, len(seen))
			}
			seen[got[0].Body] = true
			c.subscription.Finish(message.IDs(got), noFailure(t))
		}
	})
}

func TestNearestReadyConsumerIsServed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &mesh{t: t, memory: 100, nodes: map[string]*node{}, closer: map[string]int{"zone": 2, "region": 1}}
		nearestFirst := []string{"owner", "zone", "region", "far"}
		m.start(nearestFirst...)
		defer m.end()
		got := make(chan string, 100)
		for _, node := range slices.Backward(nearestFirst) {
			c := m.consume(node, 1)
			c.take()
			go func() { // it keeps its message, so the next one must go further
				for <-c.wake; len(c.subscription.Take(make([]message.Message, 0, 1))) == 0; {
					<-c.wake
				}
				got <- node
			}()
		}
		for _, want := range nearestFirst {
			m.publish("owner", "x")
			if node := <-got; node != want {
				t.Errorf("the consumer on %q got the message, want that on %q", node, want)
			}
			time.Sleep(time.Second)
		}
	})
}

func TestAnswersSurviveABrokenStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMesh(t, "a", "b")
		defer m.end()
		c := m.consume("a", 10)
		m.publish("b", "finished", "lost")
		got := c.take()
		m.breakStreams(true)
		c.subscription.Finish(message.IDs(got[:1]), noFailure(t))
		time.Sleep(10 * time.Second)
		m.breakStreams(false)
		time.Sleep(20 * time.Second)
		if st := m.nodes["b"].broker.Load().Stats("t", "c")[0].Channels[0]; st.InFlight != 1 {
			t.Errorf("after the stream was back: %+v, want InFlight 1", st)
		}
		time.Sleep(time.Minute)
		again := c.take()
		if len(again) != 1 || again[0].Body != "lost" || again[0].Attempts != 2 {
			t.Errorf("after the timeout came %+v", again)
		}
	})
}

// TestRandomMesh publishes everywhere while streams break or fall silent, nodes restart, channels are paused, relays are
// forbidden, and consumers come, go, fail and time out. Every message is handled in the end, and none is forgotten by its owner.
func TestRandomMesh(t *testing.T) {
	n := uint64(60)
	if testing.Short() {
		n = 8
	}
	if s := os.Getenv("RELAY_SEEDS"); s != "" {
		n, _ = strconv.ParseUint(s, 10, 64)
	}
	for seed := range n {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { randomMesh(t, seed) })
		})
	}
}

// randomConsumer is a consumer with a goroutine that handles its messages, not always well.
type randomConsumer struct {
	*consumer
	rnd  *rand.Rand
	quit chan struct{}
}

func (w *randomConsumer) run(handled *sync.Map) {
	for {
		batch := w.subscription.Take(make([]message.Message, 0, 50))
		if len(batch) == 0 {
			select {
			case <-w.wake:
				continue
			case <-w.quit:
				w.subscription.Close()
				return
			}
		}
		if w.rnd.IntN(3) == 0 {
			time.Sleep(time.Duration(w.rnd.IntN(30)) * time.Millisecond)
		}
		ignore := func(int, error) {} // the message timed out, or the node has restarted
		for _, msg := range batch {
			switch id := []message.ID{msg.ID}; w.rnd.IntN(12) {
			case 0:
				w.subscription.Requeue(id, []time.Duration{time.Duration(w.rnd.IntN(3)) * time.Second}, ignore)
			case 1: // times out
			case 2:
				w.subscription.Touch(id, ignore)
				fallthrough
			default:
				w.subscription.Finish(id, ignore)
				handled.Store(msg.Body, true)
			}
		}
	}
}

func randomMesh(t *testing.T, seed uint64) {
	rnd := rand.New(rand.NewPCG(seed, 3))
	names := []string{"a", "b", "c"}
	m := newMesh(t, names...)
	defer m.end()
	for _, name := range names {
		m.channel(name, "t", "c")
	}
	var handled sync.Map
	var workers []*randomConsumer
	sent := 0
	for range 200 {
		node := names[rnd.IntN(3)]
		switch r := rnd.IntN(100); {
		case r < 40:
			var some []string
			for range 1 + rnd.IntN(60) {
				sent++
				some = append(some, fmt.Sprint(sent))
			}
			m.publish(node, some...)
		case r < 50 && len(workers) < 4:
			w := &randomConsumer{m.consume(node, 1+rnd.IntN(20)), rand.New(rand.NewPCG(seed, rnd.Uint64())), make(chan struct{})}
			workers = append(workers, w)
			go w.run(&handled)
		case r < 55 && len(workers) > 0:
			i := rnd.IntN(len(workers))
			close(workers[i].quit)
			workers = slices.Delete(workers, i, i+1)
		case r < 65 && len(workers) > 0:
			workers[rnd.IntN(len(workers))].subscription.SetReady(rnd.IntN(20))
		case r < 68:
			m.breakStreams(rnd.IntN(2) == 0)
		case r < 72:
			m.breakStreams(false)
		case r < 73:
			m.muteStreams()
		case r < 75:
			m.forbid(rnd.IntN(2) == 0)
		case r < 79:
			m.channel(node, "t", "c").Pause(rnd.IntN(2) == 0)
		case r < 80:
			m.nodes[node].end()
			time.Sleep(time.Duration(rnd.IntN(200)) * time.Millisecond)
			m.nodes[node].start()
			m.signal()
		}
		time.Sleep(time.Duration(rnd.IntN(50)) * time.Millisecond)
	}
	m.breakStreams(false)
	m.forbid(false)
	for _, w := range workers {
		close(w.quit)
	}
	for _, name := range names {
		m.channel(name, "t", "c").Pause(false)
	}
	last := m.consume("a", 1000)
	consume := func(d time.Duration) {
		for end := time.Now().Add(d); time.Now().Before(end); {
			got := last.take()
			last.subscription.Finish(message.IDs(got), noFailure(t))
			for _, msg := range got {
				handled.Store(msg.Body, true)
			}
		}
	}
	consume(2 * replyTimeout)
	for _, name := range names {
		if d := m.channel(name, "t", "c").Depth(); d > 0 {
			t.Errorf("%d messages of %s wait although a consumer is ready", d, name)
		}
	}
	consume(10 * time.Minute) // for those that time out
	for i := range sent {
		if _, ok := handled.Load(fmt.Sprint(i + 1)); !ok {
			t.Errorf("message %d of %d is lost", i+1, sent)
		}
	}
	for _, name := range names {
		if st := m.nodes[name].broker.Load().Stats("t", "c")[0].Channels[0]; st.Depth+st.InFlight+st.Deferred != 0 {
			t.Errorf("%s still has %+v", name, st)
		}
		r := m.nodes[name].relay
		r.mu.Lock()
		for _, s := range r.sources {
			if s.unanswered != 0 {
				t.Errorf("%s counts %d relayed messages that nobody has", name, s.unanswered)
			}
		}
		r.mu.Unlock()
	}
}

// TestNoWakeUpIsLost finds wake-ups that get lost until some timer repairs them: time stands still here while anybody works.
func TestNoWakeUpIsLost(t *testing.T) {
	const count, longest = 10_000, 10 * time.Millisecond
	for seed := range uint64(5) {
		synctest.Test(t, func(t *testing.T) {
			m := newMesh(t, "a", "b")
			defer m.end()
			m.channel("b", "t", "c")
			m.publish("b", slices.Repeat([]string{"body"}, count)...)
			rnd := rand.New(rand.NewPCG(seed, 7))
			ready := 1 + rnd.IntN(2500)
			arrived := make(chan int)
			for range 2 {
				c, rnd := m.consume("a", ready), rand.New(rand.NewPCG(seed, rnd.Uint64()))
				quit := make(chan struct{})
				defer close(quit)
				go func() {
					for {
						batch := c.subscription.Take(make([]message.Message, 0, 1000))
						if len(batch) == 0 {
							select {
							case <-c.wake:
								continue
							case <-quit:
								return
							}
						}
						arrived <- len(batch)
						for all := message.IDs(batch); len(all) > 0; {
							n := 1 + rnd.IntN(len(all))
							c.subscription.Finish(all[:n], noFailure(t))
							all = all[n:]
						}
					}
				}()
			}
			sum := <-arrived
			for last := time.Now(); sum < count; last = time.Now() {
				if sum += <-arrived; time.Since(last) > longest {
					t.Fatalf("seed %d, ready for %d: nothing came for %v after %d messages", seed, ready, time.Since(last), sum)
				}
			}
		})
	}
}

func TestNextConsumerGetsWaitingMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMesh(t, "a", "b")
		defer m.end()
		other, err := m.channel("a", "u", "c").Subscribe(&consumer{wake: make(chan struct{}, 1)}, queue.Terms{}) // keeps the stream
		if err != nil {
			t.Fatal(err)
		}
		defer other.Close()
		m.topic("b", "u")
		m.publish("b", "1", "2", "3")
		for i := range 3 {
			c := m.consume("a", 1)
			got := c.take()
			if len(got) != 1 || got[0].Attempts != 1 {
				t.Fatalf("consumer %d got %+v", i+1, got)
			}
			c.subscription.Finish(message.IDs(got), noFailure(t))
			c.subscription.Close()
			time.Sleep(3 * time.Second)
		}
	})
}

func TestConsumersComeAndGo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMesh(t, "a", "b", "c")
		defer m.end()
		for i := range 20 {
			m.publish("b", fmt.Sprint("b", i))
			m.publish("c", fmt.Sprint("c", i))
			c := m.consume("a", 1)
			for range 2 {
				got := c.take()
				if len(got) != 1 || got[0].Attempts != 1 {
					t.Fatalf("consumer %d got %+v", i, got)
				}
				c.subscription.Finish(message.IDs(got), noFailure(t))
			}
			c.subscription.Close()
			time.Sleep(time.Duration(i) * 100 * time.Millisecond)
		}
	})
}

func TestMovingMessagesInFlightMovesRelayedOnesOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMesh(t, "a", "b")
		defer m.end()
		c := m.consume("a", 10)
		m.publish("b", "one", "two")
		c.take()
		var listed, moved int
		for _, node := range []string{"a", "b"} { // the owner does not know about the other node's move yet
			some, _, _ := m.channel(node, "t", "c").Peek(queue.InFlight, 10)
			m.breakStreams(true)
			n, err := m.channel(node, "t", "c").Move(queue.Reclaim{}, "elsewhere")
			if err != nil {
				t.Fatal(err)
			}
			listed, moved = listed+len(some), moved+n
		}
		if listed != 2 || moved != 2 {
			t.Errorf("of 2 messages %d were listed and %d moved", listed, moved)
		}
	})
}

// TestBodiesAreNotReusedBeforeRelease has a consumer that is stuck in its write while its messages time out, and many more
// frames come for another consumer.
func TestBodiesAreNotReusedBeforeRelease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMesh(t, "a", "b")
		defer m.end()
		large := func(i int) string { return strings.Repeat(fmt.Sprint(i%10), 2*smallFrame) }
		stuck := m.consume("a", 1)
		m.publish("b", large(0))
		held := stuck.take()
		stuck.subscription.SetReady(0)
		time.Sleep(2 * time.Minute)
		other := m.consume("a", 1)
		consume := func(want string) *byte {
			got := other.take()
			if len(got) != 1 || got[0].Body != want {
				t.Fatalf("got %d messages, or another body", len(got))
			}
			other.subscription.Release()
			other.subscription.Finish(message.IDs(got), noFailure(t))
			return unsafe.StringData(got[0].Body)
		}
		consume(large(0))
		for i := 1; i < 10; i++ {
			m.publish("b", large(i))
			consume(large(i))
			if held[0].Body != large(0) {
				t.Fatalf("message %d has overwritten a body that a consumer is writing", i)
			}
		}
		stuck.subscription.Release()
		const rounds = 100 // a pool may drop what it holds
		places := map[*byte]bool{}
		for i := range rounds {
			m.publish("b", large(i))
			places[consume(large(i))] = true
		}
		if len(places) == rounds {
			t.Error("no frame has used the memory of an earlier one")
		}
	})
}

// BenchmarkRelay measures the work of both nodes for a message that waits on one of them and goes to a consumer of the other one.
func BenchmarkRelay(b *testing.B) {
	m := &mesh{t: b, tcp: true, memory: b.N + 1, nodes: map[string]*node{}}
	m.start("a", "b")
	defer func() {
		for _, n := range m.nodes {
			n.end()
		}
	}()
	m.channel("b", "t", "c")
	body := strings.Repeat("x", 200)
	for left := b.N; left > 0; left -= 200 {
		batch := make([]message.Message, min(left, 200))
		for i := range batch {
			batch[i].Body = body
		}
		if err := m.topic("b", "t").Put(batch); err != nil {
			b.Fatal(err)
		}
	}
	into := make([]message.Message, 0, 1000)
	b.ResetTimer()
	c := m.consume("a", 2500)
	for taken := 0; taken < b.N; {
		some := c.subscription.Take(into)
		if len(some) == 0 {
			<-c.wake
			continue
		}
		taken += len(some)
		c.subscription.Release()
		c.subscription.Finish(message.IDs(some), func(int, error) {})
	}
	b.StopTimer()
}

func TestSilentNodeHoldsUpNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMesh(t, "a", "b", "c")
		defer m.end()
		m.publish("b", "b1", "b2")
		m.topic("c", "t")
		c := m.consume("a", 1)
		first := c.take()
		m.mu.Lock()
		for _, p := range m.conns {
			p.mute.Store(p.peer == "b")
		}
		m.mu.Unlock()
		c.subscription.Finish(message.IDs(first), noFailure(t)) // which makes a pull from b that gets lost
		synctest.Wait()
		m.publish("c", "c1")
		got := c.take()
		if !slices.Equal(bodies(got), []string{"c1"}) {
			t.Fatalf("got %q while b is silent, want the message of c", bodies(got))
		}
		c.subscription.Finish(message.IDs(got), noFailure(t))
		time.Sleep(replyTimeout + 2*checkPeriod)
		if got := bodies(c.take()); !slices.Equal(got, []string{"b2"}) {
			t.Errorf("got %q after a new stream to b, want its other message", got)
		}
	})
}

func TestEphemeralChannelEndsWithTheStreamOfItsLastConsumer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const name = "c#ephemeral"
		m := newMesh(t, "a", "b")
		defer m.end()
		there := m.topic("b", "t")
		c := &consumer{wake: make(chan struct{}, 1)}
		c.subscription, _ = m.channel("a", "t", name).Subscribe(c, queue.Terms{})
		for _, step := range []struct {
			what   string
			do     func()
			exists bool
		}{
			{"with a consumer on another node", func() { m.signal() }, true},
			{"when that node is gone", func() { m.breakStreams(true) }, false},
			{"when it is back", func() { m.breakStreams(false) }, true},
			{"when its consumer has left", c.subscription.Close, false},
		} {
			step.do()
			time.Sleep(maxRetry + time.Second)
			if exists := there.FindChannel(name) != nil; exists != step.exists {
				t.Errorf("%s: the channel exists: %v, want %v", step.what, exists, step.exists)
			}
		}
	})
}

func TestEphemeralChannelEndsWhenTheMachineOfItsLastConsumerVanishes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const name = "c#ephemeral"
		m := newMesh(t, "a", "b")
		defer m.end()
		there := m.topic("b", "t")
		c := &consumer{wake: make(chan struct{}, 1)}
		c.subscription, _ = m.channel("a", "t", name).Subscribe(c, queue.Terms{})
		m.signal()
		time.Sleep(3*checkPeriod + time.Second)
		first := there.FindChannel(name)
		m.muteStreams()
		m.mu.Lock()
		m.cut = true
		m.mu.Unlock()
		m.dead.Store("a", true)
		m.signal()
		time.Sleep(checkPeriod)
		if first == nil || there.FindChannel(name) != first {
			t.Fatal("the channel is gone after one check, which would hit a node that is not known yet")
		}
		time.Sleep(checkPeriod)
		if there.FindChannel(name) != nil {
			t.Error("the channel still exists")
		}
	})
}
