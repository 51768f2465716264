package e2e

import (
	"bytes"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// What a real sidecar costs among many members, as docs/limits.md has it: make bench-mesh prints the figures.

var (
	meshHollow   = flag.String("mesh-hollow", "", "measure real nodes among these `numbers` of hollow members, with commas between them")
	meshReal     = flag.String("mesh-real", "", "the same among real members")
	meshWhole    = flag.String("mesh-whole", "", "measure what these `numbers` of real nodes need together, and starve them")
	meshProfiles = flag.String("mesh-profiles", "", "write profiles of the measured sidecar and of a permanent node to this `directory`")
)

// crowd stands for the members around the measured nodes.
type crowd interface {
	grow(count int)
	replace(count int) // the oldest stop cleanly, and new ones start
	silence(count int) // the oldest hang
	ports() []int      // by which lookups list the members that are up, the oldest first
}

// crowded is a mesh of three permanent nodes and a sidecar, which are all real, and of a crowd.
type crowded struct {
	*fleet
	crowd    crowd
	measured []*sidecar
}

func withCrowd[C crowd](t *testing.T, newCrowd func(*fleet) C, size int, use func(*crowded)) {
	withProcesses(t, func(f *fleet) {
		f.grow(lasting + 1)
		m := &crowded{fleet: f, measured: slices.Clone(f.nodes), crowd: newCrowd(f)}
		m.crowd.grow(size)
		m.awaitListed(m.measured...)
		use(m)
	})
}

func TestRealNodesFollowHollowMembers(t *testing.T) {
	long(t)
	withCrowd(t, newHollowCrowd, 36, func(m *crowded) {
		t.Log(m.measureStart())
		m.crowd.replace(4)
		m.awaitListed(m.measured...)
		m.crowd.silence(4)
		m.awaitListed(m.measured...)
	})
}

func measureCrowds[C crowd](t *testing.T, table *figureTable, kind, list string, newCrowd func(*fleet) C) {
	for _, size := range fleetSizes(t, list) {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			withCrowd(t, newCrowd, size, func(m *crowded) {
				add := func(what, aim, got string) { table.add(t, what, fmt.Sprint("among ", size, " ", kind), aim, got) }
				add("a new sidecar", "ready in 5 s", m.measureStart())
				time.Sleep(15 * time.Second) // the news of all the joins dies down
				add("a sidecar at rest", "100 MB, 3 %", m.measureIdle())
				add("CPU of a lookup", "that of nsqlookupd", m.measureLookups())
				add("a quarter is replaced in 10 s", "none missing", m.measureChange("rollout", size/4, func() {
					begin := time.Now()
					for i := range size / 4 {
						time.Sleep(time.Until(begin.Add(10 * time.Second * time.Duration(i) / time.Duration(size/4))))
						m.crowd.replace(1)
					}
				}))
				add("a third falls silent", "none missing", m.measureChange("silence", size/3, func() { m.crowd.silence(size / 3) }))
			})
		})
	}
}

// measureWholeMeshes shows how much of one machine a mesh of real nodes needs, and that it recovers from a lack of CPU.
func measureWholeMeshes(t *testing.T, table *figureTable) {
	for _, size := range fleetSizes(t, *meshWhole) {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			begin := time.Now()
			withCrowd(t, newRealCrowd, size-lasting-1, func(m *crowded) {
				add := func(what, got string) { table.add(t, what, fmt.Sprint(size, " real nodes together"), "", got) }
				add("start", fmt.Sprintf("%s of CPU in %s", formatDuration(m.totalRunTime()), formatDuration(time.Since(begin))))
				time.Sleep(10 * time.Second) // the news of all the joins dies down
				add("rest", m.totalCost(func() { time.Sleep(5 * time.Second) }))
				add("one is replaced", m.totalCost(func() {
					m.cost("replacement", func() {
						m.crowd.replace(1)
						m.awaitListed(m.measured...)
						time.Sleep(2 * time.Second)
					})
				}))
				m.crowd.(*realCrowd).starve(20 * time.Second)
				add("after 20 s without enough CPU, until all lookups are whole", m.totalCost(func() { m.awaitListed(m.nodes...) }))
				time.Sleep(10 * time.Second)
				add("rest, 10 s later", m.totalCost(func() { time.Sleep(5 * time.Second) }))
			})
		})
	}
}

