package node

import (
	"cmp"
	"context"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/gossip"
)

// testMesh is the mesh of a testNode. Its calls reach only the neighbour; other nodes acknowledge them and do nothing.
type testMesh struct {
	t        *testing.T
	of       *testNode
	handlers map[string]gossip.Handler

	crowd  []gossip.Member // further members, without documents
	called sync.Map        // ids
	pulls  atomic.Int32    // by this node
}

const silentID = "silent"

func (m *testMesh) Broadcast([]byte)                   {}
func (m *testMesh) Alive(string) bool                  { return true }
func (m *testMesh) Forgotten(string) bool              { return false }
func (m *testMesh) Missing() map[string]time.Time      { return nil }
func (m *testMesh) Expect(string, time.Time)           {}
func (m *testMesh) SilentSince(string, time.Time) bool { return false }
func (m *testMesh) Members() []gossip.Member           { return m.crowd }

func (m *testMesh) Names() map[string]string {
	all := map[string]string{}
	for _, member := range m.crowd {
		all[member.ID] = member.Name
	}
	if other := m.of.neighbour; other != nil {
		all[other.registry.ID()] = "neighbour"
	}
	if m.of.silent != nil {
		all[silentID] = silentID
	}
	return all
}

func (m *testMesh) Handle(kind string, f func(context.Context, string, []byte) ([]byte, error)) {
	m.handlers[kind] = f
}

// callerKey lets a handler call back.
type callerKey struct{}

func (m *testMesh) Call(ctx context.Context, id, kind string, body []byte) ([]byte, error) {
	m.called.Store(id, nil)
	if id == silentID {
		return nil, m.of.silent
	}
	if other := m.of.neighbour; other != nil && other.registry.ID() == id {
		return other.mesh.handlers[kind](context.WithValue(ctx, callerKey{}, m.of), m.of.registry.ID(), body)
	}
	return nil, nil
}

func (m *testMesh) CatchUp(ctx context.Context, id string) error {
	m.pulls.Add(1)
	caller, _ := ctx.Value(callerKey{}).(*testNode)
	if other := cmp.Or(caller, m.of.neighbour); other != nil && other.registry.ID() == id {
		syncRegistries(m.t, m.of, other)
	}
	return nil
}

func (m *testMesh) DialStream(context.Context, string, string) (net.Conn, error) {
	return nil, gossip.ErrUnreachable
}

func (m *testMesh) StreamListener(string) net.Listener { return closedListener{} }
