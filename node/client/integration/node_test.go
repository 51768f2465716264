// Package integration tests the client against a real node. These tests are not in the client's package, because Go would
// then add the server's dependencies to the go.sum of every program that imports it.
package integration

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/cmd/server"
	"github.com/nsqmesh/nsqmesh/cmd/server/servertest"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
	"github.com/nsqmesh/nsqmesh/node/client"
)

// startNode starts a node without a mesh, and returns its TCP address.
func startNode(t testing.TB, change ...func(*server.Options)) string {
	alone := func(o *server.Options) { o.GossipAddress, o.AdminHTTPAddress, o.MemQueueSize = "", "", 1_000_000 }
	return servertest.Start(t, append(change, alone)...).TCP
}

// patientConfig returns the defaults, but for a dial timeout that suits a busy machine.
func patientConfig() *nsq.Config {
	config := nsq.NewConfig()
	config.DialTimeout = time.Minute
	return config
}

func newProducer(t testing.TB, addresses ...string) *client.Producer {
	t.Helper()
	p, err := client.NewProducer(strings.Join(addresses, ","), patientConfig())
	if err != nil {
		t.Fatal(err)
	}
	p.SetLogger(nil, nsq.LogLevelError)
	p.SetTimeout(time.Minute)
	t.Cleanup(p.Stop)
	return p
}

func newConsumer(t testing.TB, h nsq.Handler, n int, change ...func(*nsq.Config)) *client.Consumer {
	t.Helper()
	config := patientConfig()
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
	testkit.Wait(t, fmt.Sprint(n, " messages"), func() bool {
		mu.Lock()
		defer mu.Unlock()
		return len(got) >= n
	})
	c.Stop()
	<-c.StopChan
	slices.Sort(got)
	return got
}
