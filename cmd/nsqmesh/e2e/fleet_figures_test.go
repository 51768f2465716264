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
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/testkit"
)

// Figures of large meshes as docs/limits.md has them: make bench-mesh prints them.

var (
	meshReal       = flag.String("mesh-real", "", "measure fleets of these `numbers` of processes, with commas between them")
	meshLarge      = flag.String("mesh-large", "", "the same for simulated fleets")
	meshDepartures = flag.Int("mesh-departures", 0, "measure each fleet again after this many `nodes` have come and gone")
)

// measureFleets measures a fleet of each size. with is withProcesses or withSimulation.
func measureFleets(t *testing.T, table *figureTable, kind, list string, with func(*testing.T, func(*fleet))) {
	var sizes []int
	for word := range strings.SplitSeq(list, ",") {
		if word == "" || word == "0" {
			continue
		}
		size, err := strconv.Atoi(word)
		if err != nil || size < lasting {
			t.Fatalf("the size %q is not a number of at least %d", word, lasting)
		}
		sizes = append(sizes, size)
	}
	add := func(f *fleet, what, aim, got string) {
		table.add(f.t, what, fmt.Sprint(len(f.nodes), " ", kind), aim, got)
	}
	const restAim = "80 descriptors, 100 MB, 2 %"
	for _, size := range sizes {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			with(t, func(f *fleet) {
				f.grow(size)
				add(f, "a node at rest", restAim, f.measureRest())
				add(f, "new topic in every /lookup", "1 s", percentiles(repeat(10, f.timeNewTopic)))
				add(f, "pause from stock nsqadmin", "", f.measurePause())
				add(f, "rollout under traffic", "0 lost", f.measureRollout())
			})
		})
	}
	if *meshDepartures == 0 || sizes == nil {
		return
	}
	t.Run("departures", func(t *testing.T) {
		with(t, func(f *fleet) {
			f.grow(lasting) // in a large fleet each departure would cost this one machine the work of all nodes
			f.depart(*meshDepartures)
			add(f, fmt.Sprintf("a node at rest, with %d of the departed not yet forgotten", len(f.members(f.nodes[0]))-lasting), restAim, f.measureRest())
			f.awaitForgotten()
			for _, size := range slices.Sorted(slices.Values(sizes)) {
				f.grow(size)
				add(f, fmt.Sprintf("a node at rest, after %d departures", *meshDepartures), restAim, f.measureRest())
			}
		})
	})
}

// lasting is the size of a fleet while other nodes come and go.
const lasting = 3

func TestSimulatedFleetSurvivesDeparturesAndARollout(t *testing.T) {
	long(t)
	withSimulation(t, func(f *fleet) {
		f.grow(lasting)
		f.depart(20)
		f.awaitForgotten()
		f.grow(35) // not every pair has a link
		f.timeNewTopic(0)
		f.measurePause()
		t.Log(f.measureRollout())
	})
}

// measureRest returns the mean cost of a node.
func (f *fleet) measureRest() string {
	const settle, span = 70 * time.Second, 20 * time.Second // idle connections close after a minute
	f.http.CloseIdleConnections()
	time.Sleep(settle)
	descriptors, memory := f.platform.size()
	before := f.platform.cpu()
	time.Sleep(span)
	share, nodes := (f.platform.cpu()-before).Seconds()/span.Seconds(), float64(len(f.nodes))
	return fmt.Sprintf("%.0f descriptors, %.1f MB, %.2f %% of a core", float64(descriptors)/nodes, float64(memory)/1e6/nodes, 100*share/nodes)
}

// timeNewTopic returns the time from the first publish to a topic until all lookups list it.
func (f *fleet) timeNewTopic(i int) time.Duration {
	topic := fmt.Sprint("new", i)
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
	begin, before := time.Now(), f.platform.cpu()
	for _, n := range f.nodes {
		f.must("POST", n.addr.HTTP+"/channel/pause"+channel, "")
	}
	took, used := time.Since(begin), f.platform.cpu()-before
	eachSidecar(f.nodes, func(n *sidecar) {
		if stats, _ := f.call("GET", n.addr.HTTP+"/stats"+channel+"&format=json&include_mem=false", ""); !bytes.Contains(stats, []byte(`"paused":true`)) {
			f.t.Errorf("%s is not paused: %s", n.name, stats)
		}
	})
	f.must("POST", f.nodes[0].addr.HTTP+"/channel/unpause"+channel, "")
	return fmt.Sprintf("%s, and %s of CPU on all nodes together", formatDuration(took), formatDuration(used))
}

// measureRollout restarts all nodes at new addresses, a tenth at a time, while each has a publisher.
func (f *fleet) measureRollout() string {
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
	for wave := range slices.Chunk(f.nodes, (len(f.nodes)+9)/10) {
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

// depart lets new sidecars join, subscribe and stop.
func (f *fleet) depart(count int) {
	const wave = 10
	for size := len(f.nodes); count > 0; count -= wave {
		if _, virtual := f.platform.(*simulatedPlatform); virtual {
			time.Sleep(30 * time.Second) // which is cheaper than that each newcomer learns of all departed nodes
		}
		added := f.add(min(wave, count))
		f.stop(added)
		f.nodes = f.nodes[:size]
		for _, n := range added {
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
