package attempts

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/safetext"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// smallNode is a memory limit that leaves 256 KiB for records.
const smallNode = 16 << 20

// fail records a failure at the time id.
func fail(r *Records, id int, worker, text string) {
	ending := Ending{Outcome: api.AttemptRequeued, ListedAs: "requeued", Worker: worker, Error: text}
	r.Add(&Report{Ending: ending, ID: message.ID(id), Attempt: 1}, int64(id))
}

// finish records a success at the time id.
func finish(r *Records, id int, attempt uint16) {
	s := NewSuccesses()
	s.Add(&message.Message{ID: message.ID(id), Attempts: attempt}, int64(id), int64(id))
	r.AddSuccesses(s, Ending{Outcome: api.AttemptFinished}, true)
}

func recordsOf(r *Records, id int) int {
	return len(r.Find([]message.ID{message.ID(id)}, 0, &Reach{}))
}

func TestSuccessesPushOutNoFailures(t *testing.T) {
	r := NewLog(smallNode).NewRecords()
	fail(r, 1, "w", "")
	finish(r, 1, 2)
	for id := 2; id < 20_000; id++ {
		finish(r, id, 1)
	}
	if recordsOf(r, 1) != 2 || recordsOf(r, 2) != 0 {
		t.Error("first successes must push out each other, and nothing else")
	}
	for id := 2; id < 20_000; id++ {
		finish(r, id, 2)
	}
	if recordsOf(r, 1) != 1 {
		t.Error("finished retries must push out each other, and no failure")
	}
}

func TestPostponedIDsGoWithTheirRecords(t *testing.T) {
	r := NewLog(smallNode).NewRecords()
	for id := range 20_000 {
		r.Add(&Report{Ending: Ending{Outcome: api.AttemptPostponed}, ID: message.ID(id), Attempt: 1}, int64(id))
	}
	if s := &r.series[repeats]; r.WasPostponed(0) || !r.WasPostponed(19_999) || len(s.postponed) != s.count {
		t.Errorf("%d ids are kept for %d records", len(s.postponed), s.count)
	}
	for id := range 20_000 {
		finish(r, id, 2)
	}
	if r.series[repeats].postponed != nil {
		t.Error("ids have outlived their records")
	}
}

func TestAStormSparesOtherChannels(t *testing.T) {
	l := NewLog(smallNode)
	before, stormy, after := l.NewRecords(), l.NewRecords(), l.NewRecords()
	for id := range 200 {
		fail(before, id, "w", "")
	}
	for id := range 20_000 {
		fail(stormy, id, "w", fmt.Sprint("order ", id))
		if id >= 19_800 {
			fail(after, id, "w", "")
		}
	}
	if recordsOf(before, 0) != 1 || recordsOf(after, 19_800) != 1 || recordsOf(stormy, 0) != 0 || recordsOf(stormy, 19_999) != 1 {
		t.Error("only the stormy channel should have forgotten records, and only its oldest")
	}
}

func TestReachEndsAtTheLastForgottenRecord(t *testing.T) {
	const now = 20_000
	r := NewLog(smallNode).NewRecords()
	for id := range now {
		fail(r, id, "w", "")
	}
	reach := Reach{time.Hour, time.Hour}
	r.Find(nil, now, &reach)
	if first := now - int(reach.Failures); recordsOf(r, first) != 1 || recordsOf(r, first-1) != 0 || reach.FirstSuccesses != time.Hour {
		t.Errorf("the reach %+v does not fit the records", reach)
	}
}

func TestIdleChannelsMakeRoomForNewFailures(t *testing.T) {
	l := NewLog(smallNode)
	for id := range 5000 {
		r := l.NewRecords()
		fail(r, id, "w", strings.Repeat("x", id/20))
		if recordsOf(r, id) != 1 {
			t.Fatalf("channel %d has lost its only record at once", id)
		}
	}
}

func heapBytes() int {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc)
}

func TestMemoryIsBoundedAndFreed(t *testing.T) {
	for _, c := range []struct{ channels, memoryLimit, size int }{{1, 0, 4 << 20}, {5000, 0, 4 << 20}, {50, 64 << 20, 1 << 20}} {
		l, all := NewLog(int64(c.memoryLimit)), make([]*Records, c.channels)
		for i := range all {
			all[i] = l.NewRecords()
		}
		before := heapBytes()
		var writers sync.WaitGroup
		for range 2 {
			writers.Go(func() {
				for id := range 20_000 {
					r := all[rand.N(len(all))]
					fail(r, id, fmt.Sprintf("%0160d", id%50), fmt.Sprintf("status %0249d", id))
					finish(r, id, 1)
					finish(r, id, 2)
					if id%2000 == 0 {
						r.Failures(0)
					}
				}
			})
		}
		writers.Wait()
		if used := heapBytes() - before; used > c.size*5/4 || used < c.size/2 {
			t.Errorf("%+v: the records take %d bytes", c, used)
		}
		for _, r := range all {
			r.Forget()
		}
		for _, p := range l.pools {
			if p.used != 0 || len(p.members) != 0 {
				t.Errorf("%+v: %d bytes of %d channels remain", c, p.used, len(p.members))
			}
		}
	}
}

