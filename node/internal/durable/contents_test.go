package durable

import (
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// filled is a paused channel with messages in every place that its storage has. The first letter of a body is its key.
type filled struct {
	*testing.T
	b        *testBroker
	tp       *queue.Topic
	c        *queue.Channel
	settings string
	ids      map[string]message.ID
}

var (
	filledInFlight = []string{"a0"}
	filledDeferred = []string{"a2", "b0", "d1"} // behind its key, requeued, and unread
	filledWaiting  = []string{"a1", "a3", "b1", "c0", "d0", "d2", "e0"}
	filledAll      = slices.Sorted(slices.Values(slices.Concat(filledInFlight, filledDeferred, filledWaiting)))
)

func fill(t *testing.T, settings string, memory int64) *filled {
	f := &filled{T: t, settings: settings, ids: map[string]message.ID{}}
	var limits policy.Limits
	if settings != "" {
		limits = limitsOf(t, settings)
	}
	f.b = durableBroker(t, t.TempDir(), limits, func(o *queue.Options) { o.MemQueueSize = memory })
	if f.b.limits.Load().Replicas > 1 {
		leader := (&fakeGroup{}).follow(t, f.b)
		leader.lead(t, f.b, true)
		t.Cleanup(func() { _ = leader.replica.Close() })
	}
	f.tp, f.c = durableChannel(t, f.b, "orders", "billing")
	s := subscribe(t, f.c, 2)
	f.put("a0", "b0")
	got := wantNow(t, s, "a0", "b0")
	s.SetReady(0)
	s.Requeue(message.IDs(got[1:]), []time.Duration{2 * time.Minute}, noFailure(t))
	f.put("a1", "a2", "a3", "b1", "c0") // which a channel with keys reads ahead
	f.c.Pause(true)
	f.put("d0", "d1", "d2", "e0")
	return f
}

func (f *filled) put(bodies ...string) {
	for _, body := range bodies {
		batch := []message.Message{{Body: body}}
		if body == "a2" || body == "d1" {
			batch[0].Due = time.Now().Add(2 * time.Minute).UnixNano()
		}
		must(f.T, f.tp.Put(batch))
		f.ids[body] = batch[0].ID
		time.Sleep(time.Millisecond)
	}
}

// want compares bodies in any order.
func (f *filled) want(what string, got, want []string) {
	f.Helper()
	if !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want))) {
		f.Errorf("%s: %q, want %q", what, got, want)
	}
}

// wantOrder checks the order of each key or, without keys, of the waiting messages.
func (f *filled) wantOrder(got []string) {
	f.Helper()
	inLine := slices.Clone(got)
	if f.c.Keyed() {
		slices.SortStableFunc(inLine, func(a, b string) int { return int(a[0]) - int(b[0]) })
	} else {
		inLine = without(inLine, slices.Concat(filledInFlight, filledDeferred)...)
	}
	if !slices.IsSorted(inLine) {
		f.Errorf("%q are out of order", got)
	}
}

func without(all []string, gone ...string) []string {
	return slices.DeleteFunc(slices.Clone(all), func(body string) bool { return slices.Contains(gone, body) })
}

func peekedBodies(some []queue.Peeked, _, _ int64) (bodies []string) {
	for _, m := range some {
		bodies = append(bodies, m.Body)
	}
	return bodies
}

// withdraw checks that a withdrawal takes some messages, and returns them.
func (f *filled) withdraw(w queue.Withdrawal, want ...string) []string {
	f.Helper()
	if n, err := f.b.Withdraw(f.tp, f.c, w); n != len(want) || err != nil {
		f.Errorf("withdrew %d messages, want %d: %v", n, len(want), err)
	}
	if w.To != "" {
		f.wantMoved(want)
	}
	return want
}

func (f *filled) wantMoved(want []string) {
	f.Helper()
	f.want("moved", peekedBodies(topicOf(f.T, f.b, "dead").Peek(100)), want)
	if s := f.b.stats(f.c); s.Lost.Total() != 0 || s.MovedCount != int64(len(want)) {
		f.Errorf("%d count as moved and %d as lost", s.MovedCount, s.Lost.Total())
	}
}

