package relay

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// workload describes the nodes, workers and jobs of one comparison with plain NSQ.
type workload struct {
	layout    layout
	nodes     int
	roundTrip time.Duration // between two nodes
	timeout   time.Duration // of a message

	programs []program
	jobs     []job // by time of publication
	meanJob  time.Duration
	length   time.Duration
	traits   []string // name the choices, for people
}

// layout says where workers connect, and where jobs are published.
type layout string

const (
	oneNode      layout = "one node"
	lookups      layout = "lookups"       // each worker connects to all nodes, and divides its max-in-flight among them
	evenLoad     layout = "even load"     // each worker connects to one node, and gets enough jobs there
	onePublisher layout = "one publisher" // each worker connects to one node; with plain NSQ, that must be the publisher's
	farBacklog   layout = "far backlog"   // the last node has a backlog and no worker, so plain NSQ never delivers that
)

// program describes a worker.
type program struct {
	node        int    // the nearest
	host        string // if it shares one with other workers
	handlers    int
	maxInFlight int
	batch       int           // if not 0, it collects this many jobs and runs them as one
	flush       time.Duration // if not 0, it also runs an incomplete batch at this interval
	touches     bool
	reaches     []int   // the nodes that its lookups find; nil is all
	slowness    float64 // multiplies the time of each job
	dropsEvery  int     // if not 0, it never answers one of this many deliveries

	present spell // it connects a moment earlier
	slow    spell // jobs take longer than the timeout
	failing spell // it requeues every job
}

type spell struct{ from, to time.Duration }

func (s spell) covers(at time.Duration) bool { return s.from <= at && at < s.to }

type job struct {
	node      int
	published time.Duration
	takes     time.Duration
	notBefore time.Duration // until then, a worker requeues it for "not yet"
}

// timeOf returns how long a healthy worker takes for a job, or for the batch that begins with it.
func (w *workload) timeOf(j job, p program) time.Duration {
	if p.batch > 0 { // which jobs share a batch must not decide a comparison
		return w.meanJob
	}
	return scaled(j.takes, p.slowness)
}

// staffed returns how many nodes have workers. They are the first ones.
func (w *workload) staffed() int {
	if w.layout == farBacklog {
		return w.nodes - 1
	}
	return w.nodes
}

func (w *workload) String() string {
	p := w.programs[0]
	return fmt.Sprintf("%s, %d nodes %v apart, %d workers like %d handlers, max-in-flight %d, batch %d, %d jobs of %v in %v, timeout %v: %s",
		w.layout, w.nodes, w.roundTrip, len(w.programs), p.handlers, p.maxInFlight, p.batch,
		len(w.jobs), w.meanJob.Round(ms/10), w.length.Round(ms), w.timeout, strings.Join(w.traits, ", "))
}

// dice draws a workload.
type dice struct {
	*rand.Rand
	*workload
}

func oneOf[T any](d dice, choices ...T) T { return choices[d.IntN(len(choices))] }

// trait draws one of some named choices, and records it unless it is empty.
func (d dice) trait(choices ...string) string {
	choice := oneOf(d, choices...)
	if choice != "" {
		d.traits = append(d.traits, choice)
	}
	return choice
}

// between draws a number so that each order of magnitude is equally likely.
func (d dice) between(least, most float64) float64 { return least * math.Pow(most/least, d.Float64()) }

func scaled(d time.Duration, factor float64) time.Duration { return time.Duration(float64(d) * factor) }

// drawWorkload returns the workload of a seed. Its variants differ only in the times and lengths of single jobs.
func drawWorkload(seed, variant uint64) *workload {
	d := dice{rand.New(rand.NewPCG(seed, 1)), &workload{nodes: 1}}
	d.layout = oneOf(d, oneNode, oneNode, oneNode, lookups, lookups, evenLoad, evenLoad, onePublisher, onePublisher, farBacklog)
	if d.layout != oneNode {
		d.nodes, d.roundTrip = 2+d.IntN(3), oneOf(d, ms/5, ms/5, 2*ms, 60*ms)
	}
	if d.layout != oneNode && d.IntN(30) == 0 {
		d.nodes = maxNarrowNodes + 2
	}
	d.timeout = oneOf(d, 5*time.Second, time.Minute)
	d.meanJob = time.Duration(d.between(float64(ms), float64(d.timeout/10)))
	if d.trait("", "", "", "long jobs") != "" {
		d.meanJob = scaled(d.timeout, d.between(0.1, 1.3))
	}
	d.drawPrograms()
	if d.layout == lookups && d.trait("", "", "import") != "" {
		d.fitJobsToOneConnection()
	}
	d.drawHosts()
	trouble := d.trait("", "", "", "slow spell", "outage", "broken worker", "some not yet", "many not yet", "workers change")
	d.drawJobs(variant, trouble != "" && trouble != "workers change")
	d.drawTrouble(trouble)
	return d.workload
}

