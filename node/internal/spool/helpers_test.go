package spool

import (
	"log/slog"
	"runtime"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/testdisk"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// testOptions returns generous limits; each test lowers those that it checks.
func testOptions(t testing.TB) *Options {
	o := &Options{
		Dir:        t.TempDir(),
		MaxMsgSize: 1 << 20,
		MaxDefer:   24 * time.Hour,
		OnUse:      func(bool) {},
		Health:     &Health{},
		Log:        slog.New(slog.DiscardHandler),
	}
	if _, isBenchmark := t.(*testing.B); !isBenchmark {
		o.Disk = new(testdisk.Disk)
	}
	return o
}

// diskOf returns the disk that testOptions has chosen.
func diskOf(o *Options) *testdisk.Disk { return o.Disk.(*testdisk.Disk) }

// numbered returns n messages with the ids from first on.
func numbered(first message.ID, n int) []message.Message {
	batch := make([]message.Message, n)
	for i := range batch {
		batch[i] = message.Message{ID: first + message.ID(i), Body: strconv.Itoa(i)}
	}
	return batch
}

func succeed(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantIDs(t testing.TB, batch []message.Message, want ...message.ID) {
	t.Helper()
	if got := message.IDs(batch); !slices.Equal(got, want) {
		t.Fatalf("got messages %d, want %d", got, want)
	}
}

// wantGoroutines fails if there are more than limit once those that are ending have ended.
func wantGoroutines(t testing.TB, limit int) {
	t.Helper()
	for range 100000 {
		if runtime.NumGoroutine() <= limit {
			return
		}
		runtime.Gosched()
	}
	t.Errorf("%d goroutines, want %d", runtime.NumGoroutine(), limit)
}

// options returns the options with which to open the queue again.
func (q *Queue) options() *Options {
	return &Options{
		Dir: q.files.dir, Disk: q.files.disk.System, MaxMsgSize: q.files.maxRecord - message.HeaderSize,
		MaxBytesPerFile: q.o.FileSize(), SyncEvery: q.o.SyncEvery, SyncTimeout: q.o.SyncTimeout, MaxDefer: q.o.MaxDefer,
		Clock: q.o.Clock, Copying: q.o.Copying, OnUse: q.o.OnUse, Health: q.o.Health, Log: q.o.Log,
	}
}
