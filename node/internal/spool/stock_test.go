package spool

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/nsqio/go-diskqueue"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// stockQueue is a queue as a stock nsqd opens it. Its files may grow: go-diskqueue gives up one that it has read when it begins the next.
func stockQueue(t *testing.T, o *Options) diskqueue.Interface {
	t.Helper()
	return diskqueue.New("q", o.Dir, 1<<20, message.HeaderSize, int32(o.MaxMsgSize+message.HeaderSize), 2500, 2*time.Second,
		func(level diskqueue.LogLevel, format string, args ...any) {
			if level >= diskqueue.WARN {
				t.Errorf(format, args...)
			}
		})
}

// TestFilesAreCompatibleWithStockQueue passes a queue back and forth between this package and go-diskqueue.
func TestFilesAreCompatibleWithStockQueue(t *testing.T) {
	var log bytes.Buffer
	o := testOptions(t)
	o.MaxBytesPerFile, o.Log = 700, slog.New(slog.NewTextHandler(&log, nil))
	next, read := message.ID(1), message.ID(1)
	for round := range 12 {
		q := Open("q", o, nil)
		wantDepth(t, q, int64(next-read))
		putOrFail(t, q, numbered(next, 40))
		next += 40
		n := 15 + 5*round
		wantIDs(t, takeFrom(t, q, n), idRange(read, min(read+message.ID(n), next)-1)...)
		read = min(read+message.ID(n), next)
		if err := q.Close(nil); err != nil {
			t.Fatal(err)
		}

		stock := stockQueue(t, o)
		if got := stock.Depth(); got != int64(next-read) {
			t.Fatalf("go-diskqueue finds %d messages, want %d", got, next-read)
		}
		for _, m := range numbered(next, 20) {
			if err := stock.Put(message.AppendRecord(nil, &m)); err != nil {
				t.Fatal(err)
			}
		}
		next += 20
		for range 10 {
			if m, err := message.ParseRecord(<-stock.ReadChan()); err != nil || m.ID != read {
				t.Fatalf("go-diskqueue reads message %d, want %d", m.ID, read)
			}
			read++
		}
		if err := stock.Close(); err != nil {
			t.Fatal(err)
		}
	}
	if log.Len() > 0 {
		t.Errorf("got log lines after clean stops, want none:\n%s", &log)
	}
}

// A killed process may leave a partial record, which a stock nsqd must not find.
func TestStockQueueFindsNoPartialRecord(t *testing.T) {
	o := testOptions(t)
	dirContent{metaName: metaOf(2, 0, 0, 0, 2*rawSize), file0: join(rawRecords(1, 3), rawRecords(4, 1)[:20])}.write(t, o.Dir)
	if err := Open("q", o, nil).Close(numbered(4, 1)); err != nil {
		t.Fatal(err)
	}
	stock := stockQueue(t, o)
	for id := range message.ID(4) {
		if m, err := message.ParseRecord(<-stock.ReadChan()); err != nil || m.ID != id+1 {
			t.Fatalf("go-diskqueue reads message %d, want %d", m.ID, id+1)
		}
	}
	if err := stock.Close(); err != nil {
		t.Fatal(err)
	}
}

// TestDamageIsReportedOnce closes and reopens the files around the damage.
func TestDamageIsReportedOnce(t *testing.T) {
	var log bytes.Buffer
	o := testOptions(t)
	o.Log = slog.New(slog.NewTextHandler(&log, nil))
	dirContent{
		metaName: metaOf(10, 0, 0, 1, 5*rawSize),
		file0:    join(rawRecords(1, 3), bytes.Repeat([]byte{0xee}, 2*rawSize)),
		file1:    rawRecords(6, 5),
	}.write(t, o.Dir)
	q := openQueue(t, o, nil)
	wantIDs(t, takeFrom(t, q, 3), 1, 2, 3)
	closeAsIdle(t, q)
	wantIDs(t, takeFrom(t, q, 100), 6, 7, 8, 9, 10)
	closeAsIdle(t, q)
	if n := strings.Count(log.String(), "damaged"); n != 1 || strings.Count(log.String(), "\n") > 2 {
		t.Errorf("want one line about damage, got\n%s", &log)
	}
	if bad := filesLike(t, o, "*.bad"); len(bad) != 1 {
		t.Errorf("files set aside: %v", bad)
	}
}
