package main

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	handlers    = 12  // of all workers together; each runs one task at a time
	workersBusy = 0.7 // of the time
	shortTask   = 10 * time.Millisecond
	longTask    = 50 * shortTask
	longEvery   = 50 // one task in this many is long
	taskWarmUp  = time.Second / 2
	taskTurn    = 30 * time.Second // after the warm-up, unless -turn is given; in a few seconds, one jam decides the 99th percentile
)

// A taskLoad gives slow tasks to workers at all nodes of a cluster, and measures how long each waits before it starts.
type taskLoad struct {
	name       string
	publishers int // each at another node
}

// A worker is a consumer whose handlers share the messages that it holds.
type worker struct {
	handlers int
	prefetch int // unacknowledged messages for each handler

	// These apply only to go-nsq.
	name     string // its client id, unless that is the default
	buffered bool   // nsqd may hold its messages back for up to 250 ms, as by default
}

// workerKinds are the columns of the table. All workers of a run are of one kind.
var workerKinds = []worker{
	{handlers: 1, prefetch: 1}, {handlers: 1, prefetch: 20}, {handlers: 4, prefetch: 1}, {handlers: 4, prefetch: 20},
}

func (w worker) maxInFlight() int { return w.handlers * w.prefetch }

func (w worker) String() string {
	return fmt.Sprintf("%d × %d, prefetch %d", handlers/w.handlers, w.handlers, w.prefetch)
}

// workerSystems lists the systems that get the workloads, by where they have a job once it is confirmed. Each starts a
// cluster, whatever the levels are.
var workerSystems = []struct {
	durability string
	systems    []system
}{
	{"memory of one node", []system{
		variant("nsqmesh", "nsqmesh", nodeCount(clusterNodes).startMeshInMemory),
		variant("nsqd", "nsqd with nsqlookupd", nodeCount(clusterNodes).startNsqdWithLookup),
		variant("nats-server", "NATS JetStream", jetStream{transient: true}.start),
		variant("rabbitmq-server", "RabbitMQ, classic queue", startRabbitTransient),
	}},
	{"3 replicas, no fsync", []system{variant("nats-server", "NATS JetStream", jetStream{}.start)}},
	{"3 replicas, fsync", []system{
		variant("nsqmesh", "nsqmesh", startNsqmesh),
		variant("nats-server", "NATS JetStream", jetStream{synced: true}.start),
		variant("rabbitmq-server", "RabbitMQ, quorum queue", startRabbitQuorum),
	}},
}

// variant returns the system of a program with another name and start.
func variant(program, name string, start func(*server, level) (broker, error)) system {
	s := systems[slices.IndexFunc(systems, func(s system) bool { return s.program == program })]
	s.name, s.start = name, start
	return s
}

// A workNode is a node of a cluster, to which workers and their publishers connect.
type workNode interface {
	// dialPublisher returns a function that publishes without waiting for the confirmation. At most count are unconfirmed.
	dialPublisher(count int) (publish publishFunc, stop func(), err error)
	// work starts a worker. Each of its handlers passes one message after the other to handle, and acknowledges it.
	work(s subscription, w worker, handle func(body []byte)) (stop func(), err error)
}

type publishFunc func(topic string, body []byte) error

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
	tasks := make([]task, int(workersBusy*handlers*float64(length)/float64(perGroup))*longEvery)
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

// waitCell returns the mean and the 99th percentile of the waits after the warm-up, in milliseconds.
func waitCell(tasks []task, waits []time.Duration) string {
	counted, _ := slices.BinarySearchFunc(tasks, taskWarmUp, func(t task, at time.Duration) int { return cmp.Compare(t.due, at) })
	waits = slices.Sorted(slices.Values(waits[counted:]))
	var sum time.Duration
	for _, w := range waits {
		sum += w
	}
	mean, high := sum/time.Duration(len(waits)), waits[len(waits)*99/100]
	return fmt.Sprintf("%s (%s)", formatNumber(mean.Seconds()*1000), formatNumber(high.Seconds()*1000))
}

