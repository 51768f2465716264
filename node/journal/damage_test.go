package journal

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// breakLog makes the next write fail, like a disk that is briefly full or broken.
func breakLog(t *testing.T, j *Journal) {
	t.Helper()
	if err := j.submit(func(e *entry) {
		e.applied = append(e.applied, func() {
			full, err := os.OpenFile("/dev/full", os.O_RDWR, 0)
			if err != nil {
				t.Error(err)
				return
			}
			defer full.Close()
			open, _ := filepath.Glob("/proc/self/fd/*")
			for _, name := range open {
				if file, _ := os.Readlink(name); strings.HasPrefix(file, j.o.Dir) && strings.HasSuffix(file, ".wal") {
					fd, _ := strconv.Atoi(filepath.Base(name))
					if err := syscall.Dup3(int(full.Fd()), fd, 0); err != nil {
						t.Error(err)
					}
				}
			}
		})
	}); err != nil {
		t.Fatal(err)
	}
}

func TestChangesAreWrittenAfterAFailedWrite(t *testing.T) {
	dir := t.TempDir()
	j := open(t, dir, Options{})
	topic, gone := j.Topic("orders"), j.Topic("gone")
	topic.SetOpen(true)
	old := subscribe(t, topic, "old")
	publish(t, gone, numbered(0, 3)...)
	breakLog(t, j)
	topic.SetOpen(false) // as when its last channel is removed
	if old.cursor.Remove() == nil || gone.Remove() == nil {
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
	j = open(t, dir, Options{})
	if names := j.Topics(); !slices.Equal(names, []string{"orders"}) {
		t.Errorf("got topics %q, want only orders", names)
	}
	if n := j.Topic("orders").Waiting(); n != 2 {
		t.Errorf("%d messages wait in the topic, want 2", n)
	}
}

// subscribeWithRetry subscribes as soon as the journal can write again.
func subscribeWithRetry(t *testing.T, topic *Topic, channel string) *consumer {
	t.Helper()
	for {
		if c, err := topic.Cursor(channel, 0, func([]message.Message) {}); err == nil {
			if err := c.Remove(); err != nil {
				t.Fatal(err)
			}
			return subscribe(t, topic, channel)
		}
		time.Sleep(10 * time.Millisecond)
	}
}

func TestChannelKeepsMessagesAfterAFailedWrite(t *testing.T) {
	j := open(t, t.TempDir(), Options{})
	topic := j.Topic("orders")
	topic.SetOpen(true)
	c := subscribe(t, topic, "billing")
	publish(t, topic, numbered(0, 3)...)
	breakLog(t, j)
	c.take(t, 1)
	if topic.Publish(batch("refused")) == nil {
		t.Fatal("the write did not fail")
	}
	_, _ = topic.Cursor("billing", 0, c.receive)
	if got := c.take(t, 3); !slices.Equal(got, numbered(0, 3)) || !slices.Contains(topic.Channels(), "billing") {
		t.Errorf("got %q and channels %q, want messages 0 to 2 and billing", got, topic.Channels())
	}
}

func TestDamagedEntryLosesOnlyItsOwnMessages(t *testing.T) {
	dir := t.TempDir()
	j := open(t, dir, Options{})
	topic := j.Topic("orders")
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
	flipBit(t, filepath.Join(dir, "log", "*.wal"), "damaged")
	j = open(t, dir, Options{})
	if j.damaged.Load() != 1 {
		t.Errorf("got %d damaged entries, want 1", j.damaged.Load())
	}
	if got := subscribe(t, j.Topic("orders"), "billing").take(t, 4); !slices.Equal(got, []string{"second", "third", "fifth", "sixth"}) {
		t.Errorf("got %q, want second, third, fifth and sixth", got)
	}
}

func TestDamagedEntryLeavesOtherMessagesDeferred(t *testing.T) {
	dir := t.TempDir()
	j := open(t, dir, Options{})
	topic := j.Topic("orders")
	topic.SetOpen(true)
	c := subscribe(t, topic, "billing")
	const due = 1 << 62
	if err := topic.Publish([]message.Message{{ID: 1 << 40, Body: "later", Due: due}}); err != nil {
		t.Fatal(err)
	}
	c.take(t, 1)
	publish(t, topic, "damaged") // in one entry with that delivery
	c.take(t, 2)
	if err := j.Close(); err != nil {
		t.Fatal(err)
	}
	flipBit(t, filepath.Join(dir, "log", "*.wal"), "damaged")
	got, err := subscribe(t, open(t, dir, Options{}).Topic("orders"), "billing").cursor.Take(1)
	if err != nil || len(got) != 1 || got[0].Due != due {
		t.Errorf("got %+v, %v; want the deferred message with its due time", got, err)
	}
}

func flipBit(t *testing.T, pattern, at string) {
	t.Helper()
	names, _ := filepath.Glob(pattern)
	for _, name := range names {
		content, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		if i := bytes.Index(content, []byte(at)); i >= 0 {
			content[i] ^= 1
			if err := os.WriteFile(name, content, 0o600); err != nil {
				t.Fatal(err)
			}
			return
		}
	}
	t.Fatalf("%q is in no file", at)
}

func TestLogThatEndsBeforeItsSnapshotAcceptsNewEntries(t *testing.T) {
	dir := t.TempDir()
	j := open(t, dir, Options{})
	topic := j.Topic("orders")
	topic.SetOpen(true)
	subscribe(t, topic, "billing")
	publish(t, topic, numbered(0, 3)...)
	if err := j.Close(); err != nil {
		t.Fatal(err)
	}
	short := t.TempDir()
	if err := os.CopyFS(short, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	j = open(t, dir, Options{})
	topic = j.Topic("orders")
	for i := 3; i < 10; i++ {
		publish(t, topic, numbered(i, i+1)...)
	}
	saved := make(chan struct{})
	if err := j.submit(func(e *entry) {
		e.applied = append(e.applied, func() {
			j.startSnapshot()
			s := <-j.saved
			j.saved = nil
			if s.err != nil {
				t.Error(s.err)
			}
			close(saved)
		})
	}); err != nil {
		t.Fatal(err)
	}
	<-saved
	if err := os.RemoveAll(filepath.Join(short, "snapshots")); err != nil {
		t.Fatal(err)
	}
	if err := os.CopyFS(filepath.Join(short, "snapshots"), os.DirFS(filepath.Join(dir, "snapshots"))); err != nil {
		t.Fatal(err)
	}
	j = open(t, short, Options{})
	publish(t, j.Topic("orders"), numbered(10, 12)...)
	if err := j.Close(); err != nil {
		t.Fatal(err)
	}
	j = open(t, short, Options{})
	if got := subscribe(t, j.Topic("orders"), "billing").take(t, 12); !slices.Equal(got, numbered(0, 12)) {
		t.Errorf("got %q, want messages 0 to 11", got)
	}
}

func TestDataFileIsRewrittenAfterAFailedFsync(t *testing.T) {
	dir := t.TempDir()
	o := Options{memoryBytes: 1, logBytes: 1 << 30}
	j := open(t, dir, o)
	topic := j.Topic("orders")
	topic.SetOpen(true)
	subscribe(t, topic, "billing")
	publish(t, topic, numbered(0, 10)...) // goes to a data file at once
	var failed string
	betweenEntries(t, j, func() {
		failed = j.writing.path
		j.writing.file.Close() // so that its sync fails
		j.startSnapshot()
		j.snapshotSaved(<-j.saved)
		j.startSnapshot()
		j.snapshotSaved(<-j.saved)
	})
	if err := os.Remove(failed); err != nil && !os.IsNotExist(err) {
		t.Fatal(err)
	}
	j.Close()
	j = open(t, dir, o)
	if got := subscribe(t, j.Topic("orders"), "billing").take(t, 10); !slices.Equal(got, numbered(0, 10)) {
		t.Errorf("got %q, want messages 0 to 9", got)
	}
}

func TestDamagedChunkIsSkipped(t *testing.T) {
	j := open(t, t.TempDir(), Options{memoryBytes: 1, logBytes: 1 << 30})
	topic := j.Topic("orders")
	publish(t, topic, "damaged")
	publish(t, topic, numbered(0, 3)...)
	if err := j.submit(func(*entry) {}); err != nil {
		t.Fatal(err)
	}
	flipBit(t, filepath.Join(j.o.Dir, "data", "*.dat"), "damaged")
	got, remove, err := topic.Oldest(10)
	if err != nil || len(got) != 3 {
		t.Fatalf("got %d messages and error %v, want 3 and nil", len(got), err)
	}
	if err := remove(); err != nil || topic.Waiting() != 0 {
		t.Errorf("got %d waiting messages and error %v, want 0 and nil", topic.Waiting(), err)
	}
}

// betweenEntries calls a function on the journal's run loop, between two entries.
func betweenEntries(t *testing.T, j *Journal, what func()) {
	t.Helper()
	if err := j.submit(func(e *entry) { e.applied = append(e.applied, what) }); err != nil {
		t.Fatal(err)
	}
}

func TestDamagedSnapshotFallsBackToThePreviousOne(t *testing.T) {
	dir := t.TempDir()
	o := Options{memoryBytes: 1, logBytes: 1 << 30, segmentBytes: 32 << 10}
	j := open(t, dir, o)
	topic := j.Topic("orders")
	topic.SetOpen(true)
	fast, slow := subscribe(t, topic, "fast"), subscribe(t, topic, "slow")
	for i := range 6 {
		bodies := numbered(i*100, i*100+100)
		publish(t, topic, bodies...)
		fast.take(t, i*100+100)
		fast.finish(bodies...)
		slow.take(t, i*100+50)
		slow.finish(numbered(0, i*100+50)...)
		betweenEntries(t, j, func() {
			endPauses(j)
			j.reclaim()
			j.startSnapshot()
			j.snapshotSaved(<-j.saved)
		})
	}
	publish(t, topic, "last")
	if err := j.Close(); err != nil {
		t.Fatal(err)
	}
	damage := func(n int) {
		t.Helper()
		names, _ := filepath.Glob(filepath.Join(dir, "snapshots", "*", "state.bin"))
		slices.Sort(names)
		if len(names) < n {
			t.Fatalf("%d snapshots, want %d", len(names), n)
		}
		for _, name := range names[len(names)-n:] {
			if err := os.Truncate(name, 20); err != nil {
				t.Fatal(err)
			}
		}
	}
	want := append(numbered(550, 600), "last")
	for range 2 { // the second round starts from the files that the first one left
		damage(1)
		j = open(t, dir, o)
		if got := subscribe(t, j.Topic("orders"), "slow").take(t, 51); !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
		if d := subscribe(t, j.Topic("orders"), "fast").cursor.Depth(); d != 1 || j.damaged.Load() != 1 {
			t.Errorf("got depth %d in the other channel and %d damaged parts, want 1 and 1", d, j.damaged.Load())
		}
		betweenEntries(t, j, func() {
			j.startSnapshot()
			j.snapshotSaved(<-j.saved)
		})
		if err := j.Close(); err != nil {
			t.Fatal(err)
		}
	}
	damage(2)
	o.Dir, o.Log = dir, j.o.Log
	if _, err := Open(o); err == nil || !strings.Contains(err.Error(), "restore this directory from a copy") {
		t.Errorf("without a snapshot got %v, want advice to restore the directory", err)
	}
}

// TestDeadLetterIsInExactlyOneTopic checks that a message stays in its channel if the entry that moves it is lost.
func TestDeadLetterIsInExactlyOneTopic(t *testing.T) {
	for name, lost := range map[string]bool{"stored": false, "lost": true} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			j := open(t, dir, Options{})
			topic, dead := j.Topic("orders"), j.Topic("dead")
			topic.SetOpen(true)
			c := subscribe(t, topic, "billing")
			publish(t, topic, "fails")
			c.take(t, 1)
			for id := range c.got {
				if err := dead.Move(batch("dead letter"), []message.ID{id}, c.cursor); err != nil {
					t.Fatal(err)
				}
			}
			if n := len(c.cursor.delivered); n > 0 || dead.Waiting() != 1 {
				t.Errorf("the channel has %d messages, the other topic %d, want 0 and 1", n, dead.Waiting())
			}
			if err := j.Close(); err != nil {
				t.Fatal(err)
			}
			want := [2]int64{0, 1}
			if lost {
				flipBit(t, filepath.Join(dir, "log", "*.wal"), "dead letter")
				want = [2]int64{1, 0}
			}
			j = open(t, dir, Options{})
			if got := [2]int64{subscribe(t, j.Topic("orders"), "billing").cursor.Depth(), j.Topic("dead").Waiting()}; got != want {
				t.Errorf("the topics have %v messages, want %v", got, want)
			}
		})
	}
}

