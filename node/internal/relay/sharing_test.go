package relay

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

const ms = time.Millisecond

var three = []string{"a", "b", "c"}

func TestWorkersOnAllNodesShareTheJobsOfOne(t *testing.T) {
	for name, publish := range map[string]func(c *crew, node string){
		"one by one": func(c *crew, node string) {
			for range 90 {
				c.submit(node, 1, 100*ms, "job")
				time.Sleep(34 * ms)
			}
		},
		"a batch": func(c *crew, node string) { c.submit(node, 90, 100*ms, "job") },
		"a batch of long jobs, after others": func(c *crew, node string) {
			c.submit(node, 3, 2*time.Second, "earlier")
			time.Sleep(3 * time.Second)
			c.submit(node, 90, 2*time.Second, "job")
		},
	} {
		for _, at := range []string{"a", "sidecar"} {
			t.Run(name+" at "+at, func(t *testing.T) {
				withCrew(t, append(three, "sidecar"), func(_ *testing.T, c *crew) {
					var workers []*worker
					for _, node := range three {
						workers = append(workers, c.hire(worker{node: node, ready: 100, timeout: 5 * time.Minute}))
					}
					publish(c, at)
					time.Sleep(2 * time.Minute)
					for _, w := range workers {
						c.wantRuns("jobs at "+w.node, by(w), 25, 38)
					}
				})
			})
		}
	}
}

func TestWorkersThatJoinAnIdleNodeGetTheirShareOfTheNextBatch(t *testing.T) {
	withCrew(t, three, func(_ *testing.T, c *crew) {
		local := c.hire(worker{node: "a", ready: 100, handlers: 100})
		for range 9 {
			c.hire(worker{node: "b", ready: 100})
			time.Sleep(time.Second)
		}
		c.muteStreams() // the batch is dealt before another node can answer
		c.submit("a", 30, time.Second, "job")
		time.Sleep(10 * ms)
		c.wantRuns("jobs of the worker at their node", by(local), 2, 5)
	})
}

func TestAWorkerWithManyHandlersIsKnownToHaveRoomAgain(t *testing.T) {
	withCrew(t, three, func(_ *testing.T, c *crew) {
		serial := c.hire(worker{node: "a", ready: 50})
		c.hire(worker{node: "b", ready: 50, handlers: 50})
		for _, label := range []string{"early", "early", "early", "job", "job", "job"} {
			c.submit("a", 30, time.Second, label)
			time.Sleep(20 * time.Second)
		}
		// A load is reported when it has halved, so by the order of the answers the source node may
		// know of only half the free handlers.
		c.wantRuns("jobs of the serial worker", func(r run) bool { return r.worker == serial && r.label == "job" }, 0, 12)
	})
}

func TestNoJobWaitsBehindALongOneWhileAWorkerIsIdle(t *testing.T) {
	for _, other := range []string{"a", "b", "far"} {
		t.Run("the other worker is at "+other, func(t *testing.T) {
			withCrew(t, []string{"a", "b", "far"}, func(_ *testing.T, c *crew) {
				c.hire(worker{node: "a", ready: 20})
				c.hire(worker{node: other, ready: 20})
				c.submit("a", 1, 6*time.Second, "long")
				for range 100 {
					time.Sleep(40 * ms)
					c.submit("a", 1, 10*ms, "short")
				}
				time.Sleep(10 * time.Second)
				c.wantRuns("jobs that started at once", func(r run) bool { return r.waited < ms }, 101, 101)
			})
		})
	}
}

