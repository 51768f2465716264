package node

import (
	"cmp"
	"context"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/gossip"
)

// testMesh is the mesh of a testNode. Its calls reach only the neighbour; other nodes acknowledge them and do nothing.
type testMesh struct {
	t         *testing.T
	of        *testNode
	handlers  map[string]gossip.Handler
	streams   testStreams
	listeners sync.Map // by purpose

	crowd  shared[[]gossip.Member] // further members, without documents
	hung   shared[string]          // id of a member with a document that is silent too
	called sync.Map                // ids
	pulls  atomic.Int32            // by this node

	// alsoCalls is a node beside the neighbour that calls reach, or nil.
	alsoCalls shared[*testNode]

	// beforeCall runs when a call of another node arrives, unless it is nil.
	beforeCall shared[func(kind string)]

	lowestProtocol atomic.Int32 // of a member that is older, or 0
}

// shared holds a value that a test changes while the goroutines of its nodes read it.
type shared[T any] struct{ value atomic.Pointer[T] }

func (s *shared[T]) set(value T) { s.value.Store(&value) }

func (s *shared[T]) get() (value T) {
	if p := s.value.Load(); p != nil {
		value = *p
	}
	return value
}

const silentID = "silent"

func (m *testMesh) Broadcast([]byte)                   {}
func (m *testMesh) Alive(string) bool                  { return true }
func (m *testMesh) Forgotten(string) bool              { return false }
func (m *testMesh) Missing() map[string]time.Time      { return nil }
func (m *testMesh) Expect(string, time.Time)           {}
func (m *testMesh) SilentSince(string, time.Time) bool { return false }
func (m *testMesh) Members() []gossip.Member           { return m.crowd.get() }

func (m *testMesh) LowestProtocol() int { return cmp.Or(int(m.lowestProtocol.Load()), gossip.Protocol) }

func (m *testMesh) Names() map[string]string {
	all := map[string]string{}
	for _, member := range m.crowd.get() {
		all[member.ID] = member.Name
	}
	if other := m.of.neighbour.get(); other != nil {
		all[other.registry.ID()] = "neighbour"
	}
	if m.of.silent.get() != nil {
		all[silentID] = silentID
	}
	return all
}

// Neighbours returns all other members but those of the crowd that have no link.
func (m *testMesh) Neighbours() []string {
	all := m.Names()
	for _, d := range m.of.registry.Documents() {
		all[d.Owner] = d.Node.Name
	}
	delete(all, m.of.registry.ID())
	for _, member := range m.crowd.get() {
		if !member.Linked {
			delete(all, member.ID)
		}
	}
	return slices.Collect(maps.Keys(all))
}

func (m *testMesh) Handle(kind string, f func(context.Context, string, []byte) ([]byte, error)) {
	m.handlers[kind] = f
}

// callerKey lets a handler call back.
type callerKey struct{}

func (m *testMesh) Call(ctx context.Context, id, kind string, body []byte) ([]byte, error) {
	m.called.Store(id, nil)
	if id == silentID || id == m.hung.get() {
		return nil, m.of.silent.get()
	}
	for _, other := range []*testNode{m.of.neighbour.get(), m.alsoCalls.get()} {
		if other == nil || other.registry.ID() != id {
			continue
		}
		if hook := other.mesh.beforeCall.get(); hook != nil {
			hook(kind)
		}
		return other.mesh.handlers[kind](context.WithValue(ctx, callerKey{}, m.of), m.of.registry.ID(), body)
	}
	return nil, nil
}

func (m *testMesh) CatchUp(ctx context.Context, id string) error {
	m.pulls.Add(1)
	if id == m.hung.get() {
		return m.of.silent.get()
	}
	caller, _ := ctx.Value(callerKey{}).(*testNode)
	if other := cmp.Or(caller, m.of.neighbour.get()); other != nil && other.registry.ID() == id {
		syncRegistries(m.t, m.of, other)
	}
	return nil
}

// testStreams says which nodes the streams of a test node reach, and lets a test break them.
type testStreams struct {
	to     map[string]*testNode
	before func(owner string) error // a batch arrives
	after  func(owner string) error // it was stored
	latest atomic.Pointer[fragileConn]

	// cut breaks each stream at its next write, in either direction, and fails new ones.
	cut atomic.Bool

	// swallows makes all writes vanish.
	swallows atomic.Bool
}

// reach lets the streams of a node reach some others.
func (n *testNode) reach(others ...*testNode) *testStreams {
	s := &n.mesh.streams
	s.to = map[string]*testNode{}
	for _, other := range others {
		s.to[other.registry.ID()] = other
	}
	return s
}

func (m *testMesh) DialStream(ctx context.Context, id, purpose string) (net.Conn, error) {
	s := &m.streams
	if s.to[id] == nil || s.cut.Load() {
		return nil, gossip.ErrUnreachable
	}
	near, far := net.Pipe()
	select {
	case s.to[id].mesh.listener(purpose).conns <- &fragileConn{far, id, &s.after, s}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	conn := &fragileConn{near, id, &s.before, s}
	s.latest.Store(conn)
	return conn, nil
}

// fragileConn breaks at a write for which its hook returns an error.
type fragileConn struct {
	net.Conn
	owner string
	hook  *func(owner string) error
	of    *testStreams
}

func (c *fragileConn) Write(b []byte) (int, error) {
	if hook := *c.hook; (hook != nil && hook(c.owner) != nil) || c.of.cut.Load() {
		c.Close()
	}
	if c.of.swallows.Load() {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

func (m *testMesh) StreamListener(purpose string) net.Listener { return m.listener(purpose) }

func (m *testMesh) listener(purpose string) pipeListener {
	l, _ := m.listeners.LoadOrStore(purpose, pipeListener{conns: make(chan net.Conn), closed: make(chan struct{}), closing: new(sync.Once)})
	return l.(pipeListener)
}

type pipeListener struct {
	net.Listener
	conns   chan net.Conn
	closed  chan struct{}
	closing *sync.Once
}

func (l pipeListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l pipeListener) Close() error {
	l.closing.Do(func() { close(l.closed) })
	return nil
}

func (m *testMesh) Member(id string) (gossip.Member, bool) {
	all := m.Members()
	if i := slices.IndexFunc(all, func(g gossip.Member) bool { return g.ID == id }); i >= 0 {
		return all[i], true
	}
	return gossip.Member{}, false
}
