package queue

import (
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue/internal/latency"
)

func TestConsumerIsWokenForNewMessages(t *testing.T) {
	wake := func(t *testing.T, w *waker, s *Subscription) {
		t.Helper()
		if !w.wasWoken() {
			t.Fatal("not woken")
		}
		if len(take(s)) == 0 {
			t.Fatal("nothing to take")
		}
	}
	for name, f := range map[string]func(t *testing.T, c *Channel){
		"a put": func(t *testing.T, c *Channel) {
			s, w := subscribe(t, c, 1, Terms{})
			put(t, c, numbered(1, 1))
			wake(t, w, s)
		},
		"a ready count, when messages wait": func(t *testing.T, c *Channel) {
			put(t, c, numbered(1, 1))
			s, w := subscribe(t, c, 1, Terms{})
			wake(t, w, s)
		},
		"a higher ready count": func(t *testing.T, c *Channel) {
			put(t, c, numbered(1, 3))
			s, w := subscribe(t, c, 2, Terms{})
			wake(t, w, s)
			s.SetReady(3)
			wake(t, w, s)
		},
		"a finish that makes room": func(t *testing.T, c *Channel) {
			put(t, c, numbered(1, 2))
			s, w := subscribe(t, c, 1, Terms{})
			wake(t, w, s)
			s.Finish([]message.ID{1}, noFailure(t))
			wake(t, w, s)
		},
		"a requeue": func(t *testing.T, c *Channel) {
			put(t, c, numbered(1, 1))
			s, w := subscribe(t, c, 1, Terms{})
			wake(t, w, s)
			s.Requeue([]message.ID{1}, []time.Duration{0}, noFailure(t))
			wake(t, w, s)
		},
		"a put that is more than another can take": func(t *testing.T, c *Channel) {
			a, wa := subscribe(t, c, 1, Terms{})
			b, wb := subscribe(t, c, 1, Terms{})
			put(t, c, numbered(1, 2))
			wake(t, wa, a)
			wake(t, wb, b)
		},
		"the leave of another that was called": func(t *testing.T, c *Channel) {
			a, wa := subscribe(t, c, 1, Terms{})
			b, wb := subscribe(t, c, 1, Terms{})
			put(t, c, numbered(1, 1))
			if !wa.wasWoken() {
				t.Fatal("the first was not woken")
			}
			a.Close()
			wake(t, wb, b)
		},
		"the loss of its ready count by another that was called": func(t *testing.T, c *Channel) {
			a, wa := subscribe(t, c, 1, Terms{})
			b, wb := subscribe(t, c, 1, Terms{})
			put(t, c, numbered(1, 1))
			if !wa.wasWoken() {
				t.Fatal("the first was not woken")
			}
			a.SetReady(0)
			wake(t, wb, b)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { f(t, testChannel(t, testOptions(t))) })
		})
	}
}

func TestConsumersAreServedInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testChannel(t, testOptions(t))
		var all []*Subscription
		var wakers []*waker
		for range 3 {
			s, w := subscribe(t, c, 100, Terms{})
			all, wakers = append(all, s), append(wakers, w)
		}
		for round := range 9 {
			put(t, c, numbered(message.ID(round+1), 1))
			for i, w := range wakers {
				if woken := w.wasWoken(); woken != (i == round%3) {
					t.Fatalf("round %d: consumer %d woken %v", round, i, woken)
				}
			}
			take(all[round%3])
			take(all[round%3])
		}
	})
}

func TestNearConsumersAreServedFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testChannel(t, testOptions(t))
		_, far := subscribe(t, c, 1, Terms{})
		_, region := subscribe(t, c, 1, Terms{RegionLocal: true})
		_, near := subscribe(t, c, 1, Terms{ZoneLocal: true, RegionLocal: true})
		for i, w := range []*waker{near, region, far} {
			put(t, c, numbered(message.ID(i+1), 1))
			if !w.wasWoken() {
				t.Errorf("message %d went to another consumer", i)
			}
		}
	})
}

func TestStuckConsumerDelaysNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testChannel(t, testOptions(t))
		_, stuck := subscribe(t, c, 10, Terms{})
		s, w := subscribe(t, c, 10, Terms{})
		put(t, c, numbered(1, 1))
		if !stuck.wasWoken() || w.wasWoken() {
			t.Fatal("the first in line should have been woken")
		}
		time.Sleep(100 * time.Millisecond)
		synctest.Wait()
		if !w.wasWoken() {
			t.Fatal("the second was not woken when the first did not come")
		}
		wantIDs(t, take(s), 1)
		wantIDs(t, take(s))
		put(t, c, numbered(2, 1))
		if !w.wasWoken() {
			t.Error("the next message waits for the one that is stuck")
		}
	})
}

