package spool

import (
	"bytes"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/internal/testing/simdisk"
	"github.com/nsqmesh/nsqmesh/internal/testing/testdisk"
	"github.com/nsqmesh/nsqmesh/node/message"
)

func TestRestartsSkipNoFileNumber(t *testing.T) {
	o := testOptions(t)
	dirContent{metaName: metaOf(1, 0, 0, 1, 0), file0: rawRecords(1, 1)}.write(t, o.Dir)
	putOrFail(t, openQueue(t, o, nil), numbered(2, 1))
	if filesLike(t, o, file1) == nil {
		t.Errorf("got the files %q", filesLike(t, o, "*"))
	}
}

// failingStat is a disk that cannot describe the first data file.
type failingStat struct{ files.OS }

func (d failingStat) Stat(path string) (files.Entry, error) {
	if filepath.Base(path) == file0 {
		return files.Entry{}, syscall.EIO
	}
	return d.OS.Stat(path)
}

func TestFileOfUnknownSizeIsKept(t *testing.T) {
	o := testOptions(t)
	o.Disk = failingStat{}
	dirContent{metaName: metaOf(2, 0, 0, 1, rawSize), file0: rawRecords(1, 1), file1: rawRecords(2, 1)}.write(t, o.Dir)
	if q := openQueue(t, o, nil); q.Unreadable() == nil || filesLike(t, o, file0) == nil {
		t.Errorf("got the error %v and the files %q", q.Unreadable(), filesLike(t, o, "*"))
	}
}

func TestFailedSyncIsMadeUpFor(t *testing.T) {
	for name, c := range map[string]struct {
		delay    time.Duration
		deliver  func([]message.Message)
		failures int64
	}{
		"data file":   {0, nil, 3},
		"due file":    {time.Hour, nil, 1},
		"delay files": {time.Hour, func([]message.Message) {}, 2},
	} {
		synctest.Test(t, func(t *testing.T) {
			o, disk := testOptions(t), simdisk.New(rand.New(rand.NewPCG(1, 1)))
			o.Disk = disk
			q, batch := Open("q", o, c.deliver), numbered(1, 1000)
			for i := range batch {
				batch[i].Due = time.Now().Add(c.delay).UnixNano()
			}
			putOrFail(t, q, batch)
			for disk.Unsynced.Store(c.failures); disk.Unsynced.Load() > 0; {
				q.mu.Lock()
				err := q.delays.store.sync()
				q.mu.Unlock()
				if err == nil {
					_, _ = q.Save(nil)
				}
			}
			if _, err := q.Save(nil); err != nil {
				t.Fatal(err)
			}
			_ = disk.SyncDir(q.files.delayDir())
			written := disk.Contents()
			for path, content := range disk.Restart(false).Contents() {
				if !bytes.Equal(content, written[path]) {
					t.Errorf("%s: %s is not on the disk", name, filepath.Base(path))
				}
			}
		})
	}
}

func TestMessagesAfterAFailedSyncBeginAnotherFile(t *testing.T) {
	o := testOptions(t)
	diskOf(o).Fail(testdisk.Sync, "q.*")
	q := openQueue(t, o, nil)
	putOrFail(t, q, numbered(1, 1))
	_ = q.Flush()
	diskOf(o).Mend()
	putOrFail(t, q, numbered(2, 1))
	dirContent{file0: make([]byte, rawSize)}.write(t, o.Dir)
	wantIDs(t, takeFrom(t, q, 2), 2)
}

func TestMissingFileIsAwaitedForAWhile(t *testing.T) {
	for path, delay := range map[string]time.Duration{file0: 0, "q" + delayDirSuffix: time.Second} {
		for away, want := range map[time.Duration][]message.ID{3 * time.Second: {1, 2, 3}, time.Minute: {3}} {
			synctest.Test(t, func(t *testing.T) {
				var in inbox
				o := testOptions(t)
				q, batch := openQueue(t, o, in.deliver), numbered(1, 2)
				q.Delays().Start(func() { q.Want(10) })
				for i := range batch {
					batch[i].Due = time.Now().Add(delay).UnixNano()
				}
				putOrFail(t, q, batch)
				closeAsIdle(t, q)

				move(t, filepath.Join(o.Dir, path), filepath.Join(o.Dir, "away"))
				putOrFail(t, q, numbered(3, 1))
				q.Want(10)
				time.Sleep(away)
				move(t, filepath.Join(o.Dir, "away"), filepath.Join(o.Dir, path))
				time.Sleep(3 * pullRetry)
				if got := slices.Sorted(slices.Values(message.IDs(in.messages()))); !slices.Equal(got, want) || q.Depth() != 0 {
					t.Errorf("%s was away for %v: got %d and the depth %d, want %d", path, away, got, q.Depth(), want)
				}
			})
		}
	}
}

func TestOversizedMessageIsKept(t *testing.T) {
	for limit, wantFiles := range map[int64]int{100: 2, 1000: 1} { // the limit falls before the write, or after it
		o, batch := testOptions(t), numbered(1, 3)
		o.MaxMsgSize, batch[1].Body = limit, strings.Repeat("x", 500)
		if err := Open("q", o, nil).Close(batch); err != nil {
			t.Fatal(err)
		}
		if got := filesLike(t, o, "*.0*.dat"); len(got) != wantFiles { // a stock nsqd gives up the rest of its file
			t.Errorf("got the files %q, want %d", got, wantFiles)
		}
		o.MaxMsgSize = 100
		wantIDs(t, takeFrom(t, openQueue(t, o, nil), 10), 1, 2, 3)
	}
}

func TestDamagedLengthIsNoOversizedMessage(t *testing.T) {
	o, content := testOptions(t), rawRecords(1, 50)
	o.MaxMsgSize = 100
	content[rawSize+2] ^= 1
	dirContent{file0: content}.write(t, o.Dir)
	wantIDs(t, takeFrom(t, openQueue(t, o, nil), 50), 1)
}

func TestLentMessagesSurviveAKillUntilTheyAreReleased(t *testing.T) {
	o := testOptions(t)
	o.SyncEvery, o.MaxBytesPerFile = 1, 3*rawSize
	q := openQueue(t, o, nil)
	putOrFail(t, q, numbered(1, 5))
	wantAfterKill := func(first message.ID) {
		t.Helper()
		killed := *o
		killed.Dir = t.TempDir()
		if err := os.CopyFS(killed.Dir, os.DirFS(o.Dir)); err != nil {
			t.Fatal(err)
		}
		wantIDs(t, takeFrom(t, openQueue(t, &killed, nil), 10), idRange(first, 5)...)
	}
	for _, want := range [][]message.ID{{1, 2}, {3}, {4, 5}} {
		batch, _ := q.Lend(nil, 2)
		q.Return(batch)
		batch, _ = q.Lend(nil, 2)
		wantIDs(t, batch, want...)
		closeAsIdle(t, q)
		wantAfterKill(want[0])
		q.Release()
		wantAfterKill(want[len(want)-1] + 1)
	}
}
