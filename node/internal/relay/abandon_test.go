package relay

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

func TestAbandonedMessageKeepsItsTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMesh(t, "a", "b")
		defer m.end()
		m.publish("b", "x")
		began, c := time.Now(), m.consume("a", 1)
		c.take()
		c.subscription.Close()
		for depth, at := range []time.Duration{time.Minute - time.Second/2, time.Minute + time.Second/2} {
			time.Sleep(time.Until(began.Add(at)))
			if got := m.channel("b", "t", "c").Depth(); got != int64(depth) {
				t.Errorf("the depth after %v is %d, want %d", at, got, depth)
			}
		}
	})
}

func TestSuspectDoesNotTimeOutWhileItWaitsForABusyConsumer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMesh(t, "a", "b")
		defer m.end()
		c := m.consume("a", 2)
		m.publish("a", "long job")
		job := message.IDs(c.take())
		owner := m.channel("b", "t", "c")
		owner.Isolate(7)
		if err := owner.Accept([]message.Message{{ID: 7, Body: "suspect"}}); err != nil {
			t.Fatal(err)
		}
		for range 100 {
			if got := c.take(); len(got) > 0 {
				t.Fatalf("the busy consumer got %+v", got)
			}
			c.subscription.Touch(job, noFailure(t))
		}
		c.subscription.Finish(job, noFailure(t))
		if got := c.take(); len(got) != 1 || got[0].Attempts != 1 {
			t.Errorf("got %+v, want the first attempt of the suspect", got)
		}
	})
}

// crashWith returns when a worker has left n jobs of a node with one attempt.
func (c *crew) crashWith(node string, n int, takes time.Duration) {
	c.policy.Store(&policy.Limits{MaxAttempts: 2, RequeueOnDisconnect: true})
	c.topic(node, "t").Enforce()
	c.submit(node, n, takes, "suspect")
	crashed := c.consume(node, n)
	crashed.take()
	crashed.subscription.Close()
}

func TestIsolationDoesNotStallAWorkerThatAnswersInBatches(t *testing.T) {
	for _, workerAt := range []string{"a", "b"} {
		for _, n := range []struct{ suspects, others int }{{200, 0}, {200, 600}, {8, 1500}} {
			t.Run(fmt.Sprintf("at %s with %+v", workerAt, n), func(t *testing.T) {
				withCrew(t, three, func(_ *testing.T, c *crew) {
					c.crashWith("a", n.suspects, 0)
					if n.others > 0 {
						c.submit("a", n.others, 0, "job")
					}
					c.hire(worker{node: workerAt, ready: 200, flush: 30 * time.Second})
					time.Sleep(12 * 30 * time.Second)
					c.wantRuns("jobs after twelve batches", anyRun, n.suspects+n.others, n.suspects+n.others)
				})
			})
		}
	}
}