// measure prints the Markdown table of the workload, each row as soon as it is known. It returns the systems in it.
func (l taskLoad) measure(w io.Writer, chosen *regexp.Regexp, _ int, turn time.Duration) (measured []system) {
	length := taskWarmUp + max(cmp.Or(turn, taskTurn), time.Second)
	tasks := drawTasks(length)
	fmt.Fprintf(w, "\n`%s`: milliseconds that %d jobs waited, as mean (99th percentile).\n", l.name, len(tasks))
	fmt.Fprint(w, "The columns are workers × handlers, and the prefetch for each handler.\n\n| durability | queue |")
	for _, kind := range workerKinds {
		fmt.Fprintf(w, " %v |", kind)
	}
	fmt.Fprintf(w, " handlers were busy |\n|%s\n", strings.Repeat("---|", len(workerKinds)+3))
	row := func(durability, queue string, cells []string, worked time.Duration) {
		busy := 100 * worked.Seconds() / length.Seconds() / handlers
		fmt.Fprintf(w, "| %s | %s | %s | %.0f %% |\n", durability, queue, strings.Join(cells, " | "), busy)
	}
	var work time.Duration
	for _, t := range tasks {
		work += t.takes
	}
	ideal := waitCell(tasks, idealWaits(tasks, handlers))
	row("", "an ideal single queue", slices.Repeat([]string{ideal}, len(workerKinds)), work)
	for _, group := range workerSystems {
		for _, s := range installed(group.systems, chosen) {
			cells, worked, err := l.runAllKinds(s, tasks)
			if err != nil {
				log.Printf("%s, %s: %v", s.name, group.durability, err)
			}
			row(group.durability, s.name, cells, worked)
			measured = append(measured, s)
		}
	}
	return measured
}

// runAllKinds starts a system, and returns a cell for each kind of worker, and the most time that a run's tasks took.
func (l taskLoad) runAllKinds(s system, tasks []task) (cells []string, mostWorked time.Duration, err error) {
	cells = slices.Repeat([]string{"failed"}, len(workerKinds))
	err = withServer(s, copies, false, func(_ *server, b broker) error {
		for i, kind := range workerKinds {
			waits, worked, err := l.run(b.(cluster).nodes, kind, tasks)
			if err != nil {
				return fmt.Errorf("%v: %w", kind, err)
			}
			cells[i], mostWorked = waitCell(tasks, waits), max(mostWorked, worked)
		}
		return nil
	})
	return cells, mostWorked, err
}

// run returns how long each task waited, and the time that the workers spent on all. That is more than planned, because sleeps end late.
func (l taskLoad) run(nodes []workNode, w worker, tasks []task) (waits []time.Duration, worked time.Duration, _ error) {
	r := &taskRun{id: jobs.Add(1), tasks: tasks, sent: make([]time.Time, len(tasks)), started: make([]atomic.Pointer[time.Time], len(tasks))}
	var stopping sync.WaitGroup
	defer stopping.Wait()
	for i := range handlers / w.handlers {
		stop, err := nodes[i%len(nodes)].work(firstSubscription, w, r.handle)
		if err != nil {
			return nil, 0, err
		}
		defer stopping.Go(stop)
	}
	var publishers []publishFunc
	for _, n := range nodes[:l.publishers] {
		publish, stop, err := n.dialPublisher(len(tasks))
		if err != nil {
			return nil, 0, err
		}
		defer stopping.Go(stop)
		publishers = append(publishers, publish)
	}
	time.Sleep(time.Second / 4) // for the nodes to learn of each other's workers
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
func (r *taskRun) publish(publishers []publishFunc) error {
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
		if err := publishers[t.publisher%len(publishers)](firstSubscription.topic, body); err != nil {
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
