package durable

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// limitsOf returns the effective policy of settings such as "key=/a replicas=3".
func limitsOf(t *testing.T, settings string) policy.Limits {
	t.Helper()
	p := policy.Policy{}
	for setting := range strings.FieldsSeq(settings) {
		name, value, _ := strings.Cut(setting, "=")
		p[name] = value
	}
	must(t, policy.Check("*", p))
	return policy.NewRules([]policy.Rule{{Pattern: "*", Policy: p}}).For("orders")
}

// byLetter makes the first byte of a body its key.
const byLetter = "key=bytes:0-1 "

// takeNow returns all that a consumer gets once the channel has settled. It is for virtual time.
func takeNow(s *queue.Subscription) (got []message.Message) {
	for {
		synctest.Wait()
		batch := s.Take(make([]message.Message, 0, 100))
		if len(batch) == 0 {
			return got
		}
		got = append(got, batch...)
	}
}

func wantNow(t *testing.T, s *queue.Subscription, want ...string) []message.Message {
	t.Helper()
	got := takeNow(s)
	if !slices.Equal(bodiesOf(got), want) {
		t.Fatalf("got %q, want %q", bodiesOf(got), want)
	}
	return got
}

// withKeys runs a test on virtual time, with a channel under some settings.
func withKeys(t *testing.T, settings string, test func(t *testing.T, b *testBroker, tp *queue.Topic, c *queue.Channel)) {
	synctest.Test(t, func(t *testing.T) {
		b := durableBroker(t, t.TempDir(), limitsOf(t, settings))
		tp, c := durableChannel(t, b, "orders", "billing")
		test(t, b, tp, c)
	})
}

func TestClientsLettersPassDedupeButNoLimit(t *testing.T) {
	withKeys(t, "dedupe=body max-depth=2", func(t *testing.T, b *testBroker, tp *queue.Topic, _ *queue.Channel) {
		again := func() error { return tp.Republish([]message.Message{{Body: "a"}}) }
		putBodies(t, tp, "a")
		must(t, again())
		if err := again(); !errors.Is(err, queue.ErrFull) {
			t.Errorf("beyond max-depth: %v", err)
		}
		b.Refuse(queue.ErrDraining)
		if err := again(); !errors.Is(err, queue.ErrDraining) {
			t.Errorf("during a drain: %v", err)
		}
	})
}

func TestKeyWaitsForItsMessageHoweverThatComesBack(t *testing.T) {
	withKeys(t, byLetter+"max-attempts=4", func(t *testing.T, b *testBroker, tp *queue.Topic, c *queue.Channel) {
		s := subscribe(t, c, 10)
		putBodies(t, tp, "a1", "a2", "b1", "b2", "a3")
		got := wantNow(t, s, "a1", "b1")
		a1 := message.IDs(got[:1])
		finishAll(t, s, got[1:])
		finishAll(t, s, wantNow(t, s, "b2"))

		s.Requeue(a1, []time.Duration{0}, noFailure(t))
		wantNow(t, s, "a1")
		s.Requeue(a1, []time.Duration{time.Hour}, noFailure(t))
		wantNow(t, s)
		if keys, st := c.LongestKeys(5), b.stats(c); len(keys) != 1 || keys[0].Key != "a" || keys[0].Waiting != 2 || keys[0].DelayedMs == 0 ||
			keys[0].ID == "" || keys[0].Attempts != 2 || st.Depth != 2 || st.Keys.Behind != 2 || st.Oldest == 0 {
			t.Errorf("the longest keys are %+v and the channel is %+v, want two messages behind the delayed key", keys, st)
		}
		time.Sleep(time.Hour + time.Second)
		wantNow(t, s, "a1")
		time.Sleep(61 * time.Second)
		wantNow(t, s, "a1") // it has timed out
		s.Requeue(a1, []time.Duration{0}, noFailure(t))
		wantNow(t, s, "a2") // after the last attempt
	})
}

