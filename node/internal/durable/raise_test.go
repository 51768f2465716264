package durable

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

func awaitSafe(t *testing.T, b *testBroker, tp *queue.Topic) {
	t.Helper()
	testkit.Wait(t, "all messages to be safe", func() bool { return b.topicStats(tp).LessSafe == 0 })
}

func TestRaisingDurabilityMovesTheBacklog(t *testing.T) {
	for _, from := range []policy.Durability{policy.InMemory, policy.OnDisk} {
		t.Run(from.String(), func(t *testing.T) {
			b := durableBroker(t, t.TempDir(), policy.Limits{Durability: from}, func(o *queue.Options) { o.MemQueueSize = 1200 }) // a part is on disk
			tp, c := durableChannel(t, b, "orders", "billing")
			putDeferred(t, tp, "deferred")
			putBodies(t, tp, numbers(0, 2500)...)
			s := subscribe(t, c, 1)
			held := takeBodies(t, s, 1)
			s.SetReady(0)
			alone := topicOf(t, b, "no_channel")
			putBodies(t, alone, "a", "b")

			b.setDurability(policy.Synced)
			putBodies(t, tp, numbers(2500, 2600)...)
			awaitSafe(t, b, alone)
			if from == policy.OnDisk { // the message in flight moves with its log
				awaitSafe(t, b, tp)
			} else if b.topicStats(tp).LessSafe == 0 {
				t.Error("the message in flight counts as safe")
			}
			s.Requeue(message.IDs(held), []time.Duration{0}, noFailure(t))
			testkit.Wait(t, "the requeued message", func() bool { return b.stats(c).InFlight == 0 })
			awaitSafe(t, b, tp)
			wantCounts(t, b, c, 2600, 1, 2601)

			only := t.TempDir() // a power cut leaves the one journal
			for _, j := range b.js.opened() {
				if err := j.Flush(); err != nil {
					t.Fatal(err)
				}
			}
			if err := os.CopyFS(only+"/journal/fsync", os.DirFS(b.js.dir+"/journal/fsync")); err != nil {
				t.Fatal(err)
			}
			b = durableBroker(t, only, synced)
			_, c = durableChannel(t, b, "orders", "billing")
			_, got := consumeBodies(t, c, 2600)
			if i := slices.Index(got, "0"); i < 0 || !slices.Equal(slices.Delete(got, i, i+1), numbers(1, 2600)) || b.stats(c).Deferred != 1 {
				t.Errorf("got %q and %d deferred, want all in order but for the requeued one, and 1", got, b.stats(c).Deferred)
			}
			if n := b.topicStats(topicOf(t, b, "no_channel")).Depth; n != 2 {
				t.Errorf("the topic without a channel has %d messages, want 2", n)
			}
		})
	}
}

func TestMovedReportsWhenMessagesBecomeLessSafeAndSafe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := durableBroker(t, t.TempDir(), policy.Limits{})
		tp, c := durableChannel(t, b, "orders", "billing")
		putBodies(t, tp, "x")
		s := subscribe(t, c, 1)
		held := takeBodies(t, s, 1) // a message in flight cannot be made safe
		marks := queue.Marks{}
		b.Moved(marks)
		b.setDurability(policy.Synced)
		if moved, _ := b.Moved(marks); len(moved) != 1 || moved[0].LessSafe != 1 {
			t.Errorf("after the change of policy got %+v, want one less safe message", moved)
		}
		synctest.Wait() // the topic gets its journal in the background, which counts as a change too
		s.Finish(message.IDs(held), noFailure(t))
		if moved, _ := b.Moved(marks); len(moved) != 1 || moved[0].LessSafe != 0 {
			t.Errorf("after the FIN got %+v, want no less safe message", moved)
		}
		if moved, _ := b.Moved(marks); len(moved) > 0 {
			t.Errorf("at rest got %+v", moved)
		}
	})
}

