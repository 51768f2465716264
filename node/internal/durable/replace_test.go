package durable

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/testdisk"
	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// replaceByLetter makes the first byte of a body its id.
const replaceByLetter = "replace=bytes:0-1 "

func wantCancel(t *testing.T, tp *queue.Topic, id string, want message.Cancellation) {
	t.Helper()
	if got, err := tp.Cancel(id); got != want || err != nil {
		t.Fatalf("the cancel of %q says %v (%v), want %v", id, got, err, want)
	}
}

func wantRevoked(t *testing.T, b *testBroker, c *queue.Channel, replaced, cancelled int64) {
	t.Helper()
	s := b.stats(c)
	if s.ReplacedCount != replaced || s.CancelledCount != cancelled || s.Lost.Total() != 0 || s.Finished() != s.FinishCount {
		t.Errorf("got %+v, want %d replaced, %d cancelled, none lost, and counts that add up", s, replaced, cancelled)
	}
}

func TestRemindersAreRescheduledAndCancelledInEveryChannel(t *testing.T) {
	for _, delay := range []time.Duration{50 * time.Millisecond, 10 * time.Second, time.Hour} {
		withKeys(t, replaceByLetter, func(t *testing.T, b *testBroker, tp *queue.Topic, served *queue.Channel) {
			_, unserved := durableChannel(t, b, "orders", "unserved")
			_, ephemeral := durableChannel(t, b, "orders", "watch#ephemeral")
			consumers := []*queue.Subscription{subscribe(t, served, 10), subscribe(t, ephemeral, 10)}
			putDueIn(t, tp, delay, "a1", "b1", "c1")
			synctest.Wait()
			putDueIn(t, tp, 3*delay, "a2")
			wantCancel(t, tp, "b", message.Cancelled)
			wantCancel(t, tp, "b", message.NotFound)
			wantRevoked(t, b, served, 1, 1)
			wantRevoked(t, b, unserved, 1, 1)
			consumers = append(consumers, subscribe(t, unserved, 10))
			for _, body := range []string{"c1", "a2"} {
				time.Sleep(2 * delay)
				for _, s := range consumers {
					finishAll(t, s, wantNow(t, s, body))
				}
			}
			wantRevoked(t, b, ephemeral, 1, 1)
			wantCancel(t, tp, "c", message.NotFound)
			time.Sleep(2 * time.Second)
			if s := b.topicStats(tp); s.ReplacedCount != 1 || s.CancelledCount != 1 || s.JobIDs != 0 {
				t.Errorf("got %+v, want one replaced, one cancelled and no id in memory", s)
			}
		})
	}
}

func TestJobIsCancelledByTheValueThatWasPublished(t *testing.T) {
	withKeys(t, "replace=/id ", func(t *testing.T, _ *testBroker, tp *queue.Topic, c *queue.Channel) {
		putBodies(t, tp, `{"id":7.0}`)
		wantNow(t, subscribe(t, c, 1), `{"id":7.0}`)
		wantCancel(t, tp, "7.0", message.Running)
		wantCancel(t, tp, "7.0", message.Running)

		putBodies(t, tp, `{"id":"1.10"}`, `{"id":"1.1"}`, `{"id":[17, "eu"]}`)
		wantCancel(t, tp, `[17, "eu"]`, message.Cancelled)
		wantCancel(t, tp, "1.10", message.Cancelled)
		wantCancel(t, tp, "1.10", message.NotFound) // the string 1.1 is another id
		wantCancel(t, tp, "1.1", message.Cancelled)
	})
}

