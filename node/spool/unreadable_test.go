package spool

import (
	"errors"
	"io/fs"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/files"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// forbiddingDisk refuses to open the files that match a pattern, until it is mended.
type forbiddingDisk struct {
	files.OS
	pattern string
	mended  atomic.Bool
}

func (d *forbiddingDisk) Open(path string, flags int) (files.Handle, error) {
	if matches, _ := filepath.Match(d.pattern, filepath.Base(path)); matches && !d.mended.Load() {
		return nil, fs.ErrPermission
	}
	return d.OS.Open(path, flags)
}

// reopenWithout opens a queue of two waiting messages and a deferred one, with some files forbidden.
// Its first data file has been read.
func reopenWithout(t *testing.T, pattern string) (*Queue, *forbiddingDisk) {
	o, ignore := testOptions(t), func([]message.Message) {}
	o.MaxBytesPerFile, o.MaxDefer = 1, time.Hour
	q, batch := Open("q", o, ignore), numbered(1, 6)
	batch[5].Due = time.Now().Add(time.Hour).UnixNano()
	putOrFail(t, q, batch)
	takeFrom(t, q, 3)
	disk := &forbiddingDisk{pattern: pattern}
	if err := errors.Join(q.Close(nil), CheckOn(disk, o.Dir)); err != nil {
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
			if err := q.Unreadable(); !errors.Is(err, fs.ErrPermission) {
				t.Fatalf("without %s, Unreadable returns %v", pattern, err)
			}
			disk.mended.Store(true)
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
