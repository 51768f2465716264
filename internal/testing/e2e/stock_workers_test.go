package e2e

import (
	"fmt"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// speedUp divides the times of the jobs and of go-nsq, whose configuration allows no shorter ones.
const speedUp = 10

// jobImport is a batch of equal jobs for workers that use lookups. With stock NSQ, none of them times out.
type jobImport struct {
	workers, handlers, maxInFlight int
	takes                          time.Duration // before speedUp
	jobs                           int
}

var imports = []jobImport{
	{2, 1, 1, 25 * time.Second, 10}, // go-nsq's defaults: its one RDY moves to another node while a job runs
	{2, 1, 1, 40 * time.Second, 8},
	{2, 1, 3, 25 * time.Second, 12},
	{2, 1, 10, 10 * time.Second, 40},
	{2, 1, 100, time.Second, 400},
	{2, 10, 20, 35 * time.Second, 60},
	{1, 10, 100, 10 * time.Second, 200},
}

// The comparison in package relay has only a model of go-nsq. Here the library itself works for stock nsqds and for a mesh. Both run at
// the same time, so that a stall of the machine makes jobs time out in both.
func TestWorkersThatUseLookupsRunJobsNoMoreOftenThanWithStock(t *testing.T) {
	long(t)
	lookupd, nsqds := startStockHosts(t)
	nodes := startMesh(t, clusterHosts)
	var stock, ours []*importRun
	for i, row := range imports {
		topic := fmt.Sprint("import", i)
		stock, ours = append(stock, row.newRun(t, topic, nsqds[0])), append(ours, row.newRun(t, topic, nodes[0]))
		stock[i].startWorkers(stock[i], lookupd, nsqds)
		ours[i].startWorkers(ours[i], nodes[0], nodes)
	}
	for i := range imports {
		stock[i].publish()
		ours[i].publish()
	}
	for i, row := range imports {
		got, want := ours[i].awaitRepeats(), stock[i].awaitRepeats()
		report := t.Logf
		if got > want+row.jobs/50 {
			report = t.Errorf
		}
		report("%d handlers, max-in-flight %d, %d jobs of %v: %d further runs, and %d with stock",
			row.handlers, row.maxInFlight, row.jobs, row.takes, got, want)
	}
}

// importRun counts the runs of an import in one cluster.
type importRun struct {
	jobImport
	t         *testing.T
	topic     string
	owner     *process // gets all jobs
	consumers []*nsq.Consumer

	mu    sync.Mutex
	began int
	done  map[string]bool
}

// startStockHosts starts an nsqlookupd, and as many nsqds as the mesh has nodes.
func startStockHosts(t *testing.T) (lookupd *process, nsqds []*process) {
	lookupd = startStock(t, "nsqlookupd")
	for range clusterHosts {
		nsqds = append(nsqds, startStock(t, "nsqd", "--data-path="+t.TempDir(), "--lookupd-tcp-address="+lookupd.addr.TCP))
	}
	return lookupd, nsqds
}

func (row jobImport) newRun(t *testing.T, topic string, owner *process) *importRun {
	return &importRun{jobImport: row, t: t, topic: topic, owner: owner, done: map[string]bool{}}
}

// startWorkers returns when each worker has found all nodes.
func (r *importRun) startWorkers(handler nsq.Handler, lookup *process, nodes []*process) {
	t, topic, row := r.t, r.topic, r.jobImport
	for _, n := range nodes {
		post(t, n.nsqd("/topic/create?topic="+topic), "")
		post(t, n.nsqd("/channel/create?channel=work&topic="+topic), "")
	}
	lookup.awaitProducers(topic, nodes...)
	for i := range row.workers {
		config := clientConfig()
		config.ClientID = fmt.Sprint("host", i)
		config.Hostname = config.ClientID
		config.MaxInFlight = row.maxInFlight
		config.MsgTimeout = time.Minute / speedUp
		config.HeartbeatInterval /= speedUp
		config.OutputBufferTimeout /= speedUp
		config.LowRdyIdleTimeout /= speedUp
		config.LowRdyTimeout /= speedUp
		config.RDYRedistributeInterval /= speedUp
		config.LookupdPollInterval /= speedUp
		config.Logger = nil
		c, err := nsq.NewConsumer(topic, "work", config)
		if err != nil {
			t.Fatal(err)
		}
		c.AddConcurrentHandlers(handler, row.handlers)
		t.Cleanup(c.Stop)
		if err := c.ConnectToNSQLookupd(lookup.addr.LookupHTTP); err != nil {
			t.Fatal(err)
		}
		r.consumers = append(r.consumers, c)
	}
	for _, n := range nodes {
		n.awaitConsumers(topic, "work", row.workers)
	}
}

func (r *importRun) publish() {
	for _, c := range r.consumers { // go-nsq may have left a connection without RDY, if it served the newest one first
		c.ChangeMaxInFlight(0)
		c.ChangeMaxInFlight(r.maxInFlight)
	}
	var bodies []byte
	for i := range r.jobs {
		bodies = append(strconv.AppendInt(bodies, int64(i), 10), '\n')
	}
	post(r.t, r.owner.nsqd("/mpub?topic="+r.topic), string(bodies))
}

func (r *importRun) HandleMessage(m *nsq.Message) error {
	r.mu.Lock()
	r.began++
	r.mu.Unlock()
	time.Sleep(r.takes / speedUp)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.done[string(m.Body)] = true
	return nil
}

func (r *importRun) counts() (began, done int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.began, len(r.done)
}

// awaitRepeats waits until each job has run and the owner has none left, and returns how many further runs have begun.
func (r *importRun) awaitRepeats() int {
	for n := range r.jobs { // each wait has its own limit
		testkit.Wait(r.t, "the next job of "+r.topic, func() bool {
			_, done := r.counts()
			return done > n
		})
	}
	testkit.Wait(r.t, "the last answer for "+r.topic, func() bool {
		began, _ := r.counts()
		c := r.owner.topic(r.topic).channel("work")
		return c.Depth+c.InFlight == 0 || began > 2*r.jobs
	})
	began, _ := r.counts()
	return began - r.jobs
}

// holder is a handler that answers nothing, so that a test sees how much its worker is given.
type holder struct {
	mu   sync.Mutex
	jobs []*nsq.Message
}

func (h *holder) HandleMessage(m *nsq.Message) error {
	m.DisableAutoResponse()
	h.mu.Lock()
	defer h.mu.Unlock()
	h.jobs = append(h.jobs, m)
	return nil
}

func (h *holder) held() []*nsq.Message {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.jobs)
}

