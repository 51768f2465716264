package relay

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// These workloads are written out, because the draw would rarely find them, or because they must do better than plain NSQ.

var jobKinds = []string{"equal jobs", "similar jobs", "random jobs", "rare long jobs"}

func newWorkload(l layout, nodes int, meanJob, length time.Duration) dice {
	w := &workload{layout: l, nodes: nodes, roundTrip: ms, timeout: time.Minute, meanJob: meanJob, length: length}
	return dice{rand.New(rand.NewPCG(1, 2)), w}
}

// addWorker adds a worker that stays to the end.
func (w *workload) addWorker(p program) {
	p.slowness, p.present.to = 1, math.MaxInt64
	w.programs = append(w.programs, p)
}

// addJobs adds n jobs like the given one, at an interval.
func (w *workload) addJobs(n int, first job, interval time.Duration) {
	for range n {
		w.jobs = append(w.jobs, first)
		first.published += interval
	}
}

// addRandomJobs adds n jobs at random times and nodes.
func (d dice) addRandomJobs(n int, kind string, nodes int) {
	var at time.Duration
	for range n {
		d.jobs = append(d.jobs, job{node: d.IntN(nodes), published: at, takes: d.jobLength(kind)})
		at += scaled(d.length/time.Duration(n), d.ExpFloat64())
	}
}

// starts counts the attempts that began during a spell, and that pass a test unless it is nil.
func (s *stage) starts(during spell, test func(attempt) bool) (n int) {
	for _, a := range s.attempts {
		if during.covers(a.began) && (test == nil || test(a)) {
			n++
		}
	}
	return n
}

func byWorker(i int) func(attempt) bool { return func(a attempt) bool { return a.worker == i } }

func (s *stage) isRelayed(a attempt) bool { return s.programs[a.worker].node != s.jobs[a.job].node }

func wantBetween(t *testing.T, what string, got, least, most int) {
	t.Helper()
	if t.Logf("%s: %d", what, got); got < least || got > most {
		t.Errorf("%s: got %d, want %d to %d", what, got, least, most)
	}
}

func inBubble(t *testing.T, name string, test func(*testing.T)) {
	t.Run(name, func(t *testing.T) { synctest.Test(t, test) })
}

func TestAWorkerUsesAllHandlersAgainSoonAfterASlowSpell(t *testing.T) {
	for _, seconds := range []int{4, 15, 25, 30, 40, 55} {
		for _, from := range []time.Duration{0, 3 * time.Minute} {
			inBubble(t, fmt.Sprintf("jobs of %d s, slow from %v", seconds, from), func(t *testing.T) {
				takes, recovered := time.Duration(seconds)*time.Second, from+8*time.Minute
				w := newWorkload(oneNode, 1, takes, recovered+10*takes)
				w.addWorker(program{handlers: 8, maxInFlight: 8, slow: spell{from, from + 3*time.Minute}})
				w.addJobs(2000, job{takes: takes}, 0)
				s := playOnMesh(t, w.workload, w.length)
				wantBetween(t, "jobs in the time of ten", s.starts(spell{recovered, w.length}, nil), 72, 80)
			})
		}
	}
}

func TestAWorkerWithTooLargeAPrefetchRunsFewJobsTwice(t *testing.T) {
	for _, p := range []program{{handlers: 1, maxInFlight: 40}, {handlers: 4, maxInFlight: 100}} {
		for _, takes := range []time.Duration{4 * time.Second, 18 * time.Second, 40 * time.Second} {
			for _, kind := range jobKinds[:2] {
				inBubble(t, fmt.Sprintf("%d handlers, %s of %v", p.handlers, kind, takes), func(t *testing.T) {
					w := newWorkload(oneNode, 1, takes, 3000*takes)
					w.addWorker(p)
					for range 1000 {
						w.addJobs(1, job{takes: w.jobLength(kind)}, 0)
					}
					wantBetween(t, "runs of 1000 jobs", len(playOnMesh(t, w.workload, w.length).attempts), 1000, 1500)
				})
			}
		}
	}
}

