package testmesh

import (
	"context"
	"errors"
	"net"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/gossip"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

// Hook runs before a request reaches a node, and an error fails that request. kind is the name of a call,
// the purpose of a new stream, or CatchUp.
type Hook func(ctx context.Context, kind string) error

// CatchUp is the kind of a request for a node's documents, which also serves as a probe.
const CatchUp = "catch-up"

// Silent is the Hook of a node that answers nothing.
func Silent(ctx context.Context, _ string) error {
	<-ctx.Done()
	return ctx.Err()
}

// Slow returns a Hook that delays the requests of one kind.
func Slow(slowKind string, delay time.Duration) Hook {
	return func(ctx context.Context, kind string) error {
		if kind == slowKind {
			sleep.For(ctx, delay)
		}
		return ctx.Err()
	}
}

// Before replaces the node's hook, which may be nil.
func (n *Node) Before(hook Hook) {
	n.mesh.mu.Lock()
	defer n.mesh.mu.Unlock()
	n.hook = hook
}

// SetStatus changes what all nodes believe about this one.
func (n *Node) SetStatus(s gossip.Status) {
	n.mesh.mu.Lock()
	defer n.mesh.mu.Unlock()
	n.status = s
}

// BreakStreams closes the streams that others have opened to this node.
func (n *Node) BreakStreams() {
	for conn := range n.streams.Range {
		_ = conn.(net.Conn).Close()
	}
}

// reach returns the node with an id, once its hook has let a request pass.
func (m *Mesh) reach(ctx context.Context, id, kind string) (*Node, error) {
	for _, n := range m.all() {
		m.mu.Lock()
		hook, alive := n.hook, n.status.Alive()
		m.mu.Unlock()
		switch {
		case n.ID != id || !alive:
		case hook != nil:
			return n, hook(ctx, kind)
		default:
			return n, ctx.Err()
		}
	}
	return nil, gossip.ErrUnreachable
}

// links is a node's end of a Mesh. It implements peers.Mesh, registry.Membership and durable.Mesh.
type links struct{ of *Node }

func (links) Broadcast([]byte)                   {}
func (links) Forgotten(string) bool              { return false }
func (links) Missing() map[string]time.Time      { return nil }
func (links) Names() map[string]string           { return nil }
func (links) Expect(string, time.Time)           {}
func (links) SilentSince(string, time.Time) bool { return false }

func (l links) Node() string                      { return l.of.ID }
func (links) Created(string, string) uint64       { return 1 }
func (links) JoinedAt() uint64                    { return 0 }
func (links) Deleted(string, string, uint64) bool { return false }
func (links) PolicyVersion(string) uint64         { return 0 }

func (l links) Members() (all []gossip.Member) {
	m := l.of.mesh
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, n := range m.nodes {
		linked := n != l.of && n.status.Alive() && !n.Unlinked
		all = append(all, gossip.Member{ID: n.ID, Name: n.Name, Status: n.status, Empty: n.Empty, Linked: linked})
	}
	return all
}

func (l links) Alive(id string) bool {
	return slices.ContainsFunc(l.Members(), func(m gossip.Member) bool { return m.ID == id && m.Status.Alive() })
}

func (l links) Neighbours() (ids []string) {
	for _, m := range l.Members() {
		if m.Linked {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

func (l links) CatchUp(ctx context.Context, id string) error {
	other, err := l.of.mesh.reach(ctx, id, CatchUp)
	if err != nil {
		return err
	}
	return l.of.pull(other)
}

func (l links) Handle(kind string, f func(context.Context, string, []byte) ([]byte, error)) {
	l.of.handlers.Store(kind, gossip.Handler(f))
}

func (l links) Call(ctx context.Context, id, kind string, body []byte) ([]byte, error) {
	other, err := l.of.mesh.reach(ctx, id, kind)
	if err != nil {
		return nil, err
	}
	handler, found := other.handlers.Load(kind)
	if !found {
		return nil, errors.ErrUnsupported
	}
	return handler.(gossip.Handler)(ctx, l.of.ID, body)
}

func (l links) StreamListener(purpose string) net.Listener { return l.of.listener(purpose) }

func (l links) DialStream(ctx context.Context, id, purpose string) (net.Conn, error) {
	other, err := l.of.mesh.reach(ctx, id, purpose)
	if err != nil {
		return nil, err
	}
	near, far := net.Pipe()
	other.streams.Store(far, nil)
	select {
	case other.listener(purpose).conns <- &gossip.Stream{Conn: far, Peer: l.of.ID}:
		return near, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (n *Node) listener(purpose string) pipeListener {
	l, _ := n.listeners.LoadOrStore(purpose, pipeListener{conns: make(chan net.Conn), test: n.mesh.t.Context()})
	return l.(pipeListener)
}

// pipeListener accepts connections until its test ends.
type pipeListener struct {
	net.Listener
	conns chan net.Conn
	test  context.Context
}

func (pipeListener) Close() error { return nil }

func (l pipeListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.test.Done():
		return nil, net.ErrClosed
	}
}

// These nodes keep no messages for late channels.

func (links) MayLackChannels() bool                     { return false }
func (links) MostKeptBytes() int64                      { return 0 }
func (links) NoteKeeping()                              {}
func (links) CreationTime(string, string) (int64, bool) { return 0, false }

func (l links) Member(id string) (gossip.Member, bool) {
	all := l.Members()
	if i := slices.IndexFunc(all, func(g gossip.Member) bool { return g.ID == id }); i >= 0 {
		return all[i], true
	}
	return gossip.Member{}, false
}

func (links) LowestProtocol() int { return gossip.OldestProtocol }
