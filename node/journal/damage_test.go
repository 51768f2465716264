package journal

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/simdisk"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/raftstore/wal"
)

// breakLog makes the next write fail, like a disk that is briefly full or broken.
func breakLog(t *testing.T, j *Journal) {
	t.Helper()
	must(t, j.Flush())
	j.o.Disk.(*simdisk.Disk).Unsynced.Store(1)
}

func flipBit(t *testing.T, d *simdisk.Disk, text string) {
	t.Helper()
	if !d.FlipBit(text) {
		t.Fatalf("%q is in no file", text)
	}
}

func TestChangesAreWrittenAfterAFailedWrite(t *testing.T) {
	synctest.Test(t, testChangesAreWrittenAfterAFailedWrite)
}

func testChangesAreWrittenAfterAFailedWrite(t *testing.T) {
	disk := newDisk(1)
	j := openOn(t, disk, Options{})
	topic, gone := j.topic("orders"), j.topic("gone")
	topic.SetOpen(true)
	subscribe(t, topic, "old")
	publish(t, gone, numbered(0, 3)...)
	breakLog(t, j)
	topic.SetOpen(false) // as when its last channel is removed
	if j.RemoveChannel("old", topic.Name()) == nil || gone.Remove() == nil {
		t.Error("a failed write was not reported")
	}
	if err := topic.Publish(batch("refused")); err == nil {
		t.Error("published in the second after a failed write")
	}
	topic.SetOpen(true)
	again := subscribeWithRetry(t, topic, "old")
	publish(t, topic, numbered(3, 5)...)
	if got := again.take(t, 2); !slices.Equal(got, numbered(3, 5)) {
		t.Errorf("a re-created channel got %q, want messages 3 and 4", got)
	}
	topic.SetOpen(false)
	publish(t, topic, numbered(5, 7)...)
	if err := j.Close(); err != nil {
		t.Fatal(err)
	}
	j = openOn(t, disk, Options{})
	if names := j.names(); !slices.Equal(names, []string{"orders"}) {
		t.Errorf("got topics %q, want only orders", names)
	}
	if n := j.topic("orders").Waiting(); n != 2 {
		t.Errorf("%d messages wait in the topic, want 2", n)
	}
}

// subscribeWithRetry subscribes as soon as the journal can write again.
func subscribeWithRetry(t *testing.T, topic *Topic, channel string) *consumer {
	t.Helper()
	for {
		if topic.Flush() == nil {
			return subscribe(t, topic, channel)
		}
		time.Sleep(10 * time.Millisecond)
	}
}

func TestChannelKeepsMessagesAfterAFailedWrite(t *testing.T) {
	synctest.Test(t, testChannelKeepsMessagesAfterAFailedWrite)
}

func testChannelKeepsMessagesAfterAFailedWrite(t *testing.T) {
	j := openOn(t, newDisk(1), Options{})
	topic := j.topic("orders")
	topic.SetOpen(true)
	c := subscribe(t, topic, "billing")
	publish(t, topic, numbered(0, 3)...)
	breakLog(t, j)
	c.take(t, 1)
	if topic.Publish(batch("refused")) == nil {
		t.Fatal("the write did not fail")
	}
	topic.OpenCursor("billing", 0, c.receive)
	if got := c.take(t, 3); !slices.Equal(got, numbered(0, 3)) || !slices.Contains(topic.Channels(), "billing") {
		t.Errorf("got %q and channels %q, want messages 0 to 2 and billing", got, topic.Channels())
	}
}

func TestDamagedEntryLosesOnlyItsOwnMessages(t *testing.T) {
	disk := newDisk(1)
	j := openOn(t, disk, Options{})
	topic := j.topic("orders")
	topic.SetOpen(true)
	c := subscribe(t, topic, "billing")
	publish(t, topic, "first", "second")
	c.take(t, 2)
	c.finish("first")
	publish(t, topic, "third")
	publish(t, topic, "damaged")
	publish(t, topic, "fourth", "fifth")
	c.take(t, 6)
	publish(t, topic, "sixth")
	c.finish("fourth")
	if err := j.Close(); err != nil {
		t.Fatal(err)
	}
	flipBit(t, disk, "damaged")
	j = openOn(t, disk, Options{})
	if j.Stats().Damaged != 1 {
		t.Errorf("got %d damaged entries, want 1", j.Stats().Damaged)
	}
	if got := subscribe(t, j.topic("orders"), "billing").take(t, 4); !slices.Equal(got, []string{"second", "third", "fifth", "sixth"}) {
		t.Errorf("got %q, want second, third, fifth and sixth", got)
	}
}

