// Package peers is the one way in which a node asks other nodes. An answer about the mesh always says
// who is missing from it.
//
//	peers.go            the connection to gossip, and the streams that other nodes open
//	members.go          the list of members
//	sidecars.go         which members can hold replicas
//	call.go             a Call declares a question once: its name, transport, format and timeout
//	format.go           the encodings of questions and answers
//	gather.go           asks many members at the same time
//	cover.go            says whether the answers cover every journal of a topic
//	expected_return.go  says whether missing members are worth asking again
//	silence.go          remembers who gave no answer, so that the next question need not wait
//	touch.go            says since when all permanent members have been in touch
//	version.go          the version of the protocol that all members speak
//	catalog.go          the interface to the optional raft catalog
//
// A node without gossip is a mesh of one, so callers need no case for it. The package knows nothing
// about messages.
package peers

import (
	"context"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/gossip"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

// Mesh connects this node to the others. gossip.Mesh documents the methods.
type Mesh interface {
	Members() []gossip.Member
	Member(id string) (_ gossip.Member, found bool)
	LowestProtocol() int
	Neighbours() []string
	Alive(id string) bool
	Forgotten(id string) bool
	SilentSince(id string, t time.Time) bool

	Call(ctx context.Context, id, kind string, body []byte) ([]byte, error)
	Handle(kind string, f func(ctx context.Context, from string, body []byte) ([]byte, error))
	CatchUp(ctx context.Context, id string) error

	DialStream(ctx context.Context, id, purpose string) (net.Conn, error)
	StreamListener(purpose string) net.Listener
}

// Peers is a node's view of the members of its mesh, itself included.
type Peers struct {
	mesh     Mesh // nil without gossip; then there is no other member to ask
	registry *registry.Registry
	silence  silence

	// handlers holds the Handler of each Call by its name, for questions to this node itself. Like
	// servers it is filled while the node is built, and so needs no lock.
	handlers map[string]any

	// servers holds the function that serves incoming streams, by their purpose.
	servers map[string]func(context.Context, net.Conn)
}

// New returns the peers of the node that owns a registry. mesh may be nil.
func New(mesh Mesh, r *registry.Registry) *Peers {
	return &Peers{
		mesh: mesh, registry: r, silence: silence{failures: map[string]failure{}},
		handlers: map[string]any{}, servers: map[string]func(context.Context, net.Conn){},
	}
}

// Alive reports whether another member is up, or has been silent for so short a time that it counts as up.
func (p *Peers) Alive(id string) bool { return p.mesh != nil && p.mesh.Alive(id) }

// CatchUp returns when the registry has everything that another member had before the call.
func (p *Peers) CatchUp(ctx context.Context, id string) error {
	return retryWhileBusy(ctx, func() error { return p.mesh.CatchUp(ctx, id) })
}

// Dial opens a stream to another member, for a protocol that is more than one question and its answer.
func (p *Peers) Dial(ctx context.Context, id, purpose string) (net.Conn, error) {
	return p.mesh.DialStream(ctx, id, purpose)
}

// OpenerOf returns the id of the member that has opened an incoming stream, or "" if that is unknown.
func OpenerOf(conn net.Conn) string {
	if stream, ok := conn.(*gossip.Stream); ok {
		return stream.Peer
	}
	return ""
}

// HandleStreams makes Serve call serve with each stream that another member opens for a purpose, and close it afterwards.
func (p *Peers) HandleStreams(purpose string, serve func(context.Context, net.Conn)) {
	p.servers[purpose] = serve
}

// Serve accepts the streams of all purposes, or only of some, until ctx is done. It waits for those that are being served.
func (p *Peers) Serve(ctx context.Context, only ...string) error {
	if p.mesh == nil {
		return nil
	}
	var listeners sync.WaitGroup
	for purpose, serve := range p.servers {
		if only == nil || slices.Contains(only, purpose) {
			l := p.mesh.StreamListener(purpose)
			listeners.Go(func() { accept(ctx, l, serve) })
		}
	}
	listeners.Wait()
	return nil
}

// accept serves each connection in its own goroutine until ctx is done, and then closes them and waits.
func accept(ctx context.Context, l net.Listener, serve func(context.Context, net.Conn)) {
	var conns sync.WaitGroup
	defer conns.Wait()
	defer context.AfterFunc(ctx, func() { _ = l.Close() })()
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		conns.Go(func() {
			defer conn.Close()
			defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
			serve(ctx, conn)
		})
	}
}
