package server

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/internal/sockets"
	"github.com/nsqmesh/nsqmesh/internal/testing/locked"
	"github.com/nsqmesh/nsqmesh/internal/testing/simnet"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// faultyDisk is the real disk with the free space and the failures that a test sets.
type faultyDisk struct {
	files.NodeOS
	free atomic.Int64

	// refusesQueues and refusesCatalog fail the writes of disk queues, and of the catalog's log.
	refusesQueues, refusesCatalog atomic.Bool
}

const faultyDiskSize = 100 << 30

func (d *faultyDisk) Space() (free, total int64) { return d.free.Load(), faultyDiskSize }
func (*faultyDisk) Scale(n int) int              { return n }

func (d *faultyDisk) Open(path string, flags int) (files.Handle, error) {
	if d.refusesQueues.Load() && flags != os.O_RDONLY && strings.Contains(path, ".diskqueue.") {
		return nil, syscall.EIO
	}
	return d.NodeOS.Open(path, flags)
}

func (d *faultyDisk) BeforeCatalogWrite() error {
	if d.refusesCatalog.Load() {
		return syscall.EIO
	}
	return nil
}

// virtualMesh runs whole nodes on virtual time, in a network of their own.
type virtualMesh struct {
	t   *testing.T
	net *simnet.Network
	dir string

	// beforeRun, unless it is nil, gets each node before it starts.
	beforeRun func(*Server)
}

func onVirtualTime(t *testing.T, test func(*testing.T, virtualMesh)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Hour) }) // lets the last timeouts of stopped nodes pass
		test(t, virtualMesh{t: t, net: simnet.New(1), dir: t.TempDir()})
	})
}

type virtualNode struct {
	testNode
	t    *testing.T
	host *simnet.Host
	disk *faultyDisk

	// end stops the node, and returns the result of Run.
	end func() error
}

// start starts the node with a number, on the data of its last run, and gives it time to join node 1.
func (m virtualMesh) start(number int, changes ...func(*Options)) virtualNode {
	m.t.Helper()
	n := m.launch(number, changes...)
	time.Sleep(10 * time.Second)
	return n
}

// inMemory makes all topics of a node memory topics.
func inMemory(o *Options) {
	o.Policies = append(o.Policies, policy.Rule{Pattern: "*", Policy: policy.Policy{"durability": "memory"}, Source: policy.File})
}

// launch is like start, but returns as soon as the node's ports are open.
func (m virtualMesh) launch(number int, changes ...func(*Options)) virtualNode {
	m.t.Helper()
	ip, o := fmt.Sprint("192.0.2.", number), Defaults()
	n := virtualNode{testNode: testNode{log: new(locked.Buffer)}, t: m.t, host: m.net.Host(ip), disk: new(faultyDisk)}
	n.disk.free.Store(faultyDiskSize)
	o.NodeName, o.DataPath, o.BroadcastAddress = fmt.Sprint("n", number), filepath.Join(m.dir, ip), ip
	o.TCPAddress, o.HTTPAddress, o.LookupHTTPAddress = ip+":4150", ip+":4151", ip+":4161"
	o.HTTPSAddress, o.LookupTCPAddress, o.AdminHTTPAddress = "", "", ""
	o.GossipAddress, o.GossipAdvertise, o.ClusterAddress, o.ClusterAdvertise = ip+":4155", ip, ip+":4156", ip
	o.TrustedNetworks = []string{"192.0.2.0/24"}
	o.Log = slog.New(slog.NewTextHandler(n.log, nil))
	if number > 1 {
		o.GossipSeeds = []string{"192.0.2.1:4155"}
	}
	for _, change := range changes {
		change(&o)
	}
	noError(m.t, os.MkdirAll(o.DataPath, 0o700))
	n.Server = New(o)
	if m.beforeRun != nil {
		m.beforeRun(n.Server)
	}
	ctx, cancel := context.WithCancel(sockets.WithDisk(sockets.Isolate(context.Background(), n.host), n.disk))
	ended := make(chan error, 1)
	go func() { ended <- n.Run(ctx) }()
	n.end = sync.OnceValue(func() error {
		defer n.host.Crash() // closes the remaining sockets, as the end of a process does
		cancel()
		return <-ended
	})
	n.stop = func() { noError(m.t, n.end()) }
	select {
	case <-n.Ready():
	case err := <-ended:
		m.t.Fatalf("the node did not start: %v", err)
	}
	m.t.Cleanup(func() {
		if err := n.end(); m.t.Failed() {
			m.t.Logf("%s ended with %v:\n%s", o.NodeName, err, n.log)
		}
	})
	return n
}

// call sends a request to the node's nsqd port.
func (n virtualNode) call(method, path, body string) (int, string) {
	n.t.Helper()
	dial := func(ctx context.Context, _, address string) (net.Conn, error) { return n.host.Dial(ctx, address) }
	req, err := http.NewRequest(method, "http://"+n.opts.HTTPAddress+path, strings.NewReader(body))
	noError(n.t, err)
	answer, err := (&http.Transport{DialContext: dial, DisableKeepAlives: true}).RoundTrip(req)
	noError(n.t, err)
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	noError(n.t, err)
	return answer.StatusCode, string(text)
}

func (n virtualNode) mustPost(path, body string) {
	n.t.Helper()
	if status, text := n.call("POST", path, body); status != http.StatusOK {
		n.t.Fatalf("%s: %d %s", path, status, text)
	}
}

func (n virtualNode) hasMetric(line string) bool {
	_, text := n.call("GET", "/metrics", "")
	return strings.Contains(text, "\n"+line+"\n")
}
