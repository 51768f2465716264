package spool

import (
	"errors"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/internal/testing/testdisk"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// watchedDisk counts writes and open files, can be full, and skips syncs.
type watchedDisk struct {
	testdisk.Disk
	read, written, open atomic.Int64
	full                atomic.Bool
	beforeChange        func()
	beforeWrite         func() error // may be nil
}

type watchedFile struct {
	files.Handle
	disk *watchedDisk
	path string
}

func (d *watchedDisk) Open(path string, flags int) (files.Handle, error) {
	f, err := d.OS.Open(path, flags)
	if err != nil {
		return nil, err
	}
	d.open.Add(1)
	return watchedFile{f, d, path}, nil
}

func (d *watchedDisk) Rename(from, to string) error {
	d.beforeChange()
	return d.OS.Rename(from, to)
}

func (d *watchedDisk) SyncDir(string) error {
	d.beforeChange()
	return nil
}

func (f watchedFile) Sync() error { return nil }

func (f watchedFile) Close() error {
	f.disk.open.Add(-1)
	return f.Handle.Close()
}

func (f watchedFile) ReadAt(b []byte, offset int64) (int, error) {
	f.disk.read.Add(int64(len(b)))
	return f.Handle.ReadAt(b, offset)
}

func (f watchedFile) WriteAt(b []byte, offset int64) (int, error) {
	if f.disk.beforeWrite != nil {
		if err := f.disk.beforeWrite(); err != nil {
			return 0, err
		}
	}
	if f.disk.full.Load() {
		if info, _ := f.disk.Stat(f.path); offset+int64(len(b)) > info.Size {
			return 0, syscall.ENOSPC
		}
	}
	f.disk.written.Add(int64(len(b)))
	return f.Handle.WriteAt(b, offset)
}

// schedule is a channel's queue, with the due time of each message that it must have.
type schedule struct {
	*Queue
	t    *testing.T
	disk *watchedDisk
	want map[message.ID]int64
	last message.ID
}

const jobSize = 20_000

func onSchedule(t *testing.T, test func(*testing.T, *schedule)) {
	synctest.Test(t, func(t *testing.T) {
		s := &schedule{t: t, disk: &watchedDisk{beforeChange: func() {}}, want: map[message.ID]int64{}}
		o := testOptions(t)
		o.Disk = s.disk
		s.open(o)
		defer func() { s.Remove() }()
		test(t, s)
	})
}

func (s *schedule) open(o *Options) {
	s.Queue = Open("q", o, func([]message.Message) {})
	s.Delays().Start(func() {})
}

func (s *schedule) stop() {
	s.t.Helper()
	if err := s.Close(nil); err != nil {
		s.t.Fatal(err)
	}
}

func jobBody(id message.ID) string { return strings.Repeat(id.String(), jobSize/idDigits) }

// jobs returns n messages that are due at random times within a span, and expects them.
func (s *schedule) jobs(n int, span time.Duration) (batch []message.Message) {
	random := rand.New(rand.NewPCG(uint64(s.last), 1))
	for range n {
		s.last++
		m := message.Message{ID: s.last, Body: jobBody(s.last)}
		if span > 0 {
			m.Due = time.Now().UnixNano() + 1 + random.Int64N(int64(span))
		}
		batch, s.want[m.ID] = append(batch, m), m.Due
	}
	return batch
}

func (s *schedule) put(n int, span time.Duration) {
	s.t.Helper()
	putOrFail(s.t, s.Queue, s.jobs(n, span))
}

// pass lets time pass, and then expects just the messages that are due. Like a channel, it puts deferred ones back.
func (s *schedule) pass(d time.Duration) {
	s.t.Helper()
	time.Sleep(d)
	synctest.Wait()
	now := time.Now().UnixNano()
	for _, m := range takeFrom(s.t, s.Queue, math.MaxInt) {
		switch due, known := s.want[m.ID]; {
		case !known || m.Body != jobBody(m.ID) || (due > now && m.Due != due):
			s.t.Fatalf("message %d is early, changed or repeated", m.ID)
		case due > now:
			putOrFail(s.t, s.Queue, []message.Message{m})
		default:
			delete(s.want, m.ID)
		}
	}
	for id, due := range s.want {
		if late := time.Duration(now - due); late > delayTick {
			s.t.Fatalf("message %d is %v late", id, late)
		}
	}
	if n := s.Delays().Count(); n != int64(len(s.want)) || s.Depth() != 0 {
		s.t.Fatalf("%d are deferred and %d wait, want %d and 0", n, s.Depth(), len(s.want))
	}
}

// copyAsAfterCrash returns a copy of the files as they are now.
func (s *schedule) copyAsAfterCrash() *Options {
	o := *s.options()
	o.Dir, o.Disk = s.t.TempDir(), &watchedDisk{beforeChange: func() {}}
	if err := os.CopyFS(o.Dir, os.DirFS(s.files.dir)); err != nil {
		s.t.Fatal(err)
	}
	return &o
}

// expectAllMessagesIn expects all messages in other files.
func (s *schedule) expectAllMessagesIn(o *Options) {
	s.t.Helper()
	other := &schedule{t: s.t, want: maps.Clone(s.want)}
	other.open(o)
	defer other.Remove()
	other.pass(0)
}

func TestDelaysComeOnTimeWithBoundedWrites(t *testing.T) {
	onSchedule(t, func(t *testing.T, s *schedule) {
		s.put(200, 10*time.Minute)
		if n := s.disk.open.Load(); n > 0 {
			t.Errorf("%d files are open", n)
		}
		for range 60 {
			s.put(2, 2*time.Second)
			s.put(1, 0)
			s.pass(10 * time.Second)
			if size := s.files.disk.DirSize(s.files.delayDir()); size > int64(len(s.want))*jobSize+2*minDelayFile {
				t.Fatalf("%d messages take %d bytes", len(s.want), size)
			}
		}
		if n := s.disk.written.Load(); n > 3*int64(s.last)*jobSize {
			t.Errorf("%d messages have caused writes of %d bytes", s.last, n)
		}
		time.Sleep(3 * idleAfter)
		if left := filesLike(t, s.options(), "*"); left != nil {
			t.Errorf("%v is left", left)
		}
	})
}

func TestDueMessagesGatherBehindABacklog(t *testing.T) {
	onSchedule(t, func(t *testing.T, s *schedule) {
		s.put(pullBatch, 0)
		s.put(5, time.Second)
		written := s.disk.written.Load()
		time.Sleep(maxPromoteDelay / 2)
		if moved := s.disk.written.Load() - written; s.Depth() != pullBatch+5 || moved >= jobSize {
			t.Errorf("%d messages wait, and %d bytes were written for the five due ones", s.Depth(), moved)
		}
		time.Sleep(maxPromoteDelay)
		if left := s.Delays().Select(func(*message.Message) bool { return true }, 5).Len(); left > 0 {
			t.Errorf("%d due messages have not joined the queue", left)
		}
		s.pass(0)
	})
}

func TestRestartRewritesFewDelays(t *testing.T) {
	onSchedule(t, func(t *testing.T, s *schedule) {
		s.put(300, 10*time.Minute)
		for waiting := range 3 {
			s.pass(time.Minute)
			s.put(waiting, 0)
			before := s.disk.written.Load()
			s.stop()
			s.open(s.options())
			s.pass(0)
			if n := s.disk.written.Load() - before; n > 2*minDelayFile {
				t.Errorf("a restart has written %d bytes", n)
			}
		}
		s.pass(10 * time.Minute)
	})
}

func TestOtherProgramsFindDelaysAfterAStop(t *testing.T) {
	onSchedule(t, func(t *testing.T, s *schedule) {
		s.put(90, 10*time.Minute)
		s.pass(time.Minute)
		s.stop()
		times, _ := os.ReadFile(s.files.duePath())
		other := Open("q", s.options(), nil) // the queue of a topic knows no delay files
		wantDepth(t, other, int64(len(s.want)))
		for _, m := range takeFrom(t, other, 10) {
			if m.Due != s.want[m.ID] {
				t.Errorf("message %d is due at %d, want %d", m.ID, m.Due, s.want[m.ID])
			}
			delete(s.want, m.ID)
		}
		putOrFail(t, other, s.jobs(5, 0))
		other.Close(nil)
		os.WriteFile(s.files.duePath(), times, 0o600) // as a stock nsqd leaves it
		s.open(s.options())
		if waiting := s.Depth() - s.Deferred(); waiting != 5 {
			t.Errorf("%d messages wait, want 5", waiting)
		}
		s.pass(0)
		s.pass(10 * time.Minute)
	})
}

func TestKillDuringRestartKeepsEachDelayOnce(t *testing.T) {
	onSchedule(t, func(t *testing.T, s *schedule) {
		s.put(70, 10*time.Minute)
		s.pass(time.Minute)
		s.Flush()
		s.put(2, 0)
		kills := []*Options{s.copyAsAfterCrash()}
		s.disk.beforeChange = func() { kills = append(kills, s.copyAsAfterCrash()) }
		s.stop()
		s.open(s.options())
		s.disk.beforeChange = func() {}
		for _, o := range kills {
			s.expectAllMessagesIn(o)
		}
	})
}

func TestMessagesThatAreReadAgainKeepTheirDelays(t *testing.T) {
	onSchedule(t, func(t *testing.T, s *schedule) {
		s.Save(s.jobs(3, time.Hour))
		takeFrom(t, s.Queue, 3)
		s.expectAllMessagesIn(s.copyAsAfterCrash())
	})
}

func TestDelaysOnAFullDisk(t *testing.T) {
	onSchedule(t, func(t *testing.T, s *schedule) {
		s.put(60, time.Minute)
		s.put(3, 0)
		s.disk.full.Store(true)
		if err := s.Put([]message.Message{{ID: 1000, Due: time.Now().Add(time.Hour).UnixNano()}}); !files.NoSpace(err) {
			t.Errorf("got %v, want a refusal", err)
		}
		s.pass(20 * time.Second)
		if err := s.Close(nil); !files.NoSpace(err) {
			t.Errorf("got %v from a stop after which a stock nsqd would miss messages", err)
		}
		s.open(s.options())
		s.pass(time.Minute)
	})
}

func TestRefusedBatchLeavesNothing(t *testing.T) {
	onSchedule(t, func(t *testing.T, s *schedule) {
		s.o.FileSize = func() int64 { return 5 * jobSize }
		s.put(2, 0)
		before := maps.Clone(s.want)
		batch := append(s.jobs(3, time.Minute), s.jobs(12, 0)...)
		all := s.want
		for allowed := 0; ; allowed++ {
			left := allowed
			s.disk.beforeWrite = func() error {
				if left--; left < 0 {
					return syscall.ENOSPC
				}
				return nil
			}
			err := s.Put(batch)
			if s.disk.beforeWrite = nil; err == nil {
				break
			}
			s.want = before
			s.expectAllMessagesIn(s.copyAsAfterCrash())
		}
		s.want = all
		s.expectAllMessagesIn(s.copyAsAfterCrash())
		s.pass(time.Minute)
	})
}

func TestRefusedDelaysDoNotCount(t *testing.T) {
	onSchedule(t, func(t *testing.T, s *schedule) {
		s.put(3, 0)
		writes := 0
		s.disk.beforeWrite = func() error {
			if writes++; writes > 1 { // the due time is written, and its message is not
				return syscall.ENOSPC
			}
			return nil
		}
		if _, err := s.Save(s.jobs(1, time.Hour)); err == nil || s.Deferred() != 0 {
			t.Errorf("%d messages are deferred after the error %v", s.Deferred(), err)
		}
	})
}

func TestDamagedDelayBlocksNoOther(t *testing.T) {
	onSchedule(t, func(t *testing.T, s *schedule) {
		s.put(3, time.Minute)
		s.files.disk.Truncate(filesLike(t, s.options(), "q.delayed/*.dat")[0], 3*jobSize)
		delete(s.want, 3)
		s.expectAllMessagesIn(s.copyAsAfterCrash())
		s.pass(time.Minute)
	})
}

func TestFewLongDelaysShareFiles(t *testing.T) {
	onSchedule(t, func(t *testing.T, s *schedule) {
		for range manyDelayFiles + 20 {
			s.put(1, time.Minute)
			s.delays.store.current = nil // as if short delays had filled it, and left
		}
		if n := len(filesLike(t, s.options(), "q.delayed/*.dat")); n > manyDelayFiles {
			t.Errorf("got %d files", n)
		}
		s.pass(time.Minute)
	})
}

func TestNewerFormatOfDelaysIsRefused(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "q.delayed")
	os.Mkdir(dir, 0o700)
	dirContent{"1.idx": appendDue(nil, 0, dueFormat+1)}.write(t, dir)
	if err := Check(nil, filepath.Dir(dir)); !errors.Is(err, files.ErrNewerFormat) {
		t.Errorf("got %v, want a refusal", err)
	}
}

