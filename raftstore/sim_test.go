package raftstore

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/internal/testing/simnet"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

var (
	seeds   = flag.Uint64("seeds", 3, "number of simulations, each with another random seed")
	first   = flag.Uint64("first-seed", 1, "seed of the first simulation")
	verbose = flag.Bool("sim-log", false, "print what simulated nodes log")
)

// sim is a mesh of stores on a simulated network, inside a bubble. Membership changes reach all nodes at once.
type sim struct {
	t     testing.TB
	net   *simnet.Network
	rng   *rand.Rand
	truth *truth

	mu       sync.Mutex
	nodes    []*simNode
	size     int                // how many of them take part in trouble
	rounds   int                // of trouble
	cuts     map[[2]string]bool // from, to
	purposes []string           // in the order of their ports
	runs     sync.WaitGroup
	over     atomic.Bool

	losing   atomic.Bool   // every third answer of a store to another
	answered atomic.Uint64 // how many there were meanwhile

	breaks func(*simNode) func(*ledger, *ledgerCommand) // breaks ledgers; nil breaks none
	lying  bool                                         // disks lose in a crash what they wrote last
}

// simNode is one machine with its disk; its store changes with every start.
type simNode struct {
	*Store
	sim        *sim
	name       string // its id
	label      string // what operators call it
	expect     int
	dir        string
	ip         string
	startDelay time.Duration // how long the node needs until its store runs
	starts     int
	disk       *simDisk
	gate       *gate
	host       *simnet.Host
	ledger     *ledger
	up         bool
	forgotten  bool // by gossip
	note       []byte
	seen       map[string][]byte // notes of others, as last received
	stop       context.CancelFunc

	slowDisk, quickDisk atomic.Bool // as gossiped
	missesNotes         atomic.Bool // gossip is late
	full                atomic.Bool // its log takes no entry
}

func simulate(t *testing.T, seed uint64, f func(s *sim)) {
	t.Helper()
	dir := memoryDir(t)
	synctest.Test(t, func(t *testing.T) {
		s := &sim{t: t, net: simnet.New(seed), rng: rand.New(rand.NewPCG(seed, 3)), truth: newTruth(t), rounds: 6, cuts: map[[2]string]bool{}}
		defer func() {
			s.over.Store(true)
			s.heal()
			for _, n := range s.nodes {
				n.stop()
			}
			s.runs.Wait()
			for _, n := range s.nodes {
				n.host.Crash()
			}
			time.Sleep(time.Minute)
		}()
		s.mkdirs(dir)
		f(s)
	})
}

// memoryDir returns a directory in memory if the system has one, so that simulated disks are fast.
func memoryDir(t *testing.T) string {
	dir, err := os.MkdirTemp("/dev/shm", "raftstore")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

func (s *sim) mkdirs(dir string) {
	for i := range 12 {
		n := &simNode{sim: s, name: fmt.Sprintf("n%d", i), label: fmt.Sprintf("n%d", i), dir: filepath.Join(dir, fmt.Sprint(i)), disk: newSimDisk(), stop: func() {}, seen: map[string][]byte{}}
		s.nodes = append(s.nodes, n)
		n.host = s.net.Host(fmt.Sprintf("10.1.0.%d", i+1))
	}
}

// start starts a node at a new address.
func (s *sim) start(i, expect int) *simNode {
	s.t.Helper()
	n := s.nodes[i]
	if err := os.MkdirAll(n.dir, 0o755); err != nil {
		s.t.Fatal(err)
	}
	s.mu.Lock()
	n.starts++
	n.ip = fmt.Sprintf("10.%d.0.%d", n.starts+1, i+1)
	n.host, n.expect, n.up, n.note = s.net.Host(n.ip), expect, true, nil
	n.gate = &gate{}
	n.ledger = newLedger(s.truth)
	if s.breaks != nil {
		n.ledger.broken = s.breaks(n)
	}
	for cut := range s.cuts { // they are between machines, whatever their addresses
		if from, to := s.byName(cut[0]), s.byName(cut[1]); from == n || to == n {
			s.net.Cut(from.host, to.host)
		}
	}
	s.mu.Unlock()
	log := discard
	if *verbose {
		log = slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelDebug})).With("on", n.name)
	}
	g := n.gate
	st, err := New(Options{
		Expect: expect, Dir: n.dir, Cache: filepath.Join(n.dir, "cache"), Spares: 2, Grace: 30 * time.Second, Timeout: time.Second,
		Machine: n.ledger, Network: simMesh{n, n.host}, Peers: simMesh{n, n.host}, Log: log,
		LacksNotes: n.lacksNotes,
		Measure: func(write func() error) error {
			if n.full.Load() {
				return errNoRoom
			}
			return write()
		},
		open: func() (disk, string, error) { return n.disk.open(n.dir, g) },
		tune: func(c *raft.Config) {
			// Raft sends a snapshot forever, or panics, where the log has less left than a leader without a quorum had
			// written: some hundred entries at most in production, of 10240; some dozen here.
			c.SnapshotThreshold, c.SnapshotInterval, c.TrailingLogs = 40, 10*time.Second, 100
		},
	})
	if err == nil {
		err = st.Load()
	}
	if err != nil {
		s.t.Fatal(err)
	}
	s.mu.Lock()
	n.Store = st
	s.mu.Unlock()
	s.look()
	ctx, cancel := context.WithCancel(context.Background())
	n.stop = cancel
	calls, err := n.host.Listen(n.ip + s.portOf(CallKind))
	if err != nil {
		s.t.Fatal(err)
	}
	s.runs.Go(func() { serveCalls(calls, st) })
	s.runs.Go(func() {
		sleep.For(ctx, n.startDelay)
		if err := st.Run(ctx); err != nil {
			s.t.Errorf("%s: %v", n.name, err)
		}
		_ = calls.Close()
	})
	return n
}