func TestDeadLetterStaysInItsChannelWhenTheWriteFails(t *testing.T) {
	dir := t.TempDir()
	j := open(t, dir, Options{})
	topic := j.Topic("orders")
	topic.SetOpen(true)
	c := subscribe(t, topic, "billing")
	publish(t, topic, "fails")
	c.take(t, 1)
	breakLog(t, j)
	for id := range c.got {
		if j.Topic("dead").Move(batch("dead letter"), []message.ID{id}, c.cursor) == nil {
			t.Error("the write did not fail")
		}
	}
	subscribeWithRetry(t, topic, "other")
	if err := j.Close(); err != nil {
		t.Fatal(err)
	}
	j = open(t, dir, Options{})
	if d, n := subscribe(t, j.Topic("orders"), "billing").cursor.Depth(), j.Topic("dead").Waiting(); d != 1 || n != 0 {
		t.Errorf("the channel has %d messages, the other topic %d, want 1 and 0", d, n)
	}
}

// TestLargeCursorIsWrittenInParts rewrites a cursor after a failed write, with more unfinished messages than fit into a record.
func TestLargeCursorIsWrittenInParts(t *testing.T) {
	dir := t.TempDir()
	o := Options{maxChanges: 50}
	j := open(t, dir, o)
	topic := j.Topic("orders")
	topic.SetOpen(true)
	c := subscribe(t, topic, "billing")
	publish(t, topic, numbered(0, 1000)...)
	breakLog(t, j)
	c.take(t, 1000)
	c.finish(numbered(300, 600)...)
	subscribeWithRetry(t, topic, "other")
	c.finish(numbered(600, 900)...)
	if err := j.Close(); err != nil {
		t.Fatal(err)
	}
	if j.index < 20 {
		t.Errorf("got %d entries, want at least 20", j.index)
	}
	j = open(t, dir, o)
	if got := subscribe(t, j.Topic("orders"), "billing").take(t, 400); !slices.Equal(got, append(numbered(0, 300), numbered(900, 1000)...)) {
		t.Errorf("got %d messages, want messages 0 to 299 and 900 to 999", len(got))
	}
}

