package handback

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/testdisk"
	"github.com/nsqmesh/nsqmesh/node/internal/spool"
	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

var quiet = slog.New(slog.DiscardHandler)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// numbered returns messages whose id, time and body are their number. Those from 90 on are deferred.
func numbered(numbers ...int) (batch []message.Message) {
	for _, n := range numbers {
		m := message.Message{ID: message.ID(n), Timestamp: int64(n), Body: fmt.Sprintf("\xff%d", n)}
		if n >= 90 {
			m.Due = time.Now().Add(time.Hour).Truncate(time.Second).UnixNano()
		}
		batch = append(batch, m)
	}
	return batch
}

func diskOptions(dir string) *spool.Options {
	return (&handBack{Options: Options{DataPath: dir, Disk: new(testdisk.Disk), Log: quiet}}).queueOptions()
}

func fillJournal(t *testing.T, dir, name string, fill func(*journal.Journal)) {
	t.Helper()
	j, err := journal.Open(journal.Options{Dir: filepath.Join(dir, "journal", name), Disk: smallDisk{new(testdisk.Disk)}, Log: quiet})
	must(t, err)
	fill(j)
	must(t, j.Close())
}

// smallDisk keeps the journal's files short, so that a directory is quickly copied.
type smallDisk struct{ *testdisk.Disk }

func (smallDisk) Space() (free, total int64) { return 1 << 40, 1 << 40 }
func (smallDisk) Scale(n int) int            { return max(n/256, 1) }

func withChannels(j *journal.Journal, name journal.Name, channels ...string) (*journal.Topic, []*journal.Cursor) {
	topic := j.Topic(name)
	var cursors []*journal.Cursor
	for _, channel := range channels {
		c, _ := topic.OpenCursor(channel, 0, func([]message.Message) {})
		cursors = append(cursors, c)
	}
	topic.SetOpen(len(channels) > 0)
	return topic, cursors
}

// stoppedNode returns a data directory with messages in all kinds of places, which wantQueues lists.
func stoppedNode(t *testing.T) string {
	dir := t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, "nsqd.dat"),
		[]byte(`{"topics":[{"name":"orders","paused":true,"channels":[{"name":"a","paused":true}]}],"version":"1.3.0"}`), 0o600))
	fillJournal(t, dir, "disk", func(j *journal.Journal) {
		topic, _ := withChannels(j, journal.Name{Topic: "orders"}, "a", "b")
		must(t, topic.Publish(numbered(10)))
		own, _ := withChannels(j, journal.Name{Topic: "orders", Channel: "a"}, "a")
		must(t, own.Publish(numbered(15)))
	})
	fillJournal(t, dir, "fsync", func(j *journal.Journal) {
		own, _ := withChannels(j, journal.Name{Topic: "orders", Channel: "a"}, "a")
		must(t, own.Publish(numbered(7, 1, 2, 3))) // a crash has left 3 in the disk queue too
		topic, cursors := withChannels(j, journal.Name{Topic: "orders"}, "a", "b")
		must(t, topic.Publish(numbered(11, 12, 13, 90)))
		taken, err := cursors[1].Take(2)
		must(t, err)
		cursors[1].Finish(taken[0].ID)
		taken[1].Attempts, taken[1].Due = 1, message.InFlightUntil(time.Now().Add(time.Hour).UnixNano())
		cursors[1].Update(taken[1:])
		topic.SetOpen(false)
		must(t, topic.Publish(numbered(95)))
		lonely, _ := withChannels(j, journal.Name{Topic: "lonely"})
		must(t, lonely.Publish(numbered(20)))
	})
	must(t, spool.Open(queue.QueueName("orders", "a"), diskOptions(dir), nil).Close(numbered(3, 4, 5)))
	sameBatch := numbered(21)
	sameBatch[0].Timestamp = 20
	must(t, spool.Open("lonely", diskOptions(dir), nil).Close(sameBatch))
	must(t, spool.Open(queue.FlightCopiesName("orders", "b"), diskOptions(dir), nil).Close(numbered(6)))
	return dir
}

