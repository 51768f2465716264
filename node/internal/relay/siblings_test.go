package relay

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// wantEachJobOnce plays a workload, and fails the test unless all jobs are done and none has run twice.
func wantEachJobOnce(t *testing.T, w *workload) *stage {
	t.Helper()
	s := playOnMesh(t, w, w.length)
	wantBetween(t, "jobs done", s.result(w.length).done, len(w.jobs), len(w.jobs))
	wantBetween(t, "runs", len(s.attempts), len(w.jobs), len(w.jobs))
	return s
}

// relayedBy returns how many messages the nodes of a stage have sent to other nodes.
func relayedBy(s *stage) (n int) {
	for _, node := range s.system.(*realMesh).nodes {
		for _, traffic := range node.relay.Stats() {
			n += int(traffic.Sent)
		}
	}
	return n
}

// Each connection's part of the max-in-flight fits into the timeout, and the whole does not.
func TestAWorkerThatUsesLookupsRunsEachJobOnce(t *testing.T) {
	for _, c := range []struct {
		nodes, publishers, handlers, maxInFlight, jobs int
		takes                                          time.Duration
	}{
		{nodes: 2, publishers: 1, handlers: 1, maxInFlight: 1, jobs: 8, takes: 55 * time.Second},
		{nodes: 3, publishers: 1, handlers: 1, maxInFlight: 1, jobs: 12, takes: 40 * time.Second},
		{nodes: 10, publishers: 1, handlers: 1, maxInFlight: 1, jobs: 12, takes: 40 * time.Second},
		{nodes: 10, publishers: 2, handlers: 1, maxInFlight: 10, jobs: 24, takes: 25 * time.Second},
		{nodes: 3, publishers: 1, handlers: 1, maxInFlight: 10, jobs: 60, takes: 10 * time.Second},
		{nodes: 10, publishers: 1, handlers: 1, maxInFlight: 50, jobs: 250, takes: 10 * time.Second},
		{nodes: 5, publishers: 1, handlers: 1, maxInFlight: 15, jobs: 30, takes: 19 * time.Second},
		{nodes: 3, publishers: 1, handlers: 1, maxInFlight: 100, jobs: 300, takes: time.Second},
		{nodes: 3, publishers: 1, handlers: 10, maxInFlight: 20, jobs: 100, takes: 35 * time.Second},
		{nodes: 6, publishers: 2, handlers: 10, maxInFlight: 120, jobs: 300, takes: 12 * time.Second},
	} {
		inBubble(t, fmt.Sprintf("%+v", c), func(t *testing.T) {
			w := newWorkload(lookups, c.nodes, c.takes, time.Duration(c.jobs/c.handlers+3)*c.takes)
			w.addWorker(program{handlers: c.handlers, maxInFlight: c.maxInFlight})
			for node := range c.publishers {
				w.addJobs(c.jobs/c.publishers, job{node: node, published: time.Duration(node) * time.Second, takes: c.takes}, 0)
			}
			wantEachJobOnce(t, w.workload)
		})
	}
}

// With NSQ the worker would have a connection to each publisher's node, and a third of its max-in-flight on each.
func TestJobsOfSidecarsRunOnce(t *testing.T) {
	for _, permanent := range []int{1, 2} {
		inBubble(t, fmt.Sprint(permanent, " permanent nodes"), func(t *testing.T) {
			w := newWorkload(lookups, 3, 10*time.Second, 7*time.Minute)
			w.addWorker(program{handlers: 1, maxInFlight: 15, reaches: []int{0, 1}[:permanent]})
			w.addJobs(35, job{node: 2, takes: w.meanJob}, 0)
			w.addJobs(5, job{published: time.Second, takes: w.meanJob}, time.Minute)
			wantEachJobOnce(t, w.workload)
		})
	}
}

func TestSingleJobsOfOtherNodesSurviveARelayedBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorkload(lookups, 5, 20*time.Second, 15*time.Minute)
		w.addWorker(program{handlers: 1, maxInFlight: 5})
		w.addJobs(30, job{takes: w.meanJob}, 0)
		w.addJobs(5, job{node: 3, published: time.Second, takes: w.meanJob}, 90*time.Second)
		wantEachJobOnce(t, w.workload)
	})
}

// The third job waits for longer than TOUCH may extend a delivery.
func TestJobsSurviveBehindOnesThatAreTouched(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorkload(lookups, 3, 10*time.Minute, 52*time.Minute)
		w.addWorker(program{handlers: 1, maxInFlight: 3, touches: true})
		w.addJobs(5, job{takes: w.meanJob}, 0)
		wantEachJobOnce(t, w.workload)
	})
}

func TestWorkersWithAndWithoutLookupsShareABatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorkload(lookups, 4, 10*time.Second, 7*time.Minute)
		w.addWorker(program{handlers: 1, maxInFlight: 16})
		w.addWorker(program{node: 1, handlers: 1, maxInFlight: 2, reaches: []int{1}})
		w.addWorker(program{node: 2, handlers: 1, maxInFlight: 2, reaches: []int{2}})
		w.addJobs(90, job{takes: w.meanJob}, 0)
		s := wantEachJobOnce(t, w.workload)
		for i := range w.programs {
			wantBetween(t, "jobs of a worker", s.starts(spell{0, w.length}, byWorker(i)), 20, 42)
		}
	})
}

