package durable

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// byWord makes the first six bytes of a body its key.
const byWord = "key=bytes:0-6 "

// enoughToRest is the number of delayed keys at which they leave their lanes.
const enoughToRest = 10_000

func putDueIn(t *testing.T, tp *queue.Topic, delay time.Duration, bodies ...string) {
	t.Helper()
	var batch []message.Message
	for _, body := range bodies {
		batch = append(batch, message.Message{Body: body, Due: time.Now().Add(delay).UnixNano()})
	}
	must(t, tp.Put(batch))
}

func ofEachKey(from, n int) (bodies []string) {
	for key := range n {
		bodies = append(bodies, fmt.Sprintf("%06d", from+key))
	}
	return bodies
}

// finishDue finishes all that a consumer gets without time passing, and returns the bodies.
func finishDue(t *testing.T, s *queue.Subscription) (all []string) {
	for got := takeNow(s); len(got) > 0; got = takeNow(s) {
		all = append(all, bodiesOf(got)...)
		finishAll(t, s, got)
	}
	return all
}

func TestMoreDelayedKeysThanLanesHoldUpNoOther(t *testing.T) {
	withKeys(t, byWord, func(t *testing.T, b *testBroker, tp *queue.Topic, c *queue.Channel) {
		const keys = queue.MaxKeys + 500
		putDueIn(t, tp, time.Hour, ofEachKey(0, keys)...)
		putBodies(t, tp, "000007 second", "000007 third")
		for restarts := range 2 {
			if restarts > 0 {
				time.Sleep(time.Second)
				b = durableBroker(t, crashedDataDir(t, b), limitsOf(t, byWord))
				tp, c = durableChannel(t, b, "orders", "billing")
			}
			s := subscribe(t, c, 10)
			putBodies(t, tp, "urgent")
			finishAll(t, s, wantNow(t, s, "urgent"))
			st, longest := b.stats(c), c.LongestKeys(5)
			if k := st.Keys; st.Depth != 2 || st.Deferred != keys || st.Oldest == 0 || k.Keys != keys || k.Delayed != keys || k.Behind != 2 || k.Full {
				t.Errorf("the channel is %+v with %+v, want 2 messages behind %d delayed keys", st, k, keys)
			}
			if len(longest) != 1 || longest[0].Key != "000007" || longest[0].Waiting != 2 || longest[0].DelayedMs < 3_000_000 {
				t.Errorf("the longest keys are %+v, want the one with 2 messages", longest)
			}
			if lent := cursorsOf(c)[0].Lent(); lent >= enoughToRest {
				t.Errorf("%d messages are in memory", lent)
			}
		}
	})
}

func TestOperatorsActionsReachRestingKeys(t *testing.T) {
	type scene struct {
		b  *testBroker
		tp *queue.Topic
		c  *queue.Channel
	}
	drop := func(state string) func(*testing.T, scene) {
		return func(t *testing.T, s scene) {
			some, _, _ := s.c.Peek(state, 1)
			_, err := s.b.Withdraw(s.tp, s.c, queue.Withdrawal{IDs: []message.ID{some[0].ID}})
			must(t, err)
		}
	}
	change := func(settings string) func(*testing.T, scene) {
		return func(t *testing.T, s scene) {
			s.b.setPolicy(limitsOf(t, settings))
			awaitSafe(t, s.b, s.tp)
		}
	}
	for name, tc := range map[string]struct {
		act        func(*testing.T, scene)
		now, later string // the last bytes of the bodies
	}{
		"none":                 {func(*testing.T, scene) {}, "", "1234"},
		"drop the delayed one": {drop(queue.Deferred), "234", ""},
		"drop one behind it":   {drop(queue.Waiting), "", "134"},
		"empty":                {func(t *testing.T, s scene) { must(t, s.c.Empty()) }, "4", ""},
		"drop the oldest":      {change(byWord + "max-depth=2 when-full=drop-oldest"), "", "134"},
		"raise the durability": {change(byWord + "durability=fsync"), "", "1234"},
		"give up the order":    {change(byWord + "key-in-flight=2"), "234", "1"},
		"remove the key":       {change("durability=disk"), "234", "1"},
		"filter":               {change(byWord + "filter=bytes:6-7!=1"), "234", ""},
		"release the delayed one": {func(t *testing.T, s scene) {
			some, _, _ := s.c.Peek(queue.Deferred, 1)
			_, err := s.c.Release([]message.ID{some[0].ID})
			must(t, err)
		}, "1234", ""},
		"skip to the end": {func(t *testing.T, s scene) {
			_, _, err := Of(s.tp).Replay(s.c, journal.Point{End: true}, SkipWaiting)
			must(t, err)
		}, "", "14"},
	} {
		t.Run(name, func(t *testing.T) {
			withKeys(t, byWord, func(t *testing.T, b *testBroker, tp *queue.Topic, c *queue.Channel) {
				s := subscribe(t, c, 10)
				putDueIn(t, tp, 2*time.Minute, "sleepy1")
				putBodies(t, tp, "sleepy2")
				putDueIn(t, tp, time.Hour, ofEachKey(0, enoughToRest)...)
				putBodies(t, tp, "sleepy3")
				wantNow(t, s)
				tc.act(t, scene{b, tp, c})
				putBodies(t, tp, "sleepy4")
				for _, want := range []string{tc.now, tc.later} {
					got := ""
					for _, body := range finishDue(t, s) {
						got += body[len(body)-1:]
					}
					if got != want {
						t.Fatalf("got %q, want %q of %q and later %q", got, want, tc.now, tc.later)
					}
					time.Sleep(3 * time.Minute)
				}
			})
		})
	}
}

