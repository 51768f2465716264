package registry

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/testdisk"
)

func succeed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// onTestDisk returns a registry whose files reopened can read, as after a kill.
func onTestDisk(t *testing.T) (*Registry, *testdisk.Disk) {
	disk := new(testdisk.Disk)
	r := New(Options{ID: id(1), Generation: 1, DataPath: t.TempDir(), Disk: disk}, &fakeMembership{})
	t.Cleanup(r.store.closeLog)
	return r, disk
}

func TestQueueThatFollowsADeleteIsSavedOrRefused(t *testing.T) {
	for _, hasLog := range []bool{false, true} {
		for _, op := range []testdisk.Op{testdisk.Write, testdisk.Sync} {
			for _, file := range []string{logFile + "*", "*"} {
				r, disk := onTestDisk(t)
				if r.SetTopic("t", with("c", "d")); hasLog {
					succeed(t, r.Persist())
				}
				other := newTest(2)
				pull(t, other, r)
				deleteTopic(other, "t")
				pull(t, r, other)
				r.RemoveTopic("t")

				disk.Fail(op, file)
				succeed(t, r.PersistDeletes("never-deleted", ""))
				for range 2 {
					if r.PersistDeletes("t", "c") == nil {
						t.Errorf("the delete counts as saved without a %s of %s", op, file)
					}
				}
				disk.Mend()
				succeed(t, r.PersistDeletes("t", "c"))

				r = reopened(t, r.opts.DataPath)
				r.SetTopics(map[string]Topic{"t": with("c", "d")}) // it was created again just before the kill
				pull(t, r, other)
				for _, channel := range []string{"", "c", "d"} {
					wantDeleted(t, r, "t", channel, false)
				}
			}
		}
	}
}

func TestQueueFollowsAnUnsavedDeleteUntilTheNextSave(t *testing.T) {
	r, disk := onTestDisk(t)
	r.SetTopic("t", with("c"))
	deleteTopic(r, "t")
	disk.Fail(testdisk.Write, "*")
	if r.PersistDeletes("t", "c") == nil || r.Persist() == nil || !r.FollowsUnsavedDelete("t", "c") {
		t.Error("the delete counts as saved")
	}
	if r.FollowsUnsavedDelete("t", "older") {
		t.Error("a queue that was not created meanwhile must wait for the save too")
	}
	disk.Mend()
	succeed(t, r.Persist())
	if r.FollowsUnsavedDelete("t", "c") {
		t.Error("the delete still counts as unsaved")
	}
}

func TestFailedSaveIsRetriedSoonUnlessTheStateIsLarge(t *testing.T) {
	if got := retryDelay(1_000_000); got != 30*time.Second {
		t.Errorf("the largest states wait for %v", got)
	}
	for topics, delay := range map[int]time.Duration{0: time.Second, retryEntries: 2 * time.Second} {
		dir := t.TempDir()
		synctest.Test(t, func(t *testing.T) {
			var logged bytes.Buffer
			disk := new(testdisk.Disk)
			r := New(Options{ID: id(1), Generation: 1, DataPath: dir, Disk: disk, Log: slog.New(slog.NewTextHandler(&logged, nil))}, nil)
			for n := range topics {
				r.SetTopic(fmt.Sprint("other", n), with())
			}
			succeed(t, r.Persist())
			runUntilCleanup(t, r)
			isSaved := func() bool {
				synctest.Wait()
				return reopened(t, dir).Lookups.Known("t", "c")
			}

			disk.Fail(testdisk.Write, "*")
			createChannel(r, "t", "c")
			time.Sleep(saveSoon + 4*time.Second) // a multiple of each delay
			synctest.Wait()
			disk.Mend()
			if time.Sleep(delay - time.Millisecond); isSaved() {
				t.Errorf("a state with %d topics is written again before %v", topics, delay)
			}
			if time.Sleep(time.Millisecond); !isSaved() {
				t.Errorf("a state with %d topics is not saved %v after the disk works again", topics, delay)
			}
			if lines := strings.Count(logged.String(), "failed to save the registry"); lines != 1 {
				t.Errorf("the failure is logged %d times in a minute", lines)
			}
		})
	}
}

func TestStopFailsOnlyIfChangesAreUnsaved(t *testing.T) {
	for _, saved := range []bool{true, false} {
		r, disk := onTestDisk(t)
		for _, channel := range []string{"c", "d"} {
			createChannel(r, "t", channel)
			succeed(t, r.Persist())
		}
		if !saved {
			createChannel(r, "t", "e")
		}
		disk.Fail(testdisk.Sync, "*")
		if err := r.closeStore(); (err == nil) != saved {
			t.Errorf("with all saved: %v, the stop returns %v", saved, err)
		}
		wantNames(t, reopened(t, r.opts.DataPath).Lookups.Channels("t"), "c", "d")
	}
}

