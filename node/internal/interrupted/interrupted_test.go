package interrupted

import (
	"log/slog"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/testdisk"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

func TestInterruptionsOutliveARestart(t *testing.T) {
	dir, now := t.TempDir(), time.Now()
	start := func() *Jobs {
		return Load(new(testdisk.Disk), dir, func() time.Time { return now }, slog.New(slog.DiscardHandler))
	}
	add := func(all ...queue.Interruption) {
		if err := start().Add("t/c", all); err != nil {
			t.Fatal(err)
		}
	}
	want := func(name string, r queue.Report, result, want queue.Reported) {
		t.Helper()
		if got := start().Correct(name, r, result); got != want {
			t.Errorf("the result %d of %+v in %s becomes %d, want %d", result, r, name, got, want)
		}
	}
	held, young := queue.Report{ID: 1, Attempt: 2, Tag: 3}, queue.Report{ID: 4, Attempt: 1, Tag: 5}
	add(queue.Interruption{ID: 1, Attempt: 2, Tag: 3})
	add(queue.Interruption{ID: 4, Attempt: 1})
	want("t/c", held, queue.Held, queue.Interrupted)
	want("t/c", young, queue.NotHere, queue.WasInterrupted)
	want("t/c", young, queue.Held, queue.Held) // it was replayed
	want("t/other", held, queue.NotHere, queue.NotHere)
	want("t/c", queue.Report{ID: 1, Attempt: 2, Tag: 9}, queue.NotHere, queue.NotHere)

	now = now.Add(2 * queue.InterruptionTime)
	want("t/c", held, queue.NotHere, queue.WasInterrupted)
	want("t/c", young, queue.NotHere, queue.NotHere)
	add(make([]queue.Interruption, maxJobs+1)...)
	if n := len(start().all); n != maxJobs {
		t.Errorf("%d are stored", n)
	}
}