// Twelve serial workers are busy 70 % of the time, and one job in 50 takes 50 times as long as the others.
func TestJobsWaitLittleLongerThanInOneQueue(t *testing.T) {
	withCrew(t, three, func(t *testing.T, c *crew) {
		var freeAt [12]time.Duration // of the workers of an ideal queue
		for i := range freeAt {
			c.hire(worker{node: three[i%3], ready: 20})
		}
		const jobs, meanJob = 8000, 19800 * time.Microsecond
		random := rand.New(rand.NewPCG(1, 2))
		var now, ideal, ours time.Duration
		for range jobs {
			gap, takes := time.Duration(random.ExpFloat64()*float64(meanJob)/12/0.7), 10*ms
			if random.IntN(50) == 0 {
				takes *= 50
			}
			time.Sleep(gap)
			c.submit(three[random.IntN(3)], 1, takes, "job")
			now += gap
			start := max(now, slices.Min(freeAt[:]))
			freeAt[slices.Index(freeAt[:], slices.Min(freeAt[:]))] = start + takes
			ideal += start - now
		}
		time.Sleep(time.Minute)
		c.wantRuns("jobs", func(r run) bool { ours += r.waited; return true }, jobs, jobs)
		c.wantRuns("jobs behind a long one", func(r run) bool { return r.waited > 250*ms }, 0, jobs/100)
		t.Logf("mean wait %v, ideal %v", ours/jobs, ideal/jobs)
		if ours/jobs > ideal/jobs+10*ms { // dealing in turn adds over 150 ms
			t.Errorf("the mean wait is %v, and %v in an ideal queue", ours/jobs, ideal/jobs)
		}
	})
}

func TestAnEvenLoadStaysLocal(t *testing.T) {
	for name, test := range map[string]struct {
		worker worker
		batch  int
		takes  time.Duration
	}{
		"many handlers":           {worker{ready: 1000, handlers: 1000}, 5, 500 * ms},
		"batches":                 {worker{ready: 1000, flush: time.Second}, 5, 0},
		"quick workers":           {worker{ready: 10}, 20, 100 * time.Microsecond},
		"backlogs":                {worker{ready: 4}, 3, 20 * ms},
		"backlogs of slower jobs": {worker{ready: 1}, 1, 3 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			withCrew(t, three, func(_ *testing.T, c *crew) {
				for _, test.worker.node = range three {
					c.hire(test.worker)
					time.Sleep(300 * ms) // so that batches end at different times
				}
				const rounds = 400
				for round := range rounds {
					label := "job"
					if round < rounds/4 {
						label = "early" // the nodes are still learning how their workers answer
					}
					for _, node := range three {
						c.submit(node, test.batch, test.takes, label)
						time.Sleep(10 * ms)
					}
				}
				time.Sleep(20 * time.Second)
				c.wantRuns("relayed jobs", func(r run) bool { return relayed(r) && r.label == "job" }, 0, c.count(anyRun)/20)
			})
		})
	}
}

func TestAWorkerWithMoreHandlersGetsMoreJobs(t *testing.T) {
	for _, other := range []string{"a", "b"} {
		t.Run("it is at "+other, func(t *testing.T) {
			withCrew(t, three, func(_ *testing.T, c *crew) {
				small := c.hire(worker{node: "a", ready: 100, handlers: 4})
				c.hire(worker{node: other, ready: 100, handlers: 100})
				for range 2000 { // 50 at once
					c.submit("a", 1, 100*ms, "job")
					time.Sleep(2 * ms)
				}
				time.Sleep(10 * time.Second)
				c.wantRuns("jobs of the small worker", by(small), 50, 200)
				c.wantRuns("jobs that waited for twice their time", func(r run) bool { return r.waited > 200*ms }, 0, 40)
			})
		})
	}
}

func TestJobsOfANodeWithoutWorkersTakeTurns(t *testing.T) {
	for name, test := range map[string]struct{ backlogAt, jobsAt string }{
		"with the backlog of the worker's node": {"a", "b"},
		"with the backlog of a nearer node":     {"b", "far"},
	} {
		for _, ready := range []int{1, 50} {
			t.Run(name, func(t *testing.T) {
				withCrew(t, []string{"a", "b", "far"}, func(_ *testing.T, c *crew) {
					c.submit(test.backlogAt, 5000, 10*ms, "backlog")
					c.hire(worker{node: "a", ready: ready})
					time.Sleep(10 * time.Second)
					c.submit(test.jobsAt, 200, 10*ms, "fresh")
					before := c.count(labelled("backlog"))
					time.Sleep(6 * time.Second)
					c.wantRuns("fresh jobs", labelled("fresh"), 200, 200)
					c.wantRuns("jobs of the backlog meanwhile", labelled("backlog"), before+350, before+450)
				})
			})
		}
	}
}