// What a worker holds decides how long its stop takes, how much a restart repeats, and how much it
// keeps from faster or newer workers.
func TestWithoutTheRelayAWorkerThatUsesLookupsHoldsAsMuchAsWithStock(t *testing.T) {
	long(t)
	const part = 4 // of its max-in-flight, for each connection
	lookupd, nsqds := startStockHosts(t)
	nodes := startMesh(t, clusterHosts)
	setPolicy(t, nodes, "direct", `{"relay":"false"}`)
	row := jobImport{workers: 1, handlers: 1, maxInFlight: part * clusterHosts, jobs: 100}
	for _, c := range []struct {
		topic  string
		lookup *process
		nodes  []*process
	}{{"stock", lookupd, nsqds}, {"direct", nodes[0], nodes}} {
		worker := &holder{}
		run := row.newRun(t, c.topic, c.nodes[0])
		run.startWorkers(worker, c.lookup, c.nodes)
		run.publish()
		testkit.Wait(t, "the first jobs of "+c.topic, func() bool { return len(worker.held()) >= part })
		running := worker.held()[:part-1] // the handler of the last job hangs
		testkit.Wait(t, "the timeout of the hung job of "+c.topic, func() bool {
			for _, m := range running {
				m.Touch()
			}
			return run.owner.topic(c.topic).Channels[0].TimeoutCount > 0
		})
		for _, m := range worker.held() {
			if m.NSQDAddress != running[0].NSQDAddress {
				t.Fatalf("%s: jobs of one node came through both %s and %s", c.topic, running[0].NSQDAddress, m.NSQDAddress)
			}
		}
		if got := run.owner.topic(c.topic).channel("work").InFlight; got > part {
			t.Errorf("%s: the worker holds %d jobs, want at most %d", c.topic, got, part)
		}
	}
}
