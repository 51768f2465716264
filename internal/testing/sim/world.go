package sim

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/cmd/server"
	"github.com/nsqmesh/nsqmesh/internal/invariants"
	"github.com/nsqmesh/nsqmesh/internal/seeded"
	"github.com/nsqmesh/nsqmesh/internal/sockets"
	"github.com/nsqmesh/nsqmesh/internal/testing/model"
	"github.com/nsqmesh/nsqmesh/internal/testing/simnet"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

const (
	maxNodes   = 12
	msgTimeout = 10 * time.Second
	patience   = 2 * time.Minute // for what has no stated time: a start, a stop, a call, the end of a backlog
)

// today is when a run begins. The clock of a bubble shows the year 2000 at first, and message ids would not tell their time.
var today = time.Date(2026, time.January, 1, 0, 0, 0, 0, time.UTC)

// Stalled is the promise that a run breaks if its clock stops (see inBubble).
const Stalled = "stalled"

// Run runs a script and the ending. It returns the first promise that is broken, or nil, and how much was judged. It goes on after a
// known misjudgement, and returns that only if nothing else is broken. If trace is not nil, it gets the steps, the calls, the deliveries
// and the logs of the nodes. Only one Run may be under way in a process.
func Run(t *testing.T, script Script, trace io.Writer) (first *model.Breach, judged model.Shares) {
	return runAndCheck(t, script, trace, func(*world) {})
}

// runAndCheck is Run with a further check between the script and the ending, for what the model would allow. It reports to w.broken.
func runAndCheck(t *testing.T, script Script, trace io.Writer, check func(*world)) (first *model.Breach, judged model.Shares) {
	stacks := inWorld(t, script, trace, func(w *world) {
		defer w.tell(func(m *model.Model) { judged = m.Shares() })
		for i, step := range slices.Concat(script, ending) {
			if i == len(script) {
				check(w)
			}
			w.take(step)
			if w.tell(func(m *model.Model) { first = m.Breach() }); first != nil && first.Promise != model.Misjudged {
				break
			}
		}
		if first != nil {
			w.say("! %v", first)
		}
	})
	if stacks != "" {
		return &model.Breach{Promise: Stalled, Detail: "the holder of a mutex waits; make it a sleep.Mutex:\n" + stacks}, judged
	}
	return first, judged
}

// inWorld calls f on virtual time, with a world that has no nodes yet. Its result is that of inBubble.
func inWorld(t *testing.T, script Script, trace io.Writer, f func(*world)) (stalled string) {
	dir, err := os.MkdirTemp("/dev/shm", "nsqmesh-sim") // libraries really sync their files
	if err != nil {
		dir = t.TempDir()
	}
	defer func() { _ = os.RemoveAll(dir) }()
	return inBubble(t, func() {
		time.Sleep(time.Until(today))
		w := newWorld(dir, script, trace)
		defer invariants.Forget()
		defer invariants.SetLag(script[0].duration("lag", 0))()
		defer invariants.Handle(func(what string) { w.broken("invariant", "%s", what) })()
		defer invariants.SetBatch(script[0].number("batch", 0))()
		defer invariants.Listen(w.witness.report)()
		defer w.close()
		f(w)
	})
}

// world is a mesh with its clients. One goroutine takes the steps and owns the fields above mu; consumers and traffic have their own.
type world struct {
	dir     string
	script  Script
	trace   io.Writer
	began   time.Time
	net     *simnet.Network
	client  *simnet.Host
	http    *http.Client
	users   users
	witness *witness
	lasting context.Context // until the run ends
	end     context.CancelFunc

	nodes       map[int]*node // the members, and nodes that were lost and are not forgotten yet
	lastNode    int
	sidecars    int  // started so far
	renewed     int  // the machines that "renew" has replaced
	hasCatalog  bool // the first nodes have formed a catalog group, and are still the members
	groupIsOff  bool // so nodes start without --raft-bootstrap-expect
	disks       int  // made so far
	cuts        [][2]int
	degraded    bool   // the links
	endDrain    func() // nil unless a drain is under way
	draining    int    // the node of that drain
	consumers   map[int]*consumer
	ticking     sync.Once // starts the consumer of ticks
	traffic     sync.WaitGroup
	overlapping sync.WaitGroup // the steps with overlapArg that are under way
	closing     sync.WaitGroup // of nodes that have crashed, and the hum

	latestDisks sync.Map // the *disk on which each node has last started, by its number

	mu           sync.Mutex
	model        *model.Model
	used         map[string]bool // HTTP routes as "POST /pub", and TCP commands
	published    int
	publications []publication
	kept         []keptJob // the oldest first
}

