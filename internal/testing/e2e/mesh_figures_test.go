package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"log/slog"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/cmd/server"
	"github.com/nsqmesh/nsqmesh/gossip"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/testing/simnet"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

// Figures of the mesh: make bench-mesh prints the table.

var (
	meshFigures = flag.Bool("mesh-figures", false, "run TestMeshFigures, which takes some minutes and wants a machine that is not busy")
	meshChanges = flag.Int("mesh-changes", 100_000, "how many changes the figures on loss are of; a tenth in a larger mesh")
)

// figureTable collects measurements as rows of a Markdown table.
type figureTable struct{ rows []string }

func (f *figureTable) add(t *testing.T, what, where, aim, got string) {
	row := fmt.Sprintf("| %s | %s | %s | %s |", what, where, aim, got)
	t.Log(row)
	f.rows = append(f.rows, row)
}

func (f *figureTable) String() string {
	return "| what | where | aim | measured |\n|---|---|---|---|\n" + strings.Join(f.rows, "\n")
}

// percentiles formats the median, the 99th percentile and the number of samples. It sorts all.
func percentiles(all []time.Duration) string {
	slices.Sort(all)
	at := func(share float64) time.Duration { return all[int(math.Ceil(share*float64(len(all))))-1] }
	return fmt.Sprintf("%s / %s of %d", formatDuration(at(0.5)), formatDuration(at(0.99)), len(all))
}

func formatDuration(d time.Duration) string {
	switch {
	case d < 10*time.Millisecond:
		return d.Round(100 * time.Microsecond).String()
	case d < time.Second:
		return d.Round(time.Millisecond).String()
	}
	return d.Round(10 * time.Millisecond).String()
}

func TestMeshFigures(t *testing.T) {
	if !*meshFigures {
		t.Skip("make bench-mesh runs this")
	}
	table := &figureTable{}
	t.Run("processes", func(t *testing.T) { measureProcesses(t, table) })
	for _, nodes := range []int{5, 50} {
		t.Run(fmt.Sprint("simulated ", nodes), func(t *testing.T) { measureSimulated(t, table, nodes) })
	}
	t.Run("fleet-hollow", func(t *testing.T) { measureCrowds(t, table, "hollow members", *meshHollow, newHollowCrowd) })
	t.Run("fleet-real", func(t *testing.T) { measureCrowds(t, table, "real members", *meshReal, newRealCrowd) })
	t.Run("fleet-whole", func(t *testing.T) { measureWholeMeshes(t, table) })
	t.Run("fleet-large", func(t *testing.T) { measureFleets(t, table) })
	fmt.Printf("\n%s\n\n", table)
}

// measureProcesses measures five real processes on loopback, as their clients see them.
func measureProcesses(t *testing.T, table *figureTable) {
	const size = 5
	where := "5 processes"
	nodes := []*process{startNode(t, t.TempDir(), fixedPorts(t)...)}
	for len(nodes) < size {
		nodes = append(nodes, startNode(t, t.TempDir(), append(fixedPorts(t), "--gossip-seed="+nodes[0].addr.Gossip)...))
	}
	waitForNodes(t, size, nodes...)
	time.Sleep(2 * time.Second)

	table.add(t, "new topic in every /lookup", where, "25 / 100 ms", percentiles(repeat(200, func(i int) time.Duration {
		topic, at := fmt.Sprint("topic", i), nodes[i%size]
		begin := time.Now()
		post(t, at.nsqd("/pub?topic="+topic), "x")
		return timeUntilAll(begin, nodes, func(n *process) bool { return len(n.producers(lookupPath(topic))) == 1 })
	})))
	table.add(t, "new channel in every /lookup", where, "25 / 100 ms", percentiles(repeat(200, func(i int) time.Duration {
		channel, at := fmt.Sprint("channel", i), nodes[i%size]
		begin := time.Now()
		post(t, at.nsqd("/channel/create?topic="+fmt.Sprint("topic", i)+"&channel="+channel), "")
		return timeUntilAll(begin, nodes, func(n *process) bool {
			return slices.Contains(n.queryLookup(lookupPath(fmt.Sprint("topic", i))).Channels, channel)
		})
	})))

	for _, n := range nodes {
		post(t, n.nsqd("/pub?topic=all"), "x")
	}
	gone := func(i int, end func(*process)) time.Duration {
		victim := nodes[1+i%(size-1)] // the first one is everybody's seed
		rest := slices.DeleteFunc(slices.Clone(nodes), func(n *process) bool { return n == victim })
		timeUntilAll(time.Now(), nodes, func(n *process) bool { return n.listsProducers("all", nodes...) })
		time.Sleep(1500 * time.Millisecond)
		begin := time.Now()
		end(victim)
		return timeUntilAll(begin, rest, func(n *process) bool { return n.listsProducers("all", rest...) })
	}
	again := func(i int) {
		victim := nodes[1+i%(size-1)]
		victim.Await()
		victim.start()
	}
	table.add(t, "stopped (SIGTERM): gone from every /lookup", where, "50 / 150 ms", percentiles(repeat(20, func(i int) time.Duration {
		took := gone(i, func(p *process) { p.Signal(syscall.SIGTERM) })
		again(i)
		return took
	})))
	table.add(t, "killed: gone from every /lookup", where, "100 / 300 ms", percentiles(repeat(20, func(i int) time.Duration {
		took := gone(i, func(p *process) { p.Signal(syscall.SIGKILL) })
		again(i)
		return took
	})))
	table.add(t, "hanging (SIGSTOP): gone from every /lookup", where, "1.5 / 2.5 s", percentiles(repeat(10, func(i int) time.Duration {
		took := gone(i, func(p *process) { p.hang() })
		nodes[1+i%(size-1)].Signal(syscall.SIGCONT)
		return took
	})))
	measureRestart(t, table, nodes)
}