func TestRevokedJobRunsOnAndIsNotRetried(t *testing.T) {
	ends := map[string]func(*testing.T, *queue.Subscription, message.Message){
		"requeue": func(t *testing.T, s *queue.Subscription, m message.Message) { requeueAs(t, s, m, queue.Requeued, 0) },
		"postpone": func(t *testing.T, s *queue.Subscription, m message.Message) {
			requeueAs(t, s, m, queue.Postponed, time.Minute)
		},
		"reject":     func(t *testing.T, s *queue.Subscription, m message.Message) { requeueAs(t, s, m, queue.Rejected, 0) },
		"disconnect": func(_ *testing.T, s *queue.Subscription, _ message.Message) { s.Close() },
		"timeout":    func(*testing.T, *queue.Subscription, message.Message) {},
	}
	for name, end := range ends {
		t.Run(name, func(t *testing.T) {
			withKeys(t, replaceByLetter+"max-attempts=1 dead-letter-topic=dead", func(t *testing.T, b *testBroker, tp *queue.Topic, c *queue.Channel) {
				s := subscribe(t, c, 10)
				putBodies(t, tp, "a1", "b1", "c1")
				running := wantNow(t, s, "a1", "b1", "c1")
				putBodies(t, tp, "a2")
				finishAll(t, s, wantNow(t, s, "a2"))
				for _, id := range []string{"a", "b", "b", "c"} {
					wantCancel(t, tp, id, message.Running)
				}
				finishAll(t, s, running[2:])
				end(t, s, running[0])
				end(t, s, running[1])
				time.Sleep(time.Hour)
				wantNow(t, s)
				wantCancel(t, tp, "b", message.NotFound)
				wantRevoked(t, b, c, 1, 1)
			})
		})
	}
}

func TestJobThatAwaitsItsRetryIsCancelled(t *testing.T) {
	for _, delay := range []time.Duration{0, 500 * time.Millisecond, time.Minute} {
		withKeys(t, replaceByLetter, func(t *testing.T, b *testBroker, tp *queue.Topic, c *queue.Channel) {
			s := subscribe(t, c, 1)
			putBodies(t, tp, "a1")
			requeueAs(t, s, wantNow(t, s, "a1")[0], queue.Requeued, delay)
			wantCancel(t, tp, "a", message.Cancelled)
			wantRevoked(t, b, c, 0, 1)
			time.Sleep(time.Hour)
			wantNow(t, s)
		})
	}
}

func TestConcurrentPublishesOfOneIDLeaveOne(t *testing.T) {
	withKeys(t, replaceByLetter, func(t *testing.T, b *testBroker, tp *queue.Topic, c *queue.Channel) {
		var publishers sync.WaitGroup
		for range 50 {
			publishers.Go(func() { putBodies(t, tp, "a1", "a2") })
		}
		publishers.Wait()
		wantRevoked(t, b, c, 99, 0)
		wantNow(t, subscribe(t, c, 100), "a2")
	})
}

func TestBacklogKeepsItsOrderAroundRevokedJobs(t *testing.T) {
	withKeys(t, "replace=body", func(t *testing.T, _ *testBroker, tp *queue.Topic, c *queue.Channel) {
		all := numbers(0, 6000)
		putBodies(t, tp, all[:5000]...)
		putBodies(t, tp, all[5000:]...)
		gone := []string{"0", "5001", "5003", "5600", "2500"}
		for _, id := range gone {
			wantCancel(t, tp, id, message.Cancelled)
		}
		mustDeliverOnly(t, c, without(all, gone...))
	})
}

func TestOnlyAClientsMessageWithAnIDReplaces(t *testing.T) {
	withKeys(t, "replace=/id", func(t *testing.T, b *testBroker, tp *queue.Topic, c *queue.Channel) {
		for range 2 {
			putBodies(t, tp, "text", `{"id":""}`, `{"id":0}`, `{"id":7}`)
		}
		for _, channel := range []string{"", c.Name()} { // a moved message, and a dead letter that is sent back
			must(t, b.Republish(queue.Again{Topic: tp.Name(), Channel: channel, Messages: []message.Message{{Body: `{"id":"7"}`}}}))
		}
		wantRevoked(t, b, c, 1, 0)
		if n := b.topicStats(tp).WithoutID; n != 6 {
			t.Errorf("%d messages count as without an id, want 6", n)
		}
		wantCancel(t, tp, "", message.NotFound)
		wantCancel(t, tp, "0", message.Cancelled)
		wantCancel(t, tp, "7", message.Cancelled)
		mustDeliverOnly(t, c, []string{"text", `{"id":""}`, "text", `{"id":""}`})
	})
}