func TestChannelKeepsItsMessagesIfTheEntryThatCreatedItIsDamaged(t *testing.T) {
	for name, c := range map[string]struct{ first, read bool }{"first": {true, false}, "second": {}, "second, which has read": {false, true}} {
		inBubble(t, name, func(t *testing.T) {
			disk := newDisk(1)
			j := openOn(t, disk, Options{})
			topic := j.topic("orders")
			if !c.first {
				orders(t, j)
				publish(t, topic, "before")
			}
			lost := subscribe(t, topic, "damaged")
			topic.SetOpen(true)
			publish(t, topic, numbered(0, 5)...)
			if c.read {
				lost.take(t, 2)
			}
			must(t, j.Close())
			flipBit(t, disk, "damaged")
			topic = openOn(t, disk, Options{}).topic("orders")
			time.Sleep(lostCursorGrace / 2)
			again := subscribe(t, topic, "damaged")
			topic.SetOpen(true)
			if got := again.take(t, 5); !slices.Equal(got, numbered(0, 5)) {
				t.Errorf("got %q, want messages 0 to 4", got)
			}
			if time.Sleep(lostCursorGrace); subscribe(t, topic, "new").cursor.Depth() != 0 {
				t.Error("a channel that is created later gets old messages")
			}
		})
	}
}

// TestNoDamagedEntryCostsOtherMessages damages each entry in turn, of a topic that was deleted, created again and told to retain.
func TestNoDamagedEntryCostsOtherMessages(t *testing.T) {
	for damaged := range uint64(6) {
		inBubble(t, fmt.Sprint("entry ", damaged+1), func(t *testing.T) {
			disk, hour := newDisk(1), Retention{Age: time.Hour}
			j := openOn(t, disk, Options{})
			publish(t, j.topic("orders"), "old")
			must(t, j.topic("orders").Remove())
			topic, c := orders(t, j)
			must(t, j.Flush())
			topic.Retain(hour)
			must(t, j.Flush())
			publish(t, topic, "first")
			publish(t, topic, numbered(0, 3)...)
			at, err := j.replica.files.PlaceOf(damaged + 1)
			must(t, err)
			c.take(t, 4)
			c.finish(numbered(0, 2)...)
			must(t, j.Close())
			disk.Damage(func(path string, content []byte) bool {
				if path == filepath.Join("journal", at.File) {
					content[at.Offset] ^= 2
				}
				return path == filepath.Join("journal", at.File)
			})
			j = openOn(t, disk, Options{})
			var unfinished []string
			must(t, j.topic("orders").Read(func(m Stored) error { unfinished = append(unfinished, m.Body); return nil }))
			if !slices.Contains(unfinished, numbered(2, 3)[0]) {
				t.Errorf("got %q, want message 2 among them", unfinished)
			}
			topic, _ = orders(t, j)
			topic.Retain(hour)
			time.Sleep(2 * lostCursorGrace)
			var history []string
			_, err = topic.History(1, func(_ uint64, m *message.Message) bool { history = append(history, m.Body); return true })
			if err != nil || len(history) < 3 || !slices.Equal(history[len(history)-3:], numbered(0, 3)) || j.Stats().Damaged != 1 {
				t.Errorf("got the history %q, %d damaged parts and %v, want messages 0 to 2 at its end", history, j.Stats().Damaged, err)
			}
		})
	}
}

func TestMessagesWaitInTheTopicIfItsOnlyChannelIsLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := newDisk(1)
		j := openOn(t, disk, Options{})
		topic := j.topic("orders")
		subscribe(t, topic, "lost channel")
		topic.SetOpen(true)
		must(t, j.Flush())
		publish(t, topic, "damaged", "too")
		publish(t, topic, numbered(0, 5)...)
		must(t, j.Close())
		flipBit(t, disk, "lost channel")
		flipBit(t, disk, "damaged")
		var log strings.Builder
		j, err := Open(Options{Dir: "journal", Log: slog.New(slog.NewTextHandler(&log, nil)), Disk: disk})
		must(t, err)
		time.Sleep(2 * lostCursorGrace)
		must(t, j.Close())
		if !strings.Contains(log.String(), "topic=orders messages=2") {
			t.Errorf("the log does not name the topic and its lost messages:\n%s", &log)
		}
		_, c := orders(t, openOn(t, disk, Options{}))
		if got := c.take(t, 5); !slices.Equal(got, numbered(0, 5)) {
			t.Errorf("got %q, want messages 0 to 4", got)
		}
	})
}

func TestIdleJournalSavesOneSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j := openOn(t, newDisk(1), Options{fileBytes: fileBytes})
		publish(t, j.topic("orders"), "x")
		if time.Sleep(10 * idleDelay); len(j.replica.files.Snapshots()) != 1 {
			t.Errorf("got %d snapshots, want 1", len(j.replica.files.Snapshots()))
		}
	})
}

func TestDamagedEntryLeavesOtherMessagesDeferred(t *testing.T) {
	synctest.Test(t, testDamagedEntryLeavesOtherMessagesDeferred)
}

func testDamagedEntryLeavesOtherMessagesDeferred(t *testing.T) {
	disk := newDisk(1)
	j := openOn(t, disk, Options{})
	topic := j.topic("orders")
	topic.SetOpen(true)
	c := subscribe(t, topic, "billing")
	const due = 1 << 62
	if err := topic.Publish([]message.Message{{ID: 1 << 40, Body: "later", Due: due}}); err != nil {
		t.Fatal(err)
	}
	_, err := c.cursor.Take(1)
	must(t, err)
	publish(t, topic, "damaged") // in one entry with that delivery
	c.take(t, 1)
	if err := j.Close(); err != nil {
		t.Fatal(err)
	}
	flipBit(t, disk, "damaged")
	got, err := subscribe(t, openOn(t, disk, Options{}).topic("orders"), "billing").cursor.Take(1)
	if err != nil || len(got) != 1 || got[0].Due != due {
		t.Errorf("got %+v, %v; want the deferred message with its due time", got, err)
	}
}

// TestDeadLetterIsInExactlyOneTopic checks that a message stays in its channel if the entry that moves it is lost.
func TestDeadLetterIsInExactlyOneTopic(t *testing.T) {
	for name, lost := range map[string]bool{"stored": false, "lost": true} {
		t.Run(name, func(t *testing.T) {
			disk := newDisk(1)
			j := openOn(t, disk, Options{})
			topic, dead := j.topic("orders"), j.topic("dead")
			topic.SetOpen(true)
			c := subscribe(t, topic, "billing")
			publish(t, topic, "fails")
			c.take(t, 1)
			for id := range c.got {
				if err := dead.Move(batch("dead letter"), []message.ID{id}, c.cursor); err != nil {
					t.Fatal(err)
				}
			}
			if n := len(c.cursor.Unfinished()); n > 0 || dead.Waiting() != 1 {
				t.Errorf("the channel has %d messages, the other topic %d, want 0 and 1", n, dead.Waiting())
			}
			if err := j.Close(); err != nil {
				t.Fatal(err)
			}
			want := [2]int64{0, 1}
			if lost {
				flipBit(t, disk, "dead letter")
				want = [2]int64{1, 0}
			}
			j = openOn(t, disk, Options{})
			if got := [2]int64{subscribe(t, j.topic("orders"), "billing").cursor.Depth(), j.topic("dead").Waiting()}; got != want {
				t.Errorf("the topics have %v messages, want %v", got, want)
			}
		})
	}
}

func TestDeadLetterStaysInItsChannelWhenTheWriteFails(t *testing.T) {
	synctest.Test(t, testDeadLetterStaysInItsChannelWhenTheWriteFails)
}

func testDeadLetterStaysInItsChannelWhenTheWriteFails(t *testing.T) {
	disk := newDisk(1)
	j := openOn(t, disk, Options{})
	topic := j.topic("orders")
	topic.SetOpen(true)
	c := subscribe(t, topic, "billing")
	publish(t, topic, "fails")
	c.take(t, 1)
	breakLog(t, j)
	for id := range c.got {
		if j.topic("dead").Move(batch("dead letter"), []message.ID{id}, c.cursor) == nil {
			t.Error("the write did not fail")
		}
	}
	subscribeWithRetry(t, topic, "other")
	if err := j.Close(); err != nil {
		t.Fatal(err)
	}
	j = openOn(t, disk, Options{})
	if d, n := subscribe(t, j.topic("orders"), "billing").cursor.Depth(), j.topic("dead").Waiting(); d != 1 || n != 0 {
		t.Errorf("the channel has %d messages, the other topic %d, want 1 and 0", d, n)
	}
}