// measureRestart has one node own many topics and another one come back to learn of them.
func measureRestart(t *testing.T, table *figureTable, nodes []*process) {
	const topics, channels = 10_000, 3
	var work sync.WaitGroup
	for w := range 8 {
		work.Go(func() {
			for i := w; i < topics; i += 8 {
				post(t, nodes[0].nsqd(fmt.Sprintf("/topic/create?topic=some.topic.of.some.team.%05d", i)), "")
				for c := range channels {
					post(t, nodes[0].nsqd(fmt.Sprintf("/channel/create?topic=some.topic.of.some.team.%05d&channel=channel%d", i, c)), "")
				}
			}
		})
	}
	work.Wait()
	full := func(n *process) bool { return n.entries(nodes[0]) >= topics*(1+channels) }
	timeUntilAll(time.Now(), nodes, full)
	back := nodes[4]
	var took []time.Duration
	var read uint64
	for range 5 {
		time.Sleep(3 * time.Second)
		back.Signal(syscall.SIGKILL)
		back.Await()
		begin := time.Now()
		_ = os.Remove(back.dir + "/" + server.AddressFile)
		back.launch(nil)
		testkit.Wait(t, "the node to listen", func() bool { // not for its file, which comes last
			status, _ := request("GET", back.lookupd("/ping"), nil)
			return status == 200
		})
		took = append(took, timeUntilAll(begin, []*process{back}, full))
		read = max(read, back.bytesRead())
	}
	table.add(t, "restarted: the whole registry, 10,000 topics x 3 channels", "5 processes", "1 s, 10 MB",
		fmt.Sprintf("%s, %.1f MB read", percentiles(took), float64(read)/1e6))
}

// entries returns how many entries of another node's document this node has.
func (p *process) entries(of *process) int {
	var report api.Mesh
	status, answer := request("GET", p.lookupd("/mesh"), nil)
	if status != 200 || json.Unmarshal([]byte(answer), &report) != nil {
		return 0
	}
	for _, m := range report.Members {
		if fmt.Sprintf("%s:%d", m.BroadcastAddress, m.TCPPort) == of.addr.TCP {
			return m.RegistryEntries
		}
	}
	return 0
}

// bytesRead returns how many bytes the process has read, including from files.
func (p *process) bytesRead() uint64 {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", p.Cmd.Process.Pid))
	if err != nil {
		return 0
	}
	line, _, _ := bytes.Cut(text, []byte("\n"))
	n, _ := strconv.ParseUint(strings.TrimPrefix(string(line), "rchar: "), 10, 64)
	return n
}

func repeat(n int, measure func(i int) time.Duration) (all []time.Duration) {
	for i := range n {
		all = append(all, measure(i))
	}
	return all
}

