package spool

import (
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
)

func openQueue(t testing.TB, o *Options, deliver func([]message.Message)) *Queue {
	d := Open("q", o, deliver)
	t.Cleanup(func() {
		if err := d.Remove(); err != nil {
			t.Error(err)
		}
	})
	return d
}

func takeFrom(t testing.TB, d *Queue, n int) (got []message.Message) {
	t.Helper()
	for len(got) < n {
		more, err := d.Take(got, n-len(got))
		if err != nil {
			t.Fatal(err)
		}
		if len(more) == len(got) {
			break
		}
		got = more
	}
	return got
}

func wantDepth(t testing.TB, d *Queue, want int64) {
	t.Helper()
	if got := d.Depth(); got != want {
		t.Fatalf("depth is %d, want %d", got, want)
	}
}

func filesLike(t testing.TB, o *Options, pattern string) []string {
	t.Helper()
	found, err := filepath.Glob(filepath.Join(o.Dir, pattern))
	if err != nil {
		t.Fatal(err)
	}
	return found
}

// inbox collects delivered messages.
type inbox struct {
	mu  sync.Mutex
	all []message.Message
}

func (in *inbox) deliver(batch []message.Message) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.all = append(in.all, batch...)
}

func (in *inbox) messages() []message.Message {
	in.mu.Lock()
	defer in.mu.Unlock()
	return slices.Clone(in.all)
}

func TestMessageRoundTrip(t *testing.T) {
	d := openQueue(t, testOptions(t), nil)
	sent := []message.Message{
		{ID: 0x18a433d50f669000, Timestamp: 1700000000123456789, Attempts: 7, Body: "m5"},
		{ID: 1, Timestamp: -1, Body: ""},
		{ID: 1<<64 - 1, Attempts: 65535, Body: "\x00\xff\n" + strings.Repeat("x", 100000)},
	}
	putOrFail(t, d, sent)
	if got := takeFrom(t, d, 10); !slices.Equal(got, sent) {
		t.Errorf("got %v, want %v", got, sent)
	}
	wantDepth(t, d, 0)
}

// TestDiskRollsWithoutDamage keeps the reader right behind the writer, where go-diskqueue by itself marks whole files as bad.
func TestDiskRollsWithoutDamage(t *testing.T) {
	for name, ahead := range map[string]int{"reader at the end": 0, "reader one behind": 1, "reader two behind": 2, "anywhere": 5} {
		t.Run(name, func(t *testing.T) {
			o := testOptions(t)
			o.MaxBytesPerFile = 130
			d := openQueue(t, o, nil)
			var got []message.Message
			for i := range message.ID(60) {
				putOrFail(t, d, numbered(i+1, 1))
				for d.Depth() > int64(ahead) {
					got = append(got, takeFrom(t, d, 1)...)
				}
			}
			got = append(got, takeFrom(t, d, 100)...)
			wantIDs(t, got, message.IDs(numbered(1, 60))...)
			if bad := filesLike(t, o, "*.bad"); bad != nil {
				t.Errorf("files set aside: %v", bad)
			}
		})
	}
}

func TestDiskRollsWithoutDamageWhileRead(t *testing.T) {
	o := testOptions(t)
	o.MaxBytesPerFile = 500
	var in inbox
	d := openQueue(t, o, in.deliver)
	d.Want(1 << 30)
	r := rand.New(rand.NewPCG(1, 2))
	const total = 400
	for next := message.ID(1); next <= total; {
		n := min(1+r.IntN(6), int(total-next)+1)
		putOrFail(t, d, numbered(next, n))
		next += message.ID(n)
		if r.IntN(3) == 0 {
			waitDrained(t, d)
		}
	}
	waitDrained(t, d)
	wantIDs(t, in.messages(), message.IDs(numbered(1, total))...)
	if bad := filesLike(t, o, "*.bad"); bad != nil {
		t.Errorf("files set aside: %v", bad)
	}
}

// closeAsIdle closes the files, as the idle timer does.
func closeAsIdle(t testing.TB, d *Queue) {
	t.Helper()
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.closeIdle(); err != nil {
		t.Fatal(err)
	}
}

func waitDrained(t testing.TB, d *Queue) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); d.Depth() > 0; runtime.Gosched() {
		if time.Now().After(deadline) {
			t.Fatalf("%d messages were not delivered", d.Depth())
		}
	}
}

func TestDiskDeliversOnlyWantedMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var in inbox
		d := openQueue(t, testOptions(t), in.deliver)
		putOrFail(t, d, numbered(1, 10))
		delivered := func(want ...message.ID) {
			t.Helper()
			time.Sleep(time.Second)
			wantIDs(t, in.messages(), want...)
		}
		delivered()
		d.Want(3)
		delivered(1, 2, 3)
		d.pulling.Store(true) // nobody pulls yet
		d.Want(1)
		d.Want(0)
		d.pulling.Store(false)
		d.Want(2)
		delivered(1, 2, 3, 4, 5)
		d.Want(20)
		delivered(1, 2, 3, 4, 5, 6, 7, 8, 9, 10)
		putOrFail(t, d, numbered(11, 1)) // still wanted
		delivered(1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11)
		wantDepth(t, d, 0)
	})
}

func TestDepthIncludesMessagesBeingDelivered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		entered, leave := make(chan bool), make(chan bool)
		d := openQueue(t, testOptions(t), func([]message.Message) { entered <- true; <-leave })
		putOrFail(t, d, numbered(1, 3))
		d.Want(2)
		<-entered
		wantDepth(t, d, 3)
		putOrFail(t, d, numbered(4, 1)) // no lock of the disk is held
		wantDepth(t, d, 4)
		leave <- true
		synctest.Wait()
		wantDepth(t, d, 2)
	})
}

func TestDiskHaltWaitsForDelivery(t *testing.T) {
	entered, leave, halted := make(chan bool), make(chan bool), make(chan bool)
	calls := 0
	d := openQueue(t, testOptions(t), func([]message.Message) { calls++; entered <- true; <-leave })
	putOrFail(t, d, numbered(1, 600))
	d.Want(600)
	<-entered
	go func() { d.Halt(); close(halted) }()
	for !d.halted.Load() {
		runtime.Gosched()
	}
	select {
	case <-halted:
		t.Fatal("halted while delivering")
	default:
	}
	leave <- true
	<-halted
	d.Want(600)
	for d.pulling.Load() {
		runtime.Gosched()
	}
	if calls != 1 {
		t.Errorf("%d deliveries, want 1", calls)
	}
}

// TestIdleQueueClosesItsFiles checks that an unused queue has no goroutine and no open file, whether it is empty or not.
func TestIdleQueueClosesItsFiles(t *testing.T) {
	for name, left := range map[string]int{"empty": 0, "holding messages": 4} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o := testOptions(t)
				o.SyncTimeout = 2 * time.Second
				before := runtime.NumGoroutine()
				d := openQueue(t, o, nil)
				putOrFail(t, d, numbered(1, 5))
				takeFrom(t, d, 5-left)
				time.Sleep(idleAfter * 2)
				synctest.Wait()
				if d.engine != nil || d.timer != nil {
					t.Fatal("an idle queue is still open")
				}
				wantGoroutines(t, before)
				wantDepth(t, d, int64(left))
				if data := filesLike(t, o, "q.diskqueue.0*"); len(data) != min(left, 1) {
					t.Errorf("data files of an idle queue: %v", data)
				}
				putOrFail(t, d, numbered(6, 1))
				wantIDs(t, takeFrom(t, d, 9), message.IDs(numbered(message.ID(6-left), left+1))...)
			})
		})
	}
}

func TestDiskInUseStaysOpen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := openQueue(t, testOptions(t), nil)
		putOrFail(t, d, numbered(1, 2))
		takeFrom(t, d, 1)
		engine := d.engine
		for range 10 {
			time.Sleep(idleAfter - time.Millisecond)
			putOrFail(t, d, numbered(1, 1))
		}
		if d.engine != engine || engine == nil {
			t.Error("closed though in use")
		}
	})
}

func TestDiskEmpty(t *testing.T) {
	o := testOptions(t)
	o.MaxBytesPerFile = 100
	d := openQueue(t, o, nil)
	for range 2 {
		putOrFail(t, d, numbered(1, 20))
		takeFrom(t, d, 3)
		if err := d.Empty(); err != nil {
			t.Fatal(err)
		}
		wantDepth(t, d, 0)
		if files := filesLike(t, o, "q.diskqueue.0*"); files != nil {
			t.Errorf("files left: %v", files)
		}
	}
	putOrFail(t, d, numbered(30, 1))
	wantIDs(t, takeFrom(t, d, 5), 30)
}

