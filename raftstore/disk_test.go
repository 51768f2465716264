package raftstore

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"go.etcd.io/bbolt"

	"github.com/nsqmesh/nsqmesh/internal/files"
)

func TestServerIDBelongsToTheDirectory(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "raft")
	open := func() string {
		t.Helper()
		d, server, err := openDisk(files.On(nil), dir)
		if err != nil {
			t.Fatal(err)
		}
		if err := d.logs.StoreLog(&raft.Log{Index: 1}); err != nil {
			t.Fatal(err)
		}
		if err := d.close(); err != nil {
			t.Fatal(err)
		}
		return server
	}
	first := open()
	if again := open(); again != first {
		t.Errorf("the same directory is server %s and then %s", first, again)
	}
	if err := os.Remove(filepath.Join(dir, fileServer)); err != nil {
		t.Fatal(err)
	}
	if _, _, err := openDisk(files.On(nil), dir); err == nil {
		t.Error("a log whose server id is lost was taken for another server's")
	}
	if err := os.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
	if again := open(); again == first {
		t.Error("a wiped directory has the same server id")
	}
}

// Reading a mapped file beyond its end raises the same signal as a disk that fails.
func TestFailedReadOfTheMappedLogIsAnError(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("a mapped file cannot be truncated")
	}
	for name, call := range map[string]func(disk) error{
		"read an entry": func(d disk) error { return d.logs.GetLog(1, new(raft.Log)) },
		"store an entry": func(d disk) error {
			guarded := &guardedDisk{LogStore: d.logs, StableStore: d.stable, changed: func() {}, raft: new(atomic.Pointer[raft.Raft])}
			_ = guarded.StoreLog(&raft.Log{Index: 1})
			return guarded.failure() // which makes the node leave the group
		},
		"store a term": func(d disk) error { return d.stable.SetUint64([]byte("term"), 1) },
	} {
		dir := t.TempDir()
		d, _, err := openDisk(files.On(nil), dir)
		if err != nil {
			t.Fatal(err)
		}
		if err := os.Truncate(filepath.Join(dir, fileLog), 0); err != nil {
			t.Fatal(err)
		}
		for range 2 { // the second call would wait for a lock that the first one still holds
			if err := call(d); !errors.Is(err, errUnreadable) {
				t.Errorf("%s: got %v, want %v", name, err, errUnreadable)
			}
		}
		_ = d.close() // must return as well
	}
}

func TestPromiseIsGivenOnceAndKept(t *testing.T) {
	dir := t.TempDir()
	s := &Store{o: Options{Dir: dir}}
	if err := s.promise([]string{"a", "b"}); err != nil {
		t.Fatal(err)
	}
	if err := s.promise([]string{"a", "b"}); err != nil {
		t.Errorf("the same promise again: %v", err)
	}
	if err := s.promise([]string{"a", "c"}); err == nil {
		t.Error("a second, different promise was accepted")
	}
	if p, err := promiseFile(files.On(nil), dir).Load(nil); err != nil || len(p.Value.Servers) != 2 || p.Value.Servers[1] != "b" {
		t.Errorf("on disk: %v, %v", p, err)
	}
}

func TestCacheHasANewGroupAtOnce(t *testing.T) {
	simulate(t, 7, func(s *sim) {
		s.start(0, 1)
		n := s.nodes[0]
		for !n.Active() {
			time.Sleep(time.Millisecond)
		}
		time.Sleep(cacheEvery / 10)
		r, _ := newReplica(&tape{})
		if err := r.loadCache(files.On(nil), n.o.Cache, nil); err != nil || r.position().Cluster == "" {
			t.Errorf("a node that crashed now would not know the group: %+v, %v", r.position(), err)
		}
	})
}

func TestCacheIsReadBackOrRefused(t *testing.T) {
	file := filepath.Join(t.TempDir(), "cache")
	l := newLedger(newTruth(t))
	r, err := newReplica(l)
	if err != nil {
		t.Fatal(err)
	}
	r.apply(3, encodeIdentity(identity{Cluster: "c", Generation: 1}))
	r.apply(4, encodeCommands(newRequestID(), l.command(1, "create", "t")))
	if r.saveCache(files.On(nil), filepath.Join(os.DevNull, "cache")) == nil { // the next call must make up for it
		t.Fatal("a write that cannot succeed reports no error")
	}
	if err := r.saveCache(files.On(nil), file); err != nil {
		t.Fatal(err)
	}
	l = newLedger(newTruth(t))
	again, err := newReplica(l)
	if err != nil {
		t.Fatal(err)
	}
	if err := again.loadCache(files.On(nil), file, nil); err != nil || !l.has("t") || again.position() != r.position() {
		t.Errorf("read back: %v, %v", again.position(), err)
	}
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	for i := range b {
		b[i] ^= 1
		if err := os.WriteFile(file, b, 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := cacheFile(files.On(nil), file).Load(nil); err != nil || got.Found || got.Damage == nil {
			t.Fatalf("byte %d altered: %v", i, err)
		}
		b[i] ^= 1
	}
}

func TestFilesOfANewerReleaseAreRefusedAndKept(t *testing.T) {
	for name, c := range map[string]struct {
		file, content string
		open          func(dir string) error
	}{
		"catalog": {"nsqmesh.catalog", "nsqmesh catalog 2\nsomething else\xb9\xd1\x8c\xf5", func(dir string) error {
			s, err := New(Options{Cache: filepath.Join(dir, "nsqmesh.catalog"), Machine: &tape{}})
			if err != nil {
				t.Fatal(err)
			}
			return s.Load()
		}},
		"server id": {fileServer, "2 abcdef\n", func(dir string) error {
			_, _, err := openDisk(files.On(nil), dir)
			return err
		}},
		"promise": {filePromise, `{"format":2,"servers":["a"]}`, func(dir string) error {
			_, err := promiseFile(files.On(nil), dir).Load(nil)
			return err
		}},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			path := filepath.Join(dir, c.file)
			if err := os.WriteFile(path, []byte(c.content), 0o600); err != nil {
				t.Fatal(err)
			}
			if err := c.open(dir); !errors.Is(err, ErrNewerFormat) {
				t.Errorf("got %v, want ErrNewerFormat", err)
			}
			if b, err := os.ReadFile(path); err != nil || string(b) != c.content {
				t.Errorf("the file is now %q, %v", b, err)
			}
		})
	}
}