// timeUntilAll polls each node until cond holds for it, and returns the longest time since begin.
func timeUntilAll(begin time.Time, nodes []*process, cond func(*process) bool) time.Duration {
	took := make([]time.Duration, len(nodes))
	var work sync.WaitGroup
	for i, n := range nodes {
		work.Go(func() {
			for ; !cond(n); time.Sleep(time.Millisecond) {
				if time.Since(begin) > patience {
					n.t.Errorf("a node has not caught up after %v", patience)
					break
				}
			}
			took[i] = time.Since(begin)
		})
	}
	work.Wait()
	return slices.Max(took)
}

// measureSimulated measures what no network on loopback does by itself: loss, partitions, long times, many nodes.
func measureSimulated(t *testing.T, table *figureTable, size int) {
	where := fmt.Sprintf("%d nodes, simulated", size)
	aims := map[int]string{5: "25 / 100 ms", 50: "120 / 250 ms"}
	silence := map[int]string{5: "1.5 / 2.5 s", 50: "2 / 3.5 s"}
	simulate(t, size, func(s *simulated) {
		table.add(t, "new topic in every view", where, aims[size], percentiles(repeat(200, func(i int) time.Duration {
			at := s.pick()
			topic := s.change(at, 1000)
			took := s.await("a topic everywhere", func() bool { return s.everybodyKnows(topic) })
			time.Sleep(time.Duration(s.rng.IntN(300)) * time.Millisecond)
			return took
		})))
	})
	simulate(t, size, func(s *simulated) {
		table.add(t, "silent host gone from every view", where, silence[size], percentiles(repeat(20, func(int) time.Duration {
			return s.silence(s.pick())
		})))
	})
	simulate(t, size, func(s *simulated) { measureLoss(t, s, table, where) })
	simulate(t, size, func(s *simulated) {
		table.add(t, "equal views after a partition of 60 s", where, "2 s", percentiles(repeat(5, func(int) time.Duration {
			s.net.Split(s.hosts(0, size/2), s.hosts(size/2, size))
			for range 600 {
				s.change(s.pick(), 1000)
				time.Sleep(100 * time.Millisecond)
			}
			s.net.Heal()
			took := s.await("equal views", func() bool { return s.viewsEqual() && s.allAlive(s.nodes) })
			time.Sleep(20 * time.Second)
			return took
		})))
	})
	simulate(t, size, func(s *simulated) { measureHour(t, s, table, where) })
}

// silence stops a node until all others have missed it.
func (s *simulated) silence(victim *simulatedNode) time.Duration {
	victim.host.Freeze()
	took := s.await("a silent host to be missed", func() bool {
		for _, n := range s.nodes {
			if n != victim && n.mesh.Alive(victim.id) {
				return false
			}
		}
		return true
	})
	victim.host.Thaw()
	s.await("a host that talks again to be back", func() bool { return s.allAlive(s.nodes) })
	time.Sleep(time.Duration(10000+s.rng.IntN(1000)) * time.Millisecond)
	return took
}

func (s *simulated) everybodyKnows(topic string) bool {
	for _, n := range s.nodes {
		if n.Lookups.View().Topic(topic) == nil {
			return false
		}
	}
	return true
}

// measureLoss makes many changes, a thousand a second, while packets get lost.
func measureLoss(t *testing.T, s *simulated, table *figureTable, where string) {
	changes := *meshChanges
	if len(s.nodes) > 10 {
		changes /= 10 // each costs as much as ten
	}
	s.net.SetLoss(50)
	dead := 0
	for i := range changes {
		s.change(s.pick(), 100)
		if i%10 == 0 {
			time.Sleep(10 * time.Millisecond)
		}
		if i%500 == 0 && !s.allAlive(s.nodes) {
			dead++
		}
	}
	took := s.await("equal views", s.viewsEqual)
	table.add(t, fmt.Sprintf("5 %% loss, %d changes, 1,000 a second: all of them everywhere after the last one", changes), where, "2 s",
		formatDuration(took))
	table.add(t, "the same: looks at which a node was missing", where, "0", fmt.Sprintf("%d of %d", dead, changes/500))
}