func (d dice) drawPrograms() {
	kind := d.trait("serial", "serial", "concurrent", "concurrent", "concurrent", "unequal", "batches by timer", "batches by count")
	touches := d.trait("", "", "touch") != ""
	// A max-in-flight below the number of nodes moves among them. Some users know that, and all whose batches would never fill.
	roundsUp := d.layout == lookups && (strings.HasPrefix(kind, "batches") || d.trait("", "RDY for each node") != "")
	draw := func() program {
		p := program{handlers: 1, touches: touches, slowness: 1, present: spell{to: math.MaxInt64}}
		switch kind {
		case "concurrent":
			p.handlers = int(d.between(2, 51))
		case "unequal":
			p.handlers, p.slowness = int(d.between(1, 51)), d.between(0.5, 2)
		case "batches by timer":
			p.flush = min(scaled(d.meanJob, d.between(1, 20)), d.timeout/2)
			fallthrough
		case "batches by count":
			p.batch = int(d.between(5, 101))
		}
		atOnce := max(p.handlers, p.batch)
		p.maxInFlight = max(oneOf(d, atOnce, atOnce, 2*atOnce, int(d.between(1, 2501))), p.batch)
		if roundsUp {
			p.maxInFlight = (p.maxInFlight + d.nodes - 1) / d.nodes * d.nodes
		}
		return p
	}
	staffed := d.staffed()
	workers := staffed * (1 + d.IntN(max(6/staffed, 1)))
	if d.layout == lookups {
		workers = oneOf(d, 1, 2, workers, workers)
	}
	p := draw()
	for i := range workers {
		if kind == "unequal" {
			p = draw()
		}
		p.node = i % staffed
		d.programs = append(d.programs, p)
	}
}

// fitJobsToOneConnection draws jobs so long that the messages of one connection take much of the timeout, but not all of it.
func (d dice) fitJobsToOneConnection() {
	p := d.programs[0]
	rounds := (max(p.maxInFlight/d.nodes, 1)-1)/max(p.handlers, p.batch) + 1
	d.meanJob = scaled(d.timeout, d.between(0.25, 0.7)/float64(rounds))
}

// drawHosts may put several workers on one host, where they have one name. Behind a balancer they connect to different nodes.
func (d dice) drawHosts() {
	hosts := map[string]int{"one host": 1, "two hosts": 2}[d.trait("", "", "one host", "two hosts")]
	for i := 0; hosts > 0 && i < len(d.programs); i++ {
		d.programs[i].host = fmt.Sprint("host-", i%hosts)
	}
}

func (d dice) drawJobs(variant uint64, willFail bool) {
	capacity := 0.0 // the jobs that all workers can do in the time of one
	for _, p := range d.programs {
		capacity += float64(min(max(p.handlers, p.batch), p.maxInFlight)) / p.slowness
	}
	load := oneOf(d, 0.1, 0.4, 0.7, 0.9, 1.5)
	d.traits = append(d.traits, fmt.Sprint("load ", load))
	count := int(min(max(40*capacity*load, 600), 4000))
	if willFail { // the workload must outlast the slack after failures, or it could not lose
		d.meanJob = max(d.meanJob, scaled(5*afterFailures, capacity*load/float64(count)))
	}
	gap := scaled(d.meanJob, 1/(capacity*load))
	count = min(count, max(int(30*time.Minute/gap), 100)) // even idle nodes take CPU to simulate
	burst := 1
	isImport := slices.Contains(d.traits, "import") // of large batches at one node
	if isImport {
		burst = count / 10
	} else if d.trait("", "bursts") != "" {
		burst = int(d.between(4, float64(count/10)))
	}
	lengths := d.trait("equal jobs", "similar jobs", "random jobs", "rare long jobs")
	atOneNode := d.layout == onePublisher || isImport || (d.layout == lookups && d.trait("", "one publisher") != "")
	d.Rand = rand.New(rand.NewPCG(d.Uint64(), variant)) // d is a copy, so later draws are the same for all variants
	if d.layout == farBacklog {
		for range count {
			d.jobs = append(d.jobs, job{node: d.nodes - 1, takes: d.jobLength(lengths)})
		}
	}
	for range count / burst {
		next := job{published: d.length}
		if !atOneNode {
			next.node = d.IntN(d.staffed())
		}
		for range burst {
			next.takes = d.jobLength(lengths)
			d.jobs = append(d.jobs, next)
		}
		d.length += scaled(gap, float64(burst)*d.ExpFloat64())
	}
	d.length += 2 * (d.meanJob + d.roundTrip)
}

func (d dice) jobLength(kind string) time.Duration {
	switch kind {
	case "similar jobs":
		return scaled(d.meanJob, 0.7+0.6*d.Float64())
	case "random jobs":
		return scaled(d.meanJob, d.ExpFloat64())
	case "rare long jobs":
		if d.IntN(50) == 0 {
			return 25 * d.meanJob
		}
		return d.meanJob / 2
	}
	return d.meanJob
}

func (d dice) drawTrouble(kind string) {
	from := scaled(d.length, 0.3*d.Float64())
	during := spell{from, from + scaled(d.length, d.between(0.01, 0.3))}
	affected := d.programs[:oneOf(d, 1, len(d.programs))]
	switch kind {
	case "slow spell":
		for i := range affected {
			affected[i].slow = during
		}
	case "outage":
		for i := range affected {
			affected[i].failing = during
		}
	case "broken worker":
		broken := oneOf(d, d.programs...)
		broken.failing = spell{from, math.MaxInt64}
		d.programs = append(d.programs, broken)
	case "some not yet":
		share := d.between(0.02, 0.8)
		for i := range d.jobs {
			if d.Float64() < share {
				d.jobs[i].notBefore = d.jobs[i].published + d.length/10
			}
		}
	case "many not yet":
		for i := range d.jobs {
			if during.covers(d.jobs[i].published) {
				d.jobs[i].notBefore = during.to + d.length/5
			}
		}
	case "workers change":
		for i := range affected {
			successor := d.programs[i]
			successor.present.from = scaled(d.length, 0.5*d.Float64())
			d.programs[i].present.to = successor.present.from + scaled(d.length, d.Float64())
			d.programs = append(d.programs, successor)
		}
	}
}
