package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/cmd/server"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/sockets"
	"github.com/nsqmesh/nsqmesh/internal/testing/simnet"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// A fleet has this many permanent nodes, which are its first, and this many topics, of which the first is "events".
const (
	lasting     = 3
	fleetTopics = 20
)

var fleetChannels = []string{"archive", "billing", "search"}

// fleet is a mesh of a few permanent nodes and of sidecars. Each has consumers of "events" and of some other topics.
type fleet struct {
	t        *testing.T
	platform platform
	dir      string
	http     *http.Client
	nodes    []*sidecar
	made     int
	replies  int // ephemeral names so far

	mu       sync.Mutex
	received map[string]int // in the channel "archive", by body
}

type sidecar struct {
	number    int // from 1
	name, dir string
	process   *process // nil if it is simulated
	addr      server.Addresses
	readyAt   time.Time // of a process
	stop      func()    // in order; it returns when the node has ended
}

// platform runs whole nodes: as processes, or on a simulated network in virtual time.
type platform interface {
	// start returns a function that waits until the node serves, and sets its addresses and its stop.
	start(n *sidecar, seeds []string) (await func())
	dial(ctx context.Context, address string) (net.Conn, error)
	// workload says how many topics a node has, and which channels of each it consumes.
	workload() (topics int, channels []string)
}

func withProcesses(t *testing.T, use func(*fleet)) {
	withFleet(t, &realPlatform{t: t}, use)
}

func withSimulation(t *testing.T, use func(*fleet)) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(time.Date(2026, time.January, 1, 0, 0, 0, 0, time.UTC))) // message ids do not reach back to the year 2000
		m := &simulatedPlatform{t: t, net: simnet.New(1)}
		m.client = m.newHost()
		defer time.Sleep(5 * time.Minute) // memberlist does not wait for its goroutines
		withFleet(t, m, use)
	})
}

func withFleet(t *testing.T, m platform, use func(*fleet)) {
	dir, err := os.MkdirTemp("/dev/shm", "nsqmesh-fleet") // real sidecars do not share one disk
	if err != nil {
		dir = t.TempDir()
	}
	defer os.RemoveAll(dir)
	dial := func(ctx context.Context, _, address string) (net.Conn, error) { return m.dial(ctx, address) }
	f := &fleet{t: t, platform: m, dir: dir, received: map[string]int{},
		http: &http.Client{Timeout: patience, Transport: &http.Transport{DialContext: dial}}}
	defer func() {
		for wave := range slices.Chunk(f.nodes, 100) { // the buffers of a thousand stops at once do not fit into one process
			f.stop(wave)
		}
	}()
	defer f.http.CloseIdleConnections()
	use(f)
}

func eachSidecar(nodes []*sidecar, do func(*sidecar)) {
	var all sync.WaitGroup
	for _, n := range nodes {
		all.Go(func() { do(n) })
	}
	all.Wait()
}

// grow adds nodes in waves, and waits until all lookups list them.
func (f *fleet) grow(size int) {
	for len(f.nodes) < size {
		f.add(min(size-len(f.nodes), 1+len(f.nodes)/4))
	}
	f.awaitWhole()
}

func (f *fleet) add(count int) (added []*sidecar) {
	for range count {
		f.made++
		name := fmt.Sprint("pod-", f.made)
		n := &sidecar{number: f.made, name: name, dir: filepath.Join(f.dir, name)}
		if err := os.Mkdir(n.dir, 0o700); err != nil {
			f.t.Fatal(err)
		}
		added = append(added, n)
	}
	f.nodes = append(f.nodes, added...)
	f.start(added)
	return added
}

// start starts nodes at the same time, each with some running nodes as its seeds, and connects their consumers.
func (f *fleet) start(nodes []*sidecar) {
	running := slices.DeleteFunc(slices.Clone(f.nodes), func(n *sidecar) bool { return n.stop == nil })
	var waits []func()
	for _, n := range nodes {
		var seeds []string
		for _, i := range rand.Perm(len(running))[:min(3, len(running))] {
			seeds = append(seeds, running[i].addr.Gossip)
		}
		waits = append(waits, f.platform.start(n, seeds))
	}
	for _, await := range waits {
		await()
	}
	eachSidecar(nodes, func(n *sidecar) {
		topics, channels := f.platform.workload()
		for _, channel := range channels {
			f.subscribe(n, "events", channel)
			for i := range topics - 1 {
				f.subscribe(n, fmt.Sprint("topic", (n.number+i)%(fleetTopics-1)), channel)
			}
		}
	})
}

