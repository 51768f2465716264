package queue

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// limitsOf returns the effective policy of settings such as "max-rate=5/s".
func limitsOf(t *testing.T, settings ...string) policy.Limits {
	t.Helper()
	p := policy.Policy{}
	for _, s := range settings {
		name, value, _ := strings.Cut(s, "=")
		p[name] = value
	}
	if err := policy.Check("t", p); err != nil {
		t.Fatal(err)
	}
	return policy.Rules{{Pattern: "t", Policy: p}}.For("t").WithoutDefault() // each test names the journal that it needs
}

// inEveryStore runs a test on virtual time, with a channel whose messages wait in memory, in its disk queue or in a journal.
func inEveryStore(t *testing.T, settings string, test func(t *testing.T, tp *Topic, c *Channel)) {
	for _, store := range []struct {
		name, durability string
		memory           int64
	}{{"memory", "memory", 1000}, {"disk queue", "memory", 0}, {"journal", "disk", 1000}} {
		t.Run(store.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o := testOptions(t)
				o.MemQueueSize = store.memory
				tp, c := durableChannel(t, brokerWithJournals(t, *o, limitsOf(t, append(strings.Fields(settings), "durability="+store.durability)...)), "t", "c")
				test(t, tp, c)
			})
		})
	}
}

// consumeFor takes messages for a while, only when it is woken, and returns them with the number of wake-ups.
func consumeFor(d time.Duration, s *Subscription, w *waker, answer func([]message.Message)) (got []message.Message, wakes int) {
	for end := time.After(d); ; wakes++ {
		select {
		case <-end:
			return got, wakes
		case <-w.woken:
			for batch := take(s); len(batch) > 0; batch = take(s) {
				got = append(got, batch...)
				answer(batch)
			}
		}
	}
}

func noAnswer([]message.Message) {}

func TestMaxRateSpacesDeliveriesAndSleepsBetweenThem(t *testing.T) {
	inEveryStore(t, "max-rate=5/s", func(t *testing.T, tp *Topic, c *Channel) {
		publish(t, tp, numberedBodies(1, 100)...)
		time.Sleep(time.Hour) // saves no more than a short pause does
		s, w := subscribe(t, c, 50, Terms{})
		got, wakes := consumeFor(10*time.Second, s, w, func(batch []message.Message) { finishAll(t, s, batch) })
		if len(got) != 51 || wakes > len(got) {
			t.Errorf("got %d messages in %d wake-ups, want 51 in as many", len(got), wakes)
		}
		if stats := c.stats(); stats.Throttled != "max-rate" || stats.Depth != 49 {
			t.Errorf("the channel shows %+v", stats)
		}
		s.Close()
		time.Sleep(time.Minute)
		if by := c.stats().Throttled; by != "" || c.contents.timer.at != never {
			t.Errorf("without a consumer the channel is throttled by %q, with a timer at %d", by, c.contents.timer.at)
		}
	})
}

func TestMaxInFlightHoldsForAllConsumersTogether(t *testing.T) {
	inEveryStore(t, "max-in-flight=5", func(t *testing.T, tp *Topic, c *Channel) {
		publish(t, tp, numberedBodies(1, 100)...)
		first, w1 := subscribe(t, c, 3, Terms{})
		held, _ := consumeFor(time.Second, first, w1, noAnswer)
		second, w2 := subscribe(t, c, 50, Terms{Remote: true})
		more, _ := consumeFor(time.Second, second, w2, noAnswer)
		if unserved, _ := c.Unserved(); len(held) != 3 || len(more) != 2 || unserved || c.stats().Throttled != "max-in-flight" {
			t.Fatalf("the consumers have %d and %d messages, unserved is %v: %+v", len(held), len(more), unserved, c.stats())
		}
		first.Close()
		finishAll(t, first, held[:1])
		if more, _ = consumeFor(time.Second, second, w2, noAnswer); len(more) != 1 {
			t.Errorf("a FIN made room for %d messages", len(more))
		}
	})
}

func TestRetryDelayGrowsAfterRequeuesAndTimeouts(t *testing.T) {
	inEveryStore(t, "retry-delay=10s..1m", func(t *testing.T, tp *Topic, c *Channel) {
		publish(t, tp, "fails")
		const timeout = time.Second
		s, w := subscribe(t, c, 1, Terms{MsgTimeout: timeout})
		var times []time.Time
		consumeFor(10*time.Minute, s, w, func(batch []message.Message) {
			switch times = append(times, time.Now()); len(times) {
			case 2: // times out
			case 5:
				s.Requeue(message.IDs(batch), []time.Duration{2 * time.Minute}, noFailure(t))
			case 6:
				finishAll(t, s, batch)
			default:
				s.Requeue(message.IDs(batch), []time.Duration{time.Second}, noFailure(t))
			}
		})
		if len(times) != 6 {
			t.Fatalf("got %d deliveries, want 6", len(times))
		}
		for i, want := range [][2]float64{{10, 12}, {21, 25}, {40, 48}, {50, 60}, {120, 120}} {
			if gap := times[i+1].Sub(times[i]).Seconds(); gap < want[0] || gap > want[1]+0.01 {
				t.Errorf("delivery %d came after %vs, want %v", i+2, gap, want)
			}
		}
	})
}

func TestOnlyMaxDeferShortensARetryDelay(t *testing.T) {
	for settings, want := range map[string]time.Duration{"retry-delay=3h": 3 * time.Hour, "retry-delay=3h max-defer=2h": 2 * time.Hour} {
		inEveryStore(t, settings, func(t *testing.T, tp *Topic, c *Channel) {
			publish(t, tp, "fails")
			s, w := subscribe(t, c, 1, Terms{})
			var times []time.Time
			consumeFor(want+time.Minute, s, w, func(batch []message.Message) {
				times = append(times, time.Now())
				s.Requeue(message.IDs(batch), []time.Duration{0}, noFailure(t))
			})
			if len(times) != 2 || times[1].Sub(times[0]) < want {
				t.Errorf("with %s got deliveries at %v, want two with %v between them", settings, times, want)
			}
		})
	}
}

func TestFilterFinishesOtherMessagesAndCountsThem(t *testing.T) {
	inEveryStore(t, "filter=/type=paid,7", func(t *testing.T, tp *Topic, c *Channel) {
		large := `{"type":"new","text":"` + strings.Repeat("x", takeBytes) + `"}` // each ends a Take
		want := []string{`{"type":"paid"}`, `{"type":7}`, `no JSON`}
		publish(t, tp, large, large, want[0], `{"type":"Paid"}`, large, want[1], want[2], large)
		s, w := subscribe(t, c, 1, Terms{})
		var got []string
		consumeFor(time.Second, s, w, func(batch []message.Message) {
			got = append(got, batch[0].Body)
			finishAll(t, s, batch)
		})
		if stats := c.stats(); !slices.Equal(got, want) || stats.Lost.Filtered != 5 || stats.Unfiltered != 1 || stats.Finished() != 3 {
			t.Errorf("got %.30q, and the channel shows %+v", got, stats)
		}
	})
}