// withTwoSnapshots returns the directory of a closed journal with a backlog of 300 messages: a third before each snapshot, and a third after.
func withTwoSnapshots(t *testing.T) (dir, newest string) {
	t.Helper()
	dir = t.TempDir()
	j := open(t, dir, Options{memoryBytes: 1 << 10, logBytes: 1 << 30, segmentBytes: 4 << 10})
	topic := j.Topic("orders")
	topic.SetOpen(true)
	subscribe(t, topic, "billing")
	for i := range 30 {
		publish(t, topic, numbered(i*10, i*10+10)...)
		if i == 9 || i == 19 {
			betweenEntries(t, j, func() {
				j.startSnapshot()
				j.snapshotSaved(<-j.saved)
			})
		}
	}
	list, err := j.store.(localStore).Snapshots()
	if err := errors.Join(err, j.Close()); err != nil || len(list) != 2 {
		t.Fatalf("got %d snapshots and %v, want 2", len(list), err)
	}
	names, _ := filepath.Glob(filepath.Join(dir, "snapshots", fmt.Sprintf("1-%d-*", list[0].Index)))
	return dir, names[0]
}

func TestOneWrongBitInASnapshotLosesNothing(t *testing.T) {
	for name, at := range map[string]struct{ file, after string }{
		"messages": {"state.bin", "orders"},
		"syntax":   {"meta.json", ""},
		"id":       {"meta.json", `"ID":"1-`},
		"index":    {"meta.json", `"Index":`},
		"term":     {"meta.json", `"Term":`},
	} {
		t.Run(name, func(t *testing.T) {
			dir, newest := withTwoSnapshots(t)
			path := filepath.Join(newest, at.file)
			b, err := os.ReadFile(path)
			if err != nil || !bytes.Contains(b, []byte(at.after)) {
				t.Fatalf("no %s in %s: %v", at.after, path, err)
			}
			b[bytes.Index(b, []byte(at.after))+len(at.after)] ^= 2
			if err := os.WriteFile(path, b, 0o600); err != nil {
				t.Fatal(err)
			}
			for start := range 3 {
				j := open(t, dir, Options{memoryBytes: 1, logBytes: 1, segmentBytes: 4 << 10}) // a snapshot is due from the first entry on
				if got := subscribe(t, j.Topic("orders"), "billing").take(t, 300); !slices.Equal(got, numbered(0, 300)) {
					t.Fatalf("start %d: got %q, want messages 0 to 299", start, got)
				}
				if n := j.damaged.Load(); (n == 1) != (start == 0) {
					t.Errorf("start %d: %d damaged parts, want one at the first start only", start, n)
				}
				reclaimNow(t, j)
				if err := j.Close(); err != nil {
					t.Fatal(err)
				}
			}
		})
	}
}

