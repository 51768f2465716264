package durable

import (
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// putLetters publishes n messages for each letter, as its key.
func putLetters(t *testing.T, tp *queue.Topic, letters string, n int) {
	t.Helper()
	for _, letter := range letters {
		var bodies []string
		for i := range n {
			bodies = append(bodies, fmt.Sprintf("%c%d", letter, i))
		}
		putBodies(t, tp, bodies...)
	}
}

// work finishes n messages as they come, and returns their keys in that order. The consumer must never have to wait.
func work(t *testing.T, s *queue.Subscription, n int) (letters string) {
	t.Helper()
	for len(letters) < n {
		got := takeNow(s)
		if len(got) == 0 {
			t.Fatalf("the consumer is idle after %q", letters)
		}
		for _, m := range got {
			letters += m.Body[:1]
		}
		finishAll(t, s, got)
	}
	return letters[:n]
}

// timesOf polls for a while, answers each message at once, and returns when each key got one.
func timesOf(s *queue.Subscription, span time.Duration, answer func([]message.Message)) map[string][]time.Duration {
	times := map[string][]time.Duration{}
	for began := time.Now(); time.Since(began) < span; time.Sleep(time.Millisecond) {
		for got := takeNow(s); len(got) > 0; got = takeNow(s) {
			for _, m := range got {
				times[m.Body[:1]] = append(times[m.Body[:1]], time.Since(began))
			}
			answer(got)
		}
	}
	return times
}

func wantEvery(t *testing.T, times []time.Duration, count int, interval time.Duration) {
	t.Helper()
	even := len(times) == count
	for i := 1; i < len(times); i++ {
		even = even && times[i]-times[i-1] >= interval
	}
	if !even {
		t.Errorf("deliveries at %v, want %d that are %v apart", times, count, interval)
	}
}

func TestKeyRateSpreadsDeliveriesAndRetries(t *testing.T) {
	for _, settings := range []string{"", "key-in-flight=5", "key-in-flight=5 max-rate=100/s key-weight=a:5"} {
		for _, requeues := range []bool{false, true} {
			withKeys(t, byLetter+"key-rate=10/s "+settings, func(t *testing.T, _ *testBroker, tp *queue.Topic, c *queue.Channel) {
				putLetters(t, tp, "ab", 300)
				s := subscribe(t, c, 0)
				time.Sleep(5 * time.Second) // saves up nothing
				s.SetReady(10)
				times := timesOf(s, 990*time.Millisecond, func(got []message.Message) {
					if requeues {
						s.Requeue(message.IDs(got), make([]time.Duration, len(got)), noFailure(t))
					} else {
						finishAll(t, s, got)
					}
				})
				wantEvery(t, times["a"], 10, 100*time.Millisecond)
				wantEvery(t, times["b"], 10, 100*time.Millisecond)
			})
		}
	}
}

func TestKeyRateSpreadsMessagesThatComeBackTogether(t *testing.T) {
	withKeys(t, byLetter+"key-rate=10/s key-in-flight=5", func(t *testing.T, _ *testBroker, tp *queue.Topic, c *queue.Channel) {
		putLetters(t, tp, "a", 100)
		s := subscribe(t, c, 10)
		wantEvery(t, timesOf(s, time.Second, func([]message.Message) {})["a"], 5, 100*time.Millisecond)
		s.SetReady(0)
		time.Sleep(2 * time.Minute) // all time out
		s.SetReady(10)
		var all []message.Message
		finish := func(got []message.Message) { all = append(all, got...); finishAll(t, s, got) }
		wantEvery(t, timesOf(s, 11*time.Second, finish)["a"], 100, 100*time.Millisecond)
		if got := slices.Compact(slices.Sorted(slices.Values(bodiesOf(all)))); len(got) != 100 {
			t.Errorf("%d different messages came, want 100", len(got))
		}
	})
}

func TestSlowWriteDoesNotBunchTheDeliveriesOfAKey(t *testing.T) {
	withKeys(t, byLetter+"key-rate=10/s replicas=3", func(t *testing.T, b *testBroker, tp *queue.Topic, c *queue.Channel) {
		leader := (&fakeGroup{}).follow(t, b)
		leader.lead(t, b, true)
		s := subscribe(t, c, 10)
		putLetters(t, tp, "a", 3)
		time.Sleep(time.Second)
		leader.stall.Store(int64(80 * time.Millisecond))
		wantEvery(t, timesOf(s, time.Second, func(got []message.Message) { finishAll(t, s, got) })["a"], 3, 90*time.Millisecond)
	})
}

func TestHighKeyRateIsReached(t *testing.T) {
	withKeys(t, byLetter+"key-rate=3000/s", func(t *testing.T, _ *testBroker, tp *queue.Topic, c *queue.Channel) {
		putLetters(t, tp, "a", 1000)
		s := subscribe(t, c, 10)
		if n := len(timesOf(s, 100*time.Millisecond, func(got []message.Message) { finishAll(t, s, got) })["a"]); n < 290 || n > 301 {
			t.Errorf("%d deliveries in 100ms, want 300", n)
		}
	})
}

func TestKeyRateHoldsForMessagesThatArriveOneByOne(t *testing.T) {
	withKeys(t, byLetter+"key-rate=1/m", func(t *testing.T, b *testBroker, tp *queue.Topic, c *queue.Channel) {
		s := subscribe(t, c, 10)
		for _, n := range numbers(0, 5) {
			putBodies(t, tp, "a"+n)
			finishAll(t, s, wantNow(t, s, "a"+n))
			time.Sleep(59 * time.Second)
			putBodies(t, tp, "a", "b")
			finishAll(t, s, wantNow(t, s, "b"))
			if st, keys := b.stats(c), c.LongestKeys(1); st.Throttled != "key-rate" || st.Keys.Paced != 1 || !keys[0].Paced {
				t.Errorf("the channel is %+v with %+v, want it held back by key-rate", st, keys)
			}
			time.Sleep(time.Second + time.Millisecond)
			finishAll(t, s, wantNow(t, s, "a"))
			time.Sleep(time.Minute)
		}
	})
}

func TestSlowConsumerIsNotBlamedOnKeyRate(t *testing.T) {
	withKeys(t, byLetter+"key-rate=10/s key-in-flight=5", func(t *testing.T, b *testBroker, tp *queue.Topic, c *queue.Channel) {
		putLetters(t, tp, "a", 50)
		s := subscribe(t, c, 1)
		for i := range 5 {
			got := takeNow(s)
			if by := b.stats(c).Throttled; i > 0 && by != "" {
				t.Errorf("the channel is held back by %s", by)
			}
			time.Sleep(time.Second)
			finishAll(t, s, got)
		}
	})
}

func TestUndeliveredMessageCostsItsKeyNoTime(t *testing.T) {
	withKeys(t, byLetter+"key-rate=1/10s key-in-flight=5", func(t *testing.T, _ *testBroker, tp *queue.Topic, c *queue.Channel) {
		putLetters(t, tp, "a", 3)
		s := subscribe(t, c, 10)
		s.Return(message.IDs(wantNow(t, s, "a0")))
		first := wantNow(t, s, "a0")
		time.Sleep(11 * time.Second)
		wantNow(t, s, "a1")
		s.Return(message.IDs(first)) // the key's time is that of a1 now
		wantNow(t, s)
		time.Sleep(11 * time.Second)
		wantNow(t, s, "a0")
	})
}

func TestKeyRateChangesWhileMessagesWait(t *testing.T) {
	withKeys(t, byLetter+"key-rate=1/h", func(t *testing.T, b *testBroker, tp *queue.Topic, c *queue.Channel) {
		putLetters(t, tp, "a", 4)
		s := subscribe(t, c, 10)
		finishAll(t, s, wantNow(t, s, "a0"))
		b.setPolicy(limitsOf(t, byLetter+"key-rate=1/h key-in-flight=5"))
		wantNow(t, s)
		b.setPolicy(limitsOf(t, byLetter+"key-rate=1/10s key-in-flight=5"))
		wantNow(t, s)
		time.Sleep(11 * time.Second)
		wantNow(t, s, "a1")
		b.setPolicy(limitsOf(t, byLetter+"key-in-flight=5"))
		wantNow(t, s, "a2", "a3")
	})
}

func TestWeightsGiveTurnsInProportion(t *testing.T) {
	for _, tc := range []struct{ keyInFlight, ready int }{{1, 1}, {10, 1}, {100, 7}, {100, 100}} {
		settings := fmt.Sprint(byLetter, "key-weight=u:10,n:3 key-in-flight=", tc.keyInFlight)
		withKeys(t, settings, func(t *testing.T, b *testBroker, tp *queue.Topic, c *queue.Channel) {
			putLetters(t, tp, "bnu", 2000)
			s := subscribe(t, c, tc.ready)
			wantTurns := func(u, n, b int) {
				t.Helper()
				work(t, s, 100)
				got := work(t, s, 50*(u+n+b))
				for letter, turns := range map[string]int{"u": u, "n": n, "b": b} {
					if count := strings.Count(got, letter); count < 49*turns || count > 51*turns {
						t.Errorf("%+v: %s had %d turns, want %d: %s", tc, letter, count, 50*turns, got)
					}
				}
			}
			wantTurns(10, 3, 1)
			b.setPolicy(limitsOf(t, strings.Replace(settings, "u:10,n:3", "b:2", 1)))
			wantTurns(1, 1, 2)
			b.setPolicy(limitsOf(t, strings.Replace(settings, "u:10,n:3", "off", 1)))
			wantTurns(1, 1, 1)
		})
	}
}

func TestWeightedKeyThatArrivesOneByOneStarvesNobody(t *testing.T) {
	withKeys(t, byLetter+"key-weight=u:3", func(t *testing.T, _ *testBroker, tp *queue.Topic, c *queue.Channel) {
		putLetters(t, tp, "b", 100)
		s, got := subscribe(t, c, 1), ""
		for range 40 {
			if !strings.HasSuffix(got, "b") {
				putBodies(t, tp, "u")
			}
			got += work(t, s, 1)
		}
		if n := strings.Count(got, "b"); n < 9 || n > 11 {
			t.Errorf("got %s, want three u for each b", got)
		}
	})
}

func TestWeightedKeyOvertakesManyKeysAndIsComparedAsInAFilter(t *testing.T) {
	withKeys(t, "key=/k key-weight=7.0:2", func(t *testing.T, _ *testBroker, tp *queue.Topic, c *queue.Channel) {
		putKeys(t, tp, 100, 3100)
		s := subscribe(t, c, 1)
		putBodies(t, tp, `{"k":7}`)
		wantNow(t, s, `{"k":7}`)
	})
}

// putKeys publishes one message for each key in a range.
func putKeys(t *testing.T, tp *queue.Topic, from, to int) {
	var bodies []string
	for k := from; k < to; k++ {
		bodies = append(bodies, fmt.Sprintf(`{"k":%d}`, k))
	}
	putBodies(t, tp, bodies...)
}

func heapInUse() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC() // frees the pools too
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

func TestKeysThatCameOnceLeaveNoMemory(t *testing.T) {
	if testing.Short() {
		t.Skip("it delivers a million messages")
	}
	withKeys(t, "key=/k key-rate=1/m", func(t *testing.T, _ *testBroker, tp *queue.Topic, c *queue.Channel) {
		s, before := subscribe(t, c, 1000), heapInUse()
		for k := 0; k < 1_000_000; k += 1000 {
			putKeys(t, tp, k, k+1000)
			finishAll(t, s, takeBodies(t, s, 1000))
		}
		during := heapInUse() - before
		time.Sleep(2*time.Minute + time.Second)
		synctest.Wait()
		after := heapInUse() - before
		if t.Logf("%d kB while the times count, %d kB afterwards", during>>10, after>>10); after > during/4 {
			t.Error("the keys have left memory behind")
		}
	})
}

func TestUrgentMessageOvertakesALargeBacklog(t *testing.T) {
	if testing.Short() {
		t.Skip("it publishes 500,000 messages")
	}
	b := durableBroker(t, t.TempDir(), limitsOf(t, byLetter+"key-weight=u:10 key-in-flight=100"))
	tp, c := durableChannel(t, b, "orders", "billing")
	for range 100 {
		putLetters(t, tp, "b", 5000)
	}
	putBodies(t, tp, "u")
	s := subscribe(t, c, 1)
	for _, when := range []string{"with the backlog on disk", "once it is read"} {
		began, before := time.Now(), 0
		for ; ; before++ {
			got := takeBodies(t, s, 1)
			time.Sleep(time.Millisecond) // a job
			if finishAll(t, s, got); got[0].Body == "u" {
				break
			}
			if before > 100_000 {
				t.Fatal("the urgent message waits for the backlog")
			}
		}
		t.Logf("%s: after %v and %d other jobs", when, time.Since(began), before)
		putBodies(t, tp, "u")
	}
}

func TestRetriesBehindABacklogCountForMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const backlog = 30_000
		b := durableBroker(t, t.TempDir(), limitsOf(t, "durability=disk"), func(o *queue.Options) { o.MemoryLimit = 2 << 20 })
		tp, c := durableChannel(t, b, "orders", "c")
		putLetters(t, tp, "a", backlog)
		s := subscribe(t, c, 100)
		failed := 0
		for range backlog / 100 {
			got := message.IDs(takeNow(s))
			s.Requeue(got, make([]time.Duration, len(got)), func(_ int, err error) { t.Error(err) })
			failed += len(got)
			time.Sleep(50 * time.Millisecond)
		}
		if m := b.Memory(); failed > backlog/2 || !m.Slows {
			t.Errorf("got %d retries and %+v, want a channel that is slowed", failed, m)
		}
		finished := 0
		for range 2 * backlog / 100 {
			got := takeNow(s)
			finishAll(t, s, got)
			finished += len(got)
			time.Sleep(50 * time.Millisecond)
		}
		if finished != backlog {
			t.Errorf("a repaired consumer got %d of %d messages", finished, backlog)
		}
	})
}

func TestReadingAheadLeavesMemoryForDeliveries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const workers = 20
		b := durableBroker(t, t.TempDir(), limitsOf(t, byLetter+"key-in-flight=100"), func(o *queue.Options) { o.MemoryLimit = 4 << 20 })
		tp, c := durableChannel(t, b, "orders", "c")
		putLetters(t, tp, "a", 15_000)
		s := subscribe(t, c, workers)
		for round := range 20 {
			got := takeNow(s)
			if len(got) != workers {
				t.Fatalf("%d of %d workers are busy in round %d", len(got), workers, round)
			}
			finishAll(t, s, got)
		}
		time.Sleep(time.Second) // a read under way counts too, so the channel may have stopped early, and tries again
		if m := b.Memory(); m.Used < m.Budget/2 || m.Used > m.Budget*2/3 {
			t.Errorf("got %+v, want a channel that reads far ahead, and leaves a third of the budget", m)
		}
		if err := b.DeleteTopic("orders"); err != nil || b.Memory().Used != 0 {
			t.Errorf("got %v and %+v after deleting the only topic", err, b.Memory())
		}
	})
}