var wantQueues = map[string]string{
	"orders":                       "95 later",
	queue.QueueName("orders", "a"): "15 7 1 2 3 4 5 10 11 12 13 90 later",
	queue.QueueName("orders", "b"): "6 10 12 again 13 90 later",
	"lonely":                       "20 21",
}

// queuesIn describes the messages of all disk queues in a directory.
func queuesIn(t *testing.T, dir string) map[string]string {
	all := map[string]string{}
	metas, _ := filepath.Glob(filepath.Join(dir, "*.diskqueue.meta.dat"))
	for _, meta := range metas {
		name := strings.TrimSuffix(filepath.Base(meta), ".diskqueue.meta.dat")
		var words []string
		for m, err := range (spool.Stopped{Name: name, Options: diskOptions(dir)}).Messages() {
			must(t, err)
			words = append(words, strings.TrimPrefix(m.Body, "\xff"))
			if m.Attempts > 0 {
				words = append(words, "again")
			}
			if m.Due > 0 {
				words = append(words, "later")
			}
		}
		all[name] = strings.Join(words, " ")
	}
	return all
}

func handBackIn(ctx context.Context, dir string, disk *testdisk.Disk) (Result, error) {
	return Run(ctx, Options{DataPath: dir, Disk: disk, Log: quiet})
}

func wantHandedBack(t *testing.T, dir string) {
	t.Helper()
	if got := queuesIn(t, dir); !maps.Equal(got, wantQueues) {
		t.Fatalf("got the queues %q, want %q", got, wantQueues)
	}
	for _, pattern := range []string{"journal/*", stageDir, MarkFile} {
		if left, _ := filepath.Glob(filepath.Join(dir, pattern)); len(left) > 0 {
			t.Fatalf("%s is left", left)
		}
	}
}

func TestEachQueueGetsItsMessagesOnceAndInOrder(t *testing.T) {
	dir := stoppedNode(t)
	for _, want := range []int64{16, 0} {
		result, err := handBackIn(t.Context(), dir, new(testdisk.Disk))
		if err != nil || result.Messages != want || result.Deferred != min(want, 3) || result.Retained != 0 {
			t.Fatalf("got %+v and %v, want %d messages", result, err, want)
		}
		wantHandedBack(t, dir)
	}
	const want = `{"topics":[{"name":"orders","paused":true,"channels":[{"name":"a","paused":true},{"name":"b","paused":false}]},` +
		`{"name":"lonely","paused":false,"channels":null}],"version":"1.3.0"}`
	if got, _ := os.ReadFile(filepath.Join(dir, "nsqd.dat")); string(got) != want {
		t.Errorf("nsqd.dat is %s", got)
	}
}

// failingFrom returns a disk on which the changes that fail chooses do so from the nth on. failed is set by the first.
func failingFrom(n int, failed *bool, fails func(testdisk.Op) error) *testdisk.Disk {
	disk := new(testdisk.Disk)
	disk.Before(func(op testdisk.Op, _ string) error {
		err := fails(op)
		if err == nil {
			return nil
		}
		if n--; n >= 0 {
			return nil
		}
		*failed = true
		return err
	})
	return disk
}

func TestRunThatEndsAtAnyStepIsCompletedByTheNext(t *testing.T) {
	original := stoppedNode(t)
	before := queuesIn(t, original)
	for name, fails := range map[string]func(testdisk.Op) error{
		"kill": func(op testdisk.Op) error {
			if op == testdisk.Write || op == testdisk.Rename || op == testdisk.Remove {
				return testdisk.Err
			}
			return nil
		},
		"full disk": func(op testdisk.Op) error {
			if op == testdisk.Write || op == testdisk.Sync {
				return syscall.ENOSPC
			}
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			for n, failed := 0, true; failed; n++ {
				dir := t.TempDir()
				must(t, os.CopyFS(dir, os.DirFS(original)))
				failed = false
				_, runErr := handBackIn(t.Context(), dir, failingFrom(n, &failed, fails))
				if n%2 == 0 {
					must(t, Recover(t.Context(), Options{DataPath: dir, Disk: new(testdisk.Disk), Log: quiet}))
					if left, _ := filepath.Glob(filepath.Join(dir, "nsqmesh.hand*-back")); len(left) > 0 {
						t.Fatalf("step %d: a start leaves %s", n, left)
					}
				}
				_, markErr := os.Stat(filepath.Join(dir, MarkFile))
				_, journalErr := os.Stat(filepath.Join(dir, "journal", "fsync"))
				if runErr == nil {
					wantHandedBack(t, dir)
				} else if markErr != nil && journalErr == nil && !maps.Equal(queuesIn(t, dir), before) {
					t.Fatalf("step %d: a node would deliver %q beside its journals", n, queuesIn(t, dir))
				}
				_, err := handBackIn(t.Context(), dir, new(testdisk.Disk))
				must(t, err)
				wantHandedBack(t, dir)
			}
		})
	}
}