// node is a machine.
type node struct {
	number  int
	name    string // that of its number, unless it has taken the place of another node
	sidecar bool
	disk    *disk // nil if it is lost
	host    *simnet.Host
	clock   message.Clock
	process *process // nil while it is down
}

// process is one run of a node.
type process struct {
	server *server.Server
	dir    string
	stop   context.CancelFunc
	ended  chan struct{}
	err    error // of Run, once it has ended
}

func newWorld(dir string, script Script, trace io.Writer) *world {
	w := &world{dir: dir, script: script, trace: trace, began: time.Now(), net: simnet.New(script.seed()), nodes: map[int]*node{},
		consumers: map[int]*consumer{}, used: map[string]bool{}}
	w.witness = &witness{w: w, synced: map[string][]int{}}
	w.lasting, w.end = context.WithCancel(context.Background())
	w.client = w.net.Host(ip(100))
	w.http = &http.Client{Timeout: patience, Transport: withoutAdminAPI{&http.Transport{
		DisableKeepAlives: true, DialContext: func(ctx context.Context, _, address string) (net.Conn, error) { return w.dial(ctx, address) },
	}}}
	if script[0].text("users", "") != "" {
		w.users = newUsers(dir)
		w.http.Transport = bearer{w.users.admin, w.http.Transport}
	}
	var first []int
	for i := range script[0].number("nodes", 1) {
		first = append(first, i+1)
	}
	w.model = model.New(first, msgTimeout, func() time.Duration { return time.Since(w.began) })
	w.model.ExpectReports()
	if durability := script.durability(); durability != "" {
		w.model.ConfigureDurability(durability)
	}
	w.layOut()
	if script[0].number("raft-bootstrap-expect", 0) > 0 {
		w.model.CatalogGroup(script[0].number("non-voters", 0))
	}
	w.model.DiskSize(int64(script[0].number("disk-size", 0)), w.freeBytesOf)
	w.model.Skew(script.skew())
	if script[0].number("memory-limit", 0) > 0 {
		w.model.SmallMemory()
	}
	if script[0].text("mem-queue-size", "") == "0" {
		w.model.NoMemoryQueues()
	}
	return w
}

// tell calls f with the model.
func (w *world) tell(f func(*model.Model)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f(w.model)
}

func (w *world) broken(promise, format string, args ...any) {
	w.tell(func(m *model.Model) { m.Broken(promise, format, args...) })
}

func (w *world) say(format string, args ...any) {
	if w.trace != nil {
		fmt.Fprintf(w.trace, "%9.3f %s\n", time.Since(w.began).Seconds(), fmt.Sprintf(format, args...))
	}
}

// simulatedNetwork holds all nodes and clients.
const simulatedNetwork = "192.0.2.0/24"

// ip returns the address of a node, in a range that is reserved for documentation. Only the simulated network knows it.
func ip(node int) string       { return fmt.Sprint("192.0.2.", node) }
func nodeName(node int) string { return fmt.Sprint("node", node) }

// members returns the nodes in order.
func (w *world) members() (all []*node) {
	for _, number := range slices.Sorted(maps.Keys(w.nodes)) {
		all = append(all, w.nodes[number])
	}
	return all
}

// running returns the nodes that are up, in order.
func (w *world) running() []*node {
	return slices.DeleteFunc(w.members(), func(n *node) bool { return n.process == nil })
}

