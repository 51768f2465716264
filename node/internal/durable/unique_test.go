package durable

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// uniqueByLetter makes the first byte of a body its id.
const uniqueByLetter = "unique=bytes:0-1 "

// putUnique publishes a batch, and returns the bodies that were not left out.
func putUnique(tp *queue.Topic, bodies ...string) (stored []string, _ error) {
	batch := make([]message.Message, len(bodies))
	for i, body := range bodies {
		batch[i].Body = body
	}
	err := tp.Put(batch)
	return bodiesOf(slices.DeleteFunc(batch, func(m message.Message) bool { return m.Repeat() != message.NoRepeat })), err
}

// wantStored publishes the words of batch, and expects that only those of want are stored.
func wantStored(t *testing.T, tp *queue.Topic, batch, want string) {
	t.Helper()
	synctest.Wait()
	if got, err := putUnique(tp, strings.Fields(batch)...); err != nil || strings.Join(got, " ") != want {
		t.Fatalf("of %q it stores %q (%v), want %q", batch, got, err, want)
	}
}

func TestIDIsTakenWhileItsJobWaitsOrRuns(t *testing.T) {
	for _, more := range []string{"", "key=bytes:0-1", "max-attempts=3 message-ttl=1d"} {
		withKeys(t, uniqueByLetter+more, func(t *testing.T, b *testBroker, tp *queue.Topic, c *queue.Channel) {
			wantStored(t, tp, "a1 a2", "a1")
			wantStored(t, tp, "a3", "")
			s := subscribe(t, c, 10)
			for _, delay := range []time.Duration{0, time.Minute} {
				running := wantNow(t, s, "a1")
				wantStored(t, tp, "a4", "")
				requeueAs(t, s, running[0], queue.Requeued, delay)
				wantStored(t, tp, "a5", "")
				time.Sleep(2 * delay)
			}
			lastAttempt := wantNow(t, s, "a1")
			wantStored(t, tp, "a6", "")
			finishAll(t, s, lastAttempt)
			wantStored(t, tp, "a7", "a7")
			if m, err := Of(tp).FindJob("a"); m == nil || m.Body != "a7" {
				t.Errorf("it finds %v (%v), want a7", m, err)
			}
			wantCancel(t, tp, "a", message.Cancelled)
			wantStored(t, tp, "a8", "a8")
			if s := b.topicStats(tp); s.Duplicates != 7 || s.MessageCount != 3 || s.OtherBodies+s.ReplacedCount != 0 {
				t.Errorf("got %+v, want 7 duplicates, 3 messages, and no other body or replacement", s)
			}
		})
	}
}

func TestJobThatWillNotRunTakesNoID(t *testing.T) {
	type test func(*testing.T, *testBroker, *queue.Topic, *queue.Subscription)
	for name, tc := range map[string]struct {
		settings string
		doom     test
	}{
		"expired": {"message-ttl=1m", func(*testing.T, *testBroker, *queue.Topic, *queue.Subscription) { time.Sleep(61 * time.Second) }},
		"retried after its expiry": {"message-ttl=1m", func(t *testing.T, _ *testBroker, _ *queue.Topic, s *queue.Subscription) {
			requeueAs(t, s, wantNow(t, s, "a1")[0], queue.Requeued, 2*time.Minute)
		}},
		"filtered": {"filter=bytes:1-2=2", func(*testing.T, *testBroker, *queue.Topic, *queue.Subscription) {}},
		"its consumer has gone in the last attempt": {"max-attempts=1", func(t *testing.T, _ *testBroker, _ *queue.Topic, s *queue.Subscription) {
			wantNow(t, s, "a1")
			s.Close()
		}},
		"max-attempts was lowered": {"", func(t *testing.T, b *testBroker, _ *queue.Topic, s *queue.Subscription) {
			requeueAs(t, s, wantNow(t, s, "a1")[0], queue.Requeued, time.Minute)
			b.setPolicy(limitsOf(t, uniqueByLetter+"max-attempts=1"))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			withKeys(t, uniqueByLetter+tc.settings, func(t *testing.T, b *testBroker, tp *queue.Topic, c *queue.Channel) {
				wantStored(t, tp, "a1", "a1")
				tc.doom(t, b, tp, subscribe(t, c, 1))
				wantStored(t, tp, "a2 a2", "a2")
			})
		})
	}
}

