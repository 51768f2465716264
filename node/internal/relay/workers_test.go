package relay

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// crew is a mesh with workers, and the record of their jobs. The body of a job is its node, the time that it takes, and a label.
type crew struct {
	*mesh
	ctx     context.Context
	working sync.WaitGroup

	runsMu sync.Mutex
	runs   []run
}

// run is one attempt at a job.
type run struct {
	worker      *worker
	from, label string
	waited      time.Duration // since the job was published
}

// worker is a consumer as the client libraries have them: messages queue in front of its handlers.
type worker struct {
	node     string
	ready    int
	handlers int           // 0 is one
	timeout  time.Duration // 0 is the node's
	process  string        // its name, if it gives one
	fails    bool          // it requeues every job
	flush    time.Duration // if not 0, it collects its jobs and finishes them together at this interval
}

func withCrew(t *testing.T, nodes []string, test func(*testing.T, *crew)) {
	synctest.Test(t, func(t *testing.T) {
		ctx, stop := context.WithCancel(context.Background())
		c := &crew{mesh: &mesh{t: t, memory: 1000, nodes: map[string]*node{}, closer: map[string]int{}}, ctx: ctx}
		for _, name := range nodes {
			if !strings.HasPrefix(name, "far") {
				c.closer[name] = 2
			}
		}
		c.start(nodes...)
		defer c.end()
		defer c.working.Wait()
		defer stop()
		for _, name := range nodes {
			c.channel(name, "t", "c")
		}
		synctest.Wait() // for all notes: a node subscribes at each source node that has none
		test(t, c)
	})
}

// hire starts a worker.
func (c *crew) hire(w worker) *worker {
	connection := &consumer{wake: make(chan struct{}, 1)}
	s, err := c.channel(w.node, "t", "c").Subscribe(connection, queue.Terms{MsgTimeout: w.timeout, Process: w.process})
	if err != nil {
		c.t.Fatal(err)
	}
	s.SetReady(w.ready)
	jobs := make(chan message.Message, 10_000)
	c.working.Go(func() {
		defer close(jobs)
		for {
			batch := s.Take(make([]message.Message, 0, 256))
			for _, m := range batch {
				m.Body = strings.Clone(m.Body)
				jobs <- m
			}
			if s.Release(); len(batch) == 0 {
				select {
				case <-connection.wake:
				case <-c.ctx.Done():
					return
				}
			}
		}
	})
	for range max(w.handlers, 1) {
		if w.flush > 0 {
			c.working.Go(func() { c.collect(&w, s, jobs) })
		} else {
			c.working.Go(func() { c.handle(&w, s, jobs) })
		}
	}
	synctest.Wait()
	return &w
}

func (c *crew) handle(w *worker, s *queue.Subscription, jobs <-chan message.Message) {
	late := func(int, error) {}
	for m := range jobs {
		switch takes := c.begin(w, m); {
		case c.ctx.Err() != nil:
		case w.fails:
			time.Sleep(time.Millisecond)
			s.Requeue([]message.ID{m.ID}, []time.Duration{0}, late)
		default:
			time.Sleep(takes)
			s.Finish([]message.ID{m.ID}, late)
		}
	}
}

func (c *crew) collect(w *worker, s *queue.Subscription, jobs <-chan message.Message) {
	var ids []message.ID
	flushes := time.Tick(w.flush)
	for {
		select {
		case m, ok := <-jobs:
			if !ok {
				return
			}
			c.begin(w, m)
			ids = append(ids, m.ID)
		case <-flushes:
			s.Finish(ids, func(int, error) {})
			ids = nil
		}
	}
}

// begin records that a worker starts a job, and returns how long the job takes.
func (c *crew) begin(w *worker, m message.Message) (takes time.Duration) {
	r := run{worker: w, waited: time.Since(time.Unix(0, m.Timestamp))}
	if _, err := fmt.Sscan(m.Body, &r.from, &takes, &r.label); err != nil {
		c.t.Error(err)
	}
	c.runsMu.Lock()
	defer c.runsMu.Unlock()
	c.runs = append(c.runs, r)
	return takes
}

// submit publishes a batch of n equal jobs.
func (c *crew) submit(node string, n int, takes time.Duration, label string) {
	body := fmt.Sprintf("%s %d %s", node, takes, label)
	if err := c.nodes[node].broker.Load().FindTopic("t").Put(slices.Repeat([]message.Message{{Body: body}}, n)); err != nil {
		c.t.Fatal(err)
	}
}

// count returns how many runs pass a test.
func (c *crew) count(test func(run) bool) (n int) {
	c.runsMu.Lock()
	defer c.runsMu.Unlock()
	for _, r := range c.runs {
		if test(r) {
			n++
		}
	}
	return n
}

func anyRun(run) bool                      { return true }
func relayed(r run) bool                   { return r.from != r.worker.node }
func by(w *worker) func(run) bool          { return func(r run) bool { return r.worker == w } }
func labelled(label string) func(run) bool { return func(r run) bool { return r.label == label } }

// wantRuns fails the test unless the number of runs that pass a test is within the bounds.
func (c *crew) wantRuns(what string, test func(run) bool, least, most int) {
	c.t.Helper()
	n := c.count(test)
	c.t.Logf("%s: %d", what, n)
	if n < least || n > most {
		c.t.Errorf("%s: got %d, want %d to %d", what, n, least, most)
	}
}