func TestOccasionalJobsOfANodeWithoutWorkersGetTheirTurnsSoon(t *testing.T) {
	withCrew(t, three, func(_ *testing.T, c *crew) {
		c.submit("a", 1000, 20*ms, "backlog")
		c.hire(worker{node: "a", ready: 1})
		for range 40 {
			c.submit("b", 1, 20*ms, "fresh")
			time.Sleep(300 * ms)
		}
		time.Sleep(2 * time.Second)
		c.wantRuns("fresh jobs that waited for a second at most", func(r run) bool { return r.label == "fresh" && r.waited <= time.Second }, 40, 40)
	})
}

func TestShortJobsGetTheirTurnsWithinAFewJobs(t *testing.T) {
	for _, name := range []string{"the worker of their node has a long job", "their node has no worker"} {
		t.Run(name, func(t *testing.T) {
			withCrew(t, three, func(_ *testing.T, c *crew) {
				c.hire(worker{node: "a", ready: 1})
				hasWorker := name != "their node has no worker"
				if hasWorker {
					c.hire(worker{node: "b", ready: 1})
				}
				c.submit("b", 20, 10*ms, "early") // the nodes learn how long a job takes
				time.Sleep(time.Second)
				if hasWorker {
					c.submit("b", 1, 30*time.Second, "long")
					time.Sleep(ms)
				}
				c.submit("a", 3, 10*ms, "own")
				for i := range 500 { // a stays three jobs behind
					if i%100 == 0 {
						c.submit("b", 1, 10*ms, "fresh")
					} else {
						c.submit("a", 1, 10*ms, "own")
					}
					time.Sleep(10 * ms)
				}
				c.wantRuns("fresh jobs that waited for ten jobs at most", func(r run) bool { return r.label == "fresh" && r.waited <= 100*ms }, 5, 5)
			})
		})
	}
}

func TestABusyNodeHelpsOneThatIsFarBehind(t *testing.T) {
	withCrew(t, three, func(_ *testing.T, c *crew) {
		c.hire(worker{node: "a", ready: 4})
		c.hire(worker{node: "b", ready: 1})
		c.submit("a", 30, 10*ms, "job")
		c.submit("b", 1000, 100*ms, "old")
		for range 1000 { // a stays a third of a second behind, unless it helps
			c.submit("a", 1, 10*ms, "job")
			time.Sleep(10 * ms)
		}
		c.wantRuns("old jobs that a took", relayed, 30, 100)
		c.wantRuns("jobs of a", labelled("job"), 80, 700)
	})
}

func TestAFailingWorkerDoesNotUseUpTheJobs(t *testing.T) {
	for _, healthyAt := range []string{"a", "b"} {
		t.Run("the idle worker is at "+healthyAt, func(t *testing.T) {
			withCrew(t, three, func(_ *testing.T, c *crew) {
				broken, healthy := c.hire(worker{node: "a", ready: 9, fails: true}), c.hire(worker{node: healthyAt, ready: 9})
				for range 100 {
					c.submit("a", 1, 10*ms, "job")
					time.Sleep(150 * ms)
				}
				c.wantRuns("attempts of the broken worker", by(broken), 1, 12)
				c.wantRuns("jobs done", by(healthy), 100, 100)
			})
		})
		for _, backlogAt := range three {
			t.Run("the worker at "+healthyAt+" has a backlog, and so has "+backlogAt, func(t *testing.T) {
				withCrew(t, three, func(_ *testing.T, c *crew) {
					healthy := c.hire(worker{node: healthyAt, ready: 2})
					c.submit(healthyAt, 500, 20*ms, "job")
					time.Sleep(time.Second)
					broken := c.hire(worker{node: "a", ready: 9, fails: true})
					c.submit(backlogAt, 500, 20*ms, "job")
					time.Sleep(25 * time.Second)
					c.wantRuns("attempts of the broken worker", by(broken), 1, 100)
					c.wantRuns("jobs done", by(healthy), 1000, 1000)
				})
			})
		}
	}
}