func TestAFrequentFailureDoesNotPushOutARareOne(t *testing.T) {
	const times = 20_000 // more than the records hold
	r := NewLog(smallNode).NewRecords()
	fail(r, 0, "w", "rare")
	for id := range times {
		fail(r, id, "w", "frequent")
	}
	got := r.Failures(times - 1 + int64(time.Second)).Errors
	if len(got) != 2 || got[0].Count != times || got[0].AgoMs != 1000 || got[1].Error != "rare" {
		t.Fatalf("got %+v", got)
	}
	for id := range 100 {
		fail(r, id, "w", fmt.Sprint("status ", id))
	}
	if got = r.Failures(0).Errors; len(got) != maxErrors || got[0].Error != "status 99" || got[maxErrors-1].Error != "status 90" {
		t.Errorf("got %+v, want the last ten", got)
	}
}

func TestErrorsThatDifferOnlyInIDsShareARow(t *testing.T) {
	long := strings.Repeat(" went wrong", 30)
	for _, c := range []struct {
		first, second string
		rows          int
	}{
		{"order 7: timeout", "order 4711: timeout", 1},
		{"job 0b1c2d3e-abcd-4f00-9c1d-aa00bb11cc22 failed", "job ffeeddcc-1234-4abc-beef-0123456789ab failed", 1},
		{"no mailbox ann.lee@example.com", "no mailbox bob@example.org", 1},
		{"订单7连接被拒绝", "订单4711连接被拒绝", 1},
		{"订单7连接被拒绝", "订单7地址无效", 2},
		{safetext.Brief("order 7"+long, 256), safetext.Brief("order 4711"+long, 256), 1},
		{"order 7: timeout", "order 7: refused", 2},
		{"GET /users/7", "GET /orders/7", 2},
		{"got status code 404", "got status code 500", 2},
	} {
		r := NewLog(0).NewRecords()
		fail(r, 1, "w", c.first)
		fail(r, 2, "w", c.second)
		if got := r.Failures(0).Errors; len(got) != c.rows || got[0].Error != c.second {
			t.Errorf("got %+v, want %d rows that begin with the last text", got, c.rows)
		}
	}
}

func TestAnErrorOfManyWorkersDoesNotPushOutARareOne(t *testing.T) {
	r := NewLog(0).NewRecords()
	fail(r, 0, "w", "rare")
	for id := range 100 {
		fail(r, id, fmt.Sprint(id), fmt.Sprint("order ", id))
	}
	if got := r.Failures(0).Errors; len(got) != 2 || got[0].Connections != 100 || got[1].Error != "rare" {
		t.Errorf("got %+v", got)
	}
}

func TestCountsAreTrueWithManyErrorsAndWorkers(t *testing.T) {
	const kinds, workers, times = 3 * maxErrors, 7, 700 // more than the records hold
	r := NewLog(4 * smallNode).NewRecords()
	for id := range kinds * times {
		fail(r, id, fmt.Sprintf("pod-%d (10.0.0.1:http-%d)", id%workers, id), fmt.Sprint("status ", id%kinds))
	}
	for id := range 2 * maxCounted {
		fail(r, id, "w", fmt.Sprint("code ", id))
	}
	r.Failures(0) // reading must change nothing
	for _, got := range r.Failures(0).Tallies[maxCounted-kinds:] {
		if got.Count != times || got.Connections != workers || got.MoreWorkers || got.ByConnection["pod-0 (10.0.0.1)"] != times/workers {
			t.Fatalf("got %+v", got)
		}
	}
}

func TestABrokenWorkerStandsOutAmongCountlessOthers(t *testing.T) {
	for _, memory := range []int64{0, smallNode / 4} {
		const times = 5 * maxWorkers
		r := NewLog(memory).NewRecords()
		for id := range times {
			fail(r, id, "app (h:0)", "timeout")
			fail(r, id, fmt.Sprintf("app (h:%d)", id+1), "timeout")
		}
		got := r.Failures(0).Tallies[0]
		if got.Count != 2*times || !got.MoreWorkers || got.Connections > maxWorkers || got.ByConnection["app (h:0)"] != times {
			t.Errorf("got %+v", got)
		}
	}
}
