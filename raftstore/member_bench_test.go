package raftstore

import (
	"bytes"
	"fmt"
	"net"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/raftstore/wal"
)

// idleMachine is a machine that ignores its entries, and never has a snapshot.
type idleMachine struct{ LogMachine }

func (idleMachine) Apply(uint64, []byte) error { return nil }

// loopbackMembers starts a group over loopback and returns its leader.
func loopbackMembers(b testing.TB, n int) *Member {
	at := map[string]string{}
	var all []*Member
	for i := range n {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			b.Fatal(err)
		}
		id := fmt.Sprint("m", i)
		at[id] = l.Addr().String()
		files, err := wal.Open(b.TempDir(), wal.Options{Member: true})
		if err != nil {
			b.Fatal(err)
		}
		m, err := OpenMember(MemberOptions{
			Files: files, Server: id, Machine: idleMachine{}, Timeout: time.Second, Listener: l, Log: discard, Changed: func() {},
			Dial: func(server string, timeout time.Duration) (net.Conn, error) {
				return net.DialTimeout("tcp", at[server], timeout)
			},
		})
		if err != nil {
			b.Fatal(err)
		}
		b.Cleanup(func() { _, _ = m.Close(), files.Close() })
		all = append(all, m)
	}
	if err := all[0].Found(); err != nil {
		b.Fatal(err)
	}
	for voters := 0; voters < n; time.Sleep(10 * time.Millisecond) {
		voters = 0
		for i := range n {
			if all[0].Leads() {
				_ = promoteStep(all[0], fmt.Sprint("m", i))
			}
		}
		for _, s := range all[0].Status().Members {
			if s.Voter {
				voters++
			}
		}
	}
	if err := all[0].takeOver(); err != nil {
		b.Fatal(err)
	}
	return all[0]
}

// BenchmarkMember measures one leader's appends, for entries of 200 messages and of a megabyte, with one append or two in progress.
func BenchmarkMember(b *testing.B) {
	for _, members := range []int{1, 3} {
		for _, size := range []int{230, 46_000, 1 << 20} {
			for _, writers := range []int{1, 2, 8} {
				b.Run(fmt.Sprintf("members=%d/bytes=%d/writers=%d", members, size, writers), func(b *testing.B) {
					leader := loopbackMembers(b, members)
					var mu sync.Mutex
					var took []time.Duration
					var all sync.WaitGroup
					work := make(chan struct{})
					for range writers {
						all.Go(func() {
							for range work {
								entry := append(make([]byte, 0, size+4), bytes.Repeat([]byte("x"), size)...)
								begin := time.Now()
								if _, err := leader.Append(entry); err != nil {
									b.Error(err)
								}
								mu.Lock()
								took = append(took, time.Since(begin))
								mu.Unlock()
							}
						})
					}
					b.SetBytes(int64(size))
					b.ResetTimer()
					for range b.N {
						work <- struct{}{}
					}
					close(work)
					all.Wait()
					b.StopTimer()
					slices.Sort(took)
					b.ReportMetric(float64(took[len(took)/2].Microseconds())/1000, "ms-p50")
					b.ReportMetric(float64(took[len(took)*99/100].Microseconds())/1000, "ms-p99")
					b.ReportMetric(0, "ns/op")
				})
			}
		}
	}
}

// BenchmarkIdleMembers measures the CPU cost of idle groups: one node with a member of each of three groups.
func BenchmarkIdleMembers(b *testing.B) {
	const groups, members = 3, 3
	for range groups {
		loopbackMembers(b, members)
	}
	time.Sleep(time.Second)
	used := func() time.Duration {
		var u syscall.Rusage
		if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
			b.Fatal(err)
		}
		return time.Duration(u.Utime.Nano() + u.Stime.Nano())
	}
	before, begin := used(), time.Now()
	for b.Loop() {
		time.Sleep(10 * time.Second)
	}
	b.ReportMetric(100*(used()-before).Seconds()/time.Since(begin).Seconds()/members, "%cpu/node")
	b.ReportMetric(0, "ns/op")
}
