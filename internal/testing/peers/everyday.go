package main

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"io"
	"log"
	"regexp"
	"slices"
	"sync"
	"time"
)

// The everyday workload is a small application. It publishes single messages at a fixed rate, in
// turn at all nodes and to all topics, so no batch hides what one message costs.

const (
	everydayTopics  = 10
	everydayWorkers = 2 // for each topic
	everydaySize    = 500
	everydayTurn    = 15 * time.Second

	// everydaySettling lets a cluster finish the work of its start, which would count as idle work.
	everydaySettling = 10 * time.Second
)

var everydayRates = []int{0, 10, 100, 1000}

var everydaySystems = []system{
	variant("nsqd", "nsqd with nsqlookupd", nodeCount(clusterNodes).startNsqdWithLookup),
	variant("nsqmesh", "nsqmesh, in memory", nodeCount(clusterNodes).startMeshInMemory),
	variant("nats-server", "NATS JetStream, 3 replicas, no fsync", jetStream{}.start),
	variant("nsqmesh", "nsqmesh, 3 replicas, fsync", startNsqmesh),
	variant("nsqd", "a lone nsqd with nsqlookupd", nodeCount(1).startNsqdWithLookup),
	variant("nsqmesh", "a lone node of nsqmesh, in memory", nodeCount(1).startMeshInMemory),
}

// measureEveryday prints what the servers of each system cost at each rate, and returns those systems.
func measureEveryday(w io.Writer, chosen *regexp.Regexp, _ int, turn time.Duration) []system {
	fmt.Fprint(w, "\n`everyday`: the cost of all servers together, each second.\n\n")
	fmt.Fprintln(w, "| queue | messages | % of a core | wake-ups | fsyncs | kB written | median latency (ms) |\n|---|---|---|---|---|---|---|")
	measured := installed(everydaySystems, chosen)
	for _, s := range measured {
		if err := runEveryday(w, s, cmp.Or(turn, everydayTurn)); err != nil {
			log.Printf("%s: %v", s.name, err)
		}
	}
	return measured
}

// runEveryday starts a system, and prints a row for each rate.
func runEveryday(w io.Writer, s system, turn time.Duration) error {
	v := &server{setup: setup{topics: everydayTopics}}
	defer v.end()
	b, err := v.start(s, copies)
	if err != nil {
		return err
	}
	nodes, app := b.(cluster).nodes, &application{topics: v.setup.topicNames()}
	defer app.stop()
	if err := app.connect(nodes); err != nil {
		return err
	}
	time.Sleep(everydaySettling)
	for _, rate := range everydayRates {
		var median string
		cost, err := measureUsage(v, nodes, func() (err error) {
			median, err = app.run(rate, turn)
			return err
		})
		if err != nil {
			return fmt.Errorf("at %d a second: %w", rate, err)
		}
		fmt.Fprintf(w, "| %s | %d | %s | %s |\n", s.name, rate, cost, median)
	}
	return nil
}

// An application has a publisher at each node, and workers for each topic.
type application struct {
	topics     []string
	publishers []publishFunc
	stops      []func()

	mu        sync.Mutex
	latencies []time.Duration // of the present run
}

func (a *application) connect(nodes []workNode) error {
	for _, n := range nodes {
		publish, stop, err := n.dialPublisher(clockedWindow)
		if err != nil {
			return err
		}
		a.publishers, a.stops = append(a.publishers, publish), append(a.stops, stop)
		if n, ok := n.(meshNode); ok {
			if err := createChannels(n.web, setup{topics: len(a.topics)}); err != nil {
				return err
			}
		}
	}
	time.Sleep(time.Second) // for the lookups to list all nodes
	for i := range everydayWorkers * len(a.topics) {
		node := nodes[i%len(nodes)]
		if n, ok := node.(meshNode); ok {
			node = n.byLookups()
		}
		w := worker{handlers: 1, prefetch: 30, name: fmt.Sprint("worker", i%everydayWorkers), buffered: true}
		stop, err := node.work(subscription{topic: a.topics[i/everydayWorkers]}, w, a.handle)
		if err != nil {
			return err
		}
		a.stops = append(a.stops, stop)
	}
	return nil
}

func (a *application) stop() {
	var stopping sync.WaitGroup
	for _, stop := range a.stops {
		stopping.Go(stop)
	}
	stopping.Wait()
}

func (a *application) handle(body []byte) {
	sent := time.Unix(0, int64(binary.LittleEndian.Uint64(body)))
	a.mu.Lock()
	defer a.mu.Unlock()
	a.latencies = append(a.latencies, time.Since(sent))
}

// run publishes for a turn, and waits for all messages. It returns their median latency as a cell.
func (a *application) run(rate int, turn time.Duration) (median string, _ error) {
	began, count := time.Now(), int(float64(rate)*turn.Seconds())
	for i := range count {
		time.Sleep(time.Until(began.Add(time.Duration(i) * time.Second / time.Duration(rate))))
		body := make([]byte, everydaySize)
		binary.LittleEndian.PutUint64(body, uint64(time.Now().UnixNano()))
		if err := a.publishers[i%len(a.publishers)](a.topics[i%len(a.topics)], body); err != nil {
			return "", err
		}
	}
	time.Sleep(time.Until(began.Add(turn)))
	err := retry(func() error {
		a.mu.Lock()
		defer a.mu.Unlock()
		if len(a.latencies) < count {
			return fmt.Errorf("%d of %d messages have arrived", len(a.latencies), count)
		}
		if count > 0 {
			slices.Sort(a.latencies)
			median, a.latencies = formatNumber(a.latencies[count/2].Seconds()*1000), nil
		}
		return nil
	})
	return median, err
}
