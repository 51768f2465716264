package spool

import (
	"math/rand/v2"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/internal/testing/testdisk"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// tightDisk stores only the beginning of a large write, and lets readers see that before it fails.
type tightDisk struct{ testdisk.Disk }

type tightFile struct{ files.Handle }

func (d *tightDisk) Open(path string, flags int) (files.Handle, error) {
	h, err := d.Disk.Open(path, flags)
	if err != nil {
		return nil, err
	}
	return tightFile{h}, nil
}

func (f tightFile) WriteAt(b []byte, offset int64) (int, error) {
	const room = 8 << 10
	n, err := f.Handle.WriteAt(b[:min(len(b), room)], offset)
	if err != nil || n == len(b) {
		return n, err
	}
	synctest.Wait()
	return n, syscall.ENOSPC
}

// go-diskqueue reads ahead on its own goroutine, so only some of the refusals meet a read.
func TestRefusedBatchLeavesNoTrace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := testOptions(t)
		o.Disk = &tightDisk{}
		q, random := openQueue(t, o, nil), rand.New(rand.NewPCG(1, 1))
		put := func(first message.ID, n int) error {
			batch := numbered(first, n)
			for i := range batch {
				batch[i].Body = strings.Repeat("x", 500+random.IntN(1000))
			}
			return q.Put(batch)
		}
		succeed(t, put(1, 1))
		for id := message.ID(1); id < 1000; id++ {
			succeed(t, put(id+1, 1))
			wantIDs(t, takeFrom(t, q, 1), id)
			if random.IntN(2) == 0 && put(1_000_000, 2*shortPut) == nil {
				t.Fatal("the disk has taken a large batch")
			}
		}
	})
}

func TestOnlyAQueueThatWasReadToItsEndGivesUpItsFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := openQueue(t, testOptions(t), nil)
		want := func(when string, freed bool) {
			if got := q.ReclaimIfEmpty(); got != freed {
				t.Errorf("%s: it has freed space: %t", when, got)
			}
		}
		want("unused", false)
		succeed(t, q.Put(numbered(1, 1)))
		want("with a message", false)
		_, err := q.Lend(nil, 1)
		succeed(t, err)
		want("with a lent message", false)
		q.Release()
		want("read", true)
		want("a second time", false)
	})
}

func TestFilesFollowTheSizeThatTheDiskAllowsNow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, size := testOptions(t), int64(1<<20)
		o.FileSize = func() int64 { return size }
		q := openQueue(t, o, nil)
		succeed(t, q.Put(numbered(1, 2)))
		size = 1
		succeed(t, q.Put(numbered(3, 2)))
		if found, _ := filepath.Glob(filepath.Join(o.Dir, "q.diskqueue.0*.dat")); len(found) != 3 {
			t.Errorf("got the files %q, want one for the first batch and two for the second", found)
		}
		wantIDs(t, takeFrom(t, q, 9), 1, 2, 3, 4)
	})
}

func TestBatchThatFailsInALaterFileIsGoneAfterACrashToo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, afterCrash := testOptions(t), testOptions(t)
		o.MaxBytesPerFile = 1
		q := openQueue(t, o, nil)
		succeed(t, q.Put(numbered(1, 1)))
		diskOf(o).Fail(testdisk.Write, filepath.Base(q.files.dataPath(2)))
		refused := numbered(2, 2)
		refused[0].Due = time.Now().Add(time.Hour).UnixNano()
		if q.Put(refused) == nil || q.files.exists(1) || q.files.exists(2) || len(q.due.byID) > 0 {
			t.Error("the refused batch has left files or due times")
		}
		copyOver(t, o.Dir, afterCrash.Dir)
		if q = openQueue(t, afterCrash, nil); q.Depth() != 1 {
			t.Errorf("a start finds %d messages, want one", q.Depth())
		}
	})
}

func TestNoBatchIsAcceptedWhileEarlierOnesCannotBeSynced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := testOptions(t)
		o.SyncTimeout = time.Second
		q := openQueue(t, o, nil)
		succeed(t, q.Put(numbered(1, 1)))
		diskOf(o).Fail(testdisk.Sync, file0)
		defer diskOf(o).Mend()
		time.Sleep(2 * o.SyncTimeout)
		takeFrom(t, q, 1)
		if q.Put(numbered(2, 1)) == nil {
			t.Error("the batch is accepted")
		}
	})
}

func TestBatchGoesOnWhereItHasFailedOnceSpaceIsFreed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := testOptions(t)
		o.MaxBytesPerFile = 1
		q := openQueue(t, o, nil)
		succeed(t, q.Put(numbered(1, 2)))
		diskOf(o).Fail(testdisk.Remove, file0)
		if takeFrom(t, q, 1); !q.files.exists(0) {
			t.Fatal("there is no file left that could be freed")
		}
		diskOf(o).Before(func(op testdisk.Op, name string) error {
			if op == testdisk.Write && name == filepath.Base(q.files.dataPath(3)) && q.files.exists(0) {
				return syscall.ENOSPC
			}
			return nil
		})
		succeed(t, q.Put(numbered(3, 2)))
		wantIDs(t, takeFrom(t, q, 9), 2, 3, 4)
	})
}

func TestQueueGoesOnAfterARefusedBatchInADamagedFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := testOptions(t)
		o.MaxBytesPerFile = 1
		q := openQueue(t, o, nil)
		damage := sync.OnceFunc(func() { dirContent{file0: make([]byte, rawSize)}.write(t, o.Dir) })
		diskOf(o).Before(func(op testdisk.Op, name string) error {
			if op == testdisk.Write && name == file1 {
				damage()
				return testdisk.Err
			}
			return nil
		})
		if q.Put(numbered(1, 2)) == nil || filesLike(t, o, file0+".bad") == nil {
			t.Fatal("the batch is accepted, or its first file is not set aside")
		}
		diskOf(o).Mend()
		succeed(t, q.Put(numbered(3, 1)))
		wantIDs(t, takeFrom(t, q, 1), 3)
	})
}

// A start counts records from the meta file's write position, which must not lie within one.
func TestMessageInThePlaceOfARefusedOneSurvivesACrash(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, afterCrash := testOptions(t), testOptions(t)
		o.Disk = &tightDisk{}
		q := openQueue(t, o, nil)
		succeed(t, q.Put(numbered(1, 1)))
		if q.Put([]message.Message{{ID: 2, Body: "short"}, {ID: 3, Body: strings.Repeat("x", writeBytes)}}) == nil {
			t.Fatal("the disk has taken a large batch")
		}
		succeed(t, q.Put([]message.Message{{ID: 4, Body: "longer"}}))
		copyOver(t, o.Dir, afterCrash.Dir)
		wantIDs(t, takeFrom(t, openQueue(t, afterCrash, nil), 9), 1, 4)
	})
}
