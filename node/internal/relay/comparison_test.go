package relay

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

var (
	workloads     = flag.Uint64("workloads", 60, "how many workloads to compare with plain NSQ")
	firstWorkload = flag.Uint64("first-workload", 1, "the seed of the first of them")
	recordLosses  = flag.Bool("record-losses", false, "rewrite the lines of these seeds in "+lossesFile)
)

const (
	variants   = 5 // of a workload that loses
	lossesFile = "testdata/known-losses"

	// The order of goroutines makes each run a little different. So the file also lists the seeds that nearly lose, and a listed seed
	// fails only if it has become much worse.
	nearLoss  = 0.6
	muchWorse = 2

	// A few workloads lose in some runs and win in others, so a seed fails only if all of these runs are too bad.
	confirmingRuns = 10
)

func TestNoWorkloadIsWorseOffThanWithPlainNSQ(t *testing.T) {
	known := readLosses(t)
	losers, knownLosers := 0, 0
	for i := range *workloads {
		seed := *firstWorkload + i
		if known[seed].excess > 1 {
			knownLosers++
		}
		inBubble(t, fmt.Sprint(seed), func(t *testing.T) {
			worst := compareWorkload(t, seed)
			if worst.excess > 1 {
				losers++
			}
			switch {
			case !*recordLosses:
				confirmLoss(t, seed, worst, max(1, muchWorse*known[seed].excess))
			case worst.excess > nearLoss:
				known[seed] = worst
			default:
				delete(known, seed)
			}
		})
	}
	t.Logf("%d of %d workloads lose, and the list has %d that do", losers, *workloads, knownLosers)
	if *recordLosses {
		writeLosses(t, known)
	} else if allowed := knownLosers + knownLosers/10 + 3; losers > allowed { // this notices losses that no single seed confirms
		t.Errorf("%d workloads lose, and chance explains only %d", losers, allowed)
	}
}

// compareWorkload runs a workload on the mesh and on the reference, and returns the measure by which the mesh does worst.
func compareWorkload(t *testing.T, seed uint64) loss {
	threshold := 1.0
	if *recordLosses {
		threshold = nearLoss
	}
	var s score
	w := drawWorkload(seed, 0)
	if s.add(t, w); s.worst().excess > threshold { // which job lands behind a long one is luck, so a loss must hold in the sum
		for variant := range uint64(variants - 1) {
			s.add(t, drawWorkload(seed, variant+1))
		}
	}
	t.Logf("%v; %v", &s, w)
	return s.worst()
}

// confirmLoss fails the test if the first run of a workload and all further ones exceed the limit.
func confirmLoss(t *testing.T, seed uint64, worst loss, limit float64) {
	for run := 1; worst.excess > limit; run++ {
		if run == confirmingRuns {
			t.Errorf("the mesh does worse than plain NSQ in %d runs of %d: %v, where %.1f is allowed", run, run, worst, limit)
			return
		}
		worst = compareWorkload(t, seed)
	}
}

// readLosses returns the known losses by their seeds.
func readLosses(t *testing.T) map[uint64]loss {
	text, err := os.ReadFile(lossesFile)
	if err != nil {
		t.Fatal(err)
	}
	known := map[uint64]loss{}
	for line := range strings.Lines(string(text)) {
		var seed uint64
		var l loss
		if _, err := fmt.Sscan(line, &seed, &l.measure, &l.excess); err != nil {
			t.Fatalf("%s: %q: %v", lossesFile, line, err)
		}
		known[seed] = l
	}
	return known
}

func writeLosses(t *testing.T, known map[uint64]loss) {
	var text []byte
	for _, seed := range slices.Sorted(maps.Keys(known)) {
		text = fmt.Appendln(text, seed, known[seed])
	}
	if err := os.WriteFile(lossesFile, text, 0o644); err != nil {
		t.Fatal(err)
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

func (m *realMesh) subscribe(node int, name string, deliver func(message.ID, int)) server {
	c := &realClient{stage: m.stage, deliver: deliver}
	var err error
	if c.subscription, err = m.channels[node].Subscribe(c, queue.Terms{MsgTimeout: m.stage.timeout, Worker: name, Process: name}); err != nil {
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

func (c *realClient) Wake()        { c.stage.calls <- c.take }
func (*realClient) String() string { return "" }
func (c *realClient) Close()       {}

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
