package spool

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// rawRecord returns one record as documented, made without the code under test.
func rawRecord(timestamp int64, attempts uint16, id, body string) []byte {
	b := binary.BigEndian.AppendUint32(nil, uint32(26+len(body)))
	b = binary.BigEndian.AppendUint64(b, uint64(timestamp))
	b = binary.BigEndian.AppendUint16(b, attempts)
	return append(append(b, id...), body...)
}

// rawRecords returns n records of 31 bytes with the ids from first on.
func rawRecords(first, n int) (b []byte) {
	for i := range n {
		b = append(b, rawRecord(int64(first+i), 0, fmt.Sprintf("%016x", first+i), "x")...)
	}
	return b
}

const rawSize = 31

// dirContent holds the contents of a directory's files, by name.
type dirContent map[string][]byte

func (f dirContent) write(t testing.TB, dir string) {
	t.Helper()
	for name, content := range f {
		if err := os.WriteFile(filepath.Join(dir, name), content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

const (
	metaName = "q.diskqueue.meta.dat"
	file0    = "q.diskqueue.000000.dat"
	file1    = "q.diskqueue.000001.dat"
	file2    = "q.diskqueue.000002.dat"
	farFile  = "q.diskqueue.1000000000000.dat"
)

func metaOf(depth, readFile, readAt, writeFile, writeAt int) []byte {
	return fmt.Appendf(nil, "%d\n%d,%d\n%d,%d\n", depth, readFile, readAt, writeFile, writeAt)
}

func join(parts ...[]byte) []byte { return bytes.Join(parts, nil) }

func idRange(from, to message.ID) (ids []message.ID) {
	for id := from; id <= to; id++ {
		ids = append(ids, id)
	}
	return ids
}

// TestRestore opens the files that a clean stop or a crash may leave behind.
func TestRestore(t *testing.T) {
	for name, c := range map[string]struct {
		folder dirContent
		want   []message.ID
	}{
		"nothing": {dirContent{}, nil},
		"a clean stop": {
			dirContent{metaName: metaOf(4, 0, rawSize, 1, 3*rawSize), file0: rawRecords(1, 2), file1: rawRecords(3, 3)},
			idRange(2, 5),
		},
		"all was read": {
			dirContent{metaName: metaOf(0, 0, 2*rawSize, 0, 2*rawSize), file0: rawRecords(1, 2)}, nil,
		},
		"all was read and the file is gone": {
			dirContent{metaName: metaOf(0, 7, 62, 7, 62)}, nil,
		},
		"a stock nsqd began a new file when the old one was fully read": {
			dirContent{metaName: metaOf(2, 0, 2*rawSize, 1, 2*rawSize), file0: rawRecords(1, 2), file1: rawRecords(3, 2)},
			idRange(3, 4),
		},
		"records behind the write position": {
			dirContent{metaName: metaOf(2, 0, 0, 0, 2*rawSize), file0: rawRecords(1, 5)}, idRange(1, 5),
		},
		"files behind the write file": {
			dirContent{metaName: metaOf(1, 0, 0, 0, rawSize), file0: rawRecords(1, 2), file1: rawRecords(3, 2), file2: rawRecords(5, 1)},
			idRange(1, 5),
		},
		"a torn record at the end": {
			dirContent{metaName: metaOf(2, 0, 0, 0, 2*rawSize), file0: join(rawRecords(1, 3), rawRecords(4, 1)[:20])}, idRange(1, 3),
		},
		"a torn length at the end": {
			dirContent{metaName: metaOf(2, 0, 0, 0, 2*rawSize), file0: join(rawRecords(1, 3), []byte{0, 0})}, idRange(1, 3),
		},
		"rubbish at the end": {
			dirContent{metaName: metaOf(2, 0, 0, 0, 2*rawSize), file0: join(rawRecords(1, 3), bytes.Repeat([]byte{0xee}, 50))}, idRange(1, 3),
		},
		"no meta file yet": {
			dirContent{file0: rawRecords(1, 3), file1: rawRecords(4, 1)}, idRange(1, 4),
		},
		"an unreadable meta file": {
			dirContent{metaName: []byte("12\nx"), file1: rawRecords(3, 2), file2: rawRecords(5, 1)}, idRange(3, 5),
		},
		"a meta file that has grown, but has lost its new content": {
			dirContent{metaName: join(metaOf(2, 0, rawSize, 0, 3*rawSize), make([]byte, 80)), file0: rawRecords(1, 3)}, idRange(2, 3),
		},
		"an empty meta file and no data": {dirContent{metaName: nil}, nil},
		"a meta file with impossible positions": {
			dirContent{metaName: metaOf(3, 1, 0, 0, 0), file0: rawRecords(1, 3)}, idRange(1, 3),
		},
		"a finished file is removed, which the meta file does not know": {
			dirContent{metaName: metaOf(5, 0, rawSize, 1, 2*rawSize), file1: rawRecords(4, 2)}, idRange(4, 5),
		},
		"a write file shorter than its position": {
			dirContent{metaName: metaOf(5, 0, rawSize, 0, 6*rawSize), file0: rawRecords(1, 3)}, idRange(2, 3),
		},
		"a write file shorter than the read position": {
			dirContent{metaName: metaOf(2, 0, 4*rawSize, 0, 6*rawSize), file0: rawRecords(1, 3)}, nil,
		},
		"a depth of 0 with records": {
			dirContent{metaName: metaOf(0, 0, 0, 0, 2*rawSize), file0: rawRecords(1, 2)}, idRange(1, 2),
		},
		"a depth without records": {
			dirContent{metaName: metaOf(4, 0, 2*rawSize, 0, 2*rawSize), file0: rawRecords(1, 2)}, nil,
		},
		"gaps behind the write file": {
			dirContent{metaName: metaOf(1, 0, 0, 0, rawSize), file0: rawRecords(1, 1), file2: rawRecords(2, 1), farFile: rawRecords(3, 1)},
			idRange(1, 3),
		},
		"a gap and a zeroed meta file": {
			dirContent{metaName: make([]byte, 30), file0: rawRecords(1, 2), farFile: rawRecords(3, 1)}, idRange(1, 3),
		},
		"no meta file and no first file": {dirContent{file2: rawRecords(1, 2)}, idRange(1, 2)},
		"left-overs of interrupted writes": {
			dirContent{metaName: metaOf(1, 0, 0, 0, rawSize), metaName + ".123.tmp": []byte("9"), file0: rawRecords(1, 1)}, idRange(1, 1),
		},
	} {
		t.Run(name, func(t *testing.T) {
			o := testOptions(t)
			c.folder.write(t, o.Dir)
			d := openQueue(t, o, nil)
			wantDepth(t, d, int64(len(c.want)))
			putOrFail(t, d, numbered(100, 2))
			want := append(c.want, 100, 101)
			wantDepth(t, d, int64(len(want)))
			wantIDs(t, takeFrom(t, d, 100), want...)
			wantDepth(t, d, 0)
		})
	}
}

// TestRestoreAfterKill copies the files of an open queue, which is what a killed process leaves.
func TestRestoreAfterKill(t *testing.T) {
	for name, syncEvery := range map[string]int64{"never synced": 0, "synced now and then": 7, "always synced": 1} {
		t.Run(name, func(t *testing.T) {
			o := testOptions(t)

			o.MaxBytesPerFile, o.SyncEvery = 200, syncEvery
			d := openQueue(t, o, nil)
			putOrFail(t, d, numbered(1, 40))
			read := takeFrom(t, d, 10)

			killed := *o
			killed.Dir = t.TempDir()
			if err := os.CopyFS(killed.Dir, os.DirFS(o.Dir)); err != nil {
				t.Fatal(err)
			}
			again := openQueue(t, &killed, nil)
			depth := again.Depth()
			got := message.IDs(takeFrom(t, again, 100))
			if len(got) < 30 || len(got) > 40 || int64(len(got)) != depth || got[len(got)-1] != 40 {
				t.Errorf("read %d before the kill; the depth after it is %d, read %d", message.IDs(read), depth, got)
			}
			if bad := filesLike(t, &killed, "*.bad"); bad != nil {
				t.Errorf("files set aside: %v", bad)
			}
		})
	}
}

// TestLeftoverFileIsNotOverwritten adds a leftover file with the next number. Its records are read too;
// writing into it would mix records of both.
func TestLeftoverFileIsNotOverwritten(t *testing.T) {
	o := testOptions(t)
	o.MaxBytesPerFile = 3 * rawSize
	d := openQueue(t, o, nil)
	putOrFail(t, d, numbered(1, 2))
	dirContent{file1: rawRecords(70, 9)}.write(t, o.Dir)
	putOrFail(t, d, numbered(3, 3))
	got := takeFrom(t, d, 100)
	slices.SortFunc(got, func(a, b message.Message) int { return cmp.Compare(a.ID, b.ID) })
	wantIDs(t, got, append(idRange(1, 5), idRange(70, 78)...)...)
}

func FuzzParseState(f *testing.F) {
	f.Add([]byte("9\n0,32\n0,326\n"))
	f.Add([]byte("-1\n0,0\n1,0"))
	f.Add([]byte("1\n9999999999999999999,0\n1,0\n"))
	f.Fuzz(func(t *testing.T, content []byte) {
		s, err := parseState(content)
		if err != nil {
			return
		}
		if s.read.file < 0 || s.read.offset < 0 || s.write.before(s.read) || s.write.file-s.read.file > maxFiles {
			t.Errorf("%q is taken for %+v", content, s)
		}
	})
}

func FuzzRecords(f *testing.F) {
	f.Add(rawRecords(1, 3))
	f.Add(rawRecords(1, 3)[:70])
	f.Add(bytes.Repeat([]byte{0, 0, 0, 26}, 20))
	f.Fuzz(func(t *testing.T, content []byte) {
		f := queueFiles{disk: files.On(nil), dir: t.TempDir(), name: "q", maxRecord: 100}
		dirContent{file0: content}.write(t, f.dir)
		p, err := f.scan(position{}, never, nil)
		if err != nil {
			t.Fatal(err)
		}
		var again []byte
		rest := content
		for range p.records {
			size := int(binary.BigEndian.Uint32(rest))
			record := rest[4 : 4+size]
			m, _ := message.ParseRecord(record)
			back := message.AppendRecord(nil, &m)
			if _, lower := message.ParseID(record[10:26]); lower && !bytes.Equal(back, record) {
				t.Fatalf("%x became %x", record, back)
			}
			again = append(again, rest[:4+size]...)
			rest = rest[4+size:]
		}
		if int64(len(again)) != p.end {
			t.Errorf("%d records end at %d, not %d", p.records, len(again), p.end)
		}
	})
}

// FuzzDamagedQueue writes anything at all over a queue's files: opening and reading it must end, and what is published
// afterwards must arrive.
func FuzzDamagedQueue(f *testing.F) {
	f.Add(metaOf(3, 0, 0, 1, rawSize), rawRecords(1, 2), rawRecords(3, 1))
	f.Add([]byte("zz"), []byte{}, rawRecords(3, 1))
	f.Fuzz(func(t *testing.T, meta, zero, one []byte) {
		o := testOptions(t)
		o.MaxMsgSize = 1000
		dirContent{metaName: meta, file0: zero, file1: one}.write(t, o.Dir)
		d := openQueue(t, o, nil)
		putOrFail(t, d, numbered(0x7777777700000000, 1))
		var got []message.Message
		for deadline := time.Now().Add(time.Minute); d.Depth() > 0; {
			got = append(got, takeFrom(t, d, 50)...)
			if time.Now().After(deadline) {
				t.Fatal("reading does not end")
			}
		}
		if len(got) == 0 || got[len(got)-1].ID != 0x7777777700000000 {
			t.Errorf("the new message was not read: %v", got)
		}
	})
}

// replaceByDirectory makes a file fail reads and writes until restore is called.
func replaceByDirectory(t *testing.T, file string) (restore func()) {
	t.Helper()
	move(t, file, file+".away")
	if err := os.Mkdir(file, 0o700); err != nil {
		t.Fatal(err)
	}
	return func() {
		if err := os.Remove(file); err != nil {
			t.Fatal(err)
		}
		move(t, file+".away", file)
	}
}

func TestReadFailsWhileTheMetaFileCannotBeWritten(t *testing.T) {
	d := openQueue(t, testOptions(t), nil)
	putOrFail(t, d, numbered(1, 3))
	closeAsIdle(t, d)
	restore := replaceByDirectory(t, d.files.metaPath())
	if batch, err := d.Take(nil, 3); err == nil || len(batch) > 0 {
		t.Errorf("got %d messages and the error %v, want none and an error", len(batch), err)
	}
	restore()
	batch, _ := d.Take(nil, 3)
	wantIDs(t, batch, 1, 2, 3)
}

func TestQueueThatFailedToOpenKeepsItsMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := testOptions(t)
		d := openQueue(t, o, nil)
		putOrFail(t, d, numbered(1, 3))
		if err := d.Close(nil); err != nil {
			t.Fatal(err)
		}
		restore := replaceByDirectory(t, d.files.metaPath())
		d = openQueue(t, o, nil)
		if d.Put(numbered(9, 1)) == nil || d.Empty() == nil {
			t.Error("a queue that does not know its files changed them")
		}
		time.Sleep(time.Minute)
		restore()
		time.Sleep(2 * pullRetry)
		if d.Depth() != 3 {
			t.Errorf("got depth %d once the files can be read, want 3", d.Depth())
		}
		putOrFail(t, d, numbered(4, 1))
		batch, _ := d.Take(nil, 10)
		wantIDs(t, batch, 1, 2, 3, 4)
	})
}