func TestAFartherZoneWaitsLongerForAConsumerThatIsLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testChannel(t, testOptions(t))
		subscribe(t, c, 1, Terms{ZoneLocal: true})
		_, far := subscribe(t, c, 1, Terms{})
		put(t, c, numbered(1, 1))
		time.Sleep(500 * time.Millisecond)
		if synctest.Wait(); far.wasWoken() {
			t.Fatal("the message left its zone because the consumer there was a moment late")
		}
		time.Sleep(time.Second)
		if synctest.Wait(); !far.wasWoken() {
			t.Error("the message waits for a consumer that is stuck")
		}
	})
}

// TestNoWakeUpIsLost lets consumers act in any order, each only when woken as the contract says, and expects the channel to
// run dry.
func TestNoWakeUpIsLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for seed := range uint64(200) {
			r := rand.New(rand.NewPCG(seed, 7))
			c := testChannel(t, testOptions(t))
			const n = 5
			var subs [n]*Subscription
			var wakers [n]*waker
			var held [n][]message.ID
			for i := range subs {
				subs[i], wakers[i] = subscribe(t, c, 1+r.IntN(4), Terms{ZoneLocal: r.IntN(3) == 0})
			}
			serve := func(i int) {
				room := subs[i].capacity() > 0
				for room && !subs[i].closed {
					got := subs[i].Take(make([]message.Message, 0, 1+r.IntN(5)))
					held[i] = append(held[i], message.IDs(got)...)
					room = len(got) > 0 && subs[i].capacity() > 0
				}
			}
			finish := func(i int) {
				k := r.IntN(len(held[i]) + 1)
				subs[i].Finish(held[i][:k], noFailure(t))
				held[i] = held[i][k:]
			}
			id := message.ID(1)
			for range 300 {
				i := r.IntN(n)
				switch r.IntN(6) {
				case 0, 1:
					k := 1 + r.IntN(4)
					put(t, c, numbered(id, k))
					id += message.ID(k)
				case 2:
					finish(i)
				case 3:
					subs[i].SetReady(r.IntN(5))
				default:
					if wakers[i].wasWoken() {
						serve(i)
					}
				}
			}
			for i := range subs {
				subs[i].SetReady(10)
			}
			for progress := true; progress; {
				progress = false
				for i := range subs {
					if wakers[i].wasWoken() {
						progress = true
						serve(i)
					}
					finish(i)
					subs[i].Finish(held[i], noFailure(t))
					held[i] = nil
				}
			}
			if st := c.stats(); st.Depth != 0 || st.InFlight != 0 {
				t.Fatalf("seed %d: nobody is woken, but %d wait and %d are in flight", seed, st.Depth, st.InFlight)
			}
		}
	})
}

// TestSlowConsumerDelaysNoOther: while one consumer takes 100 ms per message, the others finish the remaining ones as fast
// as they would without it.
func TestSlowConsumerDelaysNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const messages, perMessage, slowness = 20000, 50 * time.Microsecond, 100 * time.Millisecond
		c := testChannel(t, testOptions(t))
		stop := make(chan struct{})
		consumer := func(ready int, each time.Duration) (count *int) {
			s, w := subscribe(t, c, ready, Terms{})
			count = new(int)
			go func() {
				into := make([]message.Message, 0, 200)
				for {
					got := s.Take(into)
					*count += len(got)
					time.Sleep(time.Duration(len(got)) * each)
					s.Finish(message.IDs(got), noFailure(t))
					if len(got) > 0 {
						continue
					}
					select {
					case <-w.woken:
					case <-stop:
						return
					}
				}
			}()
			return count
		}
		slow := consumer(1, slowness)
		fast := []*int{consumer(100, perMessage), consumer(100, perMessage)}
		synctest.Wait()
		start := time.Now()
		put(t, c, numbered(1, messages))
		for c.stats().Depth > 0 {
			time.Sleep(time.Millisecond)
		}
		alone := messages / 2 * perMessage
		if took := time.Since(start); took > alone*11/10 {
			t.Errorf("took %v, where the fast ones alone need %v", took, alone)
		}
		time.Sleep(time.Second)
		close(stop)
		synctest.Wait()
		if sum := *slow + *fast[0] + *fast[1]; sum != messages {
			t.Errorf("%d of %d delivered", sum, messages)
		}
	})
}

func TestConsumersShareFairly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const consumers, rounds = 4, 2000
		c := testChannel(t, testOptions(t))
		r := rand.New(rand.NewPCG(9, 9))
		counts := make([]int, consumers)
		stop := make(chan struct{})
		for i := range counts {
			s, w := subscribe(t, c, 250, Terms{})
			go func() {
				into := make([]message.Message, 0, 200)
				for {
					got := s.Take(into)
					counts[i] += len(got)
					time.Sleep(time.Duration(20+5*len(got)) * time.Microsecond) // the write
					s.Finish(message.IDs(got), noFailure(t))
					if len(got) > 0 {
						continue
					}
					select {
					case <-w.woken:
					case <-stop:
						return
					}
				}
			}()
		}
		id := message.ID(1)
		for range rounds {
			k := 1 + r.IntN(100)
			put(t, c, numbered(id, k))
			id += message.ID(k)
			time.Sleep(time.Duration(r.IntN(400)) * time.Microsecond)
		}
		time.Sleep(time.Second)
		close(stop)
		synctest.Wait()
		least, limit, sum := counts[0], counts[0], 0
		for _, n := range counts {
			least, limit, sum = min(least, n), max(limit, n), sum+n
		}
		if message.ID(sum) != id-1 {
			t.Fatalf("%d of %d delivered", sum, id-1)
		}
		if float64(limit) > 1.5*float64(least) {
			t.Errorf("shares are %v", counts)
		}
	})
}