func (m *crowded) totalRunTime() (sum time.Duration) {
	for _, n := range m.nodes {
		sum += runTime(n.process)
	}
	return sum
}

// totalCost returns what all nodes spend during some work, except those that stop.
func (m *crowded) totalCost(work func()) string {
	before := map[*sidecar]time.Duration{}
	for _, n := range m.nodes {
		before[n] = runTime(n.process)
	}
	begin := time.Now()
	work()
	took, used := time.Since(begin), m.totalRunTime()
	for _, n := range m.nodes {
		used -= before[n]
	}
	return fmt.Sprintf("%s of CPU in %s, %.2f cores", formatDuration(used), formatDuration(took), used.Seconds()/took.Seconds())
}

func tcpPort(n *sidecar) int { return int(netip.MustParseAddrPort(n.addr.TCP).Port()) }

// listed returns the ports of the producers in a node's lookup.
func (m *crowded) listed(n *sidecar) map[int]bool {
	answer, _ := m.call("GET", n.addr.LookupHTTP+lookupPath("events")+"&for=inspect", "")
	ports := map[int]bool{}
	for _, rest := range bytes.Split(answer, []byte(`"tcp_port":`))[1:] {
		digits, _, _ := bytes.Cut(rest, []byte(","))
		port, _ := strconv.Atoi(string(digits))
		ports[port] = true
	}
	return ports
}

// livePorts returns the ports of the crowd, the oldest first, and then those of the measured nodes.
func (m *crowded) livePorts() []int {
	ports := m.crowd.ports()
	for _, n := range m.measured {
		ports = append(ports, tcpPort(n))
	}
	return ports
}

// awaitListed waits until some nodes list the live members, and no others.
func (m *crowded) awaitListed(nodes ...*sidecar) {
	live := m.livePorts()
	for _, n := range nodes {
		if !testkit.Poll(3*time.Minute, 100*time.Millisecond, func() bool {
			listed := m.listed(n)
			return len(listed) == len(live) && !slices.ContainsFunc(live, func(port int) bool { return !listed[port] })
		}) {
			m.t.Fatalf("%s lists %d nodes, and not just the %d live ones", n.name, len(m.listed(n)), len(live))
		}
	}
}

// runTime returns the CPU time of a process, more exactly than cpuOf.
func runTime(p *process) (sum time.Duration) {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", p.Cmd.Process.Pid))
	for _, path := range threads {
		text, _ := os.ReadFile(path)
		var used time.Duration
		fmt.Sscan(string(text), &used)
		sum += used
	}
	return sum
}

// measureStart replaces the measured sidecar by a new one.
func (m *crowded) measureStart() string {
	m.stop(m.measured[lasting:])
	m.nodes = slices.Delete(m.nodes, lasting, lasting+1)
	begin := time.Now()
	n := m.add(1)[0]
	m.nodes = slices.Insert(m.nodes[:len(m.nodes)-1], lasting, n)
	m.measured[lasting] = n
	m.awaitListed(n)
	return fmt.Sprintf("ready in %s, has its consumers and lists all in %s, %s of CPU, %s",
		formatDuration(n.readyAt.Sub(begin)), formatDuration(time.Since(begin)), formatDuration(runTime(n.process)), sizeOf(n.process))
}

// cost returns what the sidecar and a permanent node spend during some work.
func (m *crowded) cost(name string, work func()) string {
	node, n := m.measured[0], m.measured[lasting]
	if *meshProfiles != "" {
		var profiling sync.WaitGroup
		defer profiling.Wait()
		profiling.Go(func() { m.profile(n, name+"-sidecar") })
		profiling.Go(func() { m.profile(node, name+"-lasting") })
	}
	begin, before, nodeBefore := time.Now(), runTime(n.process), runTime(node.process)
	work()
	took, used := time.Since(begin), runTime(n.process)-before
	return fmt.Sprintf("%s of CPU in %s, %.2f %% of a core, %s (a permanent node: %s of CPU, %s)", formatDuration(used), formatDuration(took),
		100*used.Seconds()/took.Seconds(), sizeOf(n.process), formatDuration(runTime(node.process)-nodeBefore), sizeOf(node.process))
}

