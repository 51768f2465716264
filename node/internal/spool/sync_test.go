package spool

import (
	"errors"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/testdisk"
	"github.com/nsqmesh/nsqmesh/node/message"
)

func TestRetriesAddNoCopiesWhileSyncsFail(t *testing.T) {
	for name, configure := range map[string]func(*Options){
		"after each write":    func(o *Options) { o.SyncEvery = 1 },
		"when a file is full": func(o *Options) { o.MaxBytesPerFile = 1000 },
	} {
		t.Run(name, func(t *testing.T) {
			o := testOptions(t)
			diskOf(o).Fail(testdisk.Sync, "q.*")
			configure(o)
			q, batch := openQueue(t, o, nil), numbered(1, 2)
			batch[1].Body = string(make([]byte, 2000))
			for range 10 {
				if err := q.Put(batch); !errors.Is(err, testdisk.Err) || q.Depth() > 0 {
					t.Fatalf("got %v, with %d messages stored", err, q.Depth())
				}
			}
			diskOf(o).Mend()
			putOrFail(t, q, batch)
			wantIDs(t, takeFrom(t, q, 10), 1, 2)
		})
	}
}

func TestIdleQueueRepeatsAFailedSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := testOptions(t)
		o.SyncTimeout = time.Second
		diskOf(o).Fail(testdisk.Sync, file0)
		putOrFail(t, openQueue(t, o, nil), numbered(1, 2))
		time.Sleep(10*time.Second + time.Millisecond)
		var ops []testdisk.Op
		diskOf(o).Before(func(op testdisk.Op, name string) error {
			if name == file0 && op != testdisk.Read {
				ops = append(ops, op)
			}
			return nil
		})
		time.Sleep(time.Second)
		if synctest.Wait(); !slices.Equal(ops, []testdisk.Op{testdisk.Write, testdisk.Sync}) {
			t.Errorf("got the operations %v, want the records written again and synced", ops)
		}
	})
}

func TestFlushReportsEachSyncThatFails(t *testing.T) {
	for _, pattern := range []string{file0, "*.due.dat", metaName + "*"} {
		o := testOptions(t)
		q := openQueue(t, o, nil)
		batch, _ := deferredBy(1, 2)
		putOrFail(t, q, batch)
		diskOf(o).Fail(testdisk.Sync, pattern)
		for range 2 {
			if q.Flush() == nil {
				t.Errorf("Flush succeeded without a sync of %s", pattern)
			}
		}
		diskOf(o).Mend()
		succeed(t, q.Flush())
	}
}

func TestStartKeepsDueTimesUntilItsRenamesAreSynced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := withFourDelays(t)
		succeed(t, q.Close(nil))
		diskOf(q.options()).Fail(testdisk.Sync, "q"+delayDirSuffix)
		defer diskOf(q.options()).Mend()
		openQueue(t, q.options(), q.deliver)
		if file, err := q.files.disk.Stat(q.files.duePath()); err != nil || file.Size < 4*dueSize {
			t.Errorf("the due file has %d bytes (%v)", file.Size, err)
		}
	})
}

func TestRecordsOfAKilledProcessAreSyncedButNotByAPublish(t *testing.T) {
	for name, next := range map[string]func(*Queue) error{
		"by the timer": func(*Queue) error { time.Sleep(idleAfter + time.Second); return nil },
		"by a stop":    func(q *Queue) error { return q.Close(nil) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o := testOptions(t)
				killed := Open("q", o, nil)
				putOrFail(t, killed, numbered(1, 2))
				killed.closeAll()
				var synced atomic.Bool
				diskOf(o).Before(func(op testdisk.Op, name string) error {
					if op == testdisk.Sync && name == file0 {
						synced.Store(true)
					}
					return nil
				})
				q := openQueue(t, o, nil)
				if putOrFail(t, q, numbered(3, 1)); synced.Load() {
					t.Error("the start or a publish has waited for the sync")
				}
				if succeed(t, next(q)); !synced.Load() {
					t.Error("the records were not synced")
				}
			})
		})
	}
}

// survivesPowerCut reports whether action syncs the directory, and a file is there at the last such sync.
func survivesPowerCut(t *testing.T, o *Options, file string, action func() error) (survives bool) {
	t.Helper()
	diskOf(o).Before(func(op testdisk.Op, name string) error {
		if op == testdisk.Sync && name == filepath.Base(o.Dir) {
			survives = filesLike(t, o, file) != nil
		}
		return nil
	})
	defer diskOf(o).Mend()
	succeed(t, action())
	return survives
}

func TestFirstFileAfterAStartSurvivesAPowerCut(t *testing.T) {
	for name, isRefusedOnce := range map[string]bool{"created at once": false, "created again after a refused batch": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o := testOptions(t)
				o.SyncEvery = 1
				succeed(t, Open("q", o, nil).Close(numbered(1, 2)))
				q := openQueue(t, o, nil)
				takeFrom(t, q, 1) // syncs the directory before the next file exists
				put := func() error { return q.Put(numbered(3, 1)) }
				if isRefusedOnce {
					diskOf(o).Fail(testdisk.Sync, file1)
					if put() == nil || q.files.exists(1) {
						t.Fatal("the batch is accepted, or has left its file")
					}
				}
				if !survivesPowerCut(t, o, file1, put) {
					t.Error("the directory was not synced with the new file")
				}
			})
		})
	}
}

func TestQueueSavedAfterAFailedReadSurvivesAPowerCut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := testOptions(t)
		q := openQueue(t, o, nil)
		failReadAhead(t, q, q.Flush) // which opens the file, so the next sync does not notice the rename
		defer q.mu.Unlock()
		save := func() error {
			_, err := q.saveLocked(nil)
			return err
		}
		if !survivesPowerCut(t, o, file0, save) {
			t.Error("the data file would keep the name .bad")
		}
	})
}

func TestIdleQueueSyncsTheNamesOfNewDelayFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := testOptions(t)
		q := openQueue(t, o, func([]message.Message) {})
		var syncs atomic.Int32
		diskOf(o).Before(func(op testdisk.Op, name string) error {
			if op == testdisk.Sync && name == "q"+delayDirSuffix {
				syncs.Add(1)
			}
			return nil
		})
		defer diskOf(o).Mend()
		deferAndIdle := func(id message.ID, wantSyncs int32) {
			t.Helper()
			putOrFail(t, q, []message.Message{{ID: id, Body: "later", Due: time.Now().Add(time.Hour).UnixNano()}})
			time.Sleep(3 * idleAfter)
			if got := syncs.Load(); got != wantSyncs {
				t.Errorf("after message %d the directory was synced %d times, want %d", id, got, wantSyncs)
			}
		}
		deferAndIdle(1, 1)
		deferAndIdle(2, 1) // goes to the same file
		succeed(t, q.Empty())
		deferAndIdle(3, 2)
	})
}
