package e2e

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

var replicaFigures = flag.Int("replica-figures", 0, "measure in TestTakeoverFigures how long this many takeovers take; wants a machine that is not busy")

// TestTakeoverFigures measures the time from the end of a node to the delivery of a message that waited there.
func TestTakeoverFigures(t *testing.T) {
	if *replicaFigures == 0 {
		t.Skip("only with -replica-figures")
	}
	for name, how := range map[string]func(p *process){
		"killed": func(p *process) { p.Signal(syscall.SIGKILL) },
		"hung":   func(p *process) { p.hang() },
	} {
		t.Run(name, func(t *testing.T) {
			r := startReplicas(t, "--relay=false")
			post(t, r.nodes[0].nsqd("/topic/create?topic=orders"), "")
			post(t, r.nodes[0].nsqd("/channel/create?topic=orders&channel=c"), "")
			arrived := make(chan time.Time, 1)
			c := newConsumer(t, "orders", "c", 10, func(*nsq.Message) error {
				arrived <- time.Now()
				return nil
			})
			for _, p := range r.nodes[1:] {
				if err := c.ConnectToNSQD(p.addr.TCP); err != nil {
					t.Fatal(err)
				}
			}
			var all []time.Duration
			for range *replicaFigures {
				post(t, r.nodes[0].nsqd("/pub?topic=orders"), "x")
				begin := time.Now()
				how(r.nodes[0])
				all = append(all, receive(t, arrived).Sub(begin))
				if name == "hung" { // a process that hangs again within a minute is replaced later
					r.nodes[0].Signal(syscall.SIGCONT)
					r.nodes[0].Signal(syscall.SIGKILL)
				}
				r.nodes[0].Await()
				r.nodes[0].start()
				r.awaitFullGroups()
			}
			t.Log(all)
			slices.Sort(all)
			t.Logf("| %s | %s | %s | %s |", name, formatDuration(all[len(all)/2]), formatDuration(all[len(all)*9/10]),
				formatDuration(all[len(all)-1]))
		})
	}
}

var relayFigures = flag.Bool("relay-figures", false, "run TestRelayFigures, which takes five minutes and wants a machine that is not busy")

// TestRelayFigures measures the figures of relays.
func TestRelayFigures(t *testing.T) {
	if !*relayFigures {
		t.Skip("only with -relay-figures")
	}
	t.Run("CPU", measureRelayCost)
	for name, byLookup := range map[string]bool{"lookup": true, "one address": false} {
		t.Run(name, func(t *testing.T) {
			nodes := startMesh(t, 3, inMemory(t)) // as the stock nsqds below
			connect := func(c *nsq.Consumer) error { return c.ConnectToNSQD(nodes[0].addr.TCP) }
			if byLookup {
				connect = func(c *nsq.Consumer) error { return c.ConnectToNSQLookupd(nodes[0].addr.LookupHTTP) }
			}
			measureDefaultConsumer(t, connect, nodes[0].nsqd(""), nodes[1].nsqd(""), nodes[2].nsqd(""))
		})
	}
	t.Run("stock", func(t *testing.T) {
		lookupd := startStock(t, "nsqlookupd")
		registrations, lookups := lookupd.addr.TCP, lookupd.addr.HTTP
		var nsqds []string
		for range 3 {
			web := startStock(t, "nsqd", "--lookupd-tcp-address="+registrations, "--data-path="+t.TempDir()).addr.HTTP
			nsqds = append(nsqds, "http://"+web)
		}
		measureDefaultConsumer(t, func(c *nsq.Consumer) error { return c.ConnectToNSQLookupd(lookups) }, nsqds...)
	})
}

// measureDefaultConsumer publishes ten messages a second to nsqds in turn, for a consumer with go-nsq's defaults.
func measureDefaultConsumer(t *testing.T, connect func(*nsq.Consumer) error, nsqds ...string) {
	for _, url := range nsqds {
		post(t, url+"/topic/create?topic=t", "")
		post(t, url+"/channel/create?topic=t&channel=c", "")
	}
	time.Sleep(time.Second) // for all registrations
	a := consumeDefault(t, "t", "c", connect)
	time.Sleep(2 * time.Second) // for all connections
	const n = 600
	for i := range n {
		post(t, nsqds[i%len(nsqds)]+"/pub?topic=t", fmt.Sprint(i))
		time.Sleep(100 * time.Millisecond)
	}
	testkit.Poll(time.Minute, 100*time.Millisecond, func() bool { return a.count() >= n })
	all := a.sorted()
	at := func(i int) string {
		if i >= len(all) {
			return "not within a minute"
		}
		return formatDuration(all[i])
	}
	t.Logf("| %s | %s | %s | %s |", at(n/2), at(n*9/10), at(n*99/100), at(n-1))
}

// measureRelayCost compares the CPU time of two nodes when consumers take the messages of one from there, and from the other one.
// Both ways take turns, because the speed of a machine changes within seconds.
func measureRelayCost(t *testing.T) {
	const rounds, messages = 21, 500_000
	nodes := startMesh(t, 2, inMemory(t), "--mem-queue-size=10000000")
	costs := [2][]float64{}
	for range rounds {
		for where, n := range nodes {
			benchFigures(t, "pub", "--seconds=60", fmt.Sprint("--count=", messages), "--address="+nodes[0].addr.TCP)
			time.Sleep(200 * time.Millisecond) // for the garbage collection that publishing has started
			before := cpuOf(t, nodes)
			f := benchFigures(t, "sub", "--seconds=60", fmt.Sprint("--count=", messages), "--address="+n.addr.TCP)
			costs[where] = append(costs[where], float64((cpuOf(t, nodes)-before).Microseconds())/f["messages"])
		}
	}
	local, relayed := median(slices.Clone(costs[0])), median(slices.Clone(costs[1]))
	t.Logf("local %.2f us %.2f, relayed %.2f us %.2f: %.2f times", local, costs[0], relayed, costs[1], relayed/local)
}

// cpuOf returns the CPU time that nodes have used.
func cpuOf(t *testing.T, nodes []*process) (sum time.Duration) {
	t.Helper()
	for _, n := range nodes {
		threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", n.Cmd.Process.Pid))
		if len(threads) == 0 {
			t.Skip("only on Linux")
		}
		for _, file := range threads {
			var used time.Duration
			b, _ := os.ReadFile(file) // a thread may end
			_, _ = fmt.Sscan(string(b), &used)
			sum += used
		}
	}
	return sum
}