// profile saves a node's profile of the CPU for the next 14 s, and that of its heap afterwards.
func (m *crowded) profile(n *sidecar, name string) {
	for _, kind := range []string{"profile?seconds=14", "heap"} {
		profile, _ := m.call("GET", n.addr.HTTP+"/debug/pprof/"+kind, "")
		os.WriteFile(filepath.Join(*meshProfiles, fmt.Sprintf("%s-%d.%.4s", name, len(m.crowd.ports()), kind)), profile, 0o600)
	}
}

func (m *crowded) measureIdle() string {
	return m.cost("rest", func() { time.Sleep(15 * time.Second) })
}

// measureLookups compares the sidecar with a stock nsqlookupd that has as many producers, topics and channels.
func (m *crowded) measureLookups() string {
	const lookups = 2000 // so that the idle work of the node hardly counts
	each := func(p *process, topic string) time.Duration {
		before := runTime(p)
		for range lookups {
			m.must("GET", p.addr.LookupHTTP+lookupPath(topic), "")
		}
		return ((runTime(p) - before) / lookups).Round(time.Microsecond)
	}
	ours := each(m.measured[lasting].process, "events")
	if os.Getenv("REF_BIN") == "" {
		return fmt.Sprint(ours, "; set REF_BIN to compare")
	}
	stock := startStock(m.t, "nsqlookupd", "--log-level=error")
	defer stock.End()
	for i := range m.livePorts() {
		if _, err := playNsqd(m.t, stock.addr.TCP, i, fleetTopics); err != nil {
			m.t.Fatal(err)
		}
	}
	return fmt.Sprintf("%s; nsqlookupd %s, %s", ours, each(stock, "t4"), sizeOf(stock))
}

// measureChange returns the cost of a change that takes the oldest members away, over 15 s or until all lookups show
// it. Meanwhile it asks each measured node four times a second whether it lists all members that stay.
func (m *crowded) measureChange(name string, leaving int, change func()) string {
	staying := m.livePorts()[leaving:]
	var looks, incomplete int
	var took time.Duration
	cost := m.cost(name, func() {
		begin, done := time.Now(), make(chan struct{})
		var watching sync.WaitGroup
		defer watching.Wait()
		defer close(done)
		watching.Go(func() {
			for ; ; looks++ {
				select {
				case <-done:
					return
				case <-time.After(time.Second / 4 / time.Duration(len(m.measured))):
				}
				listed := m.listed(m.measured[looks%len(m.measured)])
				if slices.ContainsFunc(staying, func(port int) bool { return !listed[port] }) {
					incomplete++
				}
			}
		})
		change()
		changed := time.Now()
		m.awaitListed(m.measured...)
		took = time.Since(changed)
		time.Sleep(time.Until(begin.Add(15 * time.Second)))
	})
	return fmt.Sprintf("%s; lookups are right %s later; %d of %d lacked a live node", cost, formatDuration(took), incomplete, looks)
}

// realCrowd is the sidecars of a fleet after its first, to compare hollow members with.
type realCrowd struct{ f *fleet }

func newRealCrowd(f *fleet) *realCrowd { return &realCrowd{f} }

func (c *realCrowd) members() []*sidecar { return c.f.nodes[lasting+1:] }

func (c *realCrowd) grow(count int) { c.f.grow(lasting + 1 + count) }

func (c *realCrowd) takeOldest(count int) []*sidecar {
	taken := slices.Clone(c.members()[:count])
	c.f.nodes = slices.Delete(c.f.nodes, lasting+1, lasting+1+count)
	return taken
}

func (c *realCrowd) replace(count int) {
	c.f.stop(c.takeOldest(count))
	c.f.add(count)
}

func (c *realCrowd) silence(count int) {
	for _, n := range c.takeOldest(count) {
		n.process.Signal(syscall.SIGSTOP)
		c.f.t.Cleanup(func() { n.process.Signal(syscall.SIGKILL) })
	}
}

func (c *realCrowd) ports() (all []int) {
	for _, n := range c.members() {
		all = append(all, tcpPort(n))
	}
	return all
}

// starve lets each node run for only 20 ms at a time, with up to 6 s in between.
func (c *realCrowd) starve(span time.Duration) {
	end := time.Now().Add(span)
	eachSidecar(c.f.nodes, func(n *sidecar) {
		for time.Now().Before(end) {
			n.process.Signal(syscall.SIGSTOP)
			time.Sleep(min(rand.N(6*time.Second), time.Until(end)))
			n.process.Signal(syscall.SIGCONT)
			time.Sleep(20 * time.Millisecond)
		}
	})
}