// withFourDelays returns a channel's queue whose messages are due in a second. Their timestamps are their ids.
func withFourDelays(t *testing.T) *Queue {
	q, batch := openQueue(t, testOptions(t), func([]message.Message) {}), numbered(1, 4)
	for i := range batch {
		batch[i].Timestamp, batch[i].Due = int64(batch[i].ID), time.Now().Add(time.Second).UnixNano()+int64(i)
	}
	putOrFail(t, q, batch)
	q.Delays().Start(func() {})
	return q
}

func TestOnlyExpiredDelaysAreDropped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := withFourDelays(t)
		selected := q.Delays().Select(anyMessage, 4)
		for _, limit := range []int64{1, 2} {
			if n := q.Delays().DropExpired(func(timestamp int64) bool { return timestamp <= limit }, 10); n != 1 {
				t.Errorf("%d were dropped up to the time %d, want 1", n, limit)
			}
		}
		batch, _ := selected.Scan()
		wantIDs(t, batch, 3, 4)
		time.Sleep(2 * time.Second)
		wantIDs(t, takeFrom(t, q, 4), 3, 4)
	})
}

func TestDelaysThatEndDuringAMoveAreNotAlsoDelivered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := withFourDelays(t)
		release := q.Delays().Hold()
		moved, remove, err := q.Delays().Select(func(m *message.Message) bool { return m.ID <= 2 }, 4).Peek(4, pullBytes)
		time.Sleep(2 * time.Second)
		succeed(t, errors.Join(err, remove()))
		release()
		time.Sleep(time.Second)
		wantDepth(t, q, 2)
		queued, _ := q.Scan()()
		wantIDs(t, append(moved, queued...), 1, 2, 3, 4)
	})
}