// formMesh starts the first nodes and gives them time to find each other.
func (w *world) formMesh(s Step) {
	w.setLinks(Step{})
	for range s.number("nodes", 1) {
		w.boot(w.addNode())
	}
	time.Sleep(model.Settle)
	if voters := s.number("raft-bootstrap-expect", 0); voters > 1 && voters <= len(w.nodes) {
		time.Sleep(model.Settle)
		w.hasCatalog = true
	}
}

func (w *world) addNode() *node {
	w.lastNode++
	n := &node{number: w.lastNode, name: nodeName(w.lastNode)}
	kind := drive{
		scale: max(1, w.script[0].number("disk-scale", 256)), syncTime: w.script[0].duration("sync", 0),
		synced: func(names []string) { w.witness.noteSync(n.number, names) },
		logged: w.witness.noteLogged, size: int64(w.script[0].number("disk-size", 0)),
	}
	n.disk = newDisk(w.newDir(), kind, w.script.seed()<<8+uint64(n.number))
	w.nodes[n.number] = n
	return n
}

func (w *world) newDir() string {
	w.disks++
	dir := filepath.Join(w.dir, fmt.Sprint(w.disks))
	must(os.Mkdir(dir, 0o700))
	return dir
}

// must ends the run if the real machine fails.
func must(err error) {
	if err != nil {
		panic(err)
	}
}

func (w *world) options(n *node) server.Options {
	mesh, at, o := w.script[0], ip(n.number), server.Defaults()
	o.NodeName, o.DataPath, o.BroadcastAddress, o.Log = n.name, n.disk.dir, at, w.logger(n)
	o.TCPAddress, o.HTTPAddress, o.LookupHTTPAddress = at+tcpPort, at+nsqdPort, at+lookupPort
	o.HTTPSAddress, o.LookupTCPAddress, o.AdminHTTPAddress = "", "", ""
	o.GossipAddress, o.GossipAdvertise, o.ClusterAddress, o.ClusterAdvertise = at+":4155", at, at+":4156", at
	o.TrustedNetworks = []string{simulatedNetwork}
	for _, other := range w.members() {
		if other != n {
			o.GossipSeeds = append(o.GossipSeeds, ip(other.number)+":4155")
		}
	}
	o.AuthFile, o.AuthClients = w.users.file, w.users.file != ""
	o.MsgTimeout, o.MaxBytesPerFile = msgTimeout, 4<<10
	if n.disk.size > 0 { // the node then chooses the size itself
		o.MaxBytesPerFile = server.Defaults().MaxBytesPerFile
	}
	o.MemQueueSize = int64(mesh.number("mem-queue-size", int(o.MemQueueSize)))
	o.MemoryLimit = int64(mesh.number("memory-limit", 0))
	o.StopGrace = w.stopGrace()
	o.ReplicaGrace = mesh.duration("replica-grace", o.ReplicaGrace)
	o.RaftExpect = mesh.number("raft-bootstrap-expect", 0)
	o.Sidecar = n.sidecar
	if n.sidecar || w.groupIsOff || n.number <= mesh.number("non-voters", 0) || seeded.Sometimes(noCatalog, 1) {
		o.RaftExpect = 0
	}
	if seeded.Sometimes(noRelay, 1) {
		o.Relay = false
	}
	if seeded.Sometimes(fillStopRoom, 1) {
		o.KeepStopRoom = false
	}
	if zones := mesh.number("zones", 0); zones > 0 {
		o.TopologyZone = fmt.Sprint("zone", n.number%zones)
	}
	if durability := w.script.durability(); durability != "" {
		o.Policies = append(o.Policies, policy.Rule{Pattern: "*", Policy: policy.Policy{"durability": durability}, Source: policy.File})
	}
	for _, s := range w.script {
		if s.Verb == "configure" && (s.node() == n.number || s.node() == 0) { // 0 is every node
			o.Policies = append(o.Policies, policy.Rule{Pattern: s.topic(), Policy: policy.Policy(settingsOf(s)), Source: policy.File})
			w.tell(func(m *model.Model) { m.Configure(cmp.Or(s.node(), model.EveryNode), s.topic(), settingsOf(s)) })
		}
	}
	return o
}

