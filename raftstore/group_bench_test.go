package raftstore

import (
	"context"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

// BenchmarkGroup measures commits for 64 clients that each wait for their own command: in a bare group, which is only raft and
// its log on disk, and in a group of stores with the real catalog. All servers are in this process and connect over loopback.
func BenchmarkGroup(b *testing.B) {
	for _, servers := range []int{1, 3} {
		bare := bareGroup(b, servers)
		b.Run(fmt.Sprint("bare, servers ", servers), func(b *testing.B) {
			runClients(b, func(int64) error { return bare.Apply(make([]byte, 80), 0).Error() })
		})
		leader, catalog := catalogGroup(b, servers)
		b.Run(fmt.Sprint("catalog, servers ", servers), func(b *testing.B) {
			round := newID()
			runClients(b, func(n int64) error {
				_, err := leader.Apply(b.Context(), catalog.Intents.Proposal(registry.Intent{Kind: registry.Create, Topic: fmt.Sprint(round[:8], n)}))
				return err
			})
		})
	}
}

func runClients(b *testing.B, command func(n int64) error) {
	var begun atomic.Int64
	var clients sync.WaitGroup
	b.ResetTimer()
	for range 64 {
		clients.Go(func() {
			for n := begun.Add(1); n <= int64(b.N); n = begun.Add(1) {
				if err := command(n); err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	clients.Wait()
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "commands/s")
}

// bareGroup starts servers and returns the one that leads.
func bareGroup(b *testing.B, servers int) *raft.Raft {
	var all []*raft.Raft
	var members raft.Configuration
	for range servers {
		d, id, err := openDisk(files.On(nil), b.TempDir())
		if err != nil {
			b.Fatal(err)
		}
		transport, err := raft.NewTCPTransport("127.0.0.1:0", nil, 3, time.Second, io.Discard)
		if err != nil {
			b.Fatal(err)
		}
		one := &group{o: groupOptions{MemberOptions: MemberOptions{Server: id, Timeout: time.Second}}}
		c := one.config(hclog.NewNullLogger())
		c.BatchApplyCh = true // for many clients without an outbox
		r, err := raft.NewRaft(c, nopMachine{}, d.logs, d.stable, d.snaps, transport)
		if err != nil {
			b.Fatal(err)
		}
		b.Cleanup(func() {
			_ = shutdown(r)
			_ = transport.Close()
			_ = d.close()
		})
		all = append(all, r)
		members.Servers = append(members.Servers, raft.Server{ID: raft.ServerID(id), Address: transport.LocalAddr()})
	}
	if err := all[0].BootstrapCluster(members).Error(); err != nil {
		b.Fatal(err)
	}
	for {
		for _, r := range all {
			if r.State() == raft.Leader && r.Barrier(0).Error() == nil {
				return r
			}
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// nopMachine is a machine without a state.
type nopMachine struct{}

func (nopMachine) Apply(*raft.Log) any                 { return nil }
func (nopMachine) Restore(io.ReadCloser) error         { return nil }
func (nopMachine) Snapshot() (raft.FSMSnapshot, error) { return nopMachine{}, nil }
func (nopMachine) Persist(s raft.SnapshotSink) error   { return s.Close() }
func (nopMachine) Release()                            {}

// catalogGroup starts stores and returns the one that leads, and its registry.
func catalogGroup(b *testing.B, servers int) (*Store, *registry.Registry) {
	mesh := &loopback{}
	var catalogs []*registry.Registry
	for i := range servers {
		n := &loopNode{mesh: mesh, name: fmt.Sprint("n", i), at: map[string]net.Listener{}}
		for _, purpose := range []string{purposeOf(""), PurposeFollow} {
			l, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				b.Fatal(err)
			}
			n.at[purpose] = l
		}
		catalogs = append(catalogs, registry.New(registry.Options{ID: newID(), Generation: 1}, nil))
		var err error
		n.store, err = New(Options{
			Expect: servers, Dir: b.TempDir(), Grace: time.Minute, Timeout: time.Second, Machine: catalogs[i].Intents.Catalog(), Network: n, Peers: n,
		})
		if err != nil {
			b.Fatal(err)
		}
		mesh.nodes = append(mesh.nodes, n)
	}
	ctx, stop := context.WithCancel(context.Background())
	var runs sync.WaitGroup
	b.Cleanup(func() {
		stop()
		runs.Wait()
	})
	for _, n := range mesh.nodes {
		runs.Go(func() {
			if err := n.store.Run(ctx); err != nil {
				b.Error(err)
			}
		})
	}
	for {
		for i, n := range mesh.nodes {
			if n.store.group.Load().Leads() && n.store.Active() {
				return n.store, catalogs[i]
			}
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// loopback is a mesh in which all nodes are alive.
type loopback struct {
	mu    sync.Mutex
	nodes []*loopNode
}

type loopNode struct {
	mesh  *loopback
	name  string
	store *Store
	at    map[string]net.Listener // by purpose
	note  []byte
}

func (n *loopNode) StreamListener(purpose string) net.Listener { return n.listener(purpose) }

// listener ignores the server id in a purpose.
func (n *loopNode) listener(purpose string) net.Listener {
	return n.at[strings.SplitAfter(purpose, "/")[0]]
}

func (n *loopNode) of(name string) *loopNode {
	for _, other := range n.mesh.nodes {
		if other.name == name {
			return other
		}
	}
	return nil
}

func (n *loopNode) DialStream(ctx context.Context, node, purpose string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "tcp", n.of(node).listener(purpose).Addr().String())
}

func (n *loopNode) Call(ctx context.Context, node, _ string, body []byte) ([]byte, error) {
	return n.of(node).store.Answer(ctx, n.name, body)
}

func (n *loopNode) Announce(note []byte) {
	n.mesh.mu.Lock()
	defer n.mesh.mu.Unlock()
	n.note = note
	for _, other := range n.mesh.nodes {
		other.store.Look()
	}
}

func (n *loopNode) Members() (all []MeshNode) {
	n.mesh.mu.Lock()
	defer n.mesh.mu.Unlock()
	for _, other := range n.mesh.nodes {
		all = append(all, MeshNode{Node: other.name, Name: other.name, Alive: true, Self: other == n, Note: other.note})
	}
	return all
}

// BenchmarkLogAlone measures the log without raft, with one entry at a time and with batches of 64.
func BenchmarkLogAlone(b *testing.B) {
	for _, batch := range []int{1, 64} {
		b.Run(fmt.Sprint("batch of ", batch), func(b *testing.B) {
			d, _, err := openDisk(files.On(nil), b.TempDir())
			if err != nil {
				b.Fatal(err)
			}
			defer func() { _ = d.close() }()
			index := uint64(0)
			for b.Loop() {
				logs := make([]*raft.Log, batch)
				for i := range logs {
					index++
					logs[i] = &raft.Log{Index: index, Data: make([]byte, 80)}
				}
				if err := d.logs.StoreLogs(logs); err != nil {
					b.Fatal(err)
				}
			}
			b.ReportMetric(float64(index)/b.Elapsed().Seconds(), "entries/s")
		})
	}
}