func TestPublishIsLeftOutOnlyIfEveryLastingChannelHasItsJob(t *testing.T) {
	withKeys(t, uniqueByLetter, func(t *testing.T, b *testBroker, tp *queue.Topic, c *queue.Channel) {
		wantStored(t, tp, "a1", "a1")
		_, late := durableChannel(t, b, "orders", "late")
		wantStored(t, tp, "a2 a3", "a2")
		quick := subscribe(t, late, 10)
		finishAll(t, quick, wantNow(t, quick, "a2"))
		wantStored(t, tp, "a4 a5", "a4")
		wantNow(t, subscribe(t, c, 10), "a1", "a2", "a4")

		unconsumed := topicOf(t, b, "unconsumed")
		wantStored(t, unconsumed, "a1", "a1")
		wantStored(t, unconsumed, "a2", "")
		durableChannel(t, b, "unconsumed", "watch#ephemeral")
		wantStored(t, unconsumed, "a3", "a3")
	})
}

func TestMaxDepthCountsAllButTheSkippedPublishes(t *testing.T) {
	withKeys(t, uniqueByLetter+"max-depth=2", func(t *testing.T, b *testBroker, tp *queue.Topic, _ *queue.Channel) {
		wantStored(t, tp, "a1 a2 b1 b2", "a1 b1")
		wantStored(t, tp, "a3 b3", "")
		durableChannel(t, b, "orders", "late")
		if _, err := putUnique(tp, "a4"); !errors.Is(err, queue.ErrFull) {
			t.Errorf("a known id that a channel lacks gets %v, want ErrFull", err)
		}
	})
}

func TestDeadLetterThatWaitsForRoomTakesNoID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := durableBroker(t, t.TempDir(), limitsOf(t, uniqueByLetter+"dead-letter-topic=dead"), func(o *queue.Options) {
			o.Republish = func(queue.Again) error { return queue.ErrFull }
		})
		tp, c := durableChannel(t, b, "orders", "billing")
		wantStored(t, tp, "a1", "a1")
		s := subscribe(t, c, 1)
		requeueAs(t, s, wantNow(t, s, "a1")[0], queue.Rejected, 0)
		synctest.Wait()
		if m, err := Of(tp).FindJob("a"); m == nil {
			t.Fatalf("the letter has left its channel (%v)", err)
		}
		wantStored(t, tp, "a2 a3", "a2")
	})
}

func TestPublishWaitsForTheWriteOfItsID(t *testing.T) {
	for want, result := range map[string]error{"": nil, "a2": errors.New("the write has failed")} {
		withKeys(t, uniqueByLetter, func(t *testing.T, _ *testBroker, tp *queue.Topic, _ *queue.Channel) {
			s := Of(tp).streams()[0]
			slowWrite := func(batch []message.Message, r journal.Revoker) error {
				if time.Sleep(time.Second); result != nil {
					return result
				}
				return s.stored.Replace(batch, r)
			}
			go func() { _ = s.publishJobs([]message.Message{{ID: 1, Body: "a1"}}, slowWrite, 0, &queue.Once{}) }()
			wantStored(t, tp, "a2", want)
		})
	}
}

func TestOnlyAConfirmedLeaderLeavesAPublishOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := durableBroker(t, t.TempDir(), limitsOf(t, uniqueByLetter+"replicas=3"))
		tp, _ := durableChannel(t, b, "orders", "billing")
		a := (&fakeGroup{}).follow(t, b)
		a.lead(t, b, true)
		defer a.replica.Close()
		wantStored(t, tp, "a1", "a1")
		wantStored(t, tp, "a2", "")
		a.doubts.Store(true)
		if _, err := putUnique(tp, "a3"); !errors.Is(err, queue.ErrNotLeader) {
			t.Errorf("in doubt it answers %v, want ErrNotLeader", err)
		}
		a.doubts.Store(false)

		s := Of(tp).streams()[0]
		index := s.index.Load()
		s.setIndex(nil) // as when a leadership transfer begins during the publish
		if err := s.publishNew(index, []message.Message{{Body: "a4"}}, s.stored.Replace, 0, &queue.Once{}); !errors.Is(err, queue.ErrAway) {
			t.Errorf("during a transfer it answers %v, want ErrAway", err)
		}
	})
}