func (w *world) stopGrace() time.Duration {
	return w.script[0].duration("stop-grace", server.Defaults().StopGrace)
}

func (w *world) logger(n *node) *slog.Logger {
	if w.trace == nil {
		return nil
	}
	return slog.New(slog.NewTextHandler(nodeLog{w, n.number, n.disk.dir}, &slog.HandlerOptions{ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.TimeKey {
			return slog.Attr{}
		}
		return a
	}}))
}

// boot starts a node and waits until it serves clients.
func (w *world) boot(n *node) {
	if seeded.Sometimes(stayLocal, 1) || (seeded.Sometimes(startUnaware, 1) && n.host != nil) {
		w.cutUnseen(n)
	}
	if n.host != nil {
		n.host.PowerOn()
	}
	n.host = w.net.Host(ip(n.number))
	w.applyCuts()
	ctx, stop := context.WithCancel(sockets.Isolate(context.Background(), n.host))
	p := &process{server: server.New(w.options(n)), dir: n.disk.dir, stop: stop, ended: make(chan struct{})}
	w.witness.nodes.Store(p.dir, n.number)
	w.latestDisks.Store(n.number, n.disk)
	go func() {
		defer close(p.ended)
		p.err = p.server.Run(sockets.WithClock(sockets.WithDisk(ctx, n.disk), &n.clock))
	}()
	n.process = p
	select {
	case <-p.server.Ready():
	case <-p.ended:
		n.process = nil
		w.broken("start", "node %d does not start: %v", n.number, p.err)
	case <-time.After(patience):
		w.broken("start", "node %d does not start in %v", n.number, patience)
	}
}

// halt stops a node cleanly, or waits for one that stops by itself.
func (w *world) halt(n *node) {
	p := n.process
	n.process = nil
	p.stop()
	select {
	case <-p.ended:
		if p.err != nil && !w.mayFailToStop(n, p.err) {
			w.broken("stop", "node %d stops with an error: %v", n.number, p.err)
		}
	case <-time.After(patience):
		w.broken("stop", "node %d does not stop in %v", n.number, patience)
	}
}

// untrapped is the moment of a crash that has met no write or sync.
const untrapped = "while it is idle"

// crash ends a node from one moment to the next: at the write or sync that the step names, or else when all its goroutines wait. They cannot
// be killed, so the old process is cut off from the network and left to stop on the old directory, while the machine goes on with a copy.
func (w *world) crash(n *node, blow model.Blow, s Step) {
	old, dir, struck := n.disk, w.newDir(), make(chan struct{})
	strike := func(moment string) {
		defer close(struck)
		w.say("  %s crashes %s", nodeName(n.number), moment)
		w.witness.struck.Store(old.dir, true)
		w.tell(func(m *model.Model) { m.Stopping(n.number) }) // a client may notice before the step goes on
		if blow >= model.PowerCut {
			n.host.PowerOff()
		} else {
			n.host.Crash()
		}
		var err error
		n.disk, err = old.copyTo(dir, blow >= model.PowerCut)
		must(err)
	}
	at := s.text("at", "")
	old.setTrap(&trap{at, s.number("skip", 0), strike})
	if at != "" {
		select {
		case <-struck:
		case <-time.After(s.duration("within", time.Second)):
		}
	}
	synctest.Wait()
	if old.setTrap(nil) {
		strike(untrapped)
	}
	w.abandon(n)
}

// abandon lets the process of a node end in the background.
func (w *world) abandon(n *node) {
	p := n.process
	n.process = nil
	w.witness.nodes.Delete(p.dir)
	p.server.Hurry()
	p.stop()
	w.closing.Go(func() {
		select {
		case <-p.ended:
		case <-time.After(patience):
		}
	})
}

func (w *world) close() {
	w.overlapping.Wait()
	for _, c := range w.consumers {
		c.close(false)
	}
	w.traffic.Wait()
	w.end()
	w.say("the end")
	for _, n := range w.running() {
		n.host.Crash()
		w.abandon(n)
	}
	w.closing.Wait()
}