func TestWorkersThatAllFailAreNotSlowed(t *testing.T) {
	withCrew(t, three, func(_ *testing.T, c *crew) {
		for _, node := range three {
			c.hire(worker{node: node, ready: 5, fails: true})
			c.submit(node, 50, 0, "bad")
		}
		time.Sleep(time.Second)
		c.wantRuns("attempts", anyRun, 2900, 3100)
	})
}

func TestAWorkerThatAnswersLateIsNotFilledUpAgain(t *testing.T) {
	for _, at := range []string{"a", "b"} {
		t.Run("the jobs are at "+at, func(t *testing.T) {
			withCrew(t, three, func(_ *testing.T, c *crew) {
				c.submit(at, 2000, 60*ms, "job")
				c.hire(worker{node: "a", ready: 100, timeout: 3 * time.Second})
				time.Sleep(130 * time.Second)
				c.wantRuns("runs of 2000 jobs", anyRun, 2000, 2110)
				if left := c.channel(at, "t", "c").Depth(); left > 0 {
					c.t.Errorf("%d jobs are left", left)
				}
			})
		})
	}
}

func TestAWorkerGetsItsFullShareAgainAfterAnOutage(t *testing.T) {
	for _, takes := range []time.Duration{time.Second, 50 * time.Second} {
		withCrew(t, three, func(_ *testing.T, c *crew) {
			c.hire(worker{node: "a", ready: 20, handlers: 20})
			c.submit("a", 20, 70*time.Second, "late")
			time.Sleep(75 * time.Second) // it has answered late, and has the jobs for the second time
			if err := c.channel("a", "t", "c").Empty(); err != nil {
				c.t.Fatal(err)
			}
			time.Sleep(time.Minute)
			c.submit("a", 900, takes, "job")
			time.Sleep(60 * takes) // 45 rounds with all handlers
			c.wantRuns("jobs", labelled("job"), 900, 900)
		})
	}
}

func TestWorkersOfAWideTopicShareTheJobsOfOneNode(t *testing.T) {
	for name, publish := range map[string]func(*crew){
		"a batch": func(c *crew) { c.submit("7", 240, time.Second, "job") },
		"one by one": func(c *crew) {
			for range 240 {
				c.submit("7", 1, time.Second, "job")
				time.Sleep(80 * ms)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			withCrew(t, differentBodies(wide), func(_ *testing.T, c *crew) {
				var workers []*worker
				for node := range c.nodes {
					workers = append(workers, c.hire(worker{node: node, ready: 100}))
				}
				time.Sleep(2 * warmUp)
				publish(c)
				time.Sleep(time.Minute)
				c.wantRuns("jobs", anyRun, 240, 240)
				var shares []int
				for _, w := range workers {
					shares = append(shares, c.count(by(w)))
				}
				if slices.Sort(shares); slices.Max(shares) > 30 { // its permanent subscribers and the node itself would do 80 each
					c.t.Errorf("the workers did %v jobs", shares)
				}
			})
		})
	}
}

func TestABurstOnAWideTopicWaitsOnlyForNodesThatHaveWorkers(t *testing.T) {
	for workers, patience := range map[int]time.Duration{permanentSubscribers: 2 * pollPeriod, permanentSubscribers + 1: 2 * time.Second} {
		withCrew(t, differentBodies(wide), func(_ *testing.T, c *crew) {
			for _, node := range []string{"1", "2", "3"}[:workers] {
				c.hire(worker{node: node, ready: 100, handlers: 100})
			}
			time.Sleep(2 * warmUp)
			c.submit("7", 150, 5*time.Second, "job")
			time.Sleep(patience)
			c.wantRuns("jobs that have begun", anyRun, 150, 150)
		})
	}
}

func TestAnEvenLoadOnAWideTopicOpensNoStreams(t *testing.T) {
	withCrew(t, differentBodies(wide), func(_ *testing.T, c *crew) {
		for node := range c.nodes {
			c.hire(worker{node: node, ready: 100, handlers: 20})
		}
		for range 100 {
			for node := range c.nodes {
				c.submit(node, 1, 500*ms, "job")
			}
			time.Sleep(50 * ms)
		}
		c.wantStreams(permanentSubscribers * wide)
	})
}
