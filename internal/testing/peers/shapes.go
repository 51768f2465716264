package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"syscall"
	"time"
)

// A shape is a kind of work. Publishers and consumers run at the same time, as in the OpenMessaging benchmark.
type shape struct {
	name  string
	size  int // of a message, in bytes
	setup setup
	run   func(trial) (outcome, error)
	usual time.Duration // length of a turn, unless -turn is given

	// shownAt lists the levels at which docs/performance.md shows the shape. Without any, it serves only for tuning.
	shownAt []level
}

const (
	kB        = 1024
	shortTurn = time.Second
	longTurn  = 10 * time.Second
)

var (
	replicated          = []level{copies}
	memoryAndReplicated = []level{memory, copies}
	everyDurability     = []level{memory, fsync, copies}
	headline            = []level{unset, memory, fsync, copies}
)

// shapes lists all work. Neighbours with the same setup share their servers.
var shapes = []shape{
	{"200B", 200, setup{}, trial.fullSpeed, shortTurn, memoryAndReplicated},
	{"1kB", kB, setup{}, trial.fullSpeed, shortTurn, headline},
	{"batches", kB, setup{}, trial.batches, shortTurn, headline},
	{"16kB", 16 * kB, setup{}, trial.fullSpeed, shortTurn, replicated},
	{"steady", kB, setup{}, trial.steady, shortTurn, everyDurability},
	{"defaults", kB, setup{}, trial.defaults, shortTurn, headline},
	{"serial", kB, setup{}, trial.serial, shortTurn, everyDurability},
	{"overload", kB, setup{}, trial.overload, longTurn, nil},
	{"100-topics", kB, setup{topics: 100}, trial.fullSpeed, shortTurn, headline},
	{"100-topics-steady", kB, setup{topics: 100}, trial.steady, longTurn, nil},
	{"keyed", kB, setup{keyed: true}, trial.fullSpeed, shortTurn, replicated},
	{"keyed-steady", kB, setup{keyed: true}, trial.steady, longTurn, nil},
	{"100-keyed", kB, setup{topics: 100, keyed: true}, trial.fullSpeed, shortTurn, replicated},
	{"100-keyed-steady", kB, setup{topics: 100, keyed: true}, trial.steady, longTurn, nil},
	{"100-keyed-home", kB, setup{topics: 100, keyed: true, atHome: true}, trial.fullSpeed, shortTurn, replicated},
	{"slow-disk", kB, setup{slowDisk: true}, trial.fullSpeed, shortTurn, replicated},
	{"fan-out", kB, setup{groups: 8}, trial.fullSpeed, shortTurn, replicated},
	{"backlog", kB, setup{topics: 2}, trial.backlog, longTurn, nil},
	{"tls", kB, setup{tls: true}, trial.fullSpeed, shortTurn, replicated},
	{"1000-topics", kB, setup{topics: 1000}, trial.fullSpeed, shortTurn, nil},
}

// A workload is work for a cluster, with a table and systems of its own.
type workload struct {
	name    string
	measure func(w io.Writer, chosen *regexp.Regexp, rounds int, turn time.Duration) (measured []system)
}

var workloads = []workload{
	{"jobs", taskLoad{"jobs", clusterNodes}.measure},
	{"jobs-one-publisher", taskLoad{"jobs-one-publisher", 1}.measure},
	{"everyday", measureEveryday},
	{"packages", measurePackages},
}

const (
	usualWindow    = 64       // unconfirmed messages of a publisher at full speed
	clockedWindow  = 2000     // and of one that goes by the clock
	aheadBytes     = 32 << 20 // by which publishers at full speed may be ahead of consumers
	backlogPerTurn = 50_000   // messages of a backlog for each second of the turn
)

// A trial is one turn of one system with one shape.
type trial struct {
	server *server
	broker broker
	size   int
	length time.Duration
	batch  bool // publishers send batches
}

// An outcome holds the figures of a trial.
type outcome struct {
	rate    float64         // messages a second that reached all their groups
	cpu     time.Duration   // of the servers, for each of these
	memory  int64           // bytes that the servers had when publishing ended
	latency []time.Duration // median, 99 % and 99.9 %, if messages were sent by the clock
	remark  string

	// clientCPU and clientWrites are the time and the system calls for writing that publishers and
	// consumers needed for each message. Few writes show that a library batches.
	clientCPU    time.Duration
	clientWrites float64
}

// A reading holds the counters from which the cost of a trial is computed.
type reading struct {
	at                   time.Time
	serverCPU, clientCPU time.Duration
	clientWrites         float64
}

func (t trial) read() reading {
	counters, _ := os.ReadFile("/proc/self/io")
	return reading{serverCPU: t.server.cpu(), clientCPU: usedCPU(syscall.RUSAGE_SELF), clientWrites: numberAfter(counters, "\nsyscw: "), at: time.Now()}
}

func (t trial) newJob() *job {
	groups := max(t.server.setup.groups, 1)
	j := newJob(int64(mostSent/groups), t.length)
	j.size, j.topics, j.groups = t.size, t.server.setup.topicNames(), groups
	return j
}

func (t trial) fullSpeed() (outcome, error) { return t.fullSpeedWith(usualWindow) }

func (t trial) fullSpeedWith(window int) (outcome, error) {
	j := t.newJob()
	j.ahead = int64(min(20*prefetch, aheadBytes/t.size) / j.groups)
	return t.pass(j, window)
}

