package queue

import (
	"errors"
	"os"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/testdisk"
	"github.com/nsqmesh/nsqmesh/node/internal/spool"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// testOptions returns generous limits. A test lowers the ones it checks.
func testOptions(t testing.TB) *Options {
	o := Options{
		DataPath:      t.TempDir(),
		MemQueueSize:  1 << 20,
		MaxMsgSize:    1 << 20,
		MsgTimeout:    time.Minute,
		MaxMsgTimeout: 15 * time.Minute,
		MaxReqTimeout: 24 * time.Hour,
	}.withDefaults()
	if _, isBenchmark := t.(*testing.B); !isBenchmark {
		o.Disk = new(testdisk.Disk)
	}
	return &o
}

// diskOf returns the disk that testOptions has chosen.
func diskOf(o *Options) *testdisk.Disk { return o.Disk.(*testdisk.Disk) }

func testChannel(t testing.TB, o *Options) *Channel {
	c := newChannel("t", "c", o, func() {}, nil)
	t.Cleanup(func() {
		if err := c.remove(); err != nil {
			t.Error(err)
		}
	})
	return c
}

// waker is a consumer that records calls of Wake and Close.
type waker struct {
	woken  chan struct{}
	closed chan struct{}
}

func newWaker() *waker { return &waker{make(chan struct{}, 1), make(chan struct{}, 1)} }

func (w *waker) Wake() {
	select {
	case w.woken <- struct{}{}:
	default:
	}
}

func (*waker) String() string { return "" }

func (w *waker) Close() { w.closed <- struct{}{} }

func (w *waker) wasWoken() bool {
	select {
	case <-w.woken:
		return true
	default:
		return false
	}
}

func subscribe(t testing.TB, c *Channel, ready int, terms Terms) (*Subscription, *waker) {
	t.Helper()
	w := newWaker()
	s, err := c.Subscribe(w, terms)
	if err != nil {
		t.Fatal(err)
	}
	s.SetReady(ready)
	return s, w
}

func put(t testing.TB, c *Channel, batch []message.Message) {
	t.Helper()
	if err := c.put(batch, nil, maySplit); err != nil {
		t.Fatal(err)
	}
}

// numbered returns a batch of n messages with ids from first on.
func numbered(first message.ID, n int) []message.Message {
	texts := make([]string, n)
	for i := range texts {
		texts[i] = strconv.Itoa(i)
	}
	return bodies(first, texts...)
}

func take(s *Subscription) []message.Message { return s.Take(make([]message.Message, 0, 200)) }

func wantIDs(t testing.TB, batch []message.Message, want ...message.ID) {
	t.Helper()
	if got := message.IDs(batch); !slices.Equal(got, want) {
		t.Fatalf("got messages %d, want %d", got, want)
	}
}

// noFailure returns a callback that fails the test if an answer is refused.
func noFailure(t testing.TB) func(int, error) {
	return func(i int, err error) {
		t.Helper()
		t.Errorf("answer %d failed: %v", i, err)
	}
}

// failures records the errors of refused answers, by index.
type failures map[int]error

func (f failures) record(i int, err error) { f[i] = err }

func TestTakeRespectsItsLimits(t *testing.T) {
	large := string(make([]byte, takeBytes))
	for name, c := range map[string]struct {
		batch  []message.Message
		ready  int
		space  int
		others int // ready consumers in line
		want   int
	}{
		"what there is":                       {batch: numbered(1, 3), ready: 10, space: 10, want: 3},
		"the ready count":                     {batch: numbered(1, 9), ready: 4, space: 10, want: 4},
		"no ready count":                      {batch: numbered(1, 9), ready: 0, space: 10, want: 0},
		"the space offered":                   {batch: numbered(1, 9), ready: 10, space: 5, want: 5},
		"a fair share among those in line":    {batch: numbered(1, 8), ready: 10, space: 10, others: 3, want: 2},
		"a fair share rounded up":             {batch: numbered(1, 9), ready: 10, space: 10, others: 3, want: 3},
		"at least one message":                {batch: numbered(1, 1), ready: 10, space: 10, others: 3, want: 1},
		"bytes":                               {batch: bodies(1, large, "b"), ready: 10, space: 10, want: 1},
		"bytes but for a first large message": {batch: bodies(1, large+"more"), ready: 10, space: 10, want: 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				channel := testChannel(t, testOptions(t))
				s, _ := subscribe(t, channel, c.ready, Terms{})
				for range c.others {
					subscribe(t, channel, 10, Terms{})
				}
				put(t, channel, c.batch)
				if got := s.Take(make([]message.Message, 0, c.space)); len(got) != c.want {
					t.Errorf("took %d, want %d", len(got), c.want)
				}
			})
		})
	}
}

