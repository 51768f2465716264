package node

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// timeDrain returns the virtual time in which a drain succeeds.
func timeDrain(t *testing.T, d *Drainer, wait time.Duration) time.Duration {
	t.Helper()
	began := time.Now()
	noError(t, d.Drain(DrainOptions{Wait: wait, Timeout: 5 * time.Minute, Stay: true}))
	testkit.WaitWithin(t, 10*time.Minute, "the drain", func() bool { return d.Status().State == Drained })
	return time.Since(began)
}

// delayAnswers makes each write of another node to this one's streams take some time.
func (n *testNode) delayAnswers(t *testing.T, d time.Duration) {
	n.mesh.streams.after = func(string) error {
		sleep.For(t.Context(), d)
		return nil
	}
}

func TestOnlyASidecarMovesAbandonedJobsAtOnce(t *testing.T) {
	for name, c := range map[string]struct{ sidecar, disconnects, waits bool }{
		"a sidecar":          {sidecar: true, disconnects: true},
		"a connected worker": {sidecar: true, waits: true},
		"a permanent node":   {disconnects: true, waits: true},
	} {
		runInBubble(t, name, func(t *testing.T) {
			from, to := newNode(t, 1, func(o *Options) { o.Sidecar = c.sidecar }), newNode(t, 2)
			from.configure(inMemory)
			worker := subscribe(t, from.channel(t, "t", "a"))
			from.put(t, "t", "x")
			take(worker)
			if c.disconnects {
				worker.Close()
			}
			d, _ := startDrainer(t, from, to)
			const wait = 10 * time.Second
			if took := timeDrain(t, d, wait); (c.waits && took < 2*wait) || (!c.waits && took >= wait) {
				t.Errorf("the drain took %v", took)
			}
			to.wantContents(t, "t:a 1+0")
		})
	}
}

// manyQueues are the ways in which a node has a message in each of n queues.
var manyQueues = map[string]func(t *testing.T, all []*testNode, n int){
	"channels": func(t *testing.T, all []*testNode, n int) {
		for i := range n {
			all[0].channel(t, "t", fmt.Sprint(i))
		}
		all[0].put(t, "t", "x")
	},
	"topics": fillTopics,
	"logs": func(t *testing.T, all []*testNode, n int) {
		for _, node := range all {
			node.configure(onDisk)
		}
		fillTopics(t, all, n)
	},
}

func fillTopics(t *testing.T, all []*testNode, n int) {
	for i := range n {
		all[0].put(t, fmt.Sprint("t", i), "x")
	}
}

func TestStalledTargetCostsADrainOneTimeout(t *testing.T) {
	for name, fill := range manyQueues {
		runInBubble(t, name, func(t *testing.T) {
			all := meshOf(t, inMemory, holder{}, holder{}, holder{})
			fill(t, all, 40)
			d, streams := startDrainer(t, all...)
			streams.after = func(target string) error {
				if target == all[1].registry.ID() {
					<-t.Context().Done()
				}
				return nil
			}
			if took := timeDrain(t, d, 0); took > 40*time.Second {
				t.Errorf("the drain took %v", took)
			}
		})
	}
}

// Probes also fail if the drain fills its own link, so the last node gets the whole timeout.
func TestDrainLeavesASilentTargetOnlyForAnother(t *testing.T) {
	const answerTime = 20 * time.Second
	for name, c := range map[string]struct {
		nodes, receiver int
		refusal         error // of the last node
	}{
		"no other":          {nodes: 2, receiver: 1},
		"another":           {nodes: 3, receiver: 2},
		"the other is full": {nodes: 3, receiver: 1, refusal: queue.ErrFull},
	} {
		runInBubble(t, name, func(t *testing.T) {
			all := meshOf(t, inMemory, []holder{with("a"), with("a"), {}}[:c.nodes]...)
			all[c.nodes-1].broker.Refuse(c.refusal)
			all[0].put(t, "t", "x")
			d, streams := startDrainer(t, all...)
			silent := all[1].registry.ID()
			all[0].mesh.hung.set(silent)
			all[0].silent.set(context.DeadlineExceeded)
			streams.after = func(target string) error {
				if target == silent {
					sleep.For(t.Context(), answerTime)
				}
				return nil
			}
			took, moved := timeDrain(t, d, 0), d.Status().MovedTo
			if (took < answerTime) != (c.receiver == 2) || moved[fmt.Sprint(1+c.receiver)] != 1 {
				t.Errorf("the drain took %v, and moved %v", took, moved)
			}
		})
	}
}

func TestSidecarWaitsLongForABatchUnlessItStops(t *testing.T) {
	const answerTime = 15 * time.Second
	for _, stops := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			from, to := sidecarAndNode(t, policy.Policy{"replicas": "3"})
			to.lead(t, true)
			noError(t, from.publish("first"))
			synctest.Wait() // for the target to register the channels, or creating them would take time too
			syncRegistries(t, from, to)
			from.delayAnswers(t, answerTime)
			if stops {
				time.AfterFunc(time.Second, func() { from.beginStop(t) })
			}
			began := time.Now()
			err := from.republish(queue.Again{Topic: "t", Messages: from.batchOf("x")})
			if took := time.Since(began); (err != nil) != stops || (took < answerTime/3) != stops {
				t.Errorf("with a stop: %t; got %v after %v", stops, err, took)
			}
		})
	}
}

func TestLogsShareTheirLinkWithOtherBacklogs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const busyFor = 10 * time.Second
		all := meshOf(t, onDisk, holder{}, holder{})
		all[0].put(t, "t", "x")
		d, _ := startDrainer(t, all...)
		go all[0].sender.Pacer.Send(t.Context(), all[0].batchOf(strings.Repeat("x", queue.MoveBytes)), func() error {
			sleep.For(t.Context(), busyFor)
			return nil
		})
		if synctest.Wait(); timeDrain(t, d, 0) < busyFor {
			t.Error("the log went out of turn")
		}
	})
}