func (t trial) steady() (outcome, error) {
	j := t.newJob()
	j.measureLatency(t.length)
	return t.pass(j, clockedWindow)
}

// defaults has publishers that wait for each answer, and consumers with the settings of their library.
func (t trial) defaults() (outcome, error) {
	j := t.newJob()
	j.ahead, j.untuned = prefetch, true
	return t.pass(j, 1)
}

// serial is like defaults, but each consumer takes one message at a time, as that of go-nsq does by default. Other libraries take
// hundreds.
func (t trial) serial() (outcome, error) {
	j := t.newJob()
	j.ahead, j.untuned, j.serial = prefetch, true, true
	return t.pass(j, 1)
}

// batches is like fullSpeed, but a publisher sends its window as one batch where the system has batches.
func (t trial) batches() (outcome, error) {
	t.batch = true
	return t.fullSpeed()
}

// overload offers twice the best rate, however far consumers fall behind.
func (t trial) overload() (outcome, error) {
	best, err := t.fullSpeedWith(clockedWindow)
	if err != nil {
		return outcome{}, err
	}
	j := t.newJob()
	j.rate = 2 * best.rate
	o, err := t.pass(j, clockedWindow)
	o.remark = fmt.Sprintf("%.2f of its best, %d MB", o.rate/best.rate, o.memory>>20)
	return o, err
}

// backlog returns the rate at which the backlog of one topic is read, and the latency of steady traffic to another one meanwhile.
func (t trial) backlog() (o outcome, err error) {
	old, live := t.newJob(), t.newJob()
	old.topics, live.topics = old.topics[:1], live.topics[1:]
	old.count, old.until = int64(backlogPerTurn*t.length.Seconds()), time.Now().Add(10*t.length)
	if err := publish(t.broker, old, 200, true); err != nil {
		return o, err
	}
	live.measureLatency(t.limit())
	live.until = time.Now().Add(t.limit())
	err = consume(t.broker, live, consumers, func() error {
		published := make(chan error, 1)
		go func() { published <- publish(t.broker, live, clockedWindow, false) }()
		for live.arrived.Load() < warmUp && len(published) == 0 {
			time.Sleep(pace)
		}
		start := t.read()
		err := consume(t.broker, old, consumers, func() error {
			defer live.end()
			return t.finish(old, start, &o)
		})
		live.end()
		return errors.Join(err, <-published)
	})
	o.latency, o.remark = live.percentiles(), formatNumber(float64(old.confirmed.Load()))+" waited"
	return o, err
}

// pass publishes and consumes a job. Its time begins when the consumers are connected.
func (t trial) pass(j *job, window int) (o outcome, err error) {
	each := max(1, consumers/(len(j.topics)*j.groups))
	err = consume(t.broker, j, each, func() error {
		start := t.read()
		j.until = start.at.Add(t.length)
		if err := publish(t.broker, j, window, t.batch); err != nil {
			return err
		}
		o.memory = t.server.memory()
		return t.finish(j, start, &o)
	})
	o.latency = j.percentiles()
	return o, err
}

// finish waits for every confirmed message, and sets the rate and the cost since start.
func (t trial) finish(j *job, start reading, o *outcome) error {
	if err := j.awaitArrivals(forever); err != nil {
		return err
	}
	n := j.confirmed.Load()
	if n == 0 {
		return errors.New("no publish was confirmed")
	}
	o.rate = float64(n) / time.Unix(0, j.last.Load()).Sub(start.at).Seconds()
	end := t.read()
	o.cpu = (end.serverCPU - start.serverCPU) / time.Duration(n)
	o.clientCPU = (end.clientCPU - start.clientCPU) / time.Duration(n)
	o.clientWrites = (end.clientWrites - start.clientWrites) / float64(n)
	return nil
}

// limit returns the time after which a trial counts as failed.
func (t trial) limit() time.Duration { return 2*silence + 15*t.length }

// selectShapes returns the shapes of each level, and the workloads. Named ones run in the given order. Without names it returns those
// of docs/performance.md: all, or only the tables of the levels that were asked for.
func selectShapes(names []string, asked []level) (chosen map[level][]shape, loads []workload, err error) {
	chosen = map[level][]shape{}
	if len(names) == 0 {
		for _, s := range shapes {
			for _, l := range s.shownAt {
				if asked == nil || slices.Contains(asked, l) {
					chosen[l] = append(chosen[l], s)
				}
			}
		}
		if asked == nil {
			names = []string{"jobs", "everyday", "packages"}
		}
	}
	for _, name := range names {
		switch i := slices.Index(shapeNames(), name); {
		case i < 0:
			return nil, nil, fmt.Errorf("%q is none of %v", name, shapeNames())
		case i < len(shapes):
			for _, l := range shapes[i].levels(asked) {
				chosen[l] = append(chosen[l], shapes[i])
			}
		default:
			loads = append(loads, workloads[i-len(shapes)])
		}
	}
	return chosen, loads, nil
}

// levels returns where a named shape runs. Unless levels were asked for, that is where the page shows it, and with replicas for
// one that serves for tuning.
func (s shape) levels(asked []level) []level {
	switch {
	case asked != nil:
		return asked
	case s.shownAt != nil:
		return s.shownAt
	}
	return replicated
}

// shapeNames returns the names of the shapes, and then those of the workloads.
func shapeNames() (names []string) {
	for _, s := range shapes {
		names = append(names, s.name)
	}
	for _, l := range workloads {
		names = append(names, l.name)
	}
	return names
}