func TestNoTermIsSavedAfterClose(t *testing.T) {
	d, _, err := openDisk(files.On(nil), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	g := &guardedDisk{StableStore: d.stable}
	if err := g.SetUint64([]byte("term"), 7); err != nil {
		t.Fatal(err)
	}
	g.close()
	if err := d.close(); err != nil {
		t.Fatal(err)
	}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		t.Errorf("a late term was answered with %v", g.SetUint64([]byte("term"), 8))
	}()
	<-ended
}

func TestLateSnapshotIsRefused(t *testing.T) {
	d, server, err := newSimDisk().open(t.TempDir(), &gate{})
	if err != nil {
		t.Fatal(err)
	}
	snaps, err := watchSnapshots(d, func() uint64 { return 10 }, func(err error) { t.Error(err) })
	if err != nil {
		t.Fatal(err)
	}
	r, err := newReplica(newLedger(newTruth(t)))
	if err != nil {
		t.Fatal(err)
	}
	own, _ := fsm{replica: r}.Snapshot()
	_, transport := raft.NewInmemTransport(raft.ServerAddress(server))
	for name, c := range map[string]struct {
		index uint64
		write func(raft.SnapshotSink) error
		late  bool
	}{
		"from the leader, older":      {9, raft.SnapshotSink.Close, true},
		"from the leader, current":    {10, raft.SnapshotSink.Close, false},
		"from the leader, newer":      {11, raft.SnapshotSink.Close, false},
		"written here, a moment late": {9, own.Persist, false},
	} {
		sink, err := snaps.Create(1, c.index, 1, raft.Configuration{}, 1, transport)
		if err != nil {
			t.Fatal(err)
		}
		if err := c.write(sink); errors.Is(err, errStaleSnapshot) != c.late || (!c.late && err != nil) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if n := snaps.count.Load(); n != 3 {
		t.Errorf("%d snapshots were kept, want 3", n)
	}
}

func TestServerWithADamagedLogDoesNotVoteAsBefore(t *testing.T) {
	page := int64(os.Getpagesize())
	flip := func(where func([]byte) int) func(string) error {
		return func(log string) error {
			b, _ := os.ReadFile(log)
			b[where(b)] ^= 1
			return os.WriteFile(log, b, 0o600)
		}
	}
	rename := func(bucket, to string) func(string) error {
		return func(log string) error {
			b, _ := os.ReadFile(log)
			return os.WriteFile(log, bytes.ReplaceAll(b, []byte(bucket), []byte(to)), 0o600)
		}
	}
	for name, damage := range map[string]func(log string) error{
		"first page":  flip(func([]byte) int { return 40 }),
		"second page": flip(func([]byte) int { return int(page) + 40 }),
		"entry":       flip(func(b []byte) int { return bytes.Index(b, []byte("orders")) }),
		"no entries":  rename("logs", "logr"),
		"no votes":    rename("conf", "cong"),
		"missing":     os.Remove,
		"empty":       func(log string) error { return os.Truncate(log, 0) },
		"cut":         func(log string) error { return os.Truncate(log, 2*page) },
		"zeroed":      func(log string) error { return errors.Join(os.Truncate(log, 2*page), os.Truncate(log, 32*page)) },
	} {
		dir := t.TempDir()
		d, before, err := openDisk(files.On(nil), dir)
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(d.logs.StoreLog(&raft.Log{Index: 1, Data: []byte("orders")}), d.close(), damage(filepath.Join(dir, fileLog))); err != nil {
			t.Fatal(err)
		}
		d, after, err := openDisk(files.On(nil), dir)
		if err == nil {
			err = errors.Join(d.logs.GetLog(1, new(raft.Log)), d.close())
		}
		if after == before && !errors.Is(err, ErrDamaged) {
			t.Errorf("%s: it is the same server", name)
		}
	}
}

// unknownLog is a disk that cannot say whether raft's log exists.
type unknownLog struct{ files.OS }

func (d unknownLog) Stat(path string) (files.Entry, error) {
	if filepath.Base(path) == fileLog {
		return files.Entry{}, os.ErrPermission
	}
	return d.OS.Stat(path)
}

func TestLogThatCannotBeExaminedDoesNotPassForALostOne(t *testing.T) {
	dir, before := dirWithLog(t, firstEntry(1))
	err := forgetServerWithoutLog(files.On(unknownLog{}), dir)
	found, _ := hasLog(files.On(nil), dir)
	if saved, _ := serverID(files.On(nil), dir); err == nil || !found || saved != before {
		t.Errorf("got %v; the log is still there: %t, and the id is %s for %s", err, found, saved, before)
	}
}

func TestLogOfACrashBeforeItsFirstCommitIsNotDamaged(t *testing.T) {
	path := filepath.Join(memoryDir(t), fileLog)
	db, err := bbolt.Open(path, 0o600, nil)
	if err == nil {
		err = errors.Join(db.Close(), checkPages(path))
	}
	if err != nil {
		t.Error(err)
	}
}
