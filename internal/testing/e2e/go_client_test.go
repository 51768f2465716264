package e2e

import (
	"flag"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
	"github.com/nsqmesh/nsqmesh/node/client"
)

// A program like that of docs/clients.md, on a mesh. Then the node that takes its messages is killed.
func TestGoClientFailsOver(t *testing.T) {
	t.Parallel()
	nodes := startMesh(t, 3)
	got := make(chan string, 1000)

	c, err := client.NewConsumer("test", "print", nsq.NewConfig())
	if err != nil {
		t.Fatal(err)
	}
	c.SetLogger(nil, nsq.LogLevelError)
	c.AddHandler(nsq.HandlerFunc(func(m *nsq.Message) error { got <- string(m.Body); return nil }))
	if err := c.ConnectToNSQLookupds([]string{nodes[2].addr.LookupHTTP, nodes[1].addr.LookupHTTP}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Stop(); <-c.StopChan })

	p, err := client.NewProducer(nodes[0].addr.TCP+","+nodes[1].addr.TCP, nsq.NewConfig())
	if err != nil {
		t.Fatal(err)
	}
	p.SetLogger(nil, nsq.LogLevelError)
	t.Cleanup(p.Stop)
	if err := p.Publish("test", []byte("hello world 1")); err != nil {
		t.Fatal(err)
	}
	if body := receive(t, got); body != "hello world 1" {
		t.Errorf("got %q, want hello world 1", body)
	}

	nodes[0].Kill()
	for i := range 100 {
		if err := p.Publish("test", fmt.Append(nil, i)); err != nil {
			t.Fatal(err)
		}
	}
	want := map[string]bool{}
	for i := range 100 {
		want[fmt.Sprint(i)] = true
	}
	for len(want) > 0 {
		delete(want, receive(t, got))
	}
}

var clientFigures = flag.Bool("client-figures", false, "run TestClientFigures, which takes a minute and wants a machine that is not busy")

// goClient is go-nsq, or the client that takes its place.
type goClient struct {
	producer func(address string) publisher
	consumer func() subscriber
}

type publisher interface {
	PublishAsync(topic string, body []byte, done chan *nsq.ProducerTransaction, args ...any) error
	Stop()
}

type subscriber interface {
	AddConcurrentHandlers(h nsq.Handler, n int)
	ConnectToNSQD(address string) error
	Stop()
}

// TestClientFigures compares our client with go-nsq: messages of 200 bytes, 4 producers with up to 64 of them under way each, then 2
// consumers with 4 handlers each.
func TestClientFigures(t *testing.T) {
	if !*clientFigures {
		t.Skip("only with -client-figures")
	}
	config := nsq.NewConfig()
	config.MaxInFlight = 1000
	clients := []goClient{{
		func(a string) publisher {
			config.Logger = nil
			p, _ := nsq.NewProducer(a, config)
			return p
		},
		func() subscriber {
			c, _ := nsq.NewConsumer("t", "c", config)
			return c
		},
	}, {
		func(a string) publisher {
			p, _ := client.NewProducer(a, config)
			p.SetLogger(nil, nsq.LogLevelError)
			return p
		},
		func() subscriber {
			c, _ := client.NewConsumer("t", "c", config)
			c.SetLogger(nil, nsq.LogLevelError)
			return c
		},
	}}
	var figures [2][4][]float64 // by client: messages a second and CPU us a message, publishing and consuming
	for range 5 {
		for i, c := range clients {
			node := startNode(t, t.TempDir(), inMemory(t), "--mem-queue-size=10000000")
			post(t, node.nsqd("/topic/create?topic=t"), "")
			post(t, node.nsqd("/channel/create?topic=t&channel=c"), "")
			publishing := publishFor(t, node, c, 2*time.Second)
			benchFigures(t, "pub", "--seconds=60", "--count=500000", "--topic=t", "--address="+node.addr.TCP)
			consuming := consumeFor(t, node, c, 3*time.Second)
			for at, figure := range append(publishing, consuming...) {
				figures[i][at] = append(figures[i][at], figure)
			}
			node.stop()
		}
	}
	medianOf := func(i, at int) float64 { return median(slices.Clone(figures[i][at])) }
	for i, what := range []string{"publish", "consume"} {
		rate, cpu := 2*i, 2*i+1
		t.Logf("| %s | %.0f/s, %.2f us | %.0f/s, %.2f us | %.1f times | %.1f times |", what, medianOf(0, rate), medianOf(0, cpu), medianOf(1, rate),
			medianOf(1, cpu),
			medianOf(1, rate)/medianOf(0, rate), medianOf(0, cpu)/medianOf(1, cpu))
	}
}

// measureClient returns messages a second, and the CPU time of client and node for each in microseconds.
func measureClient(t *testing.T, node *process, work func() int64) []float64 {
	t.Helper()
	own := func() time.Duration {
		var u syscall.Rusage
		if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
			t.Fatal(err)
		}
		return time.Duration(u.Utime.Nano() + u.Stime.Nano())
	}
	begin, cpu := time.Now(), own()+cpuOf(t, []*process{node})
	n := float64(work())
	return []float64{n / time.Since(begin).Seconds(), float64((own() + cpuOf(t, []*process{node}) - cpu).Nanoseconds()) / 1000 / n}
}

func publishFor(t *testing.T, node *process, c goClient, d time.Duration) []float64 {
	return measureClient(t, node, func() int64 {
		var n atomic.Int64
		var all sync.WaitGroup
		end := time.Now().Add(d)
		for range 4 {
			all.Go(func() {
				p := c.producer(node.addr.TCP)
				defer p.Stop()
				done := make(chan *nsq.ProducerTransaction, 64)
				body := make([]byte, 200)
				sent, answered := int64(0), int64(0)
				for ; answered < sent || time.Now().Before(end); answered++ {
					for ; sent < answered+64 && time.Now().Before(end); sent++ {
						if err := p.PublishAsync("t", body, done); err != nil {
							t.Error(err)
							return
						}
					}
					if sent == answered {
						break
					}
					if x := <-done; x.Error != nil {
						t.Error(x.Error)
					}
				}
				n.Add(answered)
			})
		}
		all.Wait()
		return n.Load()
	})
}

func consumeFor(t *testing.T, node *process, c goClient, d time.Duration) []float64 {
	var n atomic.Int64
	all := node.topic("t").channel("c").Depth
	return measureClient(t, node, func() int64 {
		for range 2 {
			x := c.consumer()
			x.AddConcurrentHandlers(nsq.HandlerFunc(func(*nsq.Message) error { n.Add(1); return nil }), 4)
			if err := x.ConnectToNSQD(node.addr.TCP); err != nil {
				t.Fatal(err)
			}
			defer x.Stop()
		}
		testkit.Poll(d, time.Millisecond, func() bool { return n.Load() >= int64(all) })
		return n.Load()
	})
}