func TestMessagesAreDeliveredInOrder(t *testing.T) {
	c := testChannel(t, testOptions(t))
	s, _ := subscribe(t, c, 1000, Terms{})
	put(t, c, numbered(1, 3))
	put(t, c, numbered(4, 2))
	wantIDs(t, take(s), 1, 2, 3, 4, 5)
}

func TestTakeCountsAttempts(t *testing.T) {
	c := testChannel(t, testOptions(t))
	s, _ := subscribe(t, c, 10, Terms{})
	batch := numbered(1, 1)
	batch[0].Attempts = 65534
	put(t, c, batch)
	for _, want := range []uint16{65535, 0, 1} {
		if got := take(s); len(got) != 1 || got[0].Attempts != want {
			t.Fatalf("took %+v, want attempts %d", got, want)
		}
		s.Requeue([]message.ID{1}, []time.Duration{0}, noFailure(t))
	}
}

func TestDeferredMessageIsDeliveredWhenDue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testChannel(t, testOptions(t))
		s, w := subscribe(t, c, 10, Terms{})
		batch := numbered(1, 3)
		batch[0].Due = time.Now().Add(5 * time.Second).UnixNano()
		batch[1].Due = time.Now().Add(-time.Second).UnixNano()
		put(t, c, batch)
		if st := c.stats(); st.Deferred != 1 || st.Depth != 2 || st.MessageCount != 3 {
			t.Errorf("counters are %+v, want Deferred 1, Depth 2, MessageCount 3", st)
		}
		wantIDs(t, take(s), 2, 3)
		wantIDs(t, take(s))
		w.wasWoken()
		time.Sleep(5 * time.Second)
		synctest.Wait()
		if !w.wasWoken() {
			t.Fatal("not woken when the message was due")
		}
		wantIDs(t, take(s), 1)
	})
}

// The test simulates a clock that is set: it changes the last known difference to the monotonic clock.
func TestSettingTheClockChangesNoDelay(t *testing.T) {
	for name, by := range map[string]time.Duration{"an hour on": time.Hour, "an hour back": -time.Hour, "a second on": time.Second, "a second back": -time.Second} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o := testOptions(t)
				c := testChannel(t, o)
				s, _ := subscribe(t, c, 10, Terms{})
				put(t, c, numbered(1, 1))
				wantIDs(t, take(s), 1)
				s.Requeue([]message.ID{1}, []time.Duration{3 * time.Second}, noFailure(t))
				batch := numbered(2, 2)
				batch[0].Due = time.Now().Add(5 * time.Second).UnixNano()
				batch[1].Due = time.Now().Add(time.Hour).UnixNano()
				put(t, c, batch)
				c.mu.Lock()
				c.contents.clockDiff -= int64(by)
				c.mu.Unlock()
				time.Sleep(2999 * time.Millisecond)
				synctest.Wait()
				wantIDs(t, take(s))
				time.Sleep(2 * time.Millisecond)
				synctest.Wait()
				wantIDs(t, take(s), 1)
				time.Sleep(2 * time.Second)
				synctest.Wait()
				wantIDs(t, take(s), 2)
				if err := c.close(); err != nil {
					t.Fatal(err)
				}
				disk := spool.Open(QueueName("t", "c"), c.options.spool(c.options.health), nil)
				defer disk.Close(nil)
				stored := takeFrom(t, disk, 10)
				if off := stored[len(stored)-1].Due - batch[1].Due; stored[len(stored)-1].ID != 3 || max(off, -off) > timerPrecision {
					t.Errorf("the file has the due time %v off", time.Duration(off))
				}
			})
		})
	}
}