func TestSaveDuringAStartKeepsTheAgeOfQueues(t *testing.T) {
	r, _ := onTestDisk(t)
	r.SetTopic("t", with("c"))
	want := r.Intents.CreationCounter("t", "c")
	succeed(t, r.Persist())
	r = reopened(t, r.opts.DataPath)
	createTopic(r, "other")
	succeed(t, r.closeStore())
	if got := reopened(t, r.opts.DataPath).Intents.CreationCounter("t", "c"); got != want {
		t.Errorf("got the counter %d, want %d", got, want)
	}
}

func TestLatestHomeWinsAndSurvivesAKill(t *testing.T) {
	r, _ := onTestDisk(t)
	other := newTest(2)
	r.RaiseHome("t", "1")
	other.RaiseHome("t", "2")
	other.RaiseHome("u", "1")
	pull(t, other, r)
	pull(t, r, other)
	wantNames(t, r.ChangedHomes(), "t", "u")
	r.RaiseHome("t", "2")
	wantNames(t, r.ChangedHomes())
	succeed(t, r.Persist())
	for _, r := range []*Registry{r, other, reopened(t, r.opts.DataPath)} {
		wantNames(t, []string{r.Home("t"), r.Home("u")}, "2", "1")
	}
}

func TestCutCatalogDoesNotReplaceAWholeOne(t *testing.T) {
	r := newTest(1)
	r.Intents.Catalog().Apply(propose(r, Delete, "t", "c", false))
	r.Intents.Catalog().Apply(propose(r, Create, "t", "c", false))
	whole := catalogBytes(t, r)
	for n := range len(whole) {
		if r.Intents.Catalog().Restore(strings.NewReader(whole[:n])) == nil || catalogBytes(t, r) != whole {
			t.Fatalf("%d of %d bytes were accepted", n, len(whole))
		}
	}
}

func TestCommittedDeleteOfAnUnknownQueueSavesTheCounter(t *testing.T) {
	r, _ := onTestDisk(t)
	createTopic(r, "other")
	succeed(t, r.Persist())
	author := newTest(2)
	succeed(t, author.JoinMesh(1<<40, false)) // far beyond the margin that a start adds
	author.SetTopic("t", with("c"))
	command := propose(author, Delete, "t", "", false)
	r.Intents.Catalog().Apply(command)
	succeed(t, r.PersistDeletes("t", ""))

	r = reopened(t, r.opts.DataPath)
	r.SetTopics(map[string]Topic{"t": with("c")}) // it was created just before the kill
	r.Intents.Catalog().Apply(command)
	wantDeleted(t, r, "t", "c", false)
}

// The node never had the queue, so none of its own entries changes.
func TestDeleteOfAnotherNodeSurvivesACrash(t *testing.T) {
	r, _ := onTestDisk(t)
	createTopic(r, "other")
	succeed(t, r.Persist())
	author, holder := newTest(2), newTest(3)
	succeed(t, author.JoinMesh(1<<40, false)) // far beyond the margin that a start adds
	holder.SetTopic("t", with("c"))
	pull(t, author, holder)
	deleteTopic(author, "t")
	pull(t, r, author)
	succeed(t, r.PersistDeletes("t", ""))

	r = reopened(t, r.opts.DataPath)
	r.SetTopics(map[string]Topic{"t": with("c")}) // it was created just before the kill
	pull(t, holder, r)
	wantDeleted(t, holder, "t", "c", true)
	pull(t, r, author)
	wantDeleted(t, r, "t", "c", false)
}

func TestDeleteInARestoredCatalogSavesTheCounter(t *testing.T) {
	r, _ := onTestDisk(t)
	createTopic(r, "other")
	succeed(t, r.Persist())
	author := newTest(2)
	succeed(t, author.JoinMesh(1<<40, false)) // far beyond the margin that a start adds
	command := commit(author, deleteOfTopic)
	succeed(t, r.Intents.Catalog().Restore(strings.NewReader(catalogBytes(t, author))))
	succeed(t, r.PersistDeletes("t", ""))

	r = reopened(t, r.opts.DataPath)
	r.SetTopics(map[string]Topic{"t": with("c")}) // it was created just before the kill
	r.Intents.Catalog().Apply(command)
	wantDeleted(t, r, "t", "c", false)
}
