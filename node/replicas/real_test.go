package replicas

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/simnet"
	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/raftstore"
	"github.com/nsqmesh/nsqmesh/raftstore/wal"
)

// realGroups holds real raft groups and journals, on a simulated network.
type realGroups struct {
	net *simnet.Network

	mu    sync.Mutex
	ports map[string]int // by server
}

func newRealGroups() *realGroups {
	return &realGroups{net: simnet.New(1), ports: map[string]int{}}
}

func (r *realGroups) host(name string) *simnet.Host {
	return r.net.Host(fmt.Sprint("10.3.0.", name[0]))
}

func (r *realGroups) address(server string) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ports[server] == 0 {
		r.ports[server] = 1000 + len(r.ports)
	}
	return fmt.Sprintf("10.3.0.%d:%d", server[0], r.ports[server])
}

func (r *realGroups) open(h *host, o Opening) (Member, Replica, error) {
	if h.unreadable.Load() == o.Server {
		return nil, nil, syscall.EIO
	}
	machine := r.host(h.node.Name)
	var member *raftstore.Member
	replica, err := journal.OpenReplica(journal.ReplicaOptions{
		Options: journal.Options{Dir: o.Dir, Disk: o.Disk, Overruled: o.Overruled, Log: h.log()},
		Member: func(state *journal.Replica, files *wal.Store) (journal.Member, error) {
			listener, err := machine.Listen(r.address(o.Server))
			if err != nil {
				return nil, err
			}
			member, err = raftstore.OpenMember(raftstore.MemberOptions{
				Files: files, Server: o.Server, HadLog: o.HadLog, Machine: state, Timeout: time.Second, Listener: listener,
				Dial: func(to string, timeout time.Duration) (net.Conn, error) {
					ctx, cancel := context.WithTimeout(context.Background(), timeout)
					defer cancel()
					if err := o.Admit(ctx, to); err != nil {
						return nil, err
					}
					return machine.Dial(ctx, r.address(to))
				},
				Changed: o.Changed, Room: o.Room, Log: h.log(),
			})
			return member, err
		},
	})
	if err != nil {
		return nil, nil, err
	}
	return member, replica, nil
}

func (w *testMesh) endRealGroups() {
	for name := range w.nodes {
		w.kill(name)
	}
	time.Sleep(time.Minute) // for raft's last connections
}

// publish publishes on a node as its broker does.
func (h *host) publish() error {
	_, to := h.target()
	if to == nil {
		return errors.New("this node leads no journal")
	}
	return to.Topic(journal.Name{Topic: "orders"}).Publish([]message.Message{{ID: 1, Body: "x"}})
}

// TestPublishesSucceedWhileNodesDie kills one of three nodes as soon as the previous one is back. A publish on the other two must succeed,
// there or on the next node.
func TestPublishesSucceedWhileNodesDie(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestMesh(t, 3)
		w.real = newRealGroups()
		names := []string{"a", "b", "c"}
		for _, name := range names {
			w.boot(name)
		}
		time.Sleep(20 * time.Second)
		ctx, cancel := context.WithCancel(t.Context())
		var publishers sync.WaitGroup
		for _, name := range names {
			publishers.Go(func() { w.keepPublishing(ctx, name) })
		}
		for i := range 5 {
			begin := time.Now()
			w.kill(names[i%3])
			time.Sleep(time.Until(begin.Add(12 * time.Second)))
			w.boot(names[i%3])
			time.Sleep(500 * time.Millisecond)
		}
		cancel()
		publishers.Wait()
		w.endRealGroups()
	})
}

// keepPublishing publishes on a node as long as it is alive, and otherwise on the next one, as nodes do.
func (w *testMesh) keepPublishing(ctx context.Context, name string) {
	alive := func(name string) bool {
		return slices.ContainsFunc(w.list(), func(n Node) bool { return n.Name == name && n.Alive })
	}
	last := time.Now()
	for ctx.Err() == nil {
		if !alive(name) {
			last = time.Now()
		}
		for _, at := range []string{name, "a", "b", "c"} {
			w.mu.Lock()
			h := w.nodes[at]
			w.mu.Unlock()
			if !alive(name) || !alive(at) || h.publish() != nil {
				continue
			}
			if took := time.Since(last); took > 3*time.Second {
				w.t.Errorf("%s accepted no message for %v, want at most 3s", name, took)
			}
			last = time.Now()
			break
		}
		time.Sleep(100 * time.Millisecond)
	}
}

func TestCopiesOfAStoppedNodeCanBeRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestMesh(t, 3)
		w.real = newRealGroups()
		a, b, _ := w.boot("a"), w.boot("b"), w.boot("c")
		wait(10 * time.Second)
		if err := errors.Join(a.publish(), a.publish(), b.publish()); err != nil {
			t.Fatal(err)
		}
		wait(2 * time.Second)
		want := map[string]int64{w.journalOf("a"): 2, w.journalOf("b"): 1}
		w.endRealGroups()
		for name, h := range w.nodes {
			got := map[string]int64{}
			err := Inspect(h.dir, h.log(), func(id string, j *journal.Journal) error {
				for _, c := range j.Contents() {
					got[id] += c.Messages
				}
				return nil
			})
			if err != nil || !maps.Equal(got, want) {
				t.Errorf("%s has the messages %v (%v), want %v", name, got, err, want)
			}
		}
	})
}

// The node that has taken over still remembers the owner's dead process when it gives the journal back.
func TestOwnerThatHasRestartedGetsItsJournalBackWithOneElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestMesh(t, 3)
		w.real = newRealGroups()
		w.real.net.SetLatency(20 * time.Millisecond)
		a, b, _ := w.boot("a"), w.boot("b"), w.boot("c")
		wait(10 * time.Second)
		id := w.journalOf("a")
		term := func() uint64 { return b.replicas.group(id).currentState().member.Status().Term }
		for range 2 {
			w.kill("a")
			wait(electionInterval + 5*time.Second)
			before := term()
			w.boot("a")
			wait(30 * time.Second)
			if led, _ := a.target(); led != id || term() != before+1 {
				t.Errorf("a leads %q after %d elections, want %s after one", led, term()-before, id)
			}
		}
		w.endRealGroups()
	})
}