func TestKeysTakeTurnsWithinTheirLimit(t *testing.T) {
	withKeys(t, byLetter+"key-in-flight=3", func(t *testing.T, _ *testBroker, tp *queue.Topic, c *queue.Channel) {
		for _, n := range numbers(0, 50) {
			putBodies(t, tp, slices.Repeat([]string{"a" + n}, 100)...)
		}
		putBodies(t, tp, "b1", "b2")
		s := subscribe(t, c, 1)
		var order []string
		for range 5 {
			got := takeNow(s)
			order = append(order, got[0].Body)
			finishAll(t, s, got)
		}
		if want := []string{"a0", "b1", "a0", "b2", "a0"}; !slices.Equal(order, want) {
			t.Errorf("got %q, want %q", order, want)
		}
		s.SetReady(100)
		wantNow(t, s, "a0", "a0", "a0")
	})
}

func TestRestartHoldsKeysThatWereInFlight(t *testing.T) {
	withKeys(t, byLetter, func(t *testing.T, b *testBroker, tp *queue.Topic, c *queue.Channel) {
		s := subscribe(t, c, 2)
		putBodies(t, tp, "a1", "b1", "a2", "b2", "c1")
		finishAll(t, s, wantNow(t, s, "a1", "b1")[:1])
		inFlight := wantNow(t, s, "c1")
		time.Sleep(30 * time.Second)
		s.Touch(message.IDs(inFlight), noFailure(t))
		time.Sleep(time.Second)

		_, c = durableChannel(t, durableBroker(t, crashedDataDir(t, b), limitsOf(t, byLetter)), "orders", "billing")
		s = subscribe(t, c, 10)
		finishAll(t, s, wantNow(t, s, "a2"))
		time.Sleep(30 * time.Second)
		finishAll(t, s, wantNow(t, s, "b1"))
		wantNow(t, s, "b2")
		time.Sleep(30 * time.Second)
		wantNow(t, s, "c1")
	})
}

func TestLeaderThatCannotWriteDeliversNoKey(t *testing.T) {
	withKeys(t, byLetter+"replicas=3", func(t *testing.T, b *testBroker, tp *queue.Topic, c *queue.Channel) {
		leader := (&fakeGroup{}).follow(t, b)
		leader.lead(t, b, true)
		defer leader.replica.Close()
		s := subscribe(t, c, 10)
		putBodies(t, tp, "a1")
		time.Sleep(time.Second)
		leader.all.mu.Lock()
		leader.all.leader = nil
		leader.all.mu.Unlock()
		wantNow(t, s)
	})
}

