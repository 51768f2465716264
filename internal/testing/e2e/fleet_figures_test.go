package e2e

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// Figures of large meshes as docs/limits.md has them: make bench-mesh prints them.

var (
	meshLarge    = flag.String("mesh-large", "", "measure simulated fleets of these `numbers` of nodes, with commas between them")
	meshRollouts = flag.Int("mesh-rollouts", 12, "replace all sidecars of the smallest fleet this many `times` before measuring")
)

func fleetSizes(t *testing.T, list string) (sizes []int) {
	for word := range strings.SplitSeq(list, ",") {
		if word == "" || word == "0" {
			continue
		}
		size, err := strconv.Atoi(word)
		if err != nil || size <= lasting {
			t.Fatalf("the size %q is not a number above %d", word, lasting)
		}
		sizes = append(sizes, size)
	}
	slices.Sort(sizes)
	return sizes
}

// measureFleets lets a simulated fleet age, and measures it at each size as it grows.
func measureFleets(t *testing.T, table *figureTable) {
	sizes := fleetSizes(t, *meshLarge)
	if sizes == nil {
		return
	}
	withSimulation(t, func(f *fleet) {
		add := func(what, aim, got string) { table.add(f.t, what, fmt.Sprint(len(f.nodes), " simulated"), aim, got) }
		f.grow(sizes[0]) // in a large fleet each departure would cost this one machine the work of all nodes
		for range *meshRollouts {
			f.replaceSidecars()
		}
		departed := len(f.members(f.nodes[0])) - len(f.nodes)
		add(fmt.Sprintf("a sidecar at rest, with %d departed ones not yet forgotten", departed), "", f.measureRest())
		f.awaitForgotten()
		for _, size := range sizes {
			f.grow(size)
			add("a sidecar in use", "", f.measureUse())
			add("a sidecar at rest", "grows by less than half from 20 to 160", f.measureRest())
			traffic, used := f.measureEphemeral()
			add("an ephemeral channel, for each node", "flat", fmt.Sprintf("%.0f bytes of gossip, %s of CPU", traffic, formatDuration(used)))
			add("new topic in every /lookup", "1 s", percentiles(repeat(10, f.timeNewTopic)))
			add("pause from stock nsqadmin", "", f.measurePause())
			add("restarts under traffic", "0 lost", f.measureRestarts())
		}
	})
}

func TestSimulatedFleetSurvivesDeparturesAndRestarts(t *testing.T) {
	long(t)
	withSimulation(t, func(f *fleet) {
		f.grow(8)
		f.replaceSidecars()
		f.awaitForgotten()
		f.grow(35) // not every pair has a link
		f.timeNewTopic(0)
		f.measurePause()
		t.Log(f.measureRestarts())
	})
}

func TestEphemeralChannelCostsEachNodeTheSameInALargerFleet(t *testing.T) {
	long(t)
	withSimulation(t, func(f *fleet) {
		traffic := func(size int) float64 {
			f.grow(size)
			time.Sleep(10 * time.Second)
			bytes, _ := f.measureEphemeral()
			return bytes
		}
		if small, large := traffic(4), traffic(16); small <= 0 || large > 2.5*small {
			t.Errorf("each of 4 nodes sends %.0f bytes, and each of 16 sends %.0f", small, large)
		}
	})
}

// measureSidecars returns the mean cost of a sidecar while some work is done.
func (f *fleet) measureSidecars(work func()) string {
	sidecars := f.nodes[lasting:]
	begin, before := time.Now(), f.simulated().cpu(sidecars)
	work()
	share := (f.simulated().cpu(sidecars) - before).Seconds() / time.Since(begin).Seconds() / float64(len(sidecars))
	return fmt.Sprintf("%s, %.2f %% of a core", f.simulated().size(), 100*share)
}

func (f *fleet) measureRest() string {
	f.http.CloseIdleConnections()
	time.Sleep(20 * time.Second) // idle connections between the nodes close
	return f.measureSidecars(func() { time.Sleep(15 * time.Second) })
}

