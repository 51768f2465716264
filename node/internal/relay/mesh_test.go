package relay

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// mesh is a set of nodes that reach each other over pipes.
type mesh struct {
	t      testing.TB
	tcp    bool  // instead of pipes
	memory int   // messages in memory
	limit  int64 // of each node's memory, in bytes
	nodes  map[string]*node
	closer map[string]int // 2 for nodes in the zone of the others, 1 in their region

	latency time.Duration // of a stream, in each direction

	policy    atomic.Pointer[policy.Limits] // of all topics
	version   atomic.Uint64                 // of notes
	forbidden atomic.Bool                   // by policy
	dead      sync.Map                      // names of the nodes that the others have given up

	mu    sync.Mutex
	conns []*pipe
	pings int // which do not count as sent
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
	mute atomic.Bool // the connection discards all writes
}

func (p *pipe) Write(b []byte) (int, error) {
	p.mesh.mu.Lock()
	switch string(b) {
	case string(rune(frameAnswers)) + "\x02\x00\x00\x00\x00\x00":
		p.mesh.pings++
	case string(rune(frameReceived)) + "\x01\x00\x00\x00\x00": // the reply to a ping
	default:
		p.mesh.sent += len(b)
	}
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
	if m.latency > 0 {
		a, b = &distant{Conn: a, latency: m.latency}, &distant{Conn: b, latency: m.latency}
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
		MemoryLimit: n.mesh.limit,
		Policy:      func(string) *policy.Limits { return n.mesh.policy.Load() },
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

func (*consumer) String() string { return "" }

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

func (n *node) Announce(text string) {
	m := n.mesh
	m.mu.Lock()
	defer m.mu.Unlock()
	if n.name != "old" {
		m.notes[n.name] = Note{Text: text, Zone: strconv.Itoa(m.closer[n.name])}
		m.version.Add(1)
	}
}

func (n *node) Notes() map[string]Note {
	n.mesh.mu.Lock()
	defer n.mesh.mu.Unlock()
	return maps.Clone(n.mesh.notes)
}

func (n *node) Version() uint64 { return n.mesh.version.Load() }