func TestDueMessagesOutlastAFailingDisk(t *testing.T) {
	for _, op := range []testdisk.Op{testdisk.Read, testdisk.Write} {
		synctest.Test(t, func(t *testing.T) {
			q := withFourDelays(t)
			diskOf(q.options()).Fail(op, "*")
			time.Sleep(3 * time.Second)
			diskOf(q.options()).Mend()
			time.Sleep(2 * pullRetry)
			wantDepth(t, q, 4)
			queued, _ := q.Scan()()
			wantIDs(t, queued, 1, 2, 3, 4)
		})
	}
}

func TestDelaysAreBrowsedInTheOrderOfIDsWithoutSortingAll(t *testing.T) {
	onSchedule(t, func(t *testing.T, s *schedule) {
		const n = 8 * browseMessages
		random, body := rand.New(rand.NewPCG(1, 1)), strings.Repeat("x", 500)
		var all []message.Message
		for id := message.ID(1); id <= n; id++ {
			all = append(all, message.Message{ID: id, Body: body, Due: time.Now().Add(time.Minute).UnixNano() + random.Int64N(1e9)})
		}
		for part := range slices.Chunk(all, 1500) { // so the ids of files overlap
			random.Shuffle(len(part), func(i, j int) { part[i], part[j] = part[j], part[i] })
		}
		for batch := range slices.Chunk(all, 100) {
			putOrFail(t, s.Queue, batch)
		}
		s.disk.read.Store(0)
		for _, want := range []uint64{1, 2000, n} {
			next, err := s.Delays().Browse(want, func(at uint64, m *message.Message) bool {
				if at != want || uint64(m.ID) != want {
					t.Fatalf("got message %d at %d, want %d", m.ID, at, want)
				}
				want++
				return true
			})
			if err != nil || next != n+1 {
				t.Errorf("browsing has ended at %d with error %v", next, err)
			}
		}
		if read := int(s.disk.read.Load()); read > 4*n*len(body) {
			t.Errorf("two passes over %d bytes have read %d", n*len(body), read)
		}
		if some, _ := s.Delays().selectByID(1, 10); some.Len() > n/2 {
			t.Errorf("%d of %d messages were sorted to find 10", some.Len(), n)
		}
	})
}
