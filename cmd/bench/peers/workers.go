package main

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	workers        = 12 // each runs one task at a time
	workerPrefetch = 20
	workersBusy    = 0.7 // of the time
	shortTask      = 10 * time.Millisecond
	longTask       = 50 * shortTask
	longEvery      = 50 // one task in this many is long
	taskWarmUp     = time.Second
	taskTurn       = 15 * time.Second // after the warm-up, unless -turn is given
)

// A workload gives slow tasks to workers at all nodes of a cluster, and measures how long each waits before it starts.
type workload struct {
	name       string
	publishers int // each at another node
}

var workloads = []workload{{"jobs", clusterNodes}, {"jobs-one-publisher", 1}}

// workerSystems lists the systems that get the workloads. Each starts a cluster, whatever the levels are.
var workerSystems = []system{
	{name: "nsqmesh", program: "nsqmesh", version: []string{"nsqmesh", "version"}, start: startMeshWithoutPolicy},
	{name: "nsqmesh, 3 replicas", program: "nsqmesh", version: []string{"nsqmesh", "version"}, start: startNsqmesh},
	{name: "nsqd with nsqlookupd", program: "nsqd", version: []string{"nsqd", "-version"}, start: startNsqdWithLookup},
	{name: "NATS JetStream", program: "nats-server", version: []string{"nats-server", "-v"}, start: jetStream{}.start},
	{name: "RabbitMQ, classic queue", program: "rabbitmq-server", start: startRabbitClassic},
	{name: "RabbitMQ, quorum queue", program: "rabbitmq-server", start: startRabbitQuorum},
}

// A workNode is a node of a cluster, to which workers and their publishers connect.
type workNode interface {
	// dialPublisher returns a function that publishes without waiting for the confirmation. It is called at most count times.
	dialPublisher(count int) (publish func(body []byte) error, stop func(), err error)
	// work passes one message after the other to handle and then acknowledges it, with up to workerPrefetch unacknowledged.
	work(handle func(body []byte)) (stop func(), err error)
}

// workNodes returns the nodes of a cluster, beginning with its leader.
func workNodes[T workNode](nodes []T, leader int) (all []workNode) {
	for i := range nodes {
		all = append(all, nodes[(leader+i)%len(nodes)])
	}
	return all
}

// A task is a message that keeps a worker busy.
type task struct {
	due, takes time.Duration
	publisher  int // modulo the number of publishers
}

// drawTasks returns tasks that arrive at random, in the order of their times. They are the same for every system and in every run.
func drawTasks(length time.Duration) []task {
	const perGroup = longTask + (longEvery-1)*shortTask
	random := rand.New(rand.NewPCG(1, 2))
	tasks := make([]task, int(workersBusy*workers*float64(length)/float64(perGroup))*longEvery)
	for i := range tasks {
		tasks[i] = task{time.Duration(random.Int64N(int64(length))), shortTask, random.IntN(clusterNodes)}
		if i%longEvery == 0 {
			tasks[i].takes = longTask
		}
	}
	slices.SortFunc(tasks, func(a, b task) int { return cmp.Compare(a.due, b.due) })
	return tasks
}

// idealWaits returns how long tasks wait in a single queue, from which the first worker that is free takes the oldest at no cost.
func idealWaits(tasks []task, workers int) []time.Duration {
	free, waits := make([]time.Duration, workers), make([]time.Duration, len(tasks))
	for i, t := range tasks {
		first := slices.Index(free, slices.Min(free))
		start := max(t.due, free[first])
		waits[i], free[first] = start-t.due, start+t.takes
	}
	return waits
}

// waitCells returns the mean, the median and the 99th percentile of the waits after the warm-up, in milliseconds.
func waitCells(tasks []task, waits []time.Duration) string {
	counted, _ := slices.BinarySearchFunc(tasks, taskWarmUp, func(t task, at time.Duration) int { return cmp.Compare(t.due, at) })
	waits = slices.Sorted(slices.Values(waits[counted:]))
	var sum time.Duration
	for _, w := range waits {
		sum += w
	}
	var cells []string
	for _, d := range []time.Duration{sum / time.Duration(len(waits)), waits[len(waits)/2], waits[len(waits)*99/100]} {
		cells = append(cells, formatNumber(d.Seconds()*1000))
	}
	return strings.Join(cells, " | ")
}