// failReadAhead stores messages 1 to 3, takes two, and makes go-diskqueue fail once while it reads the third. It returns with d.mu held,
// so the queue has not reacted yet.
// The steps in before run between the first read and the failure.
func failReadAhead(t *testing.T, d *Queue, before ...func() error) {
	t.Helper()
	batch := numbered(1, 3)
	for i := range batch {
		batch[i].Body = strings.Repeat("x", largeRecord-100) // more than go-diskqueue buffers
	}
	putOrFail(t, d, batch)
	closeAsIdle(t, d)
	path := d.files.dataPath(d.read.file)
	whole, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	file, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	wantIDs(t, takeFrom(t, d, 1), 1)
	for _, step := range before {
		succeed(t, step())
	}
	d.mu.Lock()
	errTruncate := file.Truncate(int64(len(whole) - 100))
	_, read, errTake := d.take(nil, 1)
	d.depth.Add(-read)
	d.engine.queue.Depth() // which is answered after the failed read
	_, errWrite := file.WriteAt(whole, 0)
	if err := errors.Join(errTruncate, errTake, errWrite); err != nil || !d.engine.hasFailed() {
		d.mu.Unlock()
		t.Fatal("failed to fail a read: ", err)
	}
}

// After a failed read go-diskqueue renames its file and turns to the next one, at a time of its own choosing.
func TestFailedReadAheadLosesNothing(t *testing.T) {
	for name, count := range map[string]int{"a message for go-diskqueue": 1, "a batch that is written directly": 2 * shortPut} {
		t.Run(name, func(t *testing.T) {
			d := openQueue(t, testOptions(t), nil)
			failReadAhead(t, d)
			_, err := d.append(numbered(4, count), uncounted, nil)
			d.mu.Unlock()
			if err != nil {
				t.Fatal(err)
			}
			putOrFail(t, d, numbered(message.ID(4+count), shortPut))
			wantIDs(t, takeFrom(t, d, 1000), message.IDs(numbered(3, 1+count+shortPut))...)
		})
	}
	t.Run("a crash", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			d := openQueue(t, testOptions(t), nil)
			failReadAhead(t, d)
			d.mu.Unlock()
			synctest.Wait()
			wantIDs(t, takeFrom(t, openQueue(t, d.options(), nil), 10), 3)
		})
	})
}

