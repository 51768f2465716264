package spool

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
)

func duesOf(batch []message.Message) (due []int64) {
	for i := range batch {
		due = append(due, batch[i].Due)
	}
	return due
}

// deferredBy returns messages with ids from 1 on, each due after the given number of hours.
func deferredBy(hours ...int) (batch []message.Message, due []int64) {
	batch = numbered(1, len(hours))
	for i, h := range hours {
		if h != 0 {
			batch[i].Due = time.Now().Add(time.Duration(h) * time.Hour).UnixNano()
		}
		due = append(due, max(batch[i].Due, 0))
		if h < 0 {
			due[i] = 0
		}
	}
	return batch, due
}

func TestDueTimesSurvive(t *testing.T) {
	for name, between := range map[string]func(*testing.T, *Queue) *Queue{
		"waiting":       func(_ *testing.T, d *Queue) *Queue { return d },
		"a file rolled": func(t *testing.T, d *Queue) *Queue { d.mu.Lock(); defer d.mu.Unlock(); d.roll(); return d },
		"idle":          func(t *testing.T, d *Queue) *Queue { closeAsIdle(t, d); return d },
		"a clean stop":  func(t *testing.T, d *Queue) *Queue { d.Close(nil); return openQueue(t, d.options(), nil) },
		"a kill": func(t *testing.T, d *Queue) *Queue {
			o := *d.options()
			o.Dir = t.TempDir()
			if err := os.CopyFS(o.Dir, os.DirFS(d.files.dir)); err != nil {
				t.Fatal(err)
			}
			return openQueue(t, &o, nil)
		},
	} {
		t.Run(name, func(t *testing.T) {
			d := openQueue(t, testOptions(t), nil)
			batch, due := deferredBy(1, 0, -1, 5, 3)
			putOrFail(t, d, batch)
			d = between(t, d)
			got := takeFrom(t, d, 10)
			wantIDs(t, got, 1, 2, 3, 4, 5)
			if !slices.Equal(duesOf(got), due) {
				t.Errorf("due %d, want %d", duesOf(got), due)
			}
			d.syncOrCloseIdle()
			if files := filesLike(t, d.options(), "*.due.dat"); files != nil {
				t.Errorf("%v is left", files)
			}
		})
	}
}

func TestDueTimesThatPassedAreForgotten(t *testing.T) {
	o := testOptions(t)
	d := Open("q", o, nil)
	batch, _ := deferredBy(0, 1)
	batch[0].Due = time.Now().Add(time.Millisecond).UnixNano()
	putOrFail(t, d, batch)
	d.Close(nil)
	for time.Now().UnixNano() <= batch[0].Due {
	}
	again := openQueue(t, o, nil)
	got := takeFrom(t, again, 1)
	if n := len(again.due.byID); n != 1 {
		t.Errorf("%d entries loaded, want 1", n)
	}
	if got = append(got, takeFrom(t, again, 1)...); !slices.Equal(duesOf(got), []int64{0, batch[1].Due}) {
		t.Errorf("due %d, want 0 and %d", duesOf(got), batch[1].Due)
	}
}

func TestDueFileAfterACrash(t *testing.T) {
	future := time.Now().Add(time.Hour).UnixNano()
	whole := appendDue(appendDue(nil, 1, future), 2, future+1)
	for name, c := range map[string]struct {
		content []byte
		want    []int64
	}{
		"torn entry":    {append(slices.Clone(whole), 1, 2, 3), []int64{future, future + 1, future + 2}},
		"nothing":       {nil, []int64{0, 0, future + 2}},
		"strange bytes": {[]byte("no due times at all here, what now?"), []int64{0, 0, future + 2}},
		"unknown ids":   {appendDue(whole, 99, future), []int64{future, future + 1, future + 2}},
	} {
		t.Run(name, func(t *testing.T) {
			o := testOptions(t)
			dirContent{metaName: metaOf(2, 0, 0, 0, 2*rawSize), file0: rawRecords(1, 2), "q.due.dat": c.content}.write(t, o.Dir)
			d := openQueue(t, o, nil)
			putOrFail(t, d, []message.Message{{ID: 3, Due: future + 2}})
			closeAsIdle(t, d)
			if got := duesOf(takeFrom(t, d, 10)); !slices.Equal(got, c.want) {
				t.Errorf("due %d, want %d", got, c.want)
			}
		})
	}
}