// measureWaits prints the Markdown table of the workloads, each row as soon as it is known.
func measureWaits(w io.Writer, systems []system, chosen []workload, turn time.Duration) {
	length := taskWarmUp + max(cmp.Or(turn, taskTurn), time.Second)
	tasks := drawTasks(length)
	fmt.Fprintf(w, "\nMilliseconds that %d jobs waited for one of %d workers:\n\n", len(tasks), workers)
	fmt.Fprintln(w, "| shape | queue | mean | median | 99 % | workers were busy |\n|---|---|---|---|---|---|")
	row := func(shape, queue string, waits []time.Duration, worked time.Duration) {
		fmt.Fprintf(w, "| %s | %s | %s | %.0f %% |\n", shape, queue, waitCells(tasks, waits), 100*worked.Seconds()/length.Seconds()/workers)
	}
	var work time.Duration
	for _, t := range tasks {
		work += t.takes
	}
	row("all", "an ideal single queue", idealWaits(tasks, workers), work)
	for _, s := range systems {
		err := withServer(s, copies, false, func(_ *server, b broker) error {
			for _, load := range chosen {
				waits, worked, err := load.run(b.(cluster).nodes, tasks)
				if err != nil {
					return fmt.Errorf("%s: %w", load.name, err)
				}
				row(load.name, s.name, waits, worked)
			}
			return nil
		})
		if err != nil {
			log.Printf("%s: %v", s.name, err)
			line, _, _ := strings.Cut(err.Error(), "\n")
			fmt.Fprintf(w, "| | %s | | | | failed: %s |\n", s.name, line)
		}
	}
}

// run returns how long each task waited, and the time that the workers spent on all. That is more than planned, because sleeps end late.
func (l workload) run(nodes []workNode, tasks []task) (waits []time.Duration, worked time.Duration, err error) {
	r := &taskRun{id: jobs.Add(1), tasks: tasks, sent: make([]time.Time, len(tasks)), started: make([]atomic.Pointer[time.Time], len(tasks))}
	var stopping sync.WaitGroup
	defer stopping.Wait()
	for i := range workers {
		stop, err := nodes[i%len(nodes)].work(r.handle)
		if err != nil {
			return nil, 0, err
		}
		defer stopping.Go(stop)
	}
	var publishers []func([]byte) error
	for _, n := range nodes[:l.publishers] {
		publish, stop, err := n.dialPublisher(len(tasks))
		if err != nil {
			return nil, 0, err
		}
		defer stopping.Go(stop)
		publishers = append(publishers, publish)
	}
	time.Sleep(time.Second) // for the nodes to learn of each other's workers
	if err := r.publish(publishers); err != nil {
		return nil, 0, err
	}
	if err := r.awaitAll(); err != nil {
		return nil, 0, err
	}
	for i, sent := range r.sent {
		waits = append(waits, r.started[i].Load().Sub(sent))
	}
	return waits, time.Duration(r.worked.Load()), nil
}

// A taskRun records when the tasks were sent to one system, and when they started.
type taskRun struct {
	id           uint64
	tasks        []task
	sent         []time.Time
	started      []atomic.Pointer[time.Time]
	done, worked atomic.Int64
}

// publish sends each task when it is due. A late timer does not count as a wait, but a publish that blocks does.
func (r *taskRun) publish(publishers []func([]byte) error) error {
	began := time.Now()
	var woke time.Duration
	for i, t := range r.tasks {
		if wait := t.due - time.Since(began); wait > 0 {
			time.Sleep(wait)
			woke = time.Since(began)
		}
		r.sent[i] = began.Add(max(t.due, woke))
		body := make([]byte, bodySize)
		binary.LittleEndian.PutUint64(body, r.id)
		binary.LittleEndian.PutUint64(body[8:], uint64(i))
		if err := publishers[t.publisher%len(publishers)](body); err != nil {
			return err
		}
	}
	return nil
}

// handle runs a task, unless it is a duplicate or left over from another run.
func (r *taskRun) handle(body []byte) {
	now, i := time.Now(), binary.LittleEndian.Uint64(body[8:])
	if binary.LittleEndian.Uint64(body) != r.id || !r.started[i].CompareAndSwap(nil, &now) {
		return
	}
	time.Sleep(r.tasks[i].takes)
	r.worked.Add(int64(time.Since(now)))
	r.done.Add(1)
}

// awaitAll waits until all tasks are done, as long as some still end.
func (r *taskRun) awaitAll() error {
	for done, active := int64(0), time.Now(); done < int64(len(r.tasks)); time.Sleep(shortTask) {
		if now := r.done.Load(); now > done {
			done, active = now, time.Now()
		} else if time.Since(active) > silence {
			return fmt.Errorf("%d jobs did not run", int64(len(r.tasks))-done)
		}
	}
	return nil
}