func TestTheRelayFillsIdleHandlersOfAWorkerThatUsesLookups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorkload(lookups, 3, 40*time.Second, 121*time.Second)
		w.addWorker(program{handlers: 30, maxInFlight: 30})
		w.addJobs(90, job{takes: w.meanJob}, 0)
		wantEachJobOnce(t, w.workload)
	})
}

func TestEqualProcessesOfOneHostAllWork(t *testing.T) {
	for _, c := range []struct {
		maxInFlight, jobs int
		takes, interval   time.Duration
	}{
		{maxInFlight: 1, jobs: 12, takes: 50 * time.Second},
		{maxInFlight: 100, jobs: 90, takes: 100 * ms, interval: 33 * ms},
	} {
		inBubble(t, fmt.Sprintf("%+v", c), func(t *testing.T) {
			w := newWorkload(onePublisher, 3, c.takes, scaled(c.takes, 1.2*float64(c.jobs)/3))
			for node := range w.nodes {
				w.addWorker(program{node: node, host: "one", handlers: 1, maxInFlight: c.maxInFlight})
			}
			w.addJobs(c.jobs, job{takes: c.takes}, c.interval)
			wantEachJobOnce(t, w.workload)
		})
	}
}

func TestAJobTakesNoDetourToAWorkerWithRoomAtItsNode(t *testing.T) {
	for _, kind := range jobKinds {
		for _, withOther := range []bool{false, true} {
			inBubble(t, fmt.Sprintf("%s, with another worker: %v", kind, withOther), func(t *testing.T) {
				w := newWorkload(lookups, 3, time.Second, 30*time.Second)
				w.addWorker(program{handlers: 50, maxInFlight: 150})
				if withOther {
					w.addWorker(program{node: 1, handlers: 1, maxInFlight: 1, reaches: []int{1}})
				}
				w.addRandomJobs(600, kind, 1)
				s := playOnMesh(t, w.workload, 2*w.length)
				ofOther := s.starts(spell{0, time.Hour}, byWorker(1))
				wantBetween(t, "detours", relayedBy(s)-ofOther, 0, 6)
				if withOther {
					wantBetween(t, "jobs of the other worker", ofOther, 1, 100)
				}
			})
		}
	}
}

// The process that answers has the same name, so the nodes cannot tell that the other one hangs.
func TestAnEqualProcessHardlyDelaysTheTimeoutOfOneThatHangs(t *testing.T) {
	for _, hangsAt := range []string{"a", "b"} {
		t.Run(hangsAt, func(t *testing.T) {
			const timeout, takes = time.Minute, 5 * time.Second
			withCrew(t, []string{"a", "b", "c"}, func(t *testing.T, c *crew) {
				hung, _ := c.channel(hangsAt, "t", "c").Subscribe(&consumer{}, queue.Terms{MsgTimeout: timeout, Process: "host"})
				hung.SetReady(1)
				c.submit("a", 1, takes, "held")
				var held []message.Message
				for len(held) == 0 {
					time.Sleep(ms)
					held = hung.Take(make([]message.Message, 0, 1))
				}
				hung.SetReady(0)
				c.hire(worker{node: "c", ready: 1, timeout: timeout, process: "host"})
				c.submit("a", 30, takes, "other")
				timeouts := func() int { return int(c.nodes["a"].broker.Load().Stats("t", "c")[0].Channels[0].TimeoutCount) }
				time.Sleep(timeout + time.Second)
				wantBetween(t, "timeouts before the restarted one", timeouts(), 0, 0)
				time.Sleep(2 * takes)
				wantBetween(t, "timeouts", timeouts(), 1, 1)
			})
		})
	}
}

func FuzzFramesAboutSiblings(f *testing.F) {
	f.Add(appendProgress(1, queue.Progress{Process: 1 << 63, Took: time.Second})(nil))
	f.Add(appendProcesses(1, []queue.Process{3, 1 << 40})(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		again := func(write func([]byte) []byte) *message.Reader { return &message.Reader{Rest: write(nil)[1:]} }
		if p := readProgress(&message.Reader{Rest: b}); readProgress(again(appendProgress(1, p))) != p || p.Took < 0 {
			t.Errorf("progress %v is not read as it was written", p)
		}
		all := readProcesses(&message.Reader{Rest: b})
		if !slices.Equal(readProcesses(again(appendProcesses(1, all))), all) || len(all) > queue.MaxProcesses {
			t.Errorf("processes %v are not read as they were written", all)
		}
	})
}

// The slow worker takes its whole max-in-flight of the first batch, because nothing is known of it yet.
func TestASlowWorkerHoldsUpNoSecondBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const second = 5 * time.Minute
		w := newWorkload(lookups, 3, 500*ms, 2*second)
		w.addWorker(program{handlers: 1, maxInFlight: 30})
		w.addWorker(program{handlers: 3, maxInFlight: 30})
		w.programs[0].slowness = 10
		w.addJobs(400, job{takes: w.meanJob}, 0)
		w.addJobs(100, job{published: second, takes: w.meanJob}, 0)
		s := wantEachJobOnce(t, w.workload)
		wantBetween(t, "jobs of the slow worker", s.starts(spell{second, w.length}, byWorker(0)), 1, 20) // stock NSQ gives it 12
	})
}
