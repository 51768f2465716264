package receiver

import (
	"encoding/json"
	"math"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/nsqmesh/nsqmesh/node/queue"
)

// testKeepers gives all reports one result.
type testKeepers struct {
	mu      sync.Mutex
	isOld   bool
	result  queue.Reported
	reach   Reach
	reports []queue.Reports
}

func (k *testKeepers) IsDurable(string) bool { return true }

func (k *testKeepers) TakeReports() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return !k.isOld
}

func (k *testKeepers) Report(_, _ string, all queue.Reports) ([]queue.Reported, Reach) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.reports = append(k.reports, all)
	return slices.Repeat([]queue.Reported{k.result}, len(all.Jobs)), k.reach
}

func (k *testKeepers) answer(result queue.Reported, reach Reach) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.result, k.reach = result, reach
}

// take returns the reports since its last call.
func (k *testKeepers) take() (all []queue.Reports) {
	k.mu.Lock()
	defer k.mu.Unlock()
	all, k.reports = k.reports, nil
	return all
}

var renew = Answer{Verb: Touch, Renew: true}

// withJob runs a test in which a job has just begun, and the keepers would hold it.
func withJob(t *testing.T, test func(*testing.T, *testNode, *testKeepers, got)) {
	inBubble(t, nil, func(t *testing.T, n *testNode) {
		k := &testKeepers{result: queue.Held}
		n.o.Keepers = k
		n.publish("a")
		test(t, n, k, n.want(pollOf("importer", 1, 0), "a")[0])
	})
}

func TestOnlyLongJobsAreReported(t *testing.T) {
	withJob(t, func(t *testing.T, n *testNode, k *testKeepers, long got) {
		wantReports := func(want int) {
			t.Helper()
			sleepFor(2*reportPeriod + reportPeriod/2)
			all := k.take()
			if len(all) != want || (want > 0 && len(all[0].Jobs) != 1) {
				t.Fatalf("got the reports %+v, want %d", all, want)
			}
		}
		sleepFor(reportPeriod - reportAge/2)
		n.publish("b")
		short := n.want(pollOf("importer", 1, 0), "b")
		sleepFor(reportAge)
		n.wantCause(Accepted, finish, short...)
		wantReports(1)
		wantReports(0)
		k.answer(queue.NotKnownYet, Partial)
		n.wantCause(Accepted, touch, long)
		wantReports(2)
	})
}

func TestBriefReportIsRepeatedInFullIfItsTagIsUnknown(t *testing.T) {
	withJob(t, func(t *testing.T, n *testNode, k *testKeepers, job got) {
		sleepFor(2 * reportPeriod)
		k.answer(queue.NotHere, Complete)
		n.wantCause(Accepted, touch, job)
		sleepFor(5 * reportPeriod)
		var isFull []bool
		for _, one := range k.take() {
			isFull = append(isFull, one.Jobs[0].Timestamp != 0 && one.Jobs[0].Worker != "")
		}
		if !slices.Equal(isFull, []bool{true, false, true}) {
			t.Errorf("of the reports, these are full: %v", isFull)
		}
	})
}

func TestNothingIsReportedOrRenewedBesideAnOldNode(t *testing.T) {
	withJob(t, func(t *testing.T, n *testNode, k *testKeepers, job got) {
		k.mu.Lock()
		k.isOld = true
		k.mu.Unlock()
		for range 2 * touchLimit / jobTimeout {
			n.answer(renew, job)
			sleepFor(jobTimeout / 2)
		}
		if n.wantCause(TimedOut, renew, job); len(k.take()) > 0 {
			t.Error("the job was reported")
		}
	})
}

func TestOnlyCertaintyEndsAReceipt(t *testing.T) {
	withJob(t, func(t *testing.T, n *testNode, k *testKeepers, job got) {
		n.Close()
		n.start(n.o.Node)
		n.o.Keepers = k
		for _, c := range []struct {
			result queue.Reported
			reach  Reach
			want   Cause
		}{
			{queue.Held, Partial, Accepted}, {queue.NotKnownYet, Complete, Unanswered}, {queue.NotHere, Partial, NodeGone},
			{queue.NotHere, Complete, NodeRestarted}, {queue.WasInterrupted, Complete, Cancelled},
		} {
			k.answer(c.result, c.reach)
			if n.wantCause(c.want, touch, job); !k.take()[0].Jobs[0].IsOrphan {
				t.Error("the keepers are not told that the job's node has restarted")
			}
		}
	})
}