// The late FIN of the long job finishes its retry, which then seems to have overtaken the whole queue.
func TestALongJobDoesNotHideTooLargeAPrefetch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorkload(oneNode, 1, 4*time.Second, 50*time.Minute)
		w.addWorker(program{handlers: 4, maxInFlight: 200})
		w.addJobs(1, job{takes: 70 * time.Second}, 0)
		w.addJobs(2, job{published: time.Second, takes: w.meanJob}, 0)
		w.addJobs(160, job{published: 30 * time.Second, takes: w.meanJob}, 0)
		w.addJobs(1500, job{published: 30 * time.Second, takes: w.meanJob}, 1400*ms)
		wantBetween(t, "runs", len(playOnMesh(t, w.workload, w.length).attempts), len(w.jobs), len(w.jobs)+400)
	})
}

func TestWorkersThatLeaveFailedJobsToTheTimeoutAreNotLimited(t *testing.T) {
	for _, handlers := range []int{1, 10} {
		inBubble(t, fmt.Sprint(handlers, " handlers"), func(t *testing.T) {
			w := newWorkload(oneNode, 1, time.Duration(handlers)*100*ms, 160*time.Second)
			w.timeout = 5 * time.Second
			for range 3 {
				w.addWorker(program{handlers: handlers, maxInFlight: 100 * handlers, dropsEvery: 2})
			}
			w.addRandomJobs(2000, "similar jobs", 1)
			var s score
			if s.add(t, w.workload); s.loses() {
				t.Errorf("the mesh does worse than plain NSQ: %v", &s)
			}
		})
	}
}

func TestGoodJobsComeSoonBehindManyThatAreNotReady(t *testing.T) {
	for _, nodes := range []int{1, 3} {
		inBubble(t, fmt.Sprint(nodes, " nodes"), func(t *testing.T) {
			w := newWorkload(onePublisher, nodes, 50*ms, 10*time.Second)
			for i := range 3 {
				w.addWorker(program{node: i % nodes, handlers: 1, maxInFlight: 1})
			}
			w.addJobs(60, job{takes: 50 * ms}, 0)
			w.addJobs(1, job{published: 2 * time.Second, takes: 40 * time.Second}, 0)
			w.addJobs(600, job{published: 3 * time.Second, takes: 50 * ms, notBefore: time.Hour}, 0)
			w.addJobs(20, job{published: 3 * time.Second, takes: 50 * ms}, 0)
			wantBetween(t, "jobs done", playOnMesh(t, w.workload, w.length).result(w.length).done, 80, 80)
		})
	}
}

func TestAWorkerWithLongJobsUsesAllHandlersSecondsAfterFailures(t *testing.T) {
	for name, others := range map[string][]program{
		"its own": {{handlers: 50, maxInFlight: 50, present: spell{from: 3 * time.Second}, failing: spell{0, 2 * time.Second}}},
		"those of another at its node": {
			{node: 1, handlers: 50, maxInFlight: 50, present: spell{from: 4 * time.Second}},
			{node: 1, handlers: 2, maxInFlight: 2, present: spell{from: 3 * time.Second}, failing: spell{0, time.Hour}},
		},
	} {
		inBubble(t, name, func(t *testing.T) {
			w := newWorkload(onePublisher, 2, 30*time.Second, 6*time.Second)
			w.addWorker(program{handlers: 5, maxInFlight: 5})
			for _, p := range others {
				w.addWorker(p)
			}
			w.addJobs(50, job{takes: 50 * ms}, 0)
			w.addJobs(500, job{takes: w.meanJob}, 0)
			s := playOnMesh(t, w.workload, w.length)
			wantBetween(t, "jobs begun", s.starts(spell{2 * time.Second, w.length}, byWorker(1)), 50, 50)
		})
	}
}