func TestDueTimesAreCappedAtMaxDefer(t *testing.T) {
	o := testOptions(t)
	future := time.Now().Add(1000 * time.Hour).UnixNano()
	dirContent{metaName: metaOf(1, 0, 0, 0, rawSize), file0: rawRecords(1, 1), "q.due.dat": appendDue(nil, 1, future)}.write(t, o.Dir)
	o.MaxDefer = time.Hour
	due := takeFrom(t, openQueue(t, o, nil), 1)[0].Due
	if left := time.Until(time.Unix(0, due)); left <= 0 || left > o.MaxDefer {
		t.Errorf("due in %v, want within %v", left, o.MaxDefer)
	}
}

func TestDueFileSizeIsBounded(t *testing.T) {
	d := openQueue(t, testOptions(t), nil)
	future := time.Now().Add(time.Hour).UnixNano()
	publish := func(first message.ID) {
		batch := numbered(first, 100)
		for i := range batch {
			batch[i].Due = future
		}
		putOrFail(t, d, batch)
	}
	publish(1)
	largest := int64(0)
	for round := range message.ID(60) {
		publish(1 + 100*(round+1))
		for _, due := range duesOf(takeFrom(t, d, 100)) {
			if due != future {
				t.Fatalf("due %d, want %d", due, future)
			}
		}
		d.syncOrCloseIdle()
		info, err := os.Stat(d.files.duePath())
		if err != nil {
			t.Fatal(err)
		}
		largest = max(largest, info.Size())
	}
	if limit := int64(dueSize * (dueObsolete + 3*100)); largest > limit {
		t.Errorf("the file grew to %d bytes, want at most %d", largest, limit)
	}
}

func TestPutFailsIfDueFileCannotBeWritten(t *testing.T) {
	o := testOptions(t)
	d := Open("q", o, nil)
	defer d.Remove()
	inTheWay := filepath.Join(o.Dir, "q.due.dat")
	putOrFail(t, d, numbered(1, 1))
	if err := os.Mkdir(inTheWay, 0o700); err != nil {
		t.Fatal(err)
	}
	batch, _ := deferredBy(1)
	if err := d.Put(batch); err == nil || o.Health.Err() == nil {
		t.Errorf("put: %v, health: %v", err, o.Health.Err())
	}
	wantDepth(t, d, 1)
	os.Remove(inTheWay)
	putOrFail(t, d, batch)
	if o.Health.Err() != nil {
		t.Errorf("health: %v", o.Health.Err())
	}
	wantDepth(t, d, 2)
}

func FuzzParseDue(f *testing.F) {
	f.Add(appendDue(appendDue(nil, 1, 2), 3, 1<<62), int64(5))
	f.Fuzz(func(t *testing.T, content []byte, now int64) {
		for id, at := range parseDue(content, now, never) {
			if at <= now {
				t.Errorf("%s is due at %d, which is over at %d", id, at, now)
			}
			if !slices.Contains(chunked(content), string(appendDue(nil, id, at))) {
				t.Errorf("%s at %d is not in the file", id, at)
			}
		}
	})
}

func chunked(b []byte) (all []string) {
	for c := range slices.Chunk(b, dueSize) {
		all = append(all, string(c))
	}
	return all
}

func TestNewerFormatOfDueTimesIsRefused(t *testing.T) {
	o := testOptions(t)
	content := appendDue(appendDue(nil, 0, dueFormat+1), 1, 5)
	dirContent{metaName: metaOf(1, 0, 0, 0, rawSize), file0: rawRecords(1, 1), "q.due.dat": content}.write(t, o.Dir)
	if err := Check(nil, o.Dir); err == nil || !strings.Contains(err.Error(), "q.due.dat has format 2") {
		t.Errorf("checked: %v", err)
	}
	q := Open("q", o, nil)
	batch, _ := deferredBy(1)
	if err := q.Put(batch); err == nil {
		t.Error("a deferred message was accepted")
	}
	if got, err := q.Take(nil, 1); err == nil {
		t.Errorf("took %v", got)
	}
	if err := q.Close(nil); err != nil {
		t.Error(err)
	}
	if left, err := os.ReadFile(q.files.duePath()); err != nil || !bytes.Equal(left, content) {
		t.Errorf("the file holds %q, %v", left, err)
	}
}