// A message in a journal or on disk has a due time by the wall clock at the time of its publish.
func TestDeferredMessagesAreOnTimeAfterClockIsSetBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testChannel(t, testOptions(t))
		s, _ := subscribe(t, c, 10, Terms{})
		batch := numbered(1, 2)
		for i := range batch {
			batch[i].Timestamp = time.Now().Add(time.Hour).UnixNano()
			batch[i].Due = batch[i].Timestamp + int64(i+1)*int64(time.Second)
		}
		c.Deliver(c.contents.disk, batch)
		wantIDs(t, take(s))
		for id := range message.ID(2) {
			time.Sleep(time.Second + time.Millisecond)
			synctest.Wait()
			wantIDs(t, take(s), id+1)
		}
	})
}

func TestEmptyDropsAllMessages(t *testing.T) {
	c := testChannel(t, testOptions(t))
	s, w := subscribe(t, c, 2, Terms{})
	batch := numbered(1, 5)
	batch[4].Due = time.Now().Add(time.Hour).UnixNano()
	put(t, c, batch)
	wantIDs(t, take(s), 1, 2)
	if err := c.Empty(); err != nil {
		t.Fatal(err)
	}
	if st := c.stats(); st.Depth != 0 || st.InFlight != 0 || st.Deferred != 0 || st.MessageCount != 5 {
		t.Errorf("counters are %+v, want Depth 0, InFlight 0, Deferred 0, MessageCount 5", st)
	}
	got := failures{}
	s.Finish([]message.ID{1}, got.record)
	if got[0] != ErrNotInFlight {
		t.Errorf("finishing an emptied message: %v", got[0])
	}
	w.wasWoken()
	put(t, c, numbered(6, 2))
	if !w.wasWoken() {
		t.Error("not woken although nothing is in flight any more")
	}
	wantIDs(t, take(s), 6, 7)
}

func TestPausedChannelDeliversNothing(t *testing.T) {
	changes := 0
	c := newChannel("t", "c", testOptions(t), func() { changes++ }, nil)
	defer c.remove()
	s, w := subscribe(t, c, 10, Terms{})
	c.Pause(true)
	put(t, c, numbered(1, 1))
	if w.wasWoken() || len(take(s)) > 0 {
		t.Error("a paused channel delivers")
	}
	c.Pause(true)
	c.Pause(false)
	if !w.wasWoken() {
		t.Error("not woken when the channel goes on")
	}
	wantIDs(t, take(s), 1)
	if changes != 2 {
		t.Errorf("%d changes told, want 2", changes)
	}
}

func TestSubscribeIsRefused(t *testing.T) {
	o := testOptions(t)
	o.MaxChannelConsumers = 1
	c := testChannel(t, o)
	s, _ := subscribe(t, c, 1, Terms{})
	if _, err := c.Subscribe(newWaker(), Terms{}); !errors.Is(err, ErrTooManyConsumers) {
		t.Errorf("second consumer: %v, want ErrTooManyConsumers", err)
	}
	s.Close()
	s.Close()
	_, w := subscribe(t, c, 1, Terms{})
	if err := c.close(); err != nil {
		t.Fatal(err)
	}
	if len(w.closed) != 1 {
		t.Error("the consumer was not closed")
	}
	if _, err := c.Subscribe(newWaker(), Terms{}); !errors.Is(err, ErrExiting) {
		t.Errorf("consumer of a closed channel: %v, want ErrExiting", err)
	}
	if err := c.put(numbered(1, 1), nil, maySplit); !errors.Is(err, ErrExiting) {
		t.Errorf("put on a closed channel: %v, want ErrExiting", err)
	}
}

func TestDuplicateOfMessageInFlightIsDeferred(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testChannel(t, testOptions(t))
		s, _ := subscribe(t, c, 10, Terms{})
		put(t, c, numbered(1, 1))
		put(t, c, numbered(1, 2))
		wantIDs(t, take(s), 1, 2)
		s.Finish([]message.ID{1, 2}, noFailure(t))
		time.Sleep(time.Minute)
		synctest.Wait()
		if got := take(s); len(got) != 1 || got[0].ID != 1 || got[0].Attempts != 1 {
			t.Errorf("the copy came as %+v", got)
		}
	})
}