func TestJournalIsRetiredOnlyAfterTheQueuesAreSynced(t *testing.T) {
	dir, disk, unsynced := stoppedNode(t), new(testdisk.Disk), map[string]bool{}
	disk.Before(func(op testdisk.Op, name string) error {
		switch {
		case op == testdisk.Write && strings.HasSuffix(name, ".dat") && !strings.HasSuffix(name, ".meta.dat"):
			unsynced[name] = true
		case op == testdisk.Rename && strings.HasSuffix(name, ".dat"):
			unsynced[filepath.Base(dir)] = true
		case op == testdisk.Sync:
			delete(unsynced, name)
		case op == testdisk.Rename && strings.HasPrefix(name, retiredPrefix):
			maps.DeleteFunc(unsynced, func(name string, _ bool) bool { return strings.Contains(name, "+flight") })
			if len(unsynced) > 0 {
				t.Errorf("%s is retired before %v is synced", name, slices.Collect(maps.Keys(unsynced)))
			}
		}
		return nil
	})
	_, err := handBackIn(t.Context(), dir, disk)
	must(t, err)
}

func TestInterruptedRunChangesNoQueue(t *testing.T) {
	dir := stoppedNode(t)
	before := queuesIn(t, dir)
	ctx, interrupt := context.WithCancel(t.Context())
	interrupt()
	if _, err := handBackIn(ctx, dir, new(testdisk.Disk)); !errors.Is(err, context.Canceled) || !maps.Equal(queuesIn(t, dir), before) {
		t.Errorf("got %v and the queues %q", err, queuesIn(t, dir))
	}
}

func TestMessagesBetweenTwoJournalsAreRefused(t *testing.T) {
	dir := stoppedNode(t)
	fillJournal(t, dir, "fsync", func(j *journal.Journal) {
		j.Topic(journal.Name{Topic: "lonely"}).SetStage(journal.Leaving, "elsewhere")
	})
	if _, err := handBackIn(t.Context(), dir, new(testdisk.Disk)); err == nil || !strings.Contains(err.Error(), "topic lonely were moving") {
		t.Errorf("got %v", err)
	}
}

func TestDamagedJournalIsKept(t *testing.T) {
	dir := stoppedNode(t)
	fillJournal(t, dir, "fsync", func(j *journal.Journal) {
		for _, body := range []string{"to be damaged", "intact"} {
			must(t, j.Topic(journal.Name{Topic: "lonely"}).Publish([]message.Message{{ID: 30, Timestamp: 30, Body: body}}))
		}
	})
	segments, _ := filepath.Glob(filepath.Join(dir, "journal", "fsync", "log", "*"))
	for _, path := range segments {
		content, _ := os.ReadFile(path)
		must(t, os.WriteFile(path, bytes.Replace(content, []byte("to be damaged"), []byte("is damaged..."), 1), 0o600))
	}
	result, err := handBackIn(t.Context(), dir, new(testdisk.Disk))
	if err != nil || len(result.Damaged) != 1 || queuesIn(t, dir)["lonely"] != "20 21 intact" {
		t.Fatalf("got %+v, %v and the queues %q", result, err, queuesIn(t, dir))
	}
	_, err = os.Stat(filepath.Join(result.Damaged[0], "log"))
	must(t, err)
}