// TestDueFileWithoutFormatIsRead reads a file of a release that wrote no format number.
func TestDueFileWithoutFormatIsRead(t *testing.T) {
	o := testOptions(t)
	due := time.Now().Add(time.Hour).UnixNano()
	dirContent{metaName: metaOf(1, 0, 0, 0, rawSize), file0: rawRecords(1, 1), "q.due.dat": appendDue(nil, 1, due)}.write(t, o.Dir)
	if err := Check(nil, o.Dir); err != nil {
		t.Error(err)
	}
	q := Open("q", o, nil)
	putOrFail(t, q, []message.Message{{ID: 2, Due: due + 1}})
	if err := q.Close(nil); err != nil {
		t.Error(err)
	}
	if got := duesOf(takeFrom(t, openQueue(t, o, nil), 5)); !slices.Equal(got, []int64{due, due + 1}) {
		t.Errorf("due %d, want %d", got, due)
	}
}

func TestMessageThatIsMovedToTheEndKeepsItsDelay(t *testing.T) {
	q, batch := openQueue(t, testOptions(t), nil), numbered(1, 2)
	batch[0].Due = time.Now().Add(time.Minute).UnixNano()
	putOrFail(t, q, batch)
	front, remove, err := q.Peek(2, 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	putOrFail(t, q, front[:1])
	if err := remove(); err != nil || q.Depth() != 1 || q.Deferred() != 1 {
		t.Fatalf("%d of %d messages are deferred, want 1 of 1: %v", q.Deferred(), q.Depth(), err)
	}
	if got, err := q.Take(nil, 1); err != nil || len(got) != 1 || got[0].Due != batch[0].Due {
		t.Errorf("got %+v, want %+v: %v", got, batch[0], err)
	}
}

// moveToEnd takes up to n messages and appends them again, as a move does with those that stay.
func moveToEnd(t *testing.T, d *Queue, n int) {
	t.Helper()
	batch, err := d.Take(nil, n)
	if err != nil {
		t.Fatal(err)
	}
	putOrFail(t, d, batch)
}

func TestCirclingMessagesTakeNoMoreMemory(t *testing.T) {
	d := openQueue(t, testOptions(t), nil)
	batch, first := numbered(1, 200), time.Now().Add(time.Hour).UnixNano()
	for i := range batch {
		batch[i].Due = first + int64(i)
	}
	putOrFail(t, d, batch)
	for range 40 {
		moveToEnd(t, d, 70)
		if n, next := d.Deferred(), int64(d.due.notDue.added[0]); n != 200 || next != first {
			t.Fatalf("%d are deferred until %d, want 200 until %d", n, next, first)
		}
	}
	if n := len(d.due.notDue.added) + len(d.due.notDue.removed); n > 3*len(batch) {
		t.Errorf("%d times are kept for %d messages", n, len(batch))
	}
}

func TestCirclingMessagesTakeNoMoreDisk(t *testing.T) {
	o := testOptions(t)
	d := openQueue(t, o, nil)
	batch := numbered(1, 4)
	for i := range batch {
		batch[i].Body = strings.Repeat("x", staleBytes/4)
	}
	putOrFail(t, d, batch)
	for range 8 {
		moveToEnd(t, d, 3)
		d.syncOrCloseIdle()
	}
	var bytes int64
	for n := range d.write.file + 1 {
		bytes += max(d.files.size(n), 0)
	}
	if bytes > 3*staleBytes {
		t.Errorf("the files have %d bytes, for bodies of %d", bytes, staleBytes)
	}
	d.Close(nil)
	wantIDs(t, takeFrom(t, openQueue(t, o, nil), 10), 1, 2, 3, 4)
}