func (f *fleet) stop(nodes []*sidecar) {
	eachSidecar(nodes, func(n *sidecar) {
		if n.stop != nil {
			n.stop()
			n.stop = nil
		}
	})
}

// subscribe connects a consumer that finishes all messages until it leaves or its node stops.
func (f *fleet) subscribe(n *sidecar, topic, channel string) (leave func()) {
	conn, err := f.platform.dial(f.t.Context(), n.addr.TCP)
	if err != nil {
		f.t.Error(err)
		return func() {}
	}
	c := testkit.NewClient(f.t, conn)
	fmt.Fprintf(conn, "  V2SUB %s %s\nRDY 10\n", topic, channel)
	if _, answer, err := c.Frame(); answer != "OK" {
		f.t.Errorf("subscribe at %s: %q, %v", n.name, answer, err)
	}
	go func() {
		defer conn.Close()
		for {
			kind, data, err := c.Frame()
			if err != nil {
				return
			}
			if kind != testkit.FrameMessage {
				fmt.Fprint(conn, "NOP\n")
				continue
			}
			m := testkit.ParseMessage(data)
			if channel == "archive" {
				f.mu.Lock()
				f.received[m.Body]++
				f.mu.Unlock()
			}
			fmt.Fprintf(conn, "FIN %s\n", m.ID)
		}
	}()
	return func() { conn.Close() }
}

// call sends a request with the header of stock nsqadmin, and reports whether it got 200.
func (f *fleet) call(method, target, body string) (answer []byte, ok bool) {
	req, _ := http.NewRequest(method, "http://"+target, strings.NewReader(body))
	req.Header.Set("Accept", "application/vnd.nsq; version=1.0")
	resp, err := f.http.Do(req)
	if err != nil {
		return []byte(err.Error()), false
	}
	defer resp.Body.Close()
	answer, err = io.ReadAll(resp.Body)
	return answer, err == nil && resp.StatusCode == http.StatusOK
}

func (f *fleet) must(method, target, body string) []byte {
	answer, ok := f.call(method, target, body)
	if !ok {
		f.t.Fatalf("%s %s: %s", method, target, answer)
	}
	return answer
}

// producers counts the producers of a topic in a node's lookup.
func (f *fleet) producers(n *sidecar, topic string) int {
	answer, _ := f.call("GET", n.addr.LookupHTTP+lookupPath(topic)+"&for=inspect", "")
	return bytes.Count(answer, []byte(`"tcp_port"`))
}

func (f *fleet) members(n *sidecar) []api.Member {
	var mesh api.Mesh
	json.Unmarshal(f.must("GET", n.addr.LookupHTTP+"/mesh?compare=false", ""), &mesh)
	return mesh.Members
}

func (f *fleet) awaitWhole() {
	for _, n := range f.nodes {
		if !testkit.Poll(5*time.Minute, 100*time.Millisecond, func() bool { return f.producers(n, "events") == len(f.nodes) }) {
			f.t.Fatalf("%s lists %d of %d nodes", n.name, f.producers(n, "events"), len(f.nodes))
		}
	}
}

// realPlatform runs processes on loopback.
type realPlatform struct{ t *testing.T }

func (m *realPlatform) start(n *sidecar, seeds []string) func() {
	p := newNode(m.t, n.dir, "--node-name="+n.name, "--log-level=warn", fmt.Sprint("--sidecar=", n.number > lasting))
	for _, seed := range seeds {
		p.flags = append(p.flags, "--gossip-seed="+seed)
	}
	p.launch(nil)
	n.process = p
	return func() {
		p.awaitReady()
		testkit.Wait(m.t, "the node to be ready", func() bool {
			status, _ := request("GET", p.nsqd("/health/ready"), nil)
			return status == http.StatusOK
		})
		n.addr, n.stop, n.readyAt = p.addr, func() { p.stop() }, time.Now()
	}
}