// crash kills a node. Earlier writes stay on its disk, later ones are lost.
func (n *simNode) crash() {
	n.sim.mu.Lock()
	n.up = false
	n.sim.mu.Unlock()
	n.gate.close()
	if n.sim.lying {
		n.disk.forget(10)
	}
	n.host.Crash()
	n.stop()
	n.sim.look()
}

// halt stops a node cleanly.
func (n *simNode) halt() {
	n.stop()
	synctest.Wait()
	time.Sleep(time.Second)
	n.sim.mu.Lock()
	n.up = false
	n.sim.mu.Unlock()
	n.gate.close() // a process whose disk hangs has not ended yet, and must not write after the restart
	n.host.Crash()
}

// wipe gives a node an empty disk. Leftover goroutines of its last run keep the old one.
func (n *simNode) wipe() {
	n.disk = newSimDisk()
	n.dir += "w"
}

func (s *sim) cut(from, to *simNode) {
	s.mu.Lock()
	s.cuts[[2]string{from.name, to.name}] = true
	s.mu.Unlock()
	s.net.Cut(from.host, to.host)
	s.look()
}

func (s *sim) split(some, others []*simNode) {
	for _, a := range some {
		for _, b := range others {
			s.cut(a, b)
			s.cut(b, a)
		}
	}
}

func (s *sim) heal() {
	s.mu.Lock()
	clear(s.cuts)
	s.mu.Unlock()
	s.net.Heal()
	s.look()
}

// look signals a possible membership change to all stores.
func (s *sim) look() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, n := range s.nodes {
		if n.Store != nil {
			n.Look()
		}
	}
}

func (s *sim) running() (all []*simNode) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, n := range s.nodes {
		if n.up {
			all = append(all, n)
		}
	}
	return all
}

// leader returns the node that leads with the highest term.
func (s *sim) leader() (best *simNode) {
	term := uint64(0)
	for _, n := range s.running() {
		if r := n.group.Load(); r != nil && r.raft.State() == raft.Leader && r.raft.CurrentTerm() > term {
			best, term = n, r.raft.CurrentTerm()
		}
	}
	return best
}

func (s *sim) within(d time.Duration, what string, f func() bool) time.Duration {
	s.t.Helper()
	begin := time.Now()
	if !testkit.Poll(d, 20*time.Millisecond, f) {
		for _, n := range s.running() {
			b, _ := json.Marshal(n.Status())
			s.t.Logf("%s: %s", n.name, b)
		}
		s.t.Fatalf("not within %v: %s", d, what)
	}
	return time.Since(begin)
}

// formed waits until a group has the given numbers of live voters and spares.
func (s *sim) formed(voters, spares int) time.Duration {
	s.t.Helper()
	return s.within(3*time.Minute, fmt.Sprintf("%d voters and %d spares", voters, spares), func() bool {
		l := s.leader()
		if l == nil || !l.Active() {
			return false
		}
		v, sp := 0, 0
		for _, one := range l.Status().Servers {
			switch {
			case !one.Alive:
				return false
			case one.Voter:
				v++
			default:
				sp++
			}
		}
		return v == voters && sp == spares
	})
}

// waitAgreed waits until all running nodes have applied exactly the committed commands.
func (s *sim) waitAgreed() {
	s.t.Helper()
	s.within(2*time.Minute, "one catalog on all nodes", func() bool {
		want := position{}
		for i, n := range s.running() {
			at := n.replica.position()
			if i == 0 {
				want = at
			}
			if at != want || at.Cluster == "" {
				return false
			}
		}
		return true
	})
	want := s.truth.replay().dump()
	for _, n := range s.running() {
		if got := n.ledger.dump(); got != want {
			s.t.Errorf("%s has %s, want %s", n.name, got, want)
		}
	}
}
