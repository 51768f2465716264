package journal_test

import (
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/raftstore"
	"github.com/nsqmesh/nsqmesh/raftstore/wal"
)

// openLeader opens a journal with three members in this process, connected over loopback, and returns the leader's journal.
func openLeader(b *testing.B) *journal.Journal {
	b.Helper()
	log := slog.New(slog.DiscardHandler)
	listeners := map[string]net.Listener{}
	for _, server := range []string{"a/1", "b/1", "c/1"} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			b.Fatal(err)
		}
		listeners[server] = l
	}
	members := map[string]*raftstore.Member{}
	var leader *journal.Replica
	for _, server := range []string{"a/1", "b/1", "c/1"} {
		dir := b.TempDir()
		r, err := journal.OpenReplica(journal.ReplicaOptions{
			Options: journal.Options{Dir: dir, Log: log},
			Member: func(r *journal.Replica, files *wal.Store) (journal.Member, error) {
				m, err := raftstore.OpenMember(raftstore.MemberOptions{
					Files: files, Server: server, Machine: r, Timeout: time.Second, Listener: listeners[server], Changed: func() {}, Log: log,
					Dial: func(server string, timeout time.Duration) (net.Conn, error) {
						return net.DialTimeout("tcp", listeners[server].Addr().String(), timeout)
					},
				})
				members[server] = m
				return m, err
			},
		})
		if err != nil {
			b.Fatal(err)
		}
		b.Cleanup(func() { _ = r.Close() })
		if leader == nil {
			leader = r
		}
	}
	first := members["a/1"]
	if err := first.Found(); err != nil {
		b.Fatal(err)
	}
	testkit.Wait(b, "a leader", first.Leads)
	for _, server := range []string{"b/1", "c/1"} {
		for end := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
			what := raftstore.AddSpare
			for _, m := range first.Status().Members {
				switch {
				case m.Server != server:
				case m.Voter:
					what = raftstore.ChangeNothing
				case m.InStep:
					what = raftstore.PromoteSpare
				}
			}
			if what == raftstore.ChangeNothing {
				break
			}
			if err := first.Change(what, server); time.Now().After(end) {
				b.Fatal(err)
			}
		}
	}
	j, err := leader.Lead(b.Context())
	if err != nil {
		b.Fatal(err)
	}
	return j
}

// BenchmarkReplicas publishes messages of 200 bytes to a journal with three replicas, and to an unreplicated one.
func BenchmarkReplicas(b *testing.B) {
	for _, replicas := range []int{1, 3} {
		for _, c := range []struct{ publishers, batch int }{{1, 1}, {16, 1}, {256, 1}, {8, 200}} {
			b.Run(fmt.Sprintf("replicas=%d/publishers=%d/batch=%d", replicas, c.publishers, c.batch), func(b *testing.B) {
				var j *journal.Journal
				if replicas == 3 {
					j = openLeader(b)
				} else {
					var err error
					if j, err = journal.Open(journal.Options{Dir: b.TempDir(), Log: slog.New(slog.DiscardHandler)}); err != nil {
						b.Fatal(err)
					}
					defer j.Close()
				}
				topic := j.Topic(journal.Name{Topic: "orders"})
				body := strings.Repeat("x", 200)
				work := make(chan int)
				var publishers sync.WaitGroup
				ids := message.NewIDSource(1)
				b.ResetTimer()
				for range c.publishers {
					publishers.Go(func() {
						for n := range work {
							batch := make([]message.Message, n)
							for i := range batch {
								batch[i].Body = body
							}
							ids.Number(batch, time.Now().UnixNano())
							if err := topic.Publish(batch); err != nil {
								b.Error(err)
								return
							}
						}
					})
				}
				for n := 0; n < b.N; n += c.batch {
					work <- min(c.batch, b.N-n)
				}
				close(work)
				publishers.Wait()
				b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "messages/s")
			})
		}
	}
}
