package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/nsqmesh/nsqmesh/cmd/server"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// buildStock builds programs of stock NSQ beside program. Their version is pinned in the module of the benchmarks.
var buildStock = sync.OnceValues(func() ([]byte, error) {
	const apps = "github.com/nsqio/nsq/apps/"
	return exec.Command("go", "build", "-C", "../peers", "-o", stockProgram("")+"/",
		apps+"nsqd", apps+"nsqlookupd", apps+"nsqadmin", apps+"nsq_tail").CombinedOutput()
})

func stockProgram(name string) string { return filepath.Join(filepath.Dir(program), "stock", name) }

// startDaemon starts a program that writes no address file, and waits until it answers at its HTTP address.
func startDaemon(t *testing.T, path, address string, flags ...string) *process {
	t.Helper()
	if out, err := buildStock(); err != nil {
		t.Fatalf("build stock NSQ: %v\n%s", err, out)
	}
	p := &process{t: t, program: path, flags: flags, addr: server.Addresses{HTTP: address, LookupHTTP: address}}
	t.Cleanup(p.end)
	p.launch(nil)
	testkit.Wait(t, "an answer of "+path, func() bool {
		if !p.Running() {
			t.Fatalf("%s ended with %v", path, p.Cmd.ProcessState)
		}
		status, _ := request(http.MethodGet, p.nsqd("/ping"), nil)
		return status == http.StatusOK
	})
	return p
}

// startStock starts a stock nsqd or nsqlookupd on free ports.
func startStock(t *testing.T, name string, flags ...string) *process {
	t.Helper()
	tcp, web := freeAddress(t), freeAddress(t)
	p := startDaemon(t, stockProgram(name), web, append(flags, "--broadcast-address=127.0.0.1", "--tcp-address="+tcp, "--http-address="+web)...)
	p.addr.TCP = tcp
	return p
}

func freeAddress(t *testing.T) string { return fmt.Sprint("127.0.0.1:", freePort(t)) }

const clusterHosts = 3

// nsqCluster is an NSQ cluster with stock nsqadmin, at any stage between stock and a mesh.
type nsqCluster struct {
	t        *testing.T
	hosts    []*nsqHost
	lookupd  *process // stock's; nil is none
	asksMesh bool     // clients and nsqadmin ask the lookups of the nodes
	nsqadmin *process

	delivered map[string]*bodySet // by topic/channel
}

// nsqHost runs an nsqd or a node, always on the same data and addresses.
type nsqHost struct {
	*process
	data     string
	at       server.Addresses
	migrated bool
}

// startCluster starts a stock cluster or, with mesh, three nodes without an nsqlookupd.
func startCluster(t *testing.T, mesh bool) *nsqCluster {
	c := &nsqCluster{t: t, asksMesh: mesh, delivered: map[string]*bodySet{}}
	if !mesh {
		c.lookupd = startStock(t, "nsqlookupd")
	}
	for range clusterHosts {
		c.hosts = append(c.hosts, &nsqHost{data: t.TempDir(), migrated: mesh, at: server.Addresses{
			TCP: freeAddress(t), HTTP: freeAddress(t), LookupHTTP: freeAddress(t), Gossip: freeAddress(t), Cluster: freeAddress(t),
		}})
	}
	for _, h := range c.hosts {
		c.start(h)
	}
	c.awaitHosts()
	c.startNsqadmin()
	return c
}

// start runs a host's program. Both get the same config file, with one id for all hosts and a memory queue that soon overflows.
func (c *nsqCluster) start(h *nsqHost) {
	config := fmt.Sprintf("id = 7\nverbose = false\nmem_queue_size = 10\nmsg_timeout = '2s'\nbroadcast_address = '127.0.0.1'\n"+
		"data_path = %q\ntcp_address = %q\nhttp_address = %q\n", h.data, h.at.TCP, h.at.HTTP)
	if c.lookupd != nil {
		config += fmt.Sprintf("nsqlookupd_tcp_addresses = [%q]\n", c.lookupd.addr.TCP)
	}
	file := tempFile(c.t, config)
	if !h.migrated {
		h.process = startDaemon(c.t, stockProgram("nsqd"), h.at.HTTP, "--config="+file)
		h.addr = h.at
		return
	}
	c.mustSucceed("config", "check", file)
	flags := []string{"serve", "--config=" + file, "--stop-grace=200ms", "--lookup-tcp-address=", "--admin-http-address=",
		"--lookup-http-address=" + h.at.LookupHTTP, "--gossip-address=" + h.at.Gossip, "--cluster-address=" + h.at.Cluster}
	for _, seed := range c.hosts[:2] { // even if they still run nsqd
		flags = append(flags, "--gossip-seed="+seed.at.Gossip)
	}
	h.process = &process{t: c.t, dir: h.data, flags: flags}
	c.t.Cleanup(h.end)
	h.start()
	c.mustSucceed("node", "health", "--wait=1m", "--nsqd-http-address="+h.at.HTTP)
}

func (c *nsqCluster) mustSucceed(args ...string) {
	c.t.Helper()
	if status, out, errOut := nsqmesh("", args...); status != 0 {
		c.t.Fatalf("nsqmesh %v ended with %d: %s%s", args, status, out, errOut)
	}
}

func (c *nsqCluster) restart(h *nsqHost) {
	h.stop()
	if c.lookupd != nil {
		waitForNodes(c.t, clusterHosts-1, c.lookupd)
	}
	c.start(h)
	c.awaitHosts()
}