// measureHour has one node that stops for five seconds again and again, on a network that loses packets.
func measureHour(t *testing.T, s *simulated, table *figureTable, where string) {
	busy, others := s.nodes[1], append(s.nodes[:1:1], s.nodes[2:]...)
	s.net.SetLoss(50)
	dead := 0
	for end := time.Now().Add(time.Hour); time.Now().Before(end); {
		busy.host.Freeze()
		for i := range 300 {
			if i == 50 {
				busy.host.Thaw()
			}
			time.Sleep(100 * time.Millisecond)
			if !s.allAlive(others) {
				dead++
			}
		}
	}
	table.add(t, "an hour, 5 % loss, one node stops for 5 s every 30 s: looks at which another one was missing", where, "0", fmt.Sprintf("%d of 36,000", dead))
}

// simulated is a mesh of registries over gossip on a network in memory, in virtual time.
type simulated struct {
	t     *testing.T
	net   *simnet.Network
	rng   *rand.Rand
	nodes []*simulatedNode
}

type simulatedNode struct {
	*registry.Registry
	mesh  *gossip.Mesh
	host  *simnet.Host
	id    string
	count int
}

// simulate calls f with a mesh of that size, once it has been at rest for a while.
func simulate(t *testing.T, size int, f func(s *simulated)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		s := &simulated{t: t, net: simnet.New(uint64(size)), rng: rand.New(rand.NewPCG(uint64(size), 3))}
		ctx, stop := context.WithCancel(context.Background())
		defer func() {
			s.net.Heal()
			stop()
			time.Sleep(time.Minute) // memberlist does not wait for its goroutines
		}()
		for i := range size {
			s.add(ctx, i)
		}
		s.await("a whole mesh", func() bool { return s.allAlive(s.nodes) && s.viewsEqual() })
		time.Sleep(10 * time.Second)
		f(s)
	})
}

func (s *simulated) add(ctx context.Context, i int) {
	ip := fmt.Sprintf("10.%d.%d.%d", i>>16, i>>8&255, i&255)
	n := &simulatedNode{host: s.net.Host(ip), id: fmt.Sprintf("%032x", i+1)}
	n.Registry = registry.New(registry.Options{ID: n.id, Generation: 1, Log: slog.New(slog.DiscardHandler)}, nil)
	cfg := gossip.Config{
		ID: n.id, Name: fmt.Sprint("node", i), Bind: ip + ":4155", LinkBind: ip + ":4156", Network: n.host,
		State: n.Registry, OnChange: n.MembersChanged, Log: slog.New(slog.DiscardHandler),
	}
	for _, seed := range s.nodes[:min(3, len(s.nodes))] {
		cfg.Seeds = append(cfg.Seeds, seed.mesh.Addr())
	}
	n.mesh = gossip.New(cfg)
	if err := n.mesh.Listen(); err != nil {
		s.t.Fatal(err)
	}
	n.Connect(n.mesh)
	n.SetNode(registry.Node{Name: cfg.Name, BroadcastAddress: ip, TCPPort: 4150, HTTPPort: 4151})
	go func() { _ = n.Run(ctx) }()
	go func() { _ = n.mesh.Run(ctx) }()
	s.nodes = append(s.nodes, n)
}

// change adds a channel to the next of a node's topics, and returns that topic.
func (s *simulated) change(n *simulatedNode, topics int) (topic string) {
	n.count++
	topic = fmt.Sprintf("topic.%s.%d", n.id[28:], n.count%topics)
	n.SetTopic(topic, registry.Topic{Channels: []registry.Channel{{Name: fmt.Sprint("channel", n.count)}}})
	return topic
}

func (s *simulated) allAlive(nodes []*simulatedNode) bool {
	for _, n := range nodes {
		for _, o := range nodes {
			if !n.mesh.Alive(o.id) {
				return false
			}
		}
	}
	return true
}

func (s *simulated) viewsEqual() bool {
	return !slices.ContainsFunc(s.nodes, func(n *simulatedNode) bool { return n.Hash() != s.nodes[0].Hash() })
}

func (s *simulated) await(what string, cond func() bool) time.Duration {
	s.t.Helper()
	begin := time.Now()
	if !testkit.Poll(5*time.Minute, time.Millisecond*time.Duration(1+len(s.nodes)/100), cond) {
		s.t.Fatalf("timed out waiting for %s", what)
	}
	return time.Since(begin)
}

// pick returns some node.
func (s *simulated) pick() *simulatedNode { return s.nodes[s.rng.IntN(len(s.nodes))] }

func (s *simulated) hosts(from, to int) (all []*simnet.Host) {
	for _, n := range s.nodes[from:to] {
		all = append(all, n.host)
	}
	return all
}
