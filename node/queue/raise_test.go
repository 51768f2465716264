package queue

import (
	"os"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

func awaitSafe(t *testing.T, tp *Topic) {
	t.Helper()
	for end := time.Now().Add(time.Minute); tp.stats("").LessSafe > 0; time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("%d messages are still less safe", tp.stats("").LessSafe)
		}
	}
	tp.copiers.Wait()
}

func TestRaisingDurabilityMovesTheBacklog(t *testing.T) {
	for _, from := range []policy.Durability{policy.InMemory, policy.OnDisk} {
		t.Run(from.String(), func(t *testing.T) {
			b := durableBroker(t, t.TempDir(), synced)
			b.options.MemQueueSize = 1200 // so that a part is in the disk queue
			setDurability := switchDurability(b)
			setDurability(from)
			tp, c := durableChannel(t, b, "orders", "billing")
			putDeferred(t, tp, "deferred")
			putBodies(t, tp, numbers(0, 2500)...)
			s, w := subscribe(t, c, 1, Terms{})
			held := takeBodies(t, s, w, 1)
			s.SetReady(0)
			alone := topicOf(t, b, "no_channel")
			putBodies(t, alone, "a", "b")

			setDurability(policy.Synced)
			putBodies(t, tp, numbers(2500, 2600)...)
			awaitSafe(t, alone)
			if tp.stats("").LessSafe == 0 {
				t.Error("the message in flight counts as safe")
			}
			s.Requeue(message.IDs(held), []time.Duration{0}, noFailure(t))
			awaitSafe(t, tp)
			wantCounts(t, c, 2600, 1, 2601)

			only := t.TempDir() // a power cut leaves the one journal
			for _, j := range b.options.journals.opened() {
				if err := j.Flush(); err != nil {
					t.Fatal(err)
				}
			}
			if err := os.CopyFS(only+"/journal/fsync", os.DirFS(b.options.DataPath+"/journal/fsync")); err != nil {
				t.Fatal(err)
			}
			b = durableBroker(t, only, synced)
			_, c = durableChannel(t, b, "orders", "billing")
			_, got := consumeBodies(t, c, 2600)
			if i := slices.Index(got, "0"); i < 0 || !slices.Equal(slices.Delete(got, i, i+1), numbers(1, 2600)) || c.stats().Deferred != 1 {
				t.Errorf("got %q and %d deferred, want all in order but for the requeued one, and 1", got, c.stats().Deferred)
			}
			if n := topicOf(t, b, "no_channel").depth(); n != 2 {
				t.Errorf("the topic without a channel has %d messages, want 2", n)
			}
		})
	}
}

func TestRaisingDurabilityMovesTheHistory(t *testing.T) {
	var limits atomic.Pointer[policy.Limits]
	limits.Store(&policy.Limits{Durability: policy.OnDisk, Retain: time.Hour})
	b := durableBroker(t, t.TempDir(), *limits.Load())
	b.options.Policy = func(string) *policy.Limits { return limits.Load() }
	tp, c := durableChannel(t, b, "orders", "billing")
	putBodies(t, tp, "finished", "waiting")
	s, _ := consumeBodies(t, c, 1)
	s.Close()
	limits.Store(&policy.Limits{Durability: policy.Synced, Retain: time.Hour})
	b.Enforce()
	awaitSafe(t, tp)
	pages, err := tp.History(Reading{Until: Point{End: true}, Most: 10})
	var got []string
	for _, p := range pages {
		for _, m := range p.Messages {
			got = append(got, p.Journal+" "+m.Body)
		}
	}
	if want := []string{"fsync#history finished", "fsync#history waiting"}; err != nil || !slices.Equal(got, want) || c.Depth() != 1 {
		t.Errorf("the history is %q (%v) and %d messages wait, want %q and 1", got, err, c.Depth(), want)
	}
}