// measureUse scrapes every node once in 15 s, and uses ephemeral names every 2 s.
func (f *fleet) measureUse() string {
	const span, refresh = 15 * time.Second, 2 * time.Second
	return f.measureSidecars(func() {
		eachSidecar(f.nodes, func(n *sidecar) { f.gossipBytes(n) })
		for end := time.Now().Add(span); time.Now().Before(end); {
			f.useEphemeralNames(refresh)
		}
	})
}

// ephemeralName returns a new name, and the node whose turn it is to use one.
func (f *fleet) ephemeralName() (string, *sidecar) {
	f.replies++
	return fmt.Sprint("reply", f.replies, "#ephemeral"), f.nodes[f.replies%len(f.nodes)]
}

// useEphemeralNames keeps a reply topic for a while, and an ephemeral channel of the topic that all nodes have.
func (f *fleet) useEphemeralNames(span time.Duration) {
	name, n := f.ephemeralName()
	defer f.subscribe(n, name, name)()
	defer f.subscribe(n, "events", name)()
	time.Sleep(span)
}

// measureEphemeral returns what a node spends on a consumer of an ephemeral channel that comes and goes at another one.
func (f *fleet) measureEphemeral() (gossipBytes float64, cpu time.Duration) {
	const count, span = 5, 2 * time.Second
	cost := func(work func()) (bytes float64, used time.Duration) {
		bytes, used = -f.allGossipBytes(), -f.simulated().cpu(f.nodes)
		for range count {
			work()
		}
		time.Sleep(time.Second)
		used += f.simulated().cpu(f.nodes)
		return bytes + f.allGossipBytes(), used
	}
	idleBytes, idleCPU := cost(func() { time.Sleep(span) })
	bytes, used := cost(func() {
		name, _ := f.ephemeralName()
		defer f.subscribe(f.nodes[lasting], "events", name)()
		time.Sleep(span)
	})
	shares := count * len(f.nodes)
	return (bytes - idleBytes) / float64(shares), (used - idleCPU) / time.Duration(shares)
}

func (f *fleet) allGossipBytes() float64 {
	var sum atomic.Int64
	eachSidecar(f.nodes, func(n *sidecar) { sum.Add(int64(f.gossipBytes(n))) })
	return float64(sum.Load())
}

// gossipBytes scrapes a node, and returns what it has sent on its links.
func (f *fleet) gossipBytes(n *sidecar) (sent float64) {
	metrics, _ := f.call("GET", n.addr.HTTP+"/metrics", "")
	_, value, _ := strings.Cut(string(metrics), `mesh_traffic_bytes_total{direction="out",transport="link"} `)
	if _, err := fmt.Sscan(value, &sent); err != nil {
		f.t.Errorf("scrape %s: %.100s", n.name, metrics)
	}
	return sent
}

// timeNewTopic returns the time from the first publish to a topic until all lookups list it.
func (f *fleet) timeNewTopic(i int) time.Duration {
	topic := fmt.Sprint("new", len(f.nodes), "-", i)
	eachSidecar(f.nodes, func(n *sidecar) { f.producers(n, topic) }) // connects
	time.Sleep(200 * time.Millisecond)
	begin := time.Now()
	f.must("POST", f.nodes[i%len(f.nodes)].addr.HTTP+"/pub?topic="+topic, "x")
	eachSidecar(f.nodes, func(n *sidecar) {
		if !testkit.Poll(patience, 10*time.Millisecond, func() bool { return f.producers(n, topic) == 1 }) {
			f.t.Errorf("%s does not list a new topic", n.name)
		}
	})
	return time.Since(begin)
}

// measurePause pauses a channel as stock nsqadmin does: at one producer after another.
func (f *fleet) measurePause() string {
	const channel = "?topic=events&channel=archive"
	begin, before := time.Now(), f.simulated().cpu(f.nodes)
	for _, n := range f.nodes {
		f.must("POST", n.addr.HTTP+"/channel/pause"+channel, "")
	}
	took, used := time.Since(begin), f.simulated().cpu(f.nodes)-before
	eachSidecar(f.nodes, func(n *sidecar) {
		if stats, _ := f.call("GET", n.addr.HTTP+"/stats"+channel+"&format=json&include_mem=false", ""); !bytes.Contains(stats, []byte(`"paused":true`)) {
			f.t.Errorf("%s is not paused: %s", n.name, stats)
		}
	})
	f.must("POST", f.nodes[0].addr.HTTP+"/channel/unpause"+channel, "")
	return fmt.Sprintf("%s, and %s of CPU on all nodes together", formatDuration(took), formatDuration(used))
}