func (f *filled) transfer(inFlight bool, refusal error) (sent []string) {
	f.b.Suspend(true)
	defer f.b.Suspend(false)
	_, err := f.c.Transfer(func(batch []message.Message) error {
		sent = append(sent, bodiesOf(batch)...)
		return refusal
	}, inFlight)
	if !errors.Is(err, refusal) {
		f.Errorf("got %v, want %v", err, refusal)
	}
	f.wantOrder(sent)
	return sent
}

// consume returns all that the channel delivers, once its deferred messages are due.
func (f *filled) consume() []string { return f.consumeAfter(2*time.Minute + time.Second) }

func (f *filled) consumeAfter(wait time.Duration) (bodies []string) {
	time.Sleep(wait)
	f.c.Pause(false)
	s := subscribe(f.T, f.c, 1)
	for got := takeNow(s); len(got) > 0; got = takeNow(s) {
		bodies = append(bodies, got[0].Body)
		finishAll(f.T, s, got)
	}
	return bodies
}

// operations returns functions that act on a channel, and return the messages that must be gone.
func operations() map[string]func(*filled) []string {
	all := map[string]func(*filled) []string{
		"peek and count": func(f *filled) []string {
			for state, want := range map[string][]string{queue.Waiting: filledWaiting, queue.Deferred: filledDeferred, queue.InFlight: filledInFlight} {
				f.want(state, peekedBodies(f.c.Peek(state, 100)), want)
				if some, total, _ := f.c.Peek(state, 1); len(some) != 1 || total != int64(len(want)) {
					f.Errorf("%s: got %d of %d, want 1 of %d", state, len(some), total, len(want))
				}
			}
			wantCounts(f.T, f.b, f.c, 7, 3, 11)
			return nil
		},
		"preview a policy": func(f *filled) []string {
			now := *f.b.limits.Load()
			next := now
			next.MessageTTL = time.Nanosecond
			if l := f.c.Losses(f.Context(), now, next); l.Unfinished != 11 || l.Expired != 11 {
				f.Errorf("got %+v, want all 11", l)
			}
			return nil
		},
		"expire": func(f *filled) []string {
			limits := *f.b.limits.Load()
			limits.MessageTTL = 2500 * time.Microsecond // which leaves the last two
			f.b.setPolicy(limits)
			dropExpired(f.tp)
			gone := without(filledAll, "a0", "d2", "e0")
			if f.c.Keyed() {
				gone = without(gone, "b0")
			}
			if n := f.b.stats(f.c).Lost.Expired; n != int64(len(gone)) {
				f.Errorf("%d count as expired, want %d", n, len(gone))
			}
			limits.MessageTTL = 0
			f.b.setPolicy(limits)
			return gone
		},
		"empty": func(f *filled) []string {
			must(f.T, f.c.Empty())
			if n := f.b.stats(f.c).Lost.Emptied; n != 11 {
				f.Errorf("%d count as emptied, want 11", n)
			}
			return filledAll
		},
		"move waiting": func(f *filled) []string { return f.withdraw(queue.Withdrawal{To: "dead"}, filledWaiting...) },
		"move deferred": func(f *filled) []string {
			return f.withdraw(queue.Withdrawal{To: "dead", IDs: []message.ID{f.ids["a2"], f.ids["b0"], f.ids["d1"]}}, filledDeferred...)
		},
		"move in flight": func(f *filled) []string {
			_, err := f.c.Move(queue.Reclaim{}, "dead")
			must(f.T, err)
			f.wantMoved(filledInFlight)
			return filledInFlight
		},
		"refused move": func(f *filled) []string {
			f.b.limits.Store(&policy.Limits{MaxDepth: 1}) // for new topics
			putBodies(f.T, topicOf(f.T, f.b, "full"), "x")
			for _, body := range without(filledAll, "a0") {
				if n, err := f.b.Withdraw(f.tp, f.c, queue.Withdrawal{To: "full", IDs: []message.ID{f.ids[body]}}); n != 0 || !errors.Is(err, queue.ErrFull) {
					f.Errorf("%s: moved %d: %v", body, n, err)
				}
			}
			wantCounts(f.T, f.b, f.c, 7, 3, 11)
			return nil
		},
		"transfer": func(f *filled) []string {
			f.want("sent", f.transfer(false, nil), without(filledAll, "a0"))
			return without(filledAll, "a0")
		},
		"transfer in flight too": func(f *filled) []string {
			f.want("sent", f.transfer(true, nil), filledAll)
			return filledAll
		},
		"refused transfer": func(f *filled) []string {
			f.transfer(true, errors.New("refused"))
			return nil
		},
		"raise": func(f *filled) []string {
			f.b.setPolicy(limitsOf(f.T, f.settings+" durability=fsync"))
			synctest.Wait()
			if n := f.b.topicStats(f.tp).LessSafe; n > 1 {
				f.Errorf("%d messages are less safe, want only the one in flight", n)
			}
			return nil
		},
		"drop the oldest": func(f *filled) []string {
			f.b.setPolicy(limitsOf(f.T, f.settings+" max-depth=2 when-full=drop-oldest"))
			f.put("f0")
			f.withdraw(queue.Withdrawal{IDs: []message.ID{f.ids["f0"]}}, "f0")
			return without(filledWaiting, "e0")
		},
		"drop the last and skip to the end": func(f *filled) []string {
			f.withdraw(queue.Withdrawal{IDs: []message.ID{f.ids["e0"]}}, "e0")
			moved, _, err := Of(f.tp).Replay(f.c, journal.Point{End: true}, SkipWaiting)
			if f.settings == "" {
				moved.Skipped, err = f.c.SkipVolatile(false)
			}
			if moved.Skipped != 6 || err != nil {
				f.Errorf("skipped %d messages, want 6: %v", moved.Skipped, err)
			}
			return filledWaiting
		},
	}
	for _, body := range filledAll {
		all["drop "+body] = func(f *filled) []string { return f.withdraw(queue.Withdrawal{IDs: []message.ID{f.ids[body]}}, body) }
	}
	return all
}

