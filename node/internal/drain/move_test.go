package drain

import (
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/testmesh"
	"github.com/nsqmesh/nsqmesh/node/internal/transfer"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// manyQueues are the ways in which the first of some nodes has a message in each of n queues.
var manyQueues = map[string]func(n int, all ...*testNode){
	"channels": func(n int, all ...*testNode) {
		for i := range n {
			all[0].Channel("t", fmt.Sprint(i))
		}
		all[0].Put("t", 1, "x")
	},
	"topics": fillTopics,
	"logs": func(n int, all ...*testNode) {
		for _, node := range all {
			node.Limits = onDisk
		}
		fillTopics(n, all...)
	},
}

func fillTopics(n int, all ...*testNode) {
	for i := range n {
		all[0].Put(fmt.Sprint("t", i), 1, "x")
	}
}

func TestDrainSendsSeveralQueuesAtOnce(t *testing.T) {
	for name, fill := range manyQueues {
		took := map[int]time.Duration{}
		for _, n := range []int{1, 16} {
			inPair(t, fmt.Sprint(n, " ", name), permanent, func(t *testing.T, from, to *testNode) {
				fill(n, from, to)
				to.slowDown(300 * time.Millisecond)
				took[n] = from.wantDrain(patient, Drained)
				if moved := from.Status().Moved; moved != int64(n) || took[n] >= patient.Timeout {
					t.Errorf("%d messages have moved in %v", moved, took[n])
				}
			})
		}
		if took[16] > 8*took[1] {
			t.Errorf("16 %s took %v, and one %v", name, took[16], took[1])
		}
	}
}

func TestDrainFailsInTimeIfItsOnlyTargetStalls(t *testing.T) {
	for name, rounds := range map[string]time.Duration{"channels": 1, "topics": 1, "logs": 2} {
		inPair(t, name, permanent, func(t *testing.T, from, to *testNode) {
			manyQueues[name](40, from, to)
			to.slowDown(time.Hour)
			if took := from.wantDrain(Options{}, Failed); took > rounds*40*time.Second {
				t.Errorf("the drain took %v", took)
			}
		})
	}
}

func TestDrainReturnsToATargetThatHasStalled(t *testing.T) {
	for name, fill := range manyQueues {
		inPair(t, name, permanent, func(t *testing.T, from, to *testNode) {
			fill(1, from, to)
			to.Before(testmesh.Silent)
			time.AfterFunc(45*time.Second, func() { to.Before(nil) })
			from.wantDrain(patient, Drained)
		})
	}
}

func TestRoundReportsARefusalAndSendsNothingBehindIt(t *testing.T) {
	for name, fill := range map[string]func(*testNode){
		"a topic, before its channel": func(n *testNode) {
			manyQueues["channels"](1, n)
			n.Topic("t").Pause(true)
			n.Put("t", 1, "x")
		},
		"a channel, before its abandoned job": func(n *testNode) {
			n.beginJob().Close()
			n.Put("t", 1, "x")
		},
		"an abandoned job": func(n *testNode) { n.beginJob().Close() },
	} {
		inPair(t, name, sidecar, func(t *testing.T, from, to *testNode) {
			fill(from)
			var hasRefused atomic.Bool
			to.answer = func(transfer.Batch) error {
				if hasRefused.Swap(true) {
					return nil
				}
				return queue.ErrFull
			}
			from.begin(patient)
			synctest.Wait()
			if err := from.Status().Err; !errors.Is(err, queue.ErrFull) || to.received.Load() > 0 {
				t.Errorf("got %v, and %d messages have moved", err, to.received.Load())
			}
			from.wantDrain(patient, Drained)
		})
	}
}

func TestDrainLeavesOutEphemeralAndDeletedChannels(t *testing.T) {
	inPair(t, "without time for a retry", permanent, func(t *testing.T, from, to *testNode) {
		from.Channel("t", "a")
		from.Channel("t", "b#ephemeral")
		from.Put("t", queue.MoveMessages+1, "x")
		to.slowDown(time.Second)
		time.AfterFunc(time.Millisecond, func() { from.Topic("t").DeleteChannel("a") })
		if from.wantDrain(Options{}, Drained); to.received.Load() > queue.MoveMessages {
			t.Errorf("%d messages have moved, more than the batch that was under way", to.received.Load())
		}
	})
}