// TestLargeCursorIsWrittenInParts ends the log after each record of a cursor whose changes do not fit into one.
func TestLargeCursorIsWrittenInParts(t *testing.T) { synctest.Test(t, testLargeCursor) }

func testLargeCursor(t *testing.T) {
	j := openOn(t, newDisk(1), Options{maxChanges: 50})
	topic, c := orders(t, j)
	publish(t, topic, numbered(0, 1000)...)
	s := j.replica.currentState()
	c.take(t, 1000)
	c.finish(numbered(300, 900)...)
	must(t, j.Flush())
	entry, err := j.replica.files.Read(s.index + 1)
	must(t, err)
	records, begin := 0, 1
	must(t, forEachRecord(entry, func(r *record) error {
		err := applyTo(s, append([]byte{entryFormat}, entry[begin:r.end]...), false)
		if n := s.topics["orders"].need(); n.unfinishedIn(1, 301) != 300 || n.unfinishedIn(901, 1001) != 100 {
			t.Errorf("after record %d unfinished messages are missing", records)
		}
		records, begin = records+1, r.end
		return err
	}))
	if n := s.topics["orders"].need().unfinished(); records != 8 || n != 400 {
		t.Errorf("got %d records and %d unfinished messages, want 8 and 400", records, n)
	}
}

func TestDamagedRunIsSkipped(t *testing.T) {
	disk := newDisk(1)
	j := openOn(t, disk, Options{})
	topic := j.topic("orders")
	publish(t, topic, "damaged")
	publish(t, topic, numbered(0, 3)...)
	flipBit(t, disk, "damaged")
	if _, _, lost, err := topic.ReadFrom(1); lost != 1 || err != nil || j.Stats().Damaged != 1 {
		t.Errorf("got %d lost messages, %d damaged parts and %v, want one of each", lost, j.Stats().Damaged, err)
	}
	got, remove, err := topic.Oldest(10)
	if err != nil || len(got) != 3 {
		t.Fatalf("got %d messages and error %v, want 3 and nil", len(got), err)
	}
	if err := remove(); err != nil || topic.Waiting() != 0 {
		t.Errorf("got %d waiting messages and error %v, want 0 and nil", topic.Waiting(), err)
	}
}

// withTwoSnapshots returns the disk of a closed journal with a backlog of 300 messages: a third before each snapshot, and a third after.
func withTwoSnapshots(t *testing.T) (disk *simdisk.Disk, newest, older string) {
	t.Helper()
	disk = newDisk(1)
	j := openOn(t, disk, Options{})
	topic, _ := orders(t, j)
	for i := range 30 {
		publish(t, topic, numbered(i*10, i*10+10)...)
		if i == 9 || i == 19 {
			saveSnapshot(t, j.replica)
		}
	}
	must(t, j.Close())
	all := j.replica.files.Snapshots()
	return disk, filepath.Join("journal", "snapshots", all[0].ID), filepath.Join("journal", "snapshots", all[1].ID)
}

// flipAfter changes a bit of a file, behind a text.
func flipAfter(t *testing.T, disk *simdisk.Disk, file, text string) {
	t.Helper()
	if !disk.Damage(func(path string, content []byte) bool {
		i := strings.Index(string(content), text)
		if path == file && i >= 0 {
			content[i+len(text)] ^= 2
		}
		return path == file && i >= 0
	}) {
		t.Fatalf("no %s in %s", text, file)
	}
}

func TestOneWrongBitInASnapshotLosesNothing(t *testing.T) {
	for name, at := range map[string]struct{ file, after string }{
		"length":  {"state.bin", ""},
		"numbers": {"state.bin", "orders"},
		"syntax":  {"meta.json", ""},
		"id":      {"meta.json", `"ID":"1-`},
		"index":   {"meta.json", `"Index":`},
		"term":    {"meta.json", `"Term":`},
	} {
		inBubble(t, name, func(t *testing.T) {
			disk, newest, _ := withTwoSnapshots(t)
			flipAfter(t, disk, filepath.Join(newest, at.file), at.after)
			for start := range 3 {
				j := openOn(t, disk, Options{})
				if got := subscribe(t, j.topic("orders"), "billing").take(t, 300); !slices.Equal(got, numbered(0, 300)) {
					t.Fatalf("start %d: got %q, want messages 0 to 299", start, got)
				}
				if n := j.Stats().Damaged; (n == 1) != (start == 0) {
					t.Errorf("start %d: %d damaged parts, want one at the first start only", start, n)
				}
				time.Sleep(time.Minute)
				must(t, j.Close())
			}
		})
	}
}