func TestEqualWorkersShareABurstWhateverTheyDidBefore(t *testing.T) {
	for _, nodes := range []int{1, 3} {
		for veteran := range nodes {
			inBubble(t, fmt.Sprintf("the busier one is at node %d of %d", veteran, nodes), func(t *testing.T) {
				w := newWorkload(onePublisher, nodes, 3*time.Second, time.Minute)
				for i := range 3 {
					joins := spell{from: time.Duration(min(i, 1)) * 15 * time.Second}
					w.addWorker(program{node: (veteran + i) % nodes, handlers: 20, maxInFlight: 40, present: joins})
				}
				w.addJobs(60, job{takes: w.meanJob}, time.Second/6)
				w.addJobs(6, job{published: 20 * time.Second, takes: w.meanJob}, time.Second)
				w.addJobs(48, job{published: 40 * time.Second, takes: w.meanJob}, 10*ms)
				s := playOnMesh(t, w.workload, w.length)
				wantBetween(t, "jobs that began at once", s.starts(spell{40 * time.Second, 41 * time.Second}, nil), 48, 48)
			})
		}
	}
}

func TestEqualWorkersGetEqualLoads(t *testing.T) {
	for _, kind := range jobKinds {
		inBubble(t, kind, func(t *testing.T) {
			w := newWorkload(oneNode, 1, time.Second, time.Minute)
			for range 4 {
				w.addWorker(program{handlers: 20, maxInFlight: 40})
			}
			w.addRandomJobs(3200, kind, 1)
			s := playOnMesh(t, w.workload, 2*w.length)
			for i := range w.programs {
				wantBetween(t, "jobs of a worker", s.starts(spell{0, time.Hour}, byWorker(i)), 600, 1000)
			}
		})
	}
}

func TestAnEvenLoadAtRandomTimesStaysLocal(t *testing.T) {
	for _, kind := range jobKinds {
		for _, busyHandlers := range []float64{0.5, 2, 10} {
			inBubble(t, fmt.Sprintf("%s, %v at once", kind, busyHandlers), func(t *testing.T) {
				const jobs = 1600
				w := newWorkload(evenLoad, 3, 100*ms, scaled(100*ms, jobs/3.0/busyHandlers))
				for node := range w.nodes {
					w.addWorker(program{node: node, handlers: 50, maxInFlight: 100})
				}
				w.addRandomJobs(jobs, kind, w.nodes)
				s := playOnMesh(t, w.workload, w.length)
				wantBetween(t, "relayed jobs", s.starts(spell{w.length / 2, w.length}, s.isRelayed), 0, jobs/2/20)
			})
		}
	}
}

func TestEquallyOverloadedNodesDoNotSwapTheirJobs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorkload(evenLoad, 3, 100*ms, 90*time.Second)
		for node := range w.nodes {
			w.addWorker(program{node: node, handlers: 1, maxInFlight: 200})
		}
		w.addRandomJobs(3000, "similar jobs", w.nodes)
		s := playOnMesh(t, w.workload, w.length)
		wantBetween(t, "relayed jobs", s.starts(spell{0, w.length}, s.isRelayed), 0, 300)
	})
}

func TestAFarBacklogDoesNotSlowLocalJobs(t *testing.T) {
	for _, takes := range []time.Duration{2 * ms, 20 * ms, 200 * ms, 2 * time.Second} {
		inBubble(t, takes.String(), func(t *testing.T) {
			w := newWorkload(farBacklog, 2, takes, 1010*takes+time.Second)
			w.roundTrip = 60 * ms
			for range 2 {
				w.addWorker(program{handlers: 1, maxInFlight: 1})
			}
			w.addJobs(3000, job{node: 1, takes: takes}, 0)
			w.addJobs(500, job{published: time.Second, takes: takes}, 2*takes)
			s := playOnMesh(t, w.workload, w.length)
			if slices.Contains(s.done[3000:], 0) {
				t.Error("the workers have not kept up with the local jobs")
			}
			wantBetween(t, "far jobs", s.result(w.length).done-500, 40, 3000)
		})
	}
}