func TestDiskRemoveLeavesNothing(t *testing.T) {
	for name, prepare := range map[string]func(*Queue){
		"never used": func(*Queue) {},
		"open":       func(d *Queue) { putOrFail(t, d, numbered(1, 20)) },
		"idle":       func(d *Queue) { putOrFail(t, d, numbered(1, 20)); closeAsIdle(t, d) },
		"emptied":    func(d *Queue) { putOrFail(t, d, numbered(1, 20)); d.Empty() },
		"with due times": func(d *Queue) {
			putOrFail(t, d, []message.Message{{ID: 1, Due: time.Now().Add(time.Hour).UnixNano()}})
		},
	} {
		t.Run(name, func(t *testing.T) {
			o := testOptions(t)
			o.MaxBytesPerFile = 100
			d := Open("q", o, nil)
			prepare(d)
			if err := d.Remove(); err != nil {
				t.Fatal(err)
			}
			if files := filesLike(t, o, "*"); files != nil {
				t.Errorf("files left: %v", files)
			}
			if err := d.Put(numbered(1, 1)); !errors.Is(err, ErrClosed) {
				t.Errorf("put after remove: %v", err)
			}
		})
	}
}

func TestDiskCloseKeepsAll(t *testing.T) {
	o := testOptions(t)
	d := Open("q", o, nil)
	putOrFail(t, d, numbered(1, 5))
	takeFrom(t, d, 2)
	if err := d.Close(numbered(6, 2)); err != nil {
		t.Fatal(err)
	}
	again := openQueue(t, o, nil)
	wantDepth(t, again, 5)
	wantIDs(t, takeFrom(t, again, 10), 3, 4, 5, 6, 7)
}

// TestDiskSurvivesDamage checks that reading ends and that messages after the damage are delivered.
func TestDiskSurvivesDamage(t *testing.T) {
	for name, damage := range map[string]func([]byte) []byte{
		"an impossible length": func(b []byte) []byte { b[31] = 0xff; return b }, // of the second record
		"nothing but zeros":    func(b []byte) []byte { clear(b); return b },
		"an empty file":        func([]byte) []byte { return nil },
		"half a file":          func(b []byte) []byte { return b[:len(b)/2+3] },
	} {
		t.Run(name, func(t *testing.T) {
			o := testOptions(t)
			o.MaxBytesPerFile = 200
			d := Open("q", o, nil)
			putOrFail(t, d, numbered(1, 20))
			if err := d.Close(nil); err != nil {
				t.Fatal(err)
			}
			file := filepath.Join(o.Dir, "q.diskqueue.000001.dat")
			content, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(file, damage(content), 0o600); err != nil {
				t.Fatal(err)
			}
			again := openQueue(t, o, nil)
			putOrFail(t, again, numbered(21, 1))
			got := message.IDs(takeFrom(t, again, 100))
			wantDepth(t, again, 0)
			if !slices.IsSorted(got) || got[0] != 1 || got[len(got)-1] != 21 || len(got) < 15 {
				t.Errorf("read %d", got)
			}
		})
	}
}

// TestTakeReturnsFewerWithoutWaiting checks that asking for more messages than there are returns at once and is not treated as damage.
func TestTakeReturnsFewerWithoutWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := openQueue(t, testOptions(t), nil)
		putOrFail(t, d, numbered(1, 3))
		start := time.Now()
		wantIDs(t, takeFrom(t, d, 100), 1, 2, 3)
		wantIDs(t, takeFrom(t, d, 100))
		if waited := time.Since(start); waited > 0 {
			t.Errorf("waited %v", waited)
		}
	})
}

// A sync writes the meta file last, so the meta file shows what was synced.
func TestSyncEveryOneSyncsBeforePutReturns(t *testing.T) {
	o := testOptions(t)
	o.SyncEvery = 1
	d := openQueue(t, o, nil)
	for n := int64(1); n <= 50; n++ {
		if err := d.Put([]message.Message{{ID: message.ID(n), Body: "x"}}); err != nil {
			t.Fatal(err)
		}
		content, err := os.ReadFile(d.files.metaPath())
		if err != nil {
			t.Fatal(err)
		}
		if s, err := parseState(content); err != nil || s.depth != n {
			t.Fatalf("after message %d the meta file has depth %d, %v", n, s.depth, err)
		}
	}
}

func TestLargeMessagesAreNotReadAhead(t *testing.T) {
	d := openQueue(t, testOptions(t), nil)
	batch := numbered(1, 6)
	batch[1].Body, batch[4].Body = strings.Repeat("a", largeRecord), strings.Repeat("b", 3*writeBytes)
	putOrFail(t, d, batch[:5])
	for i, want := range batch {
		if got := takeFrom(t, d, 1); len(got) != 1 || got[0].ID != want.ID || got[0].Body != want.Body {
			t.Fatalf("message %d came back changed", i)
		}
		if i == 0 {
			if d.engine.plain == nil {
				t.Error("go-diskqueue reads a file with large messages")
			}
			putOrFail(t, d, batch[5:])
		}
	}
}
