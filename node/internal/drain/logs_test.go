package drain

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
	"github.com/nsqmesh/nsqmesh/node/internal/durable"
	"github.com/nsqmesh/nsqmesh/node/internal/move"
	"github.com/nsqmesh/nsqmesh/node/internal/testmesh"
	"github.com/nsqmesh/nsqmesh/node/internal/transfer"
	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

func TestSmallLogsGoTogetherAndLargeOnesInTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const page = move.PageBytes
		began := time.Now()
		var mu sync.Mutex
		turns := map[int64]int{}
		passed := smallestFirst([]int64{3 * page, page, 2 * page, 1, page + 1}, maxAtOnce, func(size int64) int64 { return size }, func(size int64) bool {
			mu.Lock()
			turns[size] = int(time.Since(began) / time.Second)
			mu.Unlock()
			time.Sleep(time.Second)
			return size != 2*page
		})
		if want := map[int64]int{1: 0, page: 0, page + 1: 1, 2 * page: 2, 3 * page: 3}; !maps.Equal(turns, want) {
			t.Errorf("the sizes have the turns %v, want %v", turns, want)
		}
		if want := []int64{page, 1, page + 1, 3 * page}; !slices.Equal(passed, want) {
			t.Errorf("%v have passed, want %v", passed, want)
		}
	})
}

func TestDrainMovesTheSmallestLargeLogBeforeItBeginsAnother(t *testing.T) {
	inPair(t, "two logs", permanent, func(t *testing.T, from, to *testNode) {
		from.Limits, to.Limits = onDisk, onDisk
		halfMB := strings.Repeat("x", 1<<19)
		from.Put("large", 6, halfMB)
		from.Put("smaller", 5, halfMB)
		to.Before(func(context.Context, string) error {
			time.Sleep(time.Millisecond) // so that logs which go together keep pace
			if to.Broker.FindTopic("large") != nil && from.Status().Moved < 5 {
				t.Error("the logs share the link, so a deadline could cost both")
			}
			return nil
		})
		from.wantDrain(patient, Drained)
	})
}

func TestStopWaitsForNoOtherMoveOfALog(t *testing.T) {
	inPair(t, "after its grace", sidecar, func(t *testing.T, from, to *testNode) {
		from.Limits, to.Limits = onDisk, onDisk
		from.Put("t", 1, "x")
		to.slowDown(5 * time.Second)
		var other sync.WaitGroup
		defer other.Wait()
		other.Go(func() {
			_ = from.node.Mover.Drain(t.Context(), from.Broker.FindTopic("t"), time.Now(), func(move.Moved) {})
		})
		synctest.Wait()
		began := time.Now()
		grace, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		from.MoveAtStop(grace, began.Add(time.Second))
		if from.End(); time.Since(began) > time.Second {
			t.Errorf("the stop took %v", time.Since(began))
		}
	})
}

func TestRefusedLogDoesNotGoChannelByChannel(t *testing.T) {
	inPair(t, "the target has no journal", permanent, func(t *testing.T, from, to *testNode) {
		from.Limits = onDisk
		manyQueues["channels"](2, from)
		from.wantDrain(Options{}, Failed)
		if s := from.Status(); to.received.Load() > 0 || !strings.Contains(s.Error, "no journal") {
			t.Errorf("%d messages have moved: %+v", to.received.Load(), s)
		}
	})
}

func TestConsumersGoOnWhileALogIsCopied(t *testing.T) {
	inPair(t, "to a slow node", permanent, func(t *testing.T, from, to *testNode) {
		from.Limits, to.Limits = onDisk, onDisk
		manyQueues["channels"](1, from)
		to.slowDown(time.Hour)
		from.begin(patient)
		synctest.Wait()
		worker := from.Subscribe("t", "0", queue.Terms{})
		testkit.WaitWithin(t, time.Second, "the job", func() bool { return len(worker.Take(make([]message.Message, 0, 1))) > 0 })
	})
}

func TestHistoryOfATopicThatIsNoLongerDurableGoesApart(t *testing.T) {
	inPair(t, "and holds up no message", permanent, func(t *testing.T, from, to *testNode) {
		from.Limits = policy.Limits{Durability: policy.OnDisk, Replicas: 3, Retain: time.Hour, RetainFromFile: true}
		from.takeOverJournal() // only its owner may end a retention that comes from a file
		from.beginJob().Close()
		if err := from.Channel("t", "a").Empty(); err != nil {
			t.Fatal(err)
		}
		from.Limits = policy.Limits{}
		from.Broker.Enforce()
		from.Put("t", 1, "new")
		to.answer = func(b transfer.Batch) error {
			if b.History {
				return durable.ErrNotRetained
			}
			return nil
		}
		if from.wantDrain(Options{}, Failed); to.received.Load() != 1 {
			t.Errorf("%d messages have moved, want the new one", to.received.Load())
		}
		to.answer = nil
		if from.wantDrain(patient, Drained); to.history.Load() != 1 {
			t.Errorf("%d retained messages have moved, want one", to.history.Load())
		}
	})
}

// takeOverJournal makes the node lead a replicated journal of another.
func (n *testNode) takeOverJournal() {
	const id = "00000000000000aa"
	j, err := journal.Open(journal.Options{Dir: n.t.TempDir(), Disk: &n.Disk, Clock: n.Broker.Clock(), Log: testmesh.Log})
	if err == nil {
		n.t.Cleanup(func() { j.Close() })
		err = n.Journals.AddJournal(id, j, 3, false)
	}
	if err != nil {
		n.t.Fatal(err)
	}
	n.Journals.PublishTo(map[int]string{3: id}, id)
}

func TestDurableTopicAlsoMovesWhatIsOutsideItsLogs(t *testing.T) {
	inPair(t, "while it has no journal", permanent, func(t *testing.T, from, to *testNode) {
		from.Put("t", 1, "x")
		from.Limits = policy.Limits{Durability: policy.OnDisk, Replicas: 3}
		from.Broker.Enforce()
		if from.wantDrain(Options{}, Drained); to.received.Load() != 1 {
			t.Errorf("%d messages have moved", to.received.Load())
		}
	})
}