func TestJournalWithoutAnIntactSnapshotStaysAsItIs(t *testing.T) {
	disk, newest, older := withTwoSnapshots(t)
	flipAfter(t, disk, filepath.Join(newest, "state.bin"), "orders")
	flipAfter(t, disk, filepath.Join(older, "state.bin"), "orders")
	before := slices.Sorted(maps.Keys(disk.Contents()))
	_, err := Open(Options{Dir: "journal", Log: slog.New(slog.DiscardHandler), Disk: disk})
	if err == nil || !strings.Contains(err.Error(), "nsqmesh journal discard") {
		t.Errorf("got %v, want the command that lets the node start", err)
	}
	if after := slices.Sorted(maps.Keys(disk.Contents())); !slices.Equal(after, before) {
		t.Errorf("the files were %q and are %q", before, after)
	}
}

func TestJournalWhoseSnapshotsAreGoneIsNotTakenForEmpty(t *testing.T) {
	disk := newDisk(1)
	j := openOn(t, disk, Options{})
	publish(t, j.topic("orders"), "x")
	saveSnapshot(t, j.replica)
	saveSnapshot(t, j.replica)
	must(t, j.Close())
	for _, snap := range j.replica.files.Snapshots() {
		must(t, j.replica.files.RemoveSnapshot(snap))
	}
	if _, err := Open(Options{Dir: "journal", Log: slog.New(slog.DiscardHandler), Disk: disk}); !errors.Is(err, wal.ErrDamaged) {
		t.Errorf("got %v, want ErrDamaged", err)
	}
}

func TestInspectChangesNoFileAndVerifyFindsAllDamage(t *testing.T) {
	disk, newest, older := withTwoSnapshots(t)
	for damaged, damage := range []func(){
		func() {},
		func() { flipAfter(t, disk, filepath.Join(older, "state.bin"), "orders") },
		func() { flipBit(t, disk, "message 17") },
	} {
		damage()
		before, messages := fmt.Sprint(disk.Contents()), 0
		must(t, inspect(Options{Dir: "journal", Log: slog.New(slog.DiscardHandler), Disk: disk}, wal.Options{ReadOnly: true}, func(j *Journal) error {
			if j.Verify(); j.Stats().Damaged != int64(damaged) {
				t.Errorf("%d damaged parts, want %d", j.Stats().Damaged, damaged)
			}
			return j.topic("orders").Read(func(Stored) error { messages++; return nil })
		}))
		if want := 300 - damaged/2*10; messages != want {
			t.Errorf("read %d messages beside %s, want %d", messages, newest, want)
		}
		if fmt.Sprint(disk.Contents()) != before {
			t.Error("the files have changed")
		}
	}
}

func TestFailedReadIsNotDamage(t *testing.T) { synctest.Test(t, testFailedRead) }

func testFailedRead(t *testing.T) {
	disk := newDisk(1)
	j := openOn(t, disk, Options{})
	topic, c := orders(t, j)
	publish(t, topic, numbered(0, 5)...)
	time.Sleep(3 * cacheTime)
	disk.Unreadable.Store(3)
	if got, err := c.cursor.Take(5); err == nil {
		t.Fatalf("got %d messages and no error from a file that cannot be read", len(got))
	}
	if got := c.take(t, 5); !slices.Equal(got, numbered(0, 5)) || j.Stats().Damaged != 0 {
		t.Errorf("got %q and %d damaged parts, want all five and none", got, j.Stats().Damaged)
	}
}

func TestLargestBatchIsReadBackAndALargerOneRefused(t *testing.T) {
	if testing.Short() {
		t.Skip("writes 120 MB")
	}
	dir := t.TempDir()
	j := open(t, dir, Options{})
	body := strings.Repeat("x", MaxBatch/2-64)
	if err := j.topic("orders").Publish(batch(body, body, body[:128])); !errors.Is(err, ErrTooLarge) {
		t.Errorf("got %v, want ErrTooLarge", err)
	}
	publish(t, j.topic("orders"), body, body)
	if err := j.Close(); err != nil {
		t.Fatal(err)
	}
	j = open(t, dir, Options{})
	if n := j.topic("orders").Waiting(); n != 2 || j.Stats().Damaged != 0 {
		t.Errorf("got %d messages and %d damaged parts after a restart, want 2 and none", n, j.Stats().Damaged)
	}
}