var filledStorages = map[string]struct {
	settings string
	memory   int64
	restart  bool
}{
	"memory":                {"", 100, false},
	"memory and disk queue": {"", 2, false},
	"disk queue, restarted": {"", 0, true},
	"journal":               {"durability=disk", 100, false},
	"journal, restarted":    {"durability=disk", 100, true},
	"replicas":              {"replicas=3", 100, false},
	"keys":                  {byLetter, 100, false},
	"keys, restarted":       {byLetter, 100, true},
}

func (f *filled) restart() {
	limits := *f.tp.Policy()
	must(f.T, f.b.Close())
	f.b = durableBroker(f.T, f.b.js.dir, limits)
	f.tp, f.c = durableChannel(f.T, f.b, "orders", "billing")
}

func TestEveryOperationFindsMessagesInEveryPlace(t *testing.T) {
	for storage, s := range filledStorages {
		for name, operate := range operations() {
			t.Run(storage+"/"+name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					f := fill(t, s.settings, s.memory)
					gone := operate(f)
					if s.restart {
						f.restart()
					}
					got := f.consume()
					f.want("delivered", got, without(filledAll, gone...))
					f.wantOrder(got)
				})
			})
		}
	}
}

func TestReleasedMessagesComeAtOnceAndInOrder(t *testing.T) {
	for storage, s := range filledStorages {
		t.Run(storage, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := fill(t, s.settings, s.memory)
				for _, body := range filledAll {
					n, err := f.c.Release([]message.ID{f.ids[body]})
					if (n == 1) == slices.Contains(filledWaiting, body) || err != nil {
						t.Errorf("%s: released %d: %v", body, n, err)
					}
				}
				time.Sleep(time.Second)
				wantCounts(t, f.b, f.c, 11, 0, 11)
				if s.restart {
					f.restart()
				}
				got := f.consumeAfter(time.Second)
				f.want("delivered", got, filledAll)
				f.wantOrder(got)
				f.want("delivered again", f.consume(), nil)
			})
		})
	}
}