func TestCompositeIDIsCancelledByItsParts(t *testing.T) {
	withKeys(t, "replace=/shop,/id", func(t *testing.T, _ *testBroker, tp *queue.Topic, _ *queue.Channel) {
		putBodies(t, tp, `{"shop":"a","id":7}`, `{"shop":"b,\"c","id":7}`)
		if _, err := tp.Cancel("7"); !errors.Is(err, queue.ErrNoField) {
			t.Errorf("a cancel with one part of two returns %v", err)
		}
		wantCancel(t, tp, "a,7", message.Cancelled)
		wantCancel(t, tp, `"b,""c",7`, message.Cancelled)
	})
}

func TestDuplicateReplacesNothing(t *testing.T) {
	withKeys(t, replaceByLetter+"dedupe=body", func(t *testing.T, _ *testBroker, tp *queue.Topic, c *queue.Channel) {
		putBodies(t, tp, "a1", "a2")
		putBodies(t, tp, "a1")
		mustDeliverOnly(t, c, []string{"a2"})
	})
}

func TestReplayedJobsCanBeCancelledAgain(t *testing.T) {
	withKeys(t, replaceByLetter+"retain=1h", func(t *testing.T, _ *testBroker, tp *queue.Topic, c *queue.Channel) {
		putBodies(t, tp, "a1", "a2", "b1")
		wantCancel(t, tp, "a", message.Cancelled)
		wantCancel(t, tp, "b", message.Cancelled)
		mustReplay(t, tp, c, journal.Point{}, 3)
		wantCancel(t, tp, "a", message.Cancelled)
		mustDeliverOnly(t, c, []string{"b1"})
	})
}

func TestReplaceReachesTheBacklogFromBeforeTheSetting(t *testing.T) {
	for _, before := range []string{"durability=memory", "durability=disk", "durability=fsync"} {
		withKeys(t, before, func(t *testing.T, b *testBroker, tp *queue.Topic, c *queue.Channel) {
			putBodies(t, tp, "a1", "a2", "b1", "c1")
			if _, err := tp.Cancel("a"); !errors.Is(err, queue.ErrNoReplace) {
				t.Errorf("a cancel without the setting returns %v", err)
			}
			b.setPolicy(limitsOf(t, replaceByLetter+"durability=fsync"))
			time.Sleep(5 * time.Second)
			putBodies(t, tp, "a3")
			wantCancel(t, tp, "b", message.Cancelled)
			b.setPolicy(synced)
			putBodies(t, tp, "c2")
			mustDeliverOnly(t, c, []string{"c1", "a3", "c2"})
		})
	}
}

func TestNewIDsAreRefusedWhileMemoryIsShort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := durableBroker(t, t.TempDir(), limitsOf(t, "replace=body"), func(o *queue.Options) { o.MemoryLimit = 4 << 20 })
		tp, c := durableChannel(t, b, "orders", "billing")
		put := func(id int) error { return tp.Put([]message.Message{{Body: fmt.Sprint(id)}}) }
		putBodies(t, tp, numbers(0, 7500)...)
		stored := 7500
		for ; stored < 10_000 && put(stored) == nil; stored++ {
		}
		if m, err := b.Memory(), put(stored); !errors.Is(err, queue.ErrFull) || !m.Refuses || m.Used > m.Budget {
			t.Fatalf("after %d ids a publish returns %v, and the memory is %+v", stored, err, m)
		}
		must(t, put(0))
		wantCancel(t, tp, "1", message.Cancelled)
		wantRevoked(t, b, c, 1, 1)
		finishDue(t, subscribe(t, c, 100))
		time.Sleep(100 * time.Millisecond)
		must(t, put(stored))
	})
}

func TestRequiredIDCountsUnlessAllItsPartsAreZero(t *testing.T) {
	const first, unset = `{"user":17,"step":0}`, `{"user":0,"step":0}`
	withKeys(t, "replace=/user,/step", func(t *testing.T, b *testBroker, tp *queue.Topic, c *queue.Channel) {
		_, observer := durableChannel(t, b, "orders", "watch#ephemeral")
		putBodies(t, tp, first, first)
		wantRevoked(t, b, c, 0, 0)
		b.setPolicy(limitsOf(t, "replace=/user,/step require-fields=true"))
		putBodies(t, tp, first, unset, unset)
		wantNow(t, subscribe(t, observer, 10), first, unset, unset)
		mustDeliverOnly(t, c, []string{first, unset, unset})
	})
}