func TestRaisingDurabilityMovesTheHistory(t *testing.T) {
	b := durableBroker(t, t.TempDir(), policy.Limits{Durability: policy.OnDisk, Retain: time.Hour})
	tp, c := durableChannel(t, b, "orders", "billing")
	putBodies(t, tp, "finished", "waiting")
	s, _ := consumeBodies(t, c, 1)
	s.Close()
	b.setPolicy(policy.Limits{Durability: policy.Synced, Retain: time.Hour})
	awaitSafe(t, b, tp)
	pages, err := Of(tp).History(Reading{Until: journal.Point{End: true}, Most: 10})
	var got []string
	for _, p := range pages {
		for _, m := range p.Messages {
			name, _, _ := strings.Cut(p.Journal, journal.MoveMark)
			got = append(got, name+" "+m.Body)
		}
	}
	if want := []string{"fsync finished", "fsync waiting"}; err != nil || !slices.Equal(got, want) || c.Depth() != 1 {
		t.Errorf("the history is %q (%v) and %d messages wait, want %q and 1", got, err, c.Depth(), want)
	}
}

func TestRaisingDurabilityMovesKeysInOrder(t *testing.T) {
	const count = 100 // more than keep their bodies
	for _, answer := range []string{"none", "finish", "requeue"} {
		for _, paused := range []bool{false, true} { // which decides whether the answer comes before the channel has read the copy
			t.Run(fmt.Sprint(answer, " ", paused), func(t *testing.T) {
				withKeys(t, "key=topic", func(t *testing.T, b *testBroker, tp *queue.Topic, c *queue.Channel) {
					s := subscribe(t, c, 1)
					putBodies(t, tp, numbers(0, count)...)
					first := message.IDs(wantNow(t, s, "0"))
					c.Pause(paused)
					b.setPolicy(limitsOf(t, "key=topic durability=fsync"))
					putBodies(t, tp, numbers(count, count+5)...)
					wantNow(t, s)
					if n := b.topicStats(tp).LessSafe; n > 1 {
						t.Fatalf("%d messages are less safe", n)
					}
					switch answer {
					case "finish":
						s.Finish(first, noFailure(t))
					case "requeue":
						s.Requeue(first, []time.Duration{5 * time.Second}, noFailure(t))
					}
					time.Sleep(2 * time.Second)
					c.Pause(false)
					if answer != "finish" {
						wantNow(t, s)
						awaitSafe(t, b, tp)
						time.Sleep(4 * time.Second)
						if answer == "requeue" {
							wantNow(t, s, "0")
						}
						s.Finish(first, noFailure(t))
					}
					for _, body := range numbers(1, count+5) {
						s.Finish(message.IDs(wantNow(t, s, body)), noFailure(t))
					}
					wantNow(t, s)
				})
			})
		}
	}
}

// The consumer still has its message when the channel asks for claims, and answers before the channel acts on them.
func TestAnswerDuringAMoveTakesEffectAtOnce(t *testing.T) {
	for answer, depth := range map[string]int64{"finish": 0, "requeue": 1} {
		t.Run(answer, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				answered := make(chan struct{})
				b := durableBroker(t, t.TempDir(), policy.Limits{Durability: policy.OnDisk}, func(o *queue.Options) {
					ask := o.Claims
					o.Claims = func(topic, channel string, asked []queue.Delivery) []queue.Claim {
						claims := ask(topic, channel, asked)
						<-answered
						return claims
					}
				})
				tp, c := durableChannel(t, b, "orders", "billing")
				putBodies(t, tp, "a")
				s := subscribe(t, c, 1)
				held := message.IDs(wantNow(t, s, "a"))
				s.SetReady(0)
				b.setDurability(policy.Synced)
				awaitSafe(t, b, tp)
				synctest.Wait()

				if answer == "finish" {
					s.Finish(held, noFailure(t))
				} else {
					s.Requeue(held, []time.Duration{0}, noFailure(t))
				}
				close(answered)
				synctest.Wait()
				if got := b.stats(c); got.Depth != depth || got.InFlight != 0 {
					t.Errorf("got depth %d and %d in flight, want %d and 0", got.Depth, got.InFlight, depth)
				}
			})
		})
	}
}
