package spool

import (
	"os"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
)

func wantStockIDs(t *testing.T, o *Options, last message.ID) {
	t.Helper()
	stock := stockQueue(t, o)
	defer stock.Close()
	if got := stock.Depth(); got != int64(last) {
		t.Fatalf("go-diskqueue finds %d messages, want %d", got, last)
	}
	for _, id := range idRange(1, last) {
		if m, err := message.ParseRecord(<-stock.ReadChan()); err != nil || m.ID != id {
			t.Fatalf("go-diskqueue reads message %d, want %d", m.ID, id)
		}
	}
}

func TestStockQueueReadsAllOfARepairedQueue(t *testing.T) {
	for _, deferred := range []int{0, 5} {
		o := testOptions(t)
		o.MaxBytesPerFile, o.SyncEvery, o.SyncTimeout, o.MaxDefer = 700, 0, 0, time.Hour
		q, batch := Open("q", o, func([]message.Message) {}), numbered(1, 60+deferred)
		for i := range batch[60:] {
			batch[60+i].Due = time.Now().Add(time.Minute).UnixNano()
		}
		putOrFail(t, q, batch)
		crashed := *o
		crashed.Dir = t.TempDir()
		if err := os.CopyFS(crashed.Dir, os.DirFS(o.Dir)); err != nil {
			t.Fatal(err)
		}
		q.Close(nil)
		if err := (Stopped{"q", &crashed}).Repair(); err != nil {
			t.Fatal(err)
		}
		wantStockIDs(t, &crashed, message.ID(len(batch)))
	}
}

func TestStockQueueReadsAReplacement(t *testing.T) {
	o, stage := testOptions(t), t.TempDir()
	o.MaxBytesPerFile = 700
	if err := Open("q", o, nil).Close(numbered(100, 40)); err != nil {
		t.Fatal(err)
	}
	q := Stopped{"q", o}
	err := q.Stage(stage, func(yield func(message.Message, error) bool) {
		for _, m := range numbered(1, 60) {
			yield(m, nil)
		}
	})
	if err == nil {
		err = q.Install(stage)
	}
	if err != nil || q.filesIn(o.Dir).exists(0) {
		t.Fatalf("the old files are left: %v", err)
	}
	wantStockIDs(t, o, 60)
}
