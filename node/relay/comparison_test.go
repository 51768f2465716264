package relay

import (
	"flag"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

var (
	workloads     = flag.Uint64("workloads", 60, "how many workloads to compare with plain NSQ")
	firstWorkload = flag.Uint64("first-workload", 1, "the seed of the first of them")
)

// The tolerances of the comparison.
const (
	leastDone     = 0.9  // of the jobs that the reference completes
	longestWait   = 1.25 // times the reference's mean wait, plus the slack
	afterFailures = 3 * time.Second
	variants      = 5 // of a workload that loses
)

// slack returns the wait that does not count: a quarter of a job, an offer and a pull, and a few seconds after failures.
func slack(plain *stage) time.Duration {
	slack := plain.meanJob/4 + 2*plain.roundTrip + ms
	if plain.failures > 0 {
		slack += afterFailures
	}
	return slack
}

// result is what the owner of some jobs cares for.
type result struct {
	done int
	wait time.Duration // the mean time until a job was first completed or the workload ended, without the job's own time
}

func (s *stage) result(doneBy time.Duration) (r result) {
	for i, j := range s.jobs {
		end := s.length
		if s.done[i] != 0 && s.done[i] <= doneBy {
			r.done++
			end = min(end, s.done[i])
		}
		r.wait += max(end-max(j.published, j.notBefore)-j.takes, 0)
	}
	r.wait /= time.Duration(len(s.jobs))
	return r
}

// score sums up the results of some variants of a workload.
type score struct {
	ours, plain   result
	toleratedWait time.Duration
}

func (s *score) add(t *testing.T, w *workload) {
	plain := newStage(w)
	plain.play(newReference(plain), w.length)
	until := w.length + slack(plain)
	want, got := plain.result(w.length), playOnMesh(t, w, until).result(until)
	s.plain = result{s.plain.done + want.done, s.plain.wait + want.wait}
	s.ours = result{s.ours.done + got.done, s.ours.wait + got.wait}
	s.toleratedWait += scaled(want.wait, longestWait) + slack(plain)
}

func (s *score) doneShare() float64 { return float64(s.ours.done+1) / float64(s.plain.done+1) }
func (s *score) waitShare() float64 { return float64(s.ours.wait) / float64(s.toleratedWait) }
func (s *score) loses() bool        { return s.doneShare() < leastDone || s.waitShare() > 1 }

func (s *score) String() string {
	return fmt.Sprintf("done %d of %d (%.2f), wait %v beside %v (%.2f of the tolerated)",
		s.ours.done, s.plain.done, s.doneShare(), s.ours.wait.Round(ms/10), s.plain.wait.Round(ms/10), s.waitShare())
}

// knownLosses are the kinds of workloads that can still lose, each with the least share of the jobs that it must do.
// docs/appendix/testing.md has their figures.
var knownLosses = []struct {
	name      string
	leastDone float64
	applies   func(*workload, program) bool
}{
	{"the workers of a wide topic take a second or two to come", 0.03, func(w *workload, _ program) bool {
		return w.layout == onePublisher && w.nodes > eagerNodes
	}},
	{"jobs take only a few round trips between the nodes", 0.6, func(w *workload, _ program) bool {
		return w.layout == onePublisher && w.meanJob < 10*w.roundTrip
	}},
	{"the relay fills all connections of a worker, whose prefetch outlasts the timeout", 0.2, func(w *workload, p program) bool {
		rounds := (p.maxInFlight-1)/max(p.handlers, p.batch) + 1
		return w.layout == lookups && rounds > 1 && w.longestJob(p)+time.Duration(rounds-1)*w.meanJob > w.timeout
	}},
	{"the relay fills all connections of a worker that has a long job", leastDone, func(w *workload, p program) bool {
		return w.layout == lookups && p.maxInFlight > p.handlers && w.has("one publisher") && w.has("rare long jobs")
	}},
	{"some jobs always outlast the timeout, and circle forever", 0.7, func(w *workload, p program) bool {
		return !p.touches && w.longestJob(p)+p.flush > w.timeout
	}},
	{"nodes share their jobs with no regard for the batches that they would complete", 0.7, func(w *workload, p program) bool {
		return w.nodes > 1 && p.batch > 0
	}},
	{"an idle worker comes before one whose batch is nearly full", leastDone, func(w *workload, p program) bool {
		return p.batch > 0 && p.flush == 0 && w.has("workers change")
	}},
	{"a slow worker with a large prefetch takes the jobs of other nodes too", 0.6, func(w *workload, p program) bool {
		return w.nodes > 1 && w.has("unequal") && p.maxInFlight > 10*p.handlers
	}},
}

func isKnownLoss(t *testing.T, w *workload, s *score) bool {
	for _, loss := range knownLosses {
		applies := slices.ContainsFunc(w.programs, func(p program) bool { return loss.applies(w, p) })
		if applies && s.doneShare() >= loss.leastDone {
			t.Log("known loss:", loss.name)
			return true
		}
	}
	return false
}

func TestNoWorkloadIsWorseOffThanWithPlainNSQ(t *testing.T) {
	for i := range *workloads {
		seed := *firstWorkload + i
		inBubble(t, fmt.Sprint(seed), func(t *testing.T) {
			var s score
			w := drawWorkload(seed, 0)
			if s.add(t, w); s.loses() { // which job lands behind a long one is luck, so a loss must hold in the sum
				for variant := range uint64(variants - 1) {
					s.add(t, drawWorkload(seed, variant+1))
				}
			}
			if t.Logf("%v; %v", &s, w); s.loses() && !isKnownLoss(t, w, &s) {
				t.Error("the mesh does worse than plain NSQ")
			}
		})
	}
}

func playOnMesh(t *testing.T, w *workload, until time.Duration) *stage {
	s := newStage(w)
	m := newRealMesh(t, s, 0)
	defer m.end()
	s.play(m, until)
	return s
}

// realMesh is a system of real channels and relays.
type realMesh struct {
	*mesh
	stage    *stage
	topics   []*queue.Topic
	channels []*queue.Channel
}

func newRealMesh(t *testing.T, s *stage, memoryLimit int64) *realMesh {
	m := &realMesh{stage: s, mesh: &mesh{t: t, memory: len(s.jobs), nodes: map[string]*node{}, latency: s.roundTrip / 2}}
	m.limit = memoryLimit
	names := differentBodies(s.nodes)
	m.start(names...)
	for _, name := range names {
		m.topics, m.channels = append(m.topics, m.topic(name, "t")), append(m.channels, m.channel(name, "t", "c"))
	}
	return m
}

func (m *realMesh) publish(node int, jobs []int) {
	batch := make([]message.Message, len(jobs))
	for i, job := range jobs {
		batch[i].Body = strconv.Itoa(job)
	}
	if err := m.topics[node].Put(batch); err != nil {
		m.t.Fatal(err)
	}
}

func (m *realMesh) entry(p program) int { return p.node }

func (m *realMesh) subscribe(node int, deliver func(message.ID, int)) server {
	c := &realClient{stage: m.stage, deliver: deliver}
	var err error
	if c.subscription, err = m.channels[node].Subscribe(c, queue.Terms{MsgTimeout: m.stage.timeout}); err != nil {
		m.t.Fatal(err)
	}
	return c
}

type realClient struct {
	stage        *stage
	subscription *queue.Subscription
	deliver      func(message.ID, int)
	buffer       [256]message.Message
}

func (c *realClient) Wake()  { c.stage.calls <- c.take }
func (c *realClient) Close() {}

func (c *realClient) take() {
	defer c.subscription.Release()
	for {
		batch := c.subscription.Take(c.buffer[:0])
		if len(batch) == 0 {
			return
		}
		for _, m := range batch {
			job, _ := strconv.Atoi(m.Body)
			c.deliver(m.ID, job)
		}
	}
}

func ignoreLate(int, error) {}

func (c *realClient) setReady(n int)       { c.subscription.SetReady(n) }
func (c *realClient) finish(id message.ID) { c.subscription.Finish([]message.ID{id}, ignoreLate) }
func (c *realClient) touch(id message.ID)  { c.subscription.Touch([]message.ID{id}, ignoreLate) }

func (c *realClient) requeue(id message.ID, delay time.Duration) {
	c.subscription.Requeue([]message.ID{id}, []time.Duration{delay}, ignoreLate)
}