func TestJobUnderUniqueIsNotRescheduled(t *testing.T) {
	withKeys(t, uniqueByLetter, func(t *testing.T, _ *testBroker, tp *queue.Topic, _ *queue.Channel) {
		wantStored(t, tp, "a1", "a1")
		old, err := Of(tp).FindJob("a")
		must(t, err)
		if _, err := tp.Reschedule(old.ID, message.Message{Body: "a1"}); !errors.Is(err, queue.ErrNoReplace) || strings.Contains(err.Error(), "replace") {
			t.Errorf("got %v, want an ErrNoReplace that speaks of unique", err)
		}
	})
}

// uniqueWithKey makes the first byte of a body its key, and the first two its id.
const uniqueWithKey = byLetter + "unique=bytes:0-2 "

func TestCancelledJobHoldsItsKeyThroughARestart(t *testing.T) {
	withKeys(t, uniqueWithKey, func(t *testing.T, b *testBroker, tp *queue.Topic, c *queue.Channel) {
		s := subscribe(t, c, 10)
		wantStored(t, tp, "a1 b1 c1 d1", "a1 b1 c1 d1")
		running := wantNow(t, s, "a1", "b1", "c1", "d1")
		for _, id := range []string{"a1", "b1", "c1"} {
			wantCancel(t, tp, id, message.Running)
		}
		time.Sleep(30 * time.Second)
		finishAll(t, s, running[:1])
		s.Touch(message.IDs(running[2:3]), noFailure(t))
		time.Sleep(time.Second)

		b = durableBroker(t, crashedDataDir(t, b), limitsOf(t, uniqueWithKey))
		b.SetJoining(false)
		tp, c = durableChannel(t, b, "orders", "billing")
		s = subscribe(t, c, 10)
		synctest.Wait()
		wantCancel(t, tp, "c1", message.Running)
		wantCancel(t, tp, "d1", message.Running)
		wantStored(t, tp, "a1+ b1+ c2 d2", "a1+ b1+ c2 d2")
		finishAll(t, s, wantNow(t, s, "a1+"))
		time.Sleep(28 * time.Second)
		wantNow(t, s)
		time.Sleep(2 * time.Second)
		got := takeNow(s)
		if bodies := slices.Sorted(slices.Values(bodiesOf(got))); !slices.Equal(bodies, []string{"b1+", "d2"}) {
			t.Fatalf("got %q after the timeouts, want the next jobs of b and d", bodies)
		}
		finishAll(t, s, got)
		time.Sleep(30 * time.Second)
		finishAll(t, s, wantNow(t, s, "c2"))
		time.Sleep(time.Hour)
		wantNow(t, s)
		if st := b.stats(c); st.CancelledCount != 3 || st.InFlight != 0 || st.Lost.Total() != 0 || !Of(tp).streams()[0].stored.Idle() {
			t.Errorf("got %+v, want three cancelled jobs, and none left", st)
		}
	})
}

func TestCancelledJobThatHasTimedOutLeavesTheJournal(t *testing.T) {
	for _, later := range []string{uniqueWithKey, byLetter, "durability=disk"} {
		withKeys(t, uniqueWithKey, func(t *testing.T, b *testBroker, tp *queue.Topic, c *queue.Channel) {
			wantStored(t, tp, "a1 a2", "a1 a2")
			wantNow(t, subscribe(t, c, 10), "a1")
			wantCancel(t, tp, "a1", message.Running)
			dir := crashedDataDir(t, b)
			time.Sleep(time.Hour)

			b = durableBroker(t, dir, limitsOf(t, later))
			b.SetJoining(false)
			_, c = durableChannel(t, b, "orders", "billing")
			s := subscribe(t, c, 10)
			finishAll(t, s, wantNow(t, s, "a2"))
			if time.Sleep(time.Second); cursorsOf(c)[0].HasUnfinished() {
				t.Errorf("with %s, the journal still lists the job", later)
			}
		})
	}
}