func (m *realPlatform) workload() (int, []string) {
	return fleetTopics, fleetChannels
}

func (m *realPlatform) dial(ctx context.Context, address string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "tcp", address)
}

// sizeOf describes the size of a process. It leaves out the pages of the program, which all nodes of a machine share.
func sizeOf(p *process) string {
	dir := fmt.Sprint("/proc/", p.Cmd.Process.Pid)
	open, _ := os.ReadDir(dir + "/fd")
	text, _ := os.ReadFile(dir + "/statm")
	var virtual, resident, shared int
	fmt.Sscan(string(text), &virtual, &resident, &shared)
	return fmt.Sprintf("%d descriptors, %d MB", len(open), (resident-shared)*os.Getpagesize()/1e6)
}

// simulatedPlatform runs nodes in this process. They have no admin pages, whose client would use the real network.
type simulatedPlatform struct {
	t       *testing.T
	net     *simnet.Network
	client  *simnet.Host
	hosts   int
	running atomic.Int64
}

func (f *fleet) simulated() *simulatedPlatform { return f.platform.(*simulatedPlatform) }

// ip returns the address of the latest host, in a range that is reserved for benchmarks. Only the simulated network knows it.
func (m *simulatedPlatform) ip() string { return fmt.Sprintf("198.18.%d.%d", m.hosts>>8, m.hosts&255) }

func (m *simulatedPlatform) newHost() *simnet.Host {
	m.hosts++
	return m.net.Host(m.ip())
}

func (m *simulatedPlatform) start(n *sidecar, seeds []string) func() {
	host := m.newHost()
	at, o := m.ip(), server.Defaults()
	o.NodeName, o.DataPath, o.BroadcastAddress, o.GossipSeeds = n.name, n.dir, at, seeds
	o.TCPAddress, o.HTTPAddress, o.LookupHTTPAddress = at+":4150", at+":4151", at+":4161"
	o.GossipAddress, o.GossipAdvertise, o.ClusterAddress, o.ClusterAdvertise = at+":4155", at, at+":4156", at
	o.HTTPSAddress, o.LookupTCPAddress, o.AdminHTTPAddress = "", "", ""
	o.TrustedNetworks = []string{"198.18.0.0/16"}
	o.Sidecar = n.number > lasting
	m.running.Add(1)
	ctx, cancel := context.WithCancel(sockets.Isolate(m.t.Context(), host))
	node, ended := server.New(o), make(chan struct{})
	go func() {
		defer close(ended)
		defer m.running.Add(-1)
		if err := node.Run(ctx); err != nil {
			m.t.Errorf("%s: %v", n.name, err)
		}
	}()
	n.stop = func() {
		cancel()
		<-ended
	}
	return func() {
		select {
		case <-node.Ready():
			n.addr = node.Addresses()
		case <-ended:
			m.t.FailNow()
		}
	}
}

func (m *simulatedPlatform) dial(ctx context.Context, address string) (net.Conn, error) {
	return m.client.Dial(ctx, address)
}

// workload is light, because one process holds each node's copy of the names of all others.
func (m *simulatedPlatform) workload() (int, []string) { return 2, []string{"archive"} }

// cpu gives each node an equal share. It includes the simulated network, in place of the kernel.
func (m *simulatedPlatform) cpu(nodes []*sidecar) time.Duration {
	var used syscall.Rusage
	syscall.Getrusage(syscall.RUSAGE_SELF, &used)
	return time.Duration((used.Utime.Nano() + used.Stime.Nano()) / m.running.Load() * int64(len(nodes)))
}

// size returns connections without listeners and files, and live memory without garbage and the program.
func (m *simulatedPlatform) size() string {
	connections, nodes := 0, float64(m.running.Load())
	runtime.GC()
	var memory runtime.MemStats
	runtime.ReadMemStats(&memory)
	for host, count := range m.net.Connections() {
		if host != m.client {
			connections += count
		}
	}
	return fmt.Sprintf("%.0f connections, %.1f MB", float64(connections)/nodes, float64(memory.HeapAlloc+memory.StackInuse)/1e6/nodes)
}
