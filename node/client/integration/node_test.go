// Package integration tests the client against the nsqd role of a node. These tests are not in the client's package, because Go would
// then add the server's dependencies to the go.sum of every program that imports it.
package integration

import (
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/node/client"
	"github.com/nsqmesh/nsqmesh/node/nsqd"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// testNode is the nsqd role of a node.
type testNode struct {
	*queue.Broker
	address string
	stop    func()
}

// Channel implements nsqd.Broker.
func (n *testNode) Channel(topic, channel string) (*queue.Channel, error) {
	t, err := n.Topic(topic)
	if err != nil {
		return nil, err
	}
	return t.Channel(channel)
}

func startNode(t testing.TB, change ...func(*nsqd.Options)) *testNode {
	t.Helper()
	o := nsqd.Defaults()
	o.Log = slog.New(slog.DiscardHandler)
	for _, f := range change {
		f(&o)
	}
	n := &testNode{Broker: queue.New(queue.Options{
		DataPath: t.TempDir(), MemQueueSize: 1_000_000, MaxBytesPerFile: 100 << 20, SyncEvery: 2500, SyncTimeout: 2 * time.Second,
		MaxMsgSize: o.MaxMsgSize, MsgTimeout: o.MsgTimeout, MaxMsgTimeout: 15 * time.Minute, MaxReqTimeout: time.Hour,
	})}
	if err := n.Load(); err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	n.address = l.Addr().String()
	s := nsqd.New(o, n)
	var serving sync.WaitGroup
	serving.Go(func() { _ = s.Serve(l) })
	n.stop = sync.OnceFunc(func() {
		s.Close()
		serving.Wait()
		_ = n.Close()
	})
	t.Cleanup(n.stop)
	return n
}

func newProducer(t testing.TB, addresses ...string) *client.Producer {
	t.Helper()
	p, err := client.NewProducer(strings.Join(addresses, ","), nsq.NewConfig())
	if err != nil {
		t.Fatal(err)
	}
	p.SetLogger(nil, nsq.LogLevelError)
	t.Cleanup(p.Stop)
	return p
}

func newConsumer(t testing.TB, h nsq.Handler, n int, change ...func(*nsq.Config)) *client.Consumer {
	t.Helper()
	config := nsq.NewConfig()
	config.MaxInFlight = 100
	for _, f := range change {
		f(config)
	}
	c, err := client.NewConsumer("t", "c", config)
	if err != nil {
		t.Fatal(err)
	}
	c.SetLogger(nil, nsq.LogLevelError)
	c.AddConcurrentHandlers(h, n)
	t.Cleanup(func() {
		c.Stop()
		<-c.StopChan
	})
	return c
}

// consumeSorted consumes n messages of topic t and returns them sorted by body.
func consumeSorted(t testing.TB, n int, addresses ...string) []string {
	t.Helper()
	var mu sync.Mutex
	var got []string
	c := newConsumer(t, nsq.HandlerFunc(func(m *nsq.Message) error {
		mu.Lock()
		defer mu.Unlock()
		got = append(got, string(m.Body))
		return nil
	}), 1)
	if err := c.ConnectToNSQDs(addresses); err != nil {
		t.Fatal(err)
	}
	waitFor(t, fmt.Sprint(n, " messages"), func() bool {
		mu.Lock()
		defer mu.Unlock()
		return len(got) >= n
	})
	c.Stop()
	<-c.StopChan
	slices.Sort(got)
	return got
}

// waitFor waits for a condition that should hold soon.
func waitFor(t testing.TB, what string, done func() bool) {
	t.Helper()
	for end := time.Now().Add(time.Minute); !done(); time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("timed out waiting for %s", what)
		}
	}
}