func TestSampling(t *testing.T) {
	c := testChannel(t, testOptions(t))
	s, _ := subscribe(t, c, 10000, Terms{SampleRate: 24})
	put(t, c, numbered(1, 10000))
	kept := 0
	for got := take(s); len(got) > 0; got = take(s) {
		kept += len(got)
	}
	if kept < 2100 || kept > 2900 {
		t.Errorf("kept %d of 10000, want about 2500", kept)
	}
	st := c.stats()
	if st.Depth != 0 || st.InFlight != int64(kept) || st.GlobalCount != 10000 || s.Stats().MessageCount != uint64(kept) {
		t.Errorf("kept %d, counters are %+v and %+v", kept, st, s.Stats())
	}
}

func TestSampledTakeContinuesUntilItKeepsAMessage(t *testing.T) {
	c := testChannel(t, testOptions(t))
	s, _ := subscribe(t, c, 1, Terms{SampleRate: 1})
	put(t, c, numbered(1, 5000))
	if got := take(s); len(got) != 1 {
		t.Errorf("took %d, want 1", len(got))
	}
}

func TestDeliveriesAreCountedByZone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testChannel(t, testOptions(t))
		for i, terms := range []Terms{{ZoneLocal: true, RegionLocal: true}, {RegionLocal: true}, {}} {
			s, _ := subscribe(t, c, 100, terms)
			put(t, c, numbered(message.ID(100*i+1), i+1))
			take(s)
			s.SetReady(0)
		}
		if st := c.stats(); st.ZoneLocalCount != 1 || st.RegionLocalCount != 2 || st.GlobalCount != 3 {
			t.Errorf("counts are %d, %d, %d", st.ZoneLocalCount, st.RegionLocalCount, st.GlobalCount)
		}
	})
}

func TestEphemeralChannelDropsOverflow(t *testing.T) {
	for name, c := range map[string]struct {
		size  int64
		ready int
		want  int64
	}{
		"beyond its memory":                       {size: 5, want: 5},
		"with no memory and nobody waiting":       {size: 0, want: 0},
		"but hands over to consumers that wait":   {size: 0, ready: 3, want: 3},
		"beyond memory, not what is waited for":   {size: 5, ready: 7, want: 7},
		"nothing, where consumers have much room": {size: 5, ready: 100, want: 12},
	} {
		t.Run(name, func(t *testing.T) {
			o := testOptions(t)
			o.MemQueueSize = c.size
			h := o.health
			h.Failed(errors.New("disk full"))
			channel := newChannel("t", "c#ephemeral", o, func() {}, nil)
			subscribe(t, channel, c.ready, Terms{})
			put(t, channel, numbered(1, 12))
			if st := channel.stats(); st.Depth != c.want || st.MessageCount != 12 {
				t.Errorf("depth %d of %d messages, want %d", st.Depth, st.MessageCount, c.want)
			}
			if dropped := c.want < 12; (h.Err() == nil) != dropped {
				t.Errorf("health is %v", h.Err())
			}
		})
	}
}

func TestFullEphemeralChannelKeepsRequeuedMessages(t *testing.T) {
	o := testOptions(t)
	o.MemQueueSize = 1
	c := newChannel("t", "c#ephemeral", o, func() {}, nil)
	s, _ := subscribe(t, c, 1, Terms{})
	put(t, c, numbered(1, 1))
	wantIDs(t, take(s), 1)
	put(t, c, numbered(2, 1))
	s.Requeue([]message.ID{1}, []time.Duration{0}, noFailure(t))
	s.SetReady(5)
	wantIDs(t, take(s), 2, 1)
}

func TestEphemeralChannelEndsWithItsLastConsumer(t *testing.T) {
	var idle []*Channel
	c := newChannel("t", "c#ephemeral", testOptions(t), func() {}, func(c *Channel) { idle = append(idle, c) })
	a, _ := subscribe(t, c, 1, Terms{})
	b, _ := subscribe(t, c, 1, Terms{})
	a.Close()
	if len(idle) > 0 {
		t.Fatal("onIdle was called with a consumer left")
	}
	b.Close()
	b.Close()
	if len(idle) != 1 || idle[0] != c {
		t.Fatalf("onIdle was called %d times, want 1", len(idle))
	}
	if _, err := c.Subscribe(newWaker(), Terms{}); !errors.Is(err, ErrExiting) {
		t.Errorf("consumer of a channel that ends: %v, want ErrExiting", err)
	}
	if err := c.remove(); err != nil {
		t.Error(err)
	}
}