// measureRestarts restarts up to 40 nodes at new addresses, a tenth of the fleet at a time, while all have a publisher.
func (f *fleet) measureRestarts() string {
	var acknowledged []string
	var publishers sync.WaitGroup
	ctx, stop := context.WithCancel(f.t.Context())
	defer stop()
	publishAt := func(n *sidecar) {
		address := n.addr.HTTP
		publishers.Go(func() {
			bodies := f.publishUntilRefused(ctx, n.name, address)
			f.mu.Lock()
			defer f.mu.Unlock()
			acknowledged = append(acknowledged, bodies...)
		})
	}
	eachSidecar(f.nodes, publishAt)
	begin := time.Now()
	for wave := range slices.Chunk(f.nodes[:min(40, len(f.nodes))], (len(f.nodes)+9)/10) {
		time.Sleep(time.Second)
		f.stop(wave)
		f.start(wave)
		eachSidecar(wave, publishAt)
	}
	rolled := time.Since(begin)
	stop()
	f.awaitWhole()
	whole := time.Since(begin) - rolled
	publishers.Wait()

	var lost, repeated int
	testkit.Poll(2*time.Minute, time.Second, func() bool { // longer than the message timeout
		lost, repeated = f.tally(acknowledged)
		return lost == 0
	})
	if lost > 0 || len(acknowledged) < 2*len(f.nodes) {
		f.t.Errorf("%d of %d acknowledged messages are lost", lost, len(acknowledged))
	}
	return fmt.Sprintf("%d lost and %d repeated of %d in %s; all lookups are whole %s later",
		lost, repeated, len(acknowledged), formatDuration(rolled), formatDuration(whole))
}

// publishUntilRefused returns the acknowledged bodies. Every other message is deferred, so that a node holds some when it is stopped.
func (f *fleet) publishUntilRefused(ctx context.Context, name, address string) (bodies []string) {
	for i := 0; ctx.Err() == nil; i++ {
		body := fmt.Sprint(name, " ", address, " ", i)
		if _, ok := f.call("POST", fmt.Sprint(address, "/pub?topic=events&defer=", i%2*2000), body); !ok {
			break
		}
		bodies = append(bodies, body)
		time.Sleep(250 * time.Millisecond)
	}
	return bodies
}

func (f *fleet) tally(bodies []string) (lost, repeated int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, body := range bodies {
		if f.received[body] == 0 {
			lost++
		} else if f.received[body] > 1 {
			repeated++
		}
	}
	return lost, repeated
}

// replaceSidecars is a rollout: a third at a time, new sidecars join and the oldest stop for good.
func (f *fleet) replaceSidecars() {
	old := slices.Clone(f.nodes[lasting:])
	for wave := range slices.Chunk(old, (len(old)+2)/3) {
		f.add(len(wave))
		f.useEphemeralNames(2 * time.Second) // in which all nodes record the events
		f.stop(wave)
		f.nodes = slices.Delete(f.nodes, lasting, lasting+len(wave))
		for _, n := range wave {
			os.RemoveAll(n.dir)
		}
	}
}

// awaitForgotten waits until no node knows a departed one.
func (f *fleet) awaitForgotten() {
	for _, n := range f.nodes {
		if !testkit.Poll(12*time.Minute, 10*time.Second, func() bool { return len(f.members(n)) == len(f.nodes) }) {
			absent := slices.DeleteFunc(f.members(n), func(m api.Member) bool { return m.Present() })
			f.t.Errorf("%s still knows %d departed nodes: %+v", n.name, len(absent), absent[:min(3, len(absent))])
			return
		}
	}
}