func TestOperatorsActionsReachMessagesBehindTheirKeys(t *testing.T) {
	hundred := func(letter string) (bodies []string) {
		for _, n := range numbers(0, 100) { // more than keep their bodies
			bodies = append(bodies, letter+n)
		}
		return bodies
	}
	for name, tc := range map[string]struct {
		act  func(*testing.T, *testBroker, *queue.Topic, *queue.Channel)
		want []string // after a0, which is in flight
	}{
		"peek": {func(t *testing.T, _ *testBroker, _ *queue.Topic, c *queue.Channel) {
			if some, total, _ := c.Peek(queue.Waiting, 100); len(some) != 99 || total != 99 || some[98].Body != "a99" {
				t.Errorf("%d of %d messages are shown, want 99", len(some), total)
			}
		}, hundred("a")[1:]},
		"empty": {func(t *testing.T, _ *testBroker, tp *queue.Topic, c *queue.Channel) {
			must(t, c.Empty())
			putBodies(t, tp, "a100")
		}, []string{"a100"}},
		"drop one": {func(t *testing.T, b *testBroker, tp *queue.Topic, c *queue.Channel) {
			some, _, _ := c.Peek(queue.Waiting, 100)
			_, err := b.Withdraw(tp, c, queue.Withdrawal{IDs: []message.ID{some[79].ID}})
			must(t, err)
		}, slices.Delete(hundred("a"), 80, 81)[1:]},
		"replay": {func(t *testing.T, _ *testBroker, tp *queue.Topic, c *queue.Channel) {
			_, _, err := Of(tp).Replay(c, journal.Point{}, SkipWaiting)
			must(t, err)
		}, hundred("a")},
		"skip ahead": {func(t *testing.T, _ *testBroker, tp *queue.Topic, c *queue.Channel) {
			some, _, _ := c.Peek(queue.Waiting, 100)
			moved, _, err := Of(tp).Replay(c, journal.Point{ID: some[79].ID, Time: some[79].ID.Time()}, SkipWaiting)
			if err != nil || moved != (journal.Moved{Skipped: 79}) {
				t.Errorf("got %+v (%v), want 79 skipped", moved, err)
			}
		}, hundred("a")[80:]},
		"drop the oldest": {func(t *testing.T, b *testBroker, tp *queue.Topic, _ *queue.Channel) {
			b.setPolicy(limitsOf(t, byLetter+"max-depth=10 when-full=drop-oldest"))
			putBodies(t, tp, "a100")
		}, append(hundred("a")[91:], "a100")},
		"remove the key": {func(t *testing.T, b *testBroker, _ *queue.Topic, _ *queue.Channel) {
			b.setPolicy(limitsOf(t, "durability=disk"))
		}, hundred("a")[1:]},
	} {
		t.Run(name, func(t *testing.T) {
			withKeys(t, byLetter+"retain=1h", func(t *testing.T, b *testBroker, tp *queue.Topic, c *queue.Channel) {
				s := subscribe(t, c, 10)
				putBodies(t, tp, hundred("a")...)
				first := wantNow(t, s, "a0")
				tc.act(t, b, tp, c)
				s.Finish(message.IDs(first), func(int, error) {}) // some actions take it away
				var all []string
				for got := takeNow(s); len(got) > 0; got = takeNow(s) {
					all = append(all, bodiesOf(got)...)
					finishAll(t, s, got)
				}
				if st := b.stats(c); !slices.Equal(all, tc.want) || st.Depth != 0 || (st.Keys != nil && st.Keys.Keys != 0) {
					t.Errorf("got %q and then %+v, want %q and nothing left", all, st, tc.want)
				}
			})
		})
	}
}

// Consumers answer at random, and the node restarts. Each key must come in order, one message at a time.
func TestKeysKeepTheirOrderAtRandom(t *testing.T) {
	for seed := range uint64(3) {
		withKeys(t, byLetter, func(t *testing.T, b *testBroker, tp *queue.Topic, c *queue.Channel) {
			r := rand.New(rand.NewPCG(seed, 1))
			published, finished := map[byte]int{}, map[byte]int{}
			s := subscribe(t, c, 5)
			for step := 0; step < 100 || fmt.Sprint(published) != fmt.Sprint(finished); step++ {
				if step > 5000 {
					t.Fatalf("seed %d: published %v, finished %v", seed, published, finished)
				}
				if key := byte('a' + r.IntN(8)); step < 100 && r.IntN(5) == 0 {
					var bodies []string
					for range 1 + r.IntN(1+r.IntN(120)) {
						bodies = append(bodies, fmt.Sprintf("%c%d", key, published[key]))
						published[key]++
					}
					putBodies(t, tp, bodies...)
				}
				for _, m := range takeNow(s) {
					key := m.Body[0]
					if want := fmt.Sprintf("%c%d", key, finished[key]); m.Body != want {
						t.Fatalf("seed %d: got %s, want %s", seed, m.Body, want)
					}
					if n := r.IntN(20); n < 2 {
						s.Requeue([]message.ID{m.ID}, []time.Duration{time.Duration(n) * time.Minute}, noFailure(t))
					} else if n > 2 {
						finishAll(t, s, []message.Message{m})
						finished[key]++
					}
				}
				if time.Sleep(20 * time.Second); r.IntN(50) == 0 {
					b = durableBroker(t, crashedDataDir(t, b), limitsOf(t, byLetter))
					tp, c = durableChannel(t, b, "orders", "billing")
					s = subscribe(t, c, 5)
				}
			}
		})
	}
}

func TestOnlyTheHomeTakesPublishes(t *testing.T) {
	for home, want := range map[string]error{"node/" + thisNode: nil, "node/other": queue.ErrAway, "journal3/group": nil, "journal3/other": queue.ErrAway} {
		b := durableBroker(t, t.TempDir(), limitsOf(t, "home="+home))
		leader := (&fakeGroup{}).follow(t, b)
		leader.lead(t, b, false)
		t.Cleanup(func() { _ = leader.replica.Close() })
		b.js.PublishTo(nil, "group")
		if err := topicOf(t, b, "orders").Put(numbered(1)); !errors.Is(err, want) {
			t.Errorf("home %s: got %v, want %v", home, err, want)
		}
	}
}