// A directory in the place of a file can be opened but not read, like a file on a failing disk.
func TestUnreadableFileIsReadLater(t *testing.T) {
	for name, open := range map[string]bool{"while it is open": true, "while it is closed": false} {
		t.Run(name, func(t *testing.T) {
			o := testOptions(t)
			o.MaxBytesPerFile = 200
			var inUse atomic.Int64
			o.OnUse = func(begins bool) {
				if begins {
					inUse.Add(1)
				} else {
					inUse.Add(-1)
				}
			}
			d := openQueue(t, o, nil)
			putOrFail(t, d, numbered(1, 20))
			if !open {
				closeAsIdle(t, d)
			}
			file := d.files.dataPath(1)
			move(t, file, file+".away")
			if err := os.Mkdir(file, 0o700); err != nil {
				t.Fatal(err)
			}
			var got []message.Message
			failed := 0
			for range 4 {
				batch, err := d.Take(nil, 100)
				got = append(got, batch...)
				if err != nil {
					failed++
				}
			}
			if failed == 0 || len(got) >= 20 || d.Depth() == 0 {
				t.Errorf("%d failures, %d messages, %d left", failed, len(got), d.Depth())
			}
			for _, path := range []string{file, file + ".bad"} { // where it is at the moment
				if err := os.Remove(path); err != nil && !os.IsNotExist(err) {
					t.Fatal(err)
				}
			}
			move(t, file+".away", file)
			for d.Depth() > 0 {
				got = append(got, takeFrom(t, d, 100)...)
			}
			ids := message.IDs(got)
			slices.Sort(ids)
			if !slices.Equal(ids, message.IDs(numbered(1, 20))) {
				t.Errorf("got messages %d", message.IDs(got))
			}
			if closeAsIdle(t, d); inUse.Load() != 0 {
				t.Errorf("its files count as in use %d times", inUse.Load())
			}
			if bad := filesLike(t, o, "*.bad"); bad != nil {
				t.Errorf("files set aside: %v", bad)
			}
		})
	}
}

func move(t *testing.T, from, to string) {
	t.Helper()
	if err := os.Rename(from, to); err != nil {
		t.Fatal(err)
	}
}