func TestMaxDepthCountsOnlyNewJobs(t *testing.T) {
	for _, paused := range []bool{false, true} {
		withKeys(t, replaceByLetter+"max-depth=3", func(t *testing.T, b *testBroker, tp *queue.Topic, c *queue.Channel) {
			tp.Pause(paused)
			putBodies(t, tp, "a1", "b1")
			putBodies(t, tp, "a2", "b2", "c1")
			b.setPolicy(limitsOf(t, replaceByLetter+"max-depth=2"))
			putBodies(t, tp, "c2")
			for i, err := range []error{
				tp.Put([]message.Message{{Body: "a3"}, {Body: "d1"}}),
				tp.Put([]message.Message{{Body: "\x00 has no id"}}),
				tp.Republish([]message.Message{{Body: "a letter, which replaces nothing"}}),
			} {
				if !errors.Is(err, queue.ErrFull) {
					t.Errorf("publish %d returns %v, want ErrFull", i, err)
				}
			}
			tp.Pause(false)
			mustDeliverOnly(t, c, []string{"a2", "b2", "c2"})
		})
	}
}

func TestFieldThatNoRecentBodyHasIsReported(t *testing.T) {
	for _, setting := range []string{"key", "dedupe", "replace"} {
		withKeys(t, setting+"=/id", func(t *testing.T, b *testBroker, tp *queue.Topic, _ *queue.Channel) {
			want := func(field, when string) {
				t.Helper()
				if got := b.topicStats(tp).MissingFields; got[setting] != field || len(got) > 1 {
					t.Errorf("%s, %s: got %v, want %q", setting, when, got, field)
				}
			}
			lacking := slices.Repeat([]string{`{"ID":1}`}, 3)
			putBodies(t, tp, lacking[0])
			want("", "after one body")
			putBodies(t, tp, lacking...)
			want("/id", "after several")
			putBodies(t, tp, lacking[0], `{"id":1}`)
			time.Sleep(5 * time.Minute)
			putBodies(t, tp, lacking...)
			want("", "while some have it")
			time.Sleep(6 * time.Minute)
			want("/id", "when none has it any more")
			time.Sleep(5 * time.Minute)
			want("", "without recent bodies")
			putBodies(t, tp, lacking[0])
			want("/id", "when they go on")
			b.setPolicy(limitsOf(t, setting+"=/ID"))
			want("", "under the corrected policy")
		})
	}
}

func TestIDsThatAreAllZeroAreReportedAsMissing(t *testing.T) {
	withKeys(t, "replace=/id require-fields=true", func(t *testing.T, b *testBroker, tp *queue.Topic, _ *queue.Channel) {
		putBodies(t, tp, slices.Repeat([]string{`{"id":0}`}, 3)...)
		if got := b.topicStats(tp).MissingFields; got["replace"] != "/id" {
			t.Errorf("got %v", got)
		}
	})
}

func TestJobThatIsBeingStoredAsReplaceIsSetMustMoveHome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var disk testdisk.Disk
		b := durableBroker(t, t.TempDir(), synced, func(o *queue.Options) { o.Disk = &disk })
		tp, _ := durableChannel(t, b, "orders", "billing")
		var mustMove atomic.Bool
		b.js.OnMovePending = func(*queue.Topic) { mustMove.Store(true) }
		stall := make(chan struct{})
		disk.Before(func(op testdisk.Op, _ string) error {
			if op == testdisk.Sync {
				<-stall
			}
			return nil
		})
		stored := make(chan error, 1)
		go func() { stored <- tp.Put([]message.Message{{Body: "a1"}}) }()
		synctest.Wait()

		elsewhere := limitsOf(t, replaceByLetter+"durability=fsync home=node/other")
		elsewhere.HomeSafety = elsewhere.Safety()
		b.setPolicy(elsewhere) // it must not wait for the disk
		time.Sleep(time.Minute)
		if err := tp.Put([]message.Message{{Body: "b1"}}); !errors.Is(err, queue.ErrAway) || mustMove.Load() {
			t.Errorf("during the stall, a publish gets %v, and the mover has work: %v", err, mustMove.Load())
		}
		close(stall)
		must(t, <-stored)
		time.Sleep(time.Second)
		if !mustMove.Load() {
			t.Error("the job stays where no cancel finds it")
		}
	})
}