func TestRetryReleasesOnlyMessagesThatWereTried(t *testing.T) {
	for storage, s := range filledStorages {
		t.Run(storage, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := fill(t, s.settings, s.memory)
				if s.restart {
					f.restart()
				}
				for i, call := range []func() (int, error){f.c.CountRetries, f.c.Retry, f.c.CountRetries, f.c.Retry} {
					if n, err := call(); n != 1-i/2 || err != nil {
						t.Errorf("call %d: got %d: %v", i, n, err)
					}
				}
				f.want("deferred", without(peekedBodies(f.c.Peek(queue.Deferred, 10)), "a0"), []string{"a2", "d1"})
				got := f.consume()
				f.want("delivered", got, filledAll)
				f.wantOrder(got)
			})
		})
	}
}

func TestRetryFindsMessagesWithKeysAfterTheClockIsSet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clock := new(message.Clock)
		b := durableBroker(t, t.TempDir(), limitsOf(t, byLetter), func(o *queue.Options) { o.Clock = clock })
		tp, c := durableChannel(t, b, "orders", "billing")
		s := subscribe(t, c, 1)
		putBodies(t, tp, "a0")
		s.Requeue(message.IDs(wantNow(t, s, "a0")), []time.Duration{time.Hour}, noFailure(t))
		clock.Set(time.Second + 1)
		if n, err := c.Retry(); n != 1 || err != nil {
			t.Errorf("retried %d: %v", n, err)
		}
	})
}

func TestRetryLeavesAKeyToTheConsumerThatMayStillHaveIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := fill(t, byLetter, 100)
		f.restart()
		_, err := f.c.Retry()
		must(t, err)
		f.want("deferred", peekedBodies(f.c.Peek(queue.Deferred, 10)), []string{"a0", "a2", "d1"})
	})
}

func TestDropOldestGoesByAgeAcrossKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &filled{T: t, ids: map[string]message.ID{}}
		f.b = durableBroker(t, t.TempDir(), limitsOf(t, byLetter+" max-depth=6 when-full=drop-oldest"))
		f.tp, f.c = durableChannel(t, f.b, "orders", "billing")
		s := subscribe(t, f.c, 10)
		f.put("a0", "b0", "c0", "d0")
		wantNow(t, s, "a0", "b0", "c0", "d0")
		parked := []string{"c5", "c6", "a5", "d5", "c7", "b5", "a6", "b6", "d6", "a7", "d7"}
		for i, body := range parked {
			f.put(body)
			f.want("waiting", peekedBodies(f.c.Peek(queue.Waiting, 100)), parked[max(i-5, 0):i+1])
		}
	})
}

func TestEmptyCountsExactlyUnderTraffic(t *testing.T) {
	const publishers, each = 4, 100
	for _, settings := range []string{"max-depth=1000", "durability=disk"} {
		b := durableBroker(t, t.TempDir(), limitsOf(t, settings), func(o *queue.Options) { o.MemQueueSize = 0 })
		bare := topicOf(t, b, "bare")
		tp, c := durableChannel(t, b, "orders", "billing")
		var all sync.WaitGroup
		for range publishers {
			all.Go(func() {
				for i := 1; i <= each; i++ {
					err := errors.Join(bare.Put([]message.Message{{Body: "x"}}), tp.Put([]message.Message{{Body: "x"}}))
					if i%10 == 0 {
						err = errors.Join(err, bare.Empty(), c.Empty())
					}
					if err != nil {
						t.Error(err)
					}
				}
			})
		}
		all.Wait()
		if ofTopic, ofChannel := b.topicStats(bare).Lost.Emptied, b.stats(c).Lost.Emptied; ofTopic != publishers*each || ofChannel != ofTopic {
			t.Errorf("%s: the topic counts %d and the channel %d, want %d", settings, ofTopic, ofChannel, publishers*each)
		}
	}
}