func TestStoppingNodeLeavesReceiptsToTheKeepers(t *testing.T) {
	withJob(t, func(t *testing.T, n *testNode, k *testKeepers, job got) {
		if n.HandOver(); len(k.take()) != 1 || len(n.broker.UnheldJobs()) > 0 {
			t.Error("the young job is not held")
		}
		k.answer(queue.NotHere, Complete)
		n.wantCause(Unanswered, finish, job)
		k.answer(queue.Applied, Complete)
		if n.wantCause(Accepted, finish, job); len(k.take()) != 2 {
			t.Error("the finish has not reached the keepers")
		}
	})
}

func TestKeepersDecideOnAHeldJobThatItsNodeHasLost(t *testing.T) {
	withJob(t, func(_ *testing.T, n *testNode, k *testKeepers, job got) {
		sleepFor(2 * reportPeriod)
		n.must(n.channel.Empty())
		k.answer(queue.NotKnownYet, Partial)
		n.wantCause(Unanswered, finish, job)
		k.answer(queue.Applied, Complete)
		n.wantCause(Accepted, finish, job)
	})
}

func TestInterruptionOutlivesItsChannelUntilTheJobIsAnswered(t *testing.T) {
	withJob(t, func(_ *testing.T, n *testNode, k *testKeepers, job got) {
		k.answer(queue.WasInterrupted, Complete)
		sleepFor(2 * reportPeriod)
		n.must(n.broker.FindTopic(n.channel.Topic()).DeleteChannel(n.channel.Name()))
		sleepFor(reportPeriod)
		n.wantCause(Cancelled, renew, job)
		n.wantCause(Ended, finish, job)
		n.wantCause(Ended, renew, job)
	})
}

func TestNodeInAMinoritySendsItsWorkersToOthers(t *testing.T) {
	withJob(t, func(_ *testing.T, n *testNode, k *testKeepers, job got) {
		afterFailedReport := func(reach Reach) {
			k.answer(queue.NotHere, reach)
			sleepFor(2 * reportPeriod)
		}
		sleepFor(2 * reportPeriod)
		n.wantCause(Accepted, renew, job)
		afterFailedReport(Partial)
		n.wantCause(Accepted, touch, job)
		afterFailedReport(Minority)
		n.wantCause(Accepted, renew, job) // so far it has not renewed, and might stop touching at a failure
		n.wantCause(Unanswered, renew, job)
		n.wantCause(Unanswered, finish, job)
		k.answer(queue.Applied, Complete)
		n.wantCause(Accepted, finish, job)
	})
}

func TestStalledNodeKeepsItsHeldJobs(t *testing.T) {
	withJob(t, func(_ *testing.T, n *testNode, k *testKeepers, job got) {
		sleepFor(2 * reportPeriod)
		w := n.workers()[0]
		w.mu.Lock()
		w.began = w.began.Add(-2 * jobTimeout) // its clock has gone on without its timer
		w.mu.Unlock()
		w.review()
		k.answer(queue.NotHere, Complete)
		n.wantCause(Accepted, finish, job)
	})
}

func TestLargestReportFitsIntoACall(t *testing.T) {
	r := queue.Report{ID: math.MaxInt64, Attempt: math.MaxUint16, Tag: math.MaxUint16, Timestamp: math.MaxInt64, Time: math.MaxInt64, Renew: true}
	r.Worker = strings.Repeat("<", 128) + strings.Repeat("x", 100) // a client id that JSON must escape, and an address
	if text, _ := json.Marshal(queue.Reports{Jobs: slices.Repeat([]queue.Report{r}, perReport)}); len(text) > 1<<20 {
		t.Errorf("it has %d bytes", len(text))
	}
}