func TestFinishedMessagesAreGone(t *testing.T) {
	c := testChannel(t, testOptions(t))
	s, _ := subscribe(t, c, 10, Terms{})
	put(t, c, numbered(1, 3))
	take(s)
	s.Finish([]message.ID{2, 1}, noFailure(t))
	if st := c.stats(); st.InFlight != 1 || st.Depth != 0 {
		t.Errorf("in flight %d, depth %d", st.InFlight, st.Depth)
	}
	if st := s.Stats(); st.InFlight != 1 || st.FinishCount != 2 || st.MessageCount != 3 {
		t.Errorf("consumer's counters are %+v, want InFlight 1, FinishCount 2, MessageCount 3", st)
	}
}

func TestAnswersNeedAMessageInFlightToTheConsumer(t *testing.T) {
	answers := map[string]func(s *Subscription, ids []message.ID, failed func(int, error)){
		"finish": func(s *Subscription, ids []message.ID, failed func(int, error)) { s.Finish(ids, failed) },
		"touch":  (*Subscription).Touch,
		"requeue": func(s *Subscription, ids []message.ID, failed func(int, error)) {
			s.Requeue(ids, make([]time.Duration, len(ids)), failed)
		},
	}
	for name, answer := range answers {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := testChannel(t, testOptions(t))
				s, _ := subscribe(t, c, 2, Terms{})
				other, _ := subscribe(t, c, 10, Terms{})
				put(t, c, numbered(1, 4))
				wantIDs(t, take(s), 1, 2)
				wantIDs(t, take(other), 3, 4)
				got := failures{}
				answer(s, []message.ID{1, 99, 3, 0}, got.record)
				if len(got) != 3 || got[1] != ErrNotInFlight || got[2] != ErrNotOwner || got[3] != ErrNotInFlight {
					t.Errorf("failures are %v", got)
				}
				if st := s.Stats(); name != "touch" && st.InFlight != 1 {
					t.Errorf("%d in flight, want 1", st.InFlight)
				}
			})
		})
	}
}

func TestRequeuedMessagesGoToTheEnd(t *testing.T) {
	c := testChannel(t, testOptions(t))
	s, _ := subscribe(t, c, 2, Terms{})
	put(t, c, numbered(1, 4))
	wantIDs(t, take(s), 1, 2)
	s.Requeue([]message.ID{1, 2}, []time.Duration{0, -5}, noFailure(t))
	s.SetReady(10)
	wantIDs(t, take(s), 3, 4, 1, 2)
	if st := c.stats(); st.RequeueCount != 2 || st.MessageCount != 4 {
		t.Errorf("counters are %+v, want RequeueCount 2, MessageCount 4", st)
	}
}

func TestRequeueAfterDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := testOptions(t)
		o.MaxReqTimeout = 10 * time.Second
		c := testChannel(t, o)
		s, w := subscribe(t, c, 10, Terms{})
		put(t, c, numbered(1, 3))
		take(s)
		take(s)
		w.wasWoken()
		s.Requeue([]message.ID{1, 2, 3}, []time.Duration{time.Hour, time.Second, 2 * time.Second}, noFailure(t))
		for _, want := range []struct {
			after time.Duration
			id    message.ID
		}{{time.Second, 2}, {time.Second, 3}, {8 * time.Second, 1}} {
			time.Sleep(want.after - 1)
			synctest.Wait()
			if w.wasWoken() {
				t.Fatalf("woken before message %d is due", want.id)
			}
			time.Sleep(1)
			synctest.Wait()
			if !w.wasWoken() {
				t.Fatalf("not woken for message %d", want.id)
			}
			wantIDs(t, take(s), want.id)
			wantIDs(t, take(s))
		}
	})
}

func TestFinishMeasuresLatency(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := testOptions(t)
		o.LatencyPercentiles, o.LatencyWindow = []float64{1}, time.Minute
		c := testChannel(t, o)
		s, _ := subscribe(t, c, 2, Terms{})
		batch := numbered(1, 2)
		for i := range batch {
			batch[i].Timestamp = time.Now().UnixNano()
		}
		put(t, c, batch)
		take(s)
		s.Finish([]message.ID{2, 99}, func(int, error) {})
		time.Sleep(3 * time.Second)
		s.Finish([]message.ID{1}, noFailure(t))
		l := latency.Merge([]*latency.Window{c.latency})
		if l.Count != 2 || l.Percentiles[0].Value != 3e9 {
			t.Errorf("latency is %+v", l)
		}
	})
}
