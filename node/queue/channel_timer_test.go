package queue

import (
	"runtime"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue/internal/memqueue"
)

func TestMessageTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testChannel(t, testOptions(t))
		quick, w := subscribe(t, c, 2, Terms{MsgTimeout: time.Second})
		slow, _ := subscribe(t, c, 2, Terms{})
		put(t, c, numbered(1, 4))
		wantIDs(t, take(quick), 1, 2)
		wantIDs(t, take(slow), 3, 4)
		quick.Finish([]message.ID{1}, noFailure(t))
		w.wasWoken()

		time.Sleep(time.Second - 1)
		synctest.Wait()
		if st := c.stats(); st.InFlight != 3 || st.TimeoutCount != 0 {
			t.Fatalf("counters before the timeout are %+v, want InFlight 3, TimeoutCount 0", st)
		}
		time.Sleep(1)
		synctest.Wait()
		if st := c.stats(); st.InFlight != 2 || st.TimeoutCount != 1 || st.RequeueCount != 0 || st.Depth != 1 {
			t.Fatalf("counters after the timeout are %+v, want InFlight 2, TimeoutCount 1, RequeueCount 0, Depth 1", st)
		}
		if !w.wasWoken() {
			t.Error("not woken for what timed out")
		}
		got := failures{}
		quick.Finish([]message.ID{2}, got.record)
		if got[0] != ErrNotInFlight {
			t.Errorf("finishing what timed out: %v", got[0])
		}
		if again := take(quick); len(again) != 1 || again[0].Attempts != 2 {
			t.Errorf("took %+v", again)
		}
	})
}

func TestMessageOfDepartedConsumerTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testChannel(t, testOptions(t))
		s, _ := subscribe(t, c, 5, Terms{MsgTimeout: time.Second})
		put(t, c, numbered(1, 2))
		take(s)
		s.Close()
		other, w := subscribe(t, c, 5, Terms{})
		if st := c.stats(); st.InFlight != 2 || st.Depth != 0 || st.ClientCount != 1 {
			t.Errorf("counters after the consumer left are %+v, want InFlight 2, Depth 0, ClientCount 1", st)
		}
		got := failures{}
		other.Finish([]message.ID{1}, got.record)
		if got[0] != ErrNotOwner {
			t.Errorf("finishing another's message: %v", got[0])
		}
		time.Sleep(time.Second)
		synctest.Wait()
		if !w.wasWoken() {
			t.Error("the other consumer was not woken")
		}
		wantIDs(t, take(other), 1, 2)
		if slices.Contains(c.contents.inFlight.holders, s) {
			t.Error("the consumer that left is still held")
		}
	})
}

func TestTouchRestartsTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := testOptions(t)
		o.MaxMsgTimeout = 25 * time.Second
		c := testChannel(t, o)
		s, _ := subscribe(t, c, 10, Terms{MsgTimeout: 10 * time.Second})
		put(t, c, numbered(1, 3))
		take(s)
		inFlight := func() int64 { synctest.Wait(); return c.stats().InFlight }

		time.Sleep(9 * time.Second)
		s.Touch([]message.ID{2, 3}, noFailure(t)) // until 19 s
		time.Sleep(time.Second)
		if n := inFlight(); n != 2 {
			t.Fatalf("at 10 s %d in flight, want 2", n)
		}
		time.Sleep(8 * time.Second)
		s.Touch([]message.ID{3}, noFailure(t)) // 28 s, capped at 25 s
		time.Sleep(time.Second)
		if n := inFlight(); n != 1 {
			t.Fatalf("at 19 s %d in flight, want 1", n)
		}
		time.Sleep(5 * time.Second)
		s.Touch([]message.ID{3}, noFailure(t)) // still 25 s
		time.Sleep(time.Second - 1)
		if n := inFlight(); n != 1 {
			t.Fatalf("before 25 s %d in flight, want 1", n)
		}
		time.Sleep(1)
		if n := inFlight(); n != 0 {
			t.Fatalf("at 25 s %d in flight, want 0", n)
		}
	})
}

func TestTouchUpToCapKeepsOrderOfDeadlines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := testOptions(t)
		o.MaxMsgTimeout = 12 * time.Second
		c := testChannel(t, o)
		s, _ := subscribe(t, c, 10, Terms{MsgTimeout: 10 * time.Second})
		put(t, c, numbered(1, 1))
		take(s)
		time.Sleep(5 * time.Second)
		put(t, c, numbered(2, 1))
		take(s)
		s.Touch([]message.ID{1}, noFailure(t)) // 12 s, before 15 s of the other
		time.Sleep(7 * time.Second)
		synctest.Wait()
		s.SetReady(10)
		wantIDs(t, take(s), 1)
	})
}

func TestManyTimeoutsAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const n = 3*maxExpired + 5
		c := testChannel(t, testOptions(t))
		s, _ := subscribe(t, c, n, Terms{})
		put(t, c, numbered(1, n))
		for len(take(s)) > 0 {
		}
		time.Sleep(time.Minute)
		synctest.Wait()
		if st := c.stats(); st.TimeoutCount != n || st.Depth != n || st.InFlight != 0 {
			t.Errorf("counters are %+v", st)
		}
	})
}

func TestIdleChannelFreesMemoryAndTimer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testChannel(t, testOptions(t))
		s, _ := subscribe(t, c, 5000, Terms{})
		burst(t, c, s, 5000)
		time.Sleep(time.Hour)
		synctest.Wait()
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.contents.inFlight.slots != nil || c.contents.inFlight.chains != nil || !c.contents.memory.Resume(memqueue.Bookmark{}).AtEnd() {
			t.Error("a quiet channel holds room for messages")
		}
		if c.contents.timer.at != never {
			t.Error("a quiet channel's timer is set")
		}
	})
}

func TestFetchedMessageLeavesNoTimerToFire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, fired := testChannel(t, testOptions(t)), 0
		c.contents.timer.fire = func() { fired++; c.onTimer() }
		a, _ := subscribe(t, c, 10, Terms{})
		b, _ := subscribe(t, c, 10, Terms{})
		for i := range message.ID(10) {
			put(t, c, numbered(i+1, 1))
			a.Finish(message.IDs(take(a)), noFailure(t))
			b.Finish(message.IDs(take(b)), noFailure(t))
			time.Sleep(100 * time.Millisecond)
		}
		if synctest.Wait(); fired > 0 || c.Depth() > 0 {
			t.Errorf("timers fired %d times and %d messages are left, want none", fired, c.Depth())
		}
	})
}

// The next grant may come before or after the time of the check that was put off.
func TestStuckConsumerIsPassedOverAfterACheckWasPutOff(t *testing.T) {
	for _, pause := range []time.Duration{10 * time.Millisecond, time.Second} {
		synctest.Test(t, func(t *testing.T) {
			c := testChannel(t, testOptions(t))
			working, _ := subscribe(t, c, 10, Terms{})
			subscribe(t, c, 10, Terms{})
			burst(t, c, working, 1)
			time.Sleep(pause)
			put(t, c, numbered(2, 1))
			if got := take(working); len(got) > 0 || c.Depth() != 1 {
				t.Fatal("the second message was not granted to the second consumer")
			}
			time.Sleep(100 * time.Millisecond)
			if synctest.Wait(); len(take(working)) != 1 {
				t.Errorf("after a pause of %v the stuck consumer keeps its grant", pause)
			}
		})
	}
}

// burst publishes and finishes n messages.
func burst(t *testing.T, c *Channel, s *Subscription, n int) {
	t.Helper()
	put(t, c, numbered(1, n))
	for got := take(s); len(got) > 0; got = take(s) {
		s.Finish(message.IDs(got), noFailure(t))
	}
}

func TestIdleChannelIsSmall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const n, limit = 1000, 3072
		o := testOptions(t)
		channels := make([]*Channel, 0, 3*n)
		addQuietChannels := func() (bytesEach int64) {
			before := heapInUse()
			for i := range n {
				c := newChannel("t", strconv.Itoa(i), o, func() {}, nil)
				s, err := c.Subscribe(nopConsumer{}, Terms{})
				if err != nil {
					t.Fatal(err)
				}
				s.SetReady(100)
				burst(t, c, s, 50)
				channels = append(channels, c)
			}
			time.Sleep(time.Hour)
			synctest.Wait()
			return (heapInUse() - before) / n
		}
		for range n { // the timers fire together, and the runtime never frees what it allocates for their goroutines
			go time.Sleep(time.Second)
		}
		time.Sleep(time.Minute)
		// The runtime may still add threads in some round, whereas the channels cost the same in each.
		if each := min(addQuietChannels(), addQuietChannels(), addQuietChannels()); each > limit {
			t.Errorf("a quiet channel with a consumer takes %d bytes, more than %d", each, limit)
		}
		runtime.KeepAlive(channels)
	})
}

type nopConsumer struct{}

func (nopConsumer) Wake()          {}
func (nopConsumer) String() string { return "" }
func (nopConsumer) Close()         {}

func heapInUse() int64 {
	var m runtime.MemStats
	for range 3 { // pools are empty after two collections
		runtime.GC()
	}
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

func TestMessageThatIsDueForTheTimerIsNotDeferredAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testChannel(t, testOptions(t))
		c.mu.Lock()
		defer c.mu.Unlock()
		wall, _ := c.contents.clock()
		c.contents.clockDiff += timerPrecision / 2 // as after a drift that is too small to count as a jump
		batch := numbered(1, 2)
		batch[0].Due, batch[1].Due = wall+timerPrecision/4, wall+timerPrecision
		if due := c.contents.deferNotDue(batch); len(due) != 1 || due[0].ID != 1 {
			t.Errorf("the messages %v are due, want only the first", message.IDs(due))
		}
	})
}
