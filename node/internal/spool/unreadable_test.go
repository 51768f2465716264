package spool

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/testdisk"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// reopenWithout opens a queue of two waiting messages and a deferred one, with some files forbidden.
// Its first data file has been read.
func reopenWithout(t *testing.T, pattern string) (*Queue, *testdisk.Disk) {
	o, ignore := testOptions(t), func([]message.Message) {}
	o.MaxBytesPerFile, o.MaxDefer = 1, time.Hour
	q, batch := Open("q", o, ignore), numbered(1, 6)
	batch[5].Due = time.Now().Add(time.Hour).UnixNano()
	putOrFail(t, q, batch)
	takeFrom(t, q, 3)
	disk := new(testdisk.Disk)
	disk.Fail(testdisk.Open, pattern)
	if err := errors.Join(q.Close(nil), Check(disk, o.Dir)); err != nil {
		t.Fatal(err)
	}
	o.Disk = disk
	return Open("q", o, ignore), disk
}

func TestAQueueIsUnreadableUntilItsFilesOpen(t *testing.T) {
	for _, pattern := range []string{"*.meta.dat", "q.diskqueue.0*", "*.due.dat", "*.idx"} {
		synctest.Test(t, func(t *testing.T) {
			q, disk := reopenWithout(t, pattern)
			defer q.Close(nil)
			counted := make(chan int64, 1)
			q.WhenReadable(func() { counted <- q.Depth() + q.Delays().Count() })
			time.Sleep(time.Minute)
			if err := q.Unreadable(); !errors.Is(err, testdisk.Err) {
				t.Fatalf("without %s, Unreadable returns %v", pattern, err)
			}
			disk.Mend()
			if n := <-counted; n != 3 || q.Unreadable() != nil {
				t.Fatalf("with %s back, it has %d messages, and Unreadable returns %v", pattern, n, q.Unreadable())
			}
		})
	}
}

func TestAnUnreadableQueueIsRemovedWhole(t *testing.T) {
	q, _ := reopenWithout(t, "*")
	if err := q.Remove(); err != nil {
		t.Fatal(err)
	}
	if left := filesLike(t, q.options(), "*"); len(left) > 0 {
		t.Fatalf("these files are left: %v", left)
	}
}