// describeFiles returns name, time of the last change and content of everything in a directory.
func describeFiles(t *testing.T, dir string) (all []string) {
	t.Helper()
	err := filepath.Walk(dir, func(path string, info os.FileInfo, err error) error {
		if err == nil {
			content, _ := os.ReadFile(path) // none for a directory
			all = append(all, fmt.Sprintf("%s %v %x", path, info.ModTime(), sha256.Sum256(content)))
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}

func TestInspectChangesNoFile(t *testing.T) {
	dir, newest := withTwoSnapshots(t)
	for _, damaged := range []int64{0, 1} {
		before, messages := describeFiles(t, dir), 0
		err := Inspect(dir, slog.New(slog.DiscardHandler), func(j *Journal) error {
			if n := j.Stats().Damaged; n != damaged {
				t.Errorf("%d damaged parts, want %d", n, damaged)
			}
			return j.Topic("orders").Read(func(Stored) error { messages++; return nil })
		})
		if err != nil || messages != 300 {
			t.Errorf("read %d messages, want 300: %v", messages, err)
		}
		if after := describeFiles(t, dir); !slices.Equal(after, before) {
			t.Errorf("the files were\n%s\nand are\n%s", strings.Join(before, "\n"), strings.Join(after, "\n"))
		}
		if err := os.Truncate(filepath.Join(newest, "state.bin"), 20); err != nil {
			t.Fatal(err)
		}
	}
}

func TestFailedReadIsNotDamage(t *testing.T) {
	j := open(t, t.TempDir(), Options{memoryBytes: 1})
	topic := j.Topic("orders")
	topic.SetOpen(true)
	c := subscribe(t, topic, "billing")
	publish(t, topic, numbered(0, 5)...)
	reclaimNow(t, j)
	path := j.dataPath(1)
	if err := errors.Join(os.Rename(path, path+".away"), os.Mkdir(path, 0o700)); err != nil { // it can be opened, but not read
		t.Fatal(err)
	}
	if got, err := c.cursor.Take(5); err == nil {
		t.Fatalf("got %d messages and no error from a file that cannot be read", len(got))
	}
	if err := errors.Join(os.Remove(path), os.Rename(path+".away", path)); err != nil {
		t.Fatal(err)
	}
	if got := c.take(t, 5); !slices.Equal(got, numbered(0, 5)) || j.damaged.Load() != 0 {
		t.Errorf("got %q and %d damaged parts, want all five and none", got, j.damaged.Load())
	}
}

func TestLargestBatchIsReadBackAndALargerOneRefused(t *testing.T) {
	if testing.Short() {
		t.Skip("writes 120 MB")
	}
	dir := t.TempDir()
	j := open(t, dir, Options{})
	body := strings.Repeat("x", MaxBatch/2-64)
	if err := j.Topic("orders").Publish(batch(body, body, body[:128])); !errors.Is(err, ErrTooLarge) {
		t.Errorf("got %v, want ErrTooLarge", err)
	}
	publish(t, j.Topic("orders"), body, body)
	if err := j.Close(); err != nil {
		t.Fatal(err)
	}
	j = open(t, dir, Options{})
	if n := j.Topic("orders").Waiting(); n != 2 || j.damaged.Load() != 0 {
		t.Errorf("got %d messages and %d damaged parts after a restart, want 2 and none", n, j.damaged.Load())
	}
}