func TestCloseKeepsEverything(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := testOptions(t)
		o.MemQueueSize = 6
		c := testChannel(t, o)
		s, _ := subscribe(t, c, 2, Terms{})
		batch := numbered(1, 9)
		batch[8].Due = time.Now().Add(time.Hour).UnixNano()
		put(t, c, batch[:6])
		put(t, c, batch[6:])
		wantIDs(t, take(s), 1, 2)
		if err := c.close(); err != nil {
			t.Fatal(err)
		}
		got := failures{}
		s.Finish([]message.ID{1}, got.record)
		if got[0] == nil {
			t.Error("a message was finished on a closed channel")
		}
		s.Close()

		c = testChannel(t, o)
		if st := c.stats(); st.Depth != 8 || st.BackendDepth != 8 || st.Deferred != 1 {
			t.Fatalf("depth %d, on disk %d, deferred %d, want 8, 8 and 1", st.Depth, st.BackendDepth, st.Deferred)
		}
		s, w := subscribe(t, c, 100, Terms{})
		attempts := map[message.ID]uint16{}
		note := func() {
			for got := take(s); len(got) > 0; got = take(s) {
				for _, m := range got {
					attempts[m.ID] = m.Attempts
				}
			}
		}
		collect := func() {
			for synctest.Wait(); w.wasWoken(); synctest.Wait() {
				note()
			}
		}
		note() // the disk may have been quicker than this
		collect()
		if len(attempts) != 8 || attempts[1] != 2 || attempts[3] != 1 || attempts[9] != 0 {
			t.Errorf("attempts by message are %v", attempts)
		}
		time.Sleep(time.Hour)
		collect()
		if attempts[9] != 1 {
			t.Error("the deferred message did not come when it was due")
		}
	})
}

func TestSecondCloseSucceeds(t *testing.T) {
	c := testChannel(t, testOptions(t))
	for range 2 {
		if err := c.close(); err != nil {
			t.Error(err)
		}
	}
}

func TestRemoveLeavesNoFile(t *testing.T) {
	o := testOptions(t)
	o.MemQueueSize = 1
	c := testChannel(t, o)
	_, w := subscribe(t, c, 1, Terms{})
	put(t, c, numbered(1, 10))
	if err := c.remove(); err != nil {
		t.Fatal(err)
	}
	if len(w.closed) != 1 {
		t.Error("the consumer was not closed")
	}
	if files, _ := os.ReadDir(o.DataPath); len(files) > 0 {
		t.Errorf("got files %v, want none", files)
	}
	if err := c.Empty(); !errors.Is(err, ErrExiting) {
		t.Errorf("empty on a removed channel: %v, want ErrExiting", err)
	}
}

func TestBrokenDisk(t *testing.T) {
	o := testOptions(t)
	o.MemQueueSize = 1
	h := o.health
	c := newChannel("t", "c", o, func() {}, nil)
	s, _ := subscribe(t, c, 1, Terms{})
	put(t, c, numbered(1, 1))
	wantIDs(t, take(s), 1)
	put(t, c, numbered(2, 1))
	if err := os.RemoveAll(o.DataPath); err != nil {
		t.Fatal(err)
	}

	if err := c.put(numbered(3, 2), nil, maySplit); err == nil || errors.Is(err, ErrExiting) {
		t.Errorf("publishing to a broken disk: %v", err)
	}
	if st := c.stats(); st.MessageCount != 2 || h.Err() == nil {
		t.Errorf("%d messages counted, health is %v", st.MessageCount, h.Err())
	}
	s.Requeue([]message.ID{1}, []time.Duration{0}, noFailure(t))
	s.SetReady(10)
	if got := message.IDs(take(s)); !slices.Equal(got, []message.ID{2, 1}) {
		t.Errorf("took %v, want what was accepted before", got)
	}
}