func TestRepeatedPublishCountsOnceWithinTheWindow(t *testing.T) {
	const settings = "dedupe=/id dedupe-window=10m"
	withKeys(t, settings, func(t *testing.T, b *testBroker, tp *queue.Topic, c *queue.Channel) {
		const one, two, three = `{"id":1}`, `{"id":2}`, `{"id":3}`
		s := subscribe(t, c, 10)
		var publishers sync.WaitGroup
		for range 10 {
			publishers.Go(func() { putBodies(t, tp, one) })
		}
		publishers.Wait()
		putBodies(t, tp, two, one, two, "no id", "no id")
		finishAll(t, s, wantNow(t, s, one, two, "no id", "no id"))
		if st := b.topicStats(tp); st.Duplicates != 11 || st.WithoutID != 2 || st.MessageCount != 4 {
			t.Errorf("got %+v, want 11 duplicates, 2 without an id and 4 messages", st)
		}
		must(t, b.Republish(queue.Again{Topic: "orders", Messages: []message.Message{{Body: one}}}))
		finishAll(t, s, wantNow(t, s, one)) // it is moved, not published

		time.Sleep(6 * time.Minute)
		putBodies(t, tp, three)
		finishAll(t, s, wantNow(t, s, three))
		time.Sleep(time.Second)
		tp, c = durableChannel(t, durableBroker(t, crashedDataDir(t, b), limitsOf(t, settings)), "orders", "billing")
		s = subscribe(t, c, 10)
		putBodies(t, tp, one, two, three)
		wantNow(t, s)
		time.Sleep(4 * time.Minute)
		putBodies(t, tp, one, two, three)
		wantNow(t, s, one, two)
	})
}

func TestOtherBodiesAndForgottenIDsAreCounted(t *testing.T) {
	withKeys(t, "dedupe=bytes:0-1 dedupe-max-ids=2", func(t *testing.T, b *testBroker, tp *queue.Topic, _ *queue.Channel) {
		putBodies(t, tp, "a1", "a1", "a2", "b1", "c1")
		if st := b.topicStats(tp); st.OtherBodies != 1 || st.ForgottenIDs != 1 || st.RememberedIDs != 2 || !st.OtherBodiesLately || !st.ForgottenIDsLately {
			t.Errorf("got %+v, want one other body and one forgotten id, both lately, and two ids", st)
		}
		time.Sleep(11 * time.Minute)
		if st := b.topicStats(tp); st.RememberedIDs != 0 || st.OtherBodiesLately || st.ForgottenIDsLately {
			t.Errorf("got %+v, want no ids and nothing recent", st)
		}
	})
}

func TestRetriesObeyALoweredLimit(t *testing.T) {
	withKeys(t, byLetter+"key-in-flight=6", func(t *testing.T, b *testBroker, tp *queue.Topic, c *queue.Channel) {
		s := subscribe(t, c, 10)
		jobs := []string{"a1", "a2", "a3", "a4", "a5", "a6"}
		putBodies(t, tp, jobs...)
		running := wantNow(t, s, jobs...)
		b.setPolicy(limitsOf(t, byLetter+"key-in-flight=2"))
		s.Requeue(message.IDs(running[:4]), make([]time.Duration, 4), noFailure(t))
		wantNow(t, s) // two still run
		s.Requeue(message.IDs(running[4:]), make([]time.Duration, 2), noFailure(t))
		var finished []string
		for range 3 {
			got := takeNow(s)
			if len(got) != 2 {
				t.Fatalf("%q run together, want two", bodiesOf(got))
			}
			finishAll(t, s, got)
			finished = append(finished, bodiesOf(got)...)
		}
		if slices.Sort(finished); !slices.Equal(finished, jobs) {
			t.Errorf("%q are finished, want each job once", finished)
		}
	})
}