func (c *nsqCluster) awaitHosts() {
	waitForNodes(c.t, clusterHosts, c.lookups()...)
	waitForNodes(c.t, len(c.nodes()), c.nodes()...)
}

func (c *nsqCluster) nodes() (all []*process) {
	for _, h := range c.hosts {
		if h.migrated {
			all = append(all, h.process)
		}
	}
	return all
}

// lookups returns the lookups that clients and nsqadmin ask.
func (c *nsqCluster) lookups() (all []*process) {
	if c.asksMesh {
		all = c.nodes()
	}
	if c.lookupd != nil {
		all = append(all, c.lookupd)
	}
	return all
}

func (c *nsqCluster) lookupAddresses() (all []string) {
	for _, l := range c.lookups() {
		all = append(all, l.addr.LookupHTTP)
	}
	return all
}

// startNsqadmin starts nsqadmin for the present lookups, in place of an earlier one.
func (c *nsqCluster) startNsqadmin() {
	if c.nsqadmin != nil {
		c.nsqadmin.Kill()
	}
	address := freeAddress(c.t)
	flags := []string{"--http-address=" + address, "--http-client-request-timeout=" + patience.String()}
	for _, lookup := range c.lookupAddresses() {
		flags = append(flags, "--lookupd-http-address="+lookup)
	}
	c.nsqadmin = startDaemon(c.t, stockProgram("nsqadmin"), address, flags...)
}

// click calls nsqadmin as its pages do. A warning fails the test too.
func (c *nsqCluster) click(method, path, body string) {
	c.t.Helper()
	status, text := request(method, c.nsqadmin.nsqd("/api/"+path), strings.NewReader(body))
	var answer struct{ Message string }
	if err := json.Unmarshal([]byte(text), &answer); err != nil || status != http.StatusOK || answer.Message != "" {
		c.t.Fatalf("nsqadmin: %s %s %s: %d %s", method, path, body, status, text)
	}
}

// act pauses, unpauses or empties "topic" or "topic/channel" through nsqadmin.
func (c *nsqCluster) act(action, queue string) {
	c.t.Helper()
	c.click(http.MethodPost, "topics/"+queue, fmt.Sprintf(`{"action":%q}`, action))
}

// takeOff takes a topic off one host through nsqadmin.
func (c *nsqCluster) takeOff(topic string, h *nsqHost) {
	c.t.Helper()
	c.click(http.MethodDelete, "nodes/"+h.at.HTTP, fmt.Sprintf(`{"topic":%q}`, topic))
}

// holders returns the hosts that have a topic.
func (c *nsqCluster) holders(topic string) (all []*process) {
	for _, h := range c.hosts {
		if h.topic(topic).Name != "" {
			all = append(all, h.process)
		}
	}
	return all
}

// settle waits for what stock does in the background: it registers a topic and its channels, and passes messages on to them.
func (c *nsqCluster) settle(topic string) {
	c.t.Helper()
	testkit.Wait(c.t, "a cluster at rest", func() bool {
		holders := c.holders(topic)
		var channels []string
		for _, p := range holders {
			stats := p.topic(topic)
			if stats.Depth > 0 && len(stats.Channels) > 0 && !stats.Paused {
				return false
			}
			for _, channel := range stats.Channels {
				channels = append(channels, channel.Name)
			}
		}
		return !slices.ContainsFunc(c.lookups(), func(l *process) bool {
			listed := l.queryLookup(lookupPath(topic)).Channels
			return !l.listsProducers(topic, holders...) || slices.ContainsFunc(channels, func(name string) bool { return !slices.Contains(listed, name) })
		})
	})
}

// NSQ's quick start has all three daemons on one host, with their default ports.
func TestNodesShareAHostWithStockDaemons(t *testing.T) {
	long(t)
	if out, err := buildStock(); err != nil { // here, where modules can be downloaded
		t.Fatalf("build stock NSQ: %v\n%s", err, out)
	}
	if !inHub(t, 0) {
		return
	}
	link := filepath.Join(t.TempDir(), "nsqd")
	if err := os.Symlink(program, link); err != nil {
		t.Fatal(err)
	}
	common := []string{"-broadcast-address=127.0.0.1", "-lookupd-tcp-address=127.0.0.1:4160", "-trusted-network=none"}
	lookupd := startDaemon(t, stockProgram("nsqlookupd"), "127.0.0.1:4161", common[0])
	first := startDaemon(t, link, "127.0.0.1:4151", append(common, "-data-path="+t.TempDir())...)
	startDaemon(t, stockProgram("nsqadmin"), "127.0.0.1:4171", "-lookupd-http-address=127.0.0.1:4161")
	second := startDaemon(t, program, "127.0.0.1:5151",
		slices.Concat([]string{"serve", "-data-path=" + t.TempDir(), "-tcp-address=:5150", "-http-address=:5151"}, common)...)
	post(t, first.nsqd("/pub?topic=orders"), "x")
	post(t, second.nsqd("/pub?topic=orders"), "x")
	testkit.Wait(t, "both producers", func() bool { return len(lookupd.producers(lookupPath("orders"))) == 2 })

	for flag, option := range map[string]string{"--admin-http-address=:4171": "--admin-http-address", "--gossip-seed=127.0.0.1": "--gossip-address"} {
		status, _, log := nsqmesh("", "serve", "--data-path="+t.TempDir(), "--tcp-address=:0", "--http-address=:0", "--trusted-network=none", flag)
		if status != 1 || !strings.Contains(log, "(set by "+option) {
			t.Errorf("with %s a node ended with %d, want an error that names %s:\n%s", flag, status, option, log)
		}
	}
}
