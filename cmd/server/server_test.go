package server

import (
	"context"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/locked"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

func TestMain(m *testing.M) {
	testkit.Patience = 55 * time.Second // below the default message timeout, which would hide a loss
	m.Run()
}

// testNode is a running node on loopback, on any ports.
type testNode struct {
	*Server
	log  *locked.Buffer
	stop func() // and wait until Run has returned
}

// loopback returns the options of a node on loopback, on any ports.
func loopback(t testing.TB) Options {
	opts := Defaults()
	opts.DataPath, opts.BroadcastAddress, opts.StopGrace = t.TempDir(), "127.0.0.1", 0
	for _, address := range []*string{&opts.TCPAddress, &opts.HTTPAddress, &opts.HTTPSAddress, &opts.LookupTCPAddress,
		&opts.LookupHTTPAddress, &opts.AdminHTTPAddress, &opts.GossipAddress, &opts.ClusterAddress} {
		*address = "127.0.0.1:0"
	}
	return opts
}

// startNode is for tests that look inside a Server. They cannot use servertest, which imports this package.
func startNode(t testing.TB, change func(*Options), beforeRun ...func(*Server)) testNode {
	t.Helper()
	n := testNode{log: new(locked.Buffer)}
	opts := loopback(t)
	opts.Log = slog.New(slog.NewTextHandler(n.log, nil))
	if change != nil {
		change(&opts)
	}
	n.Server = New(opts)
	for _, adjust := range beforeRun {
		adjust(n.Server)
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- n.Run(ctx) }()
	n.stop = sync.OnceFunc(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Errorf("the node ended with %v", err)
		}
		if t.Failed() {
			t.Logf("log of the node:\n%s", n.log)
		}
	})
	t.Cleanup(n.stop)
	select {
	case <-n.Ready():
	case err := <-ended:
		ended <- nil
		t.Fatalf("the node did not start: %v", err)
	}
	return n
}

func TestANodeRunsUntilItsContextIsDone(t *testing.T) {
	n := startNode(t, nil)
	url := "http://" + n.Addresses().HTTP
	answer, err := http.Post(url+"/pub?topic=orders", "", strings.NewReader("x"))
	if err != nil || answer.StatusCode != http.StatusOK {
		t.Fatalf("publish: %v, %v", answer, err)
	}
	answer.Body.Close()
	if _, err := os.Stat(filepath.Join(n.opts.DataPath, AddressFile)); err != nil {
		t.Error(err)
	}
	n.stop()
	if _, err := http.Get(url + "/ping"); err == nil {
		t.Error("a stopped node answers")
	}
	again := startNode(t, func(o *Options) { o.DataPath = n.opts.DataPath })
	if stats := again.node.Stats("orders", ""); len(stats) != 1 || stats[0].Depth != 1 {
		t.Errorf("the message is not on disk: %+v", stats)
	}
}

func TestAStartEndsWhenItsContextIsDone(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	opts := Defaults()
	opts.DataPath = t.TempDir()
	n := New(opts)
	if err := n.Run(ctx); err != nil {
		t.Error(err)
	}
	select {
	case <-n.Ready():
		t.Error("Ready is closed after a cancelled start")
	default:
	}
}