// Keys go to rest again and again, also with a part of their lines fetched.
func TestRestingKeysKeepTheirOrder(t *testing.T) {
	withKeys(t, byWord, func(t *testing.T, b *testBroker, tp *queue.Topic, c *queue.Channel) {
		r, s := rand.New(rand.NewPCG(1, 1)), subscribe(t, c, 10)
		var published, finished [5]int
		body := func(key, n int) string { return fmt.Sprintf("%d-----%d", key, n) }
		for round := range 6 {
			for key := range published {
				var bodies []string
				for range 150 {
					bodies = append(bodies, body(key, published[key]))
					published[key]++
				}
				putBodies(t, tp, bodies...)
			}
			for got := takeNow(s); len(got) > 0; got = takeNow(s) {
				for _, m := range got {
					key := int(m.Body[0] - '0')
					if want := body(key, finished[key]); m.Body != want {
						t.Fatalf("got %s, want %s", m.Body, want)
					}
					if round < 5 && r.IntN(60) == 0 {
						s.Requeue([]message.ID{m.ID}, []time.Duration{time.Duration(1+r.IntN(100)) * time.Second}, noFailure(t))
					} else {
						finishAll(t, s, []message.Message{m})
						finished[key]++
					}
				}
			}
			putDueIn(t, tp, time.Hour, ofEachKey(round*enoughToRest, enoughToRest)...)
			time.Sleep(2 * time.Minute)
		}
		if st := b.stats(c); finished != published || st.Depth != 0 {
			t.Errorf("finished %v of %v, and the depth is %d", finished, published, st.Depth)
		}
	})
}

func TestDelayTakesNoPlaceOfAKeyWithoutOrder(t *testing.T) {
	const settings = byLetter + "key-in-flight=2"
	for _, delay := range []time.Duration{20 * time.Second, 5 * time.Minute} {
		withKeys(t, settings, func(t *testing.T, b *testBroker, tp *queue.Topic, c *queue.Channel) {
			s := subscribe(t, c, 10)
			putDueIn(t, tp, delay, "a1", "a2")
			putBodies(t, tp, "a3", "a4", "a5", "a6", "a7", "a8")
			s.Requeue(message.IDs(wantNow(t, s, "a3", "a4")), []time.Duration{delay, delay}, noFailure(t))
			finishAll(t, s, wantNow(t, s, "a5", "a6")[1:])
			time.Sleep(time.Second)

			_, c = durableChannel(t, durableBroker(t, crashedDataDir(t, b), limitsOf(t, settings)), "orders", "billing")
			s = subscribe(t, c, 10)
			finishAll(t, s, wantNow(t, s, "a7")) // a consumer may still have a5
			finishAll(t, s, wantNow(t, s, "a8"))
			time.Sleep(delay + time.Minute)
			first := takeNow(s)
			finishAll(t, s, first)
			all := slices.Sorted(slices.Values(append(bodiesOf(first), finishDue(t, s)...)))
			if len(first) != 2 || !slices.Equal(all, []string{"a1", "a2", "a3", "a4", "a5"}) {
				t.Errorf("got %q, %d of them at once, want the first five and 2", all, len(first))
			}
		})
	}
}

func TestNewKeyWaitsForMessagesInFlight(t *testing.T) {
	for _, before := range []string{"durability=disk", "key=bytes:1-2"} {
		withKeys(t, before, func(t *testing.T, b *testBroker, tp *queue.Topic, c *queue.Channel) {
			s := subscribe(t, c, 1)
			putBodies(t, tp, "a1", "a2", "a3", "b4")
			first := wantNow(t, s, "a1")
			b.setPolicy(limitsOf(t, byLetter))
			s.SetReady(10)
			wantNow(t, s, "b4")
			finishAll(t, s, first)
			wantNow(t, s, "a2")
		})
	}
}
