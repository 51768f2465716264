package journal

import (
	"flag"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
)

var deferred = flag.Int("deferred", 200_000, "messages of TestDeferredMessagesTakeLittleMemory")

const month = 30 * 24 * time.Hour

func TestParkedMessagesComeOnTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, begin := newDisk(1), time.Now()
		j := openOn(t, disk, Options{})
		topic, c := orders(t, j)
		all := batch("in three hours", "in an hour", "requeued for two hours", "soon")
		all[0].Due, all[1].Due, all[3].Due = begin.Add(3*time.Hour).UnixNano(), begin.Add(time.Hour).UnixNano(), begin.Add(time.Second).UnixNano()
		must(t, topic.Publish(all))
		if got := c.take(t, 2); !slices.Equal(got, []string{"requeued for two hours", "soon"}) {
			t.Fatalf("got %q at once", got)
		}
		all[2].Due, all[2].Attempts = begin.Add(2*time.Hour).UnixNano(), 1
		c.cursor.Requeue(all[2:3])
		c.finish("soon")
		for i, want := range []message.Message{all[1], all[2], all[0]} {
			if n := c.cursor.Count(); n.Waiting != 0 || n.Deferred != int64(3-i) || c.cursor.Depth() != 0 || topic.Idle() {
				t.Errorf("got %+v, want %d deferred messages", n, 3-i)
			}
			had := c.count()
			c.cursor.Want(10)
			if time.Sleep(time.Until(time.Unix(0, want.Due)) - time.Millisecond); c.count() != had {
				t.Fatalf("%q came early", want.Body)
			}
			if time.Sleep(2 * minTimerDelay); c.count() != had+1 || c.got[want.ID] != want {
				t.Fatalf("got %+v, want %+v", c.got[want.ID], want)
			}
			c.finish(want.Body)
			must(t, j.Close())
			j = openOn(t, disk, Options{})
			topic, c = orders(t, j)
		}
	})
}

func TestParkedMessagesCanBeScannedTakenAndEmptied(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		topic, c := orders(t, openOn(t, newDisk(1), Options{}))
		all := batch(numbered(0, 4)...)
		for i := range all {
			all[i].Due = time.Now().Add(month).UnixNano()
		}
		must(t, topic.Publish(all))
		c.cursor.Want(1)
		synctest.Wait()
		c.cursor.Want(0)
		if got, err := c.cursor.Scan()(); err != nil || !slices.Equal(got, all) || c.cursor.Depth() != 0 {
			t.Errorf("scanned %+v: %v", got, err)
		}
		got, remove, err := c.cursor.Oldest(3)
		if n := c.cursor.Count(); err != nil || !slices.Equal(got, all[:3]) || n.Deferred != 4 || n.Waiting != 0 {
			t.Fatalf("took %+v, and count %+v: %v", got, n, err)
		}
		if remove(); c.cursor.Count().Deferred != 1 {
			t.Errorf("got %+v, want one deferred message", c.cursor.Count())
		}
		if must(t, c.cursor.Empty()); !topic.Idle() || !topic.journal.replica.Idle() {
			t.Error("a message is left")
		}
	})
}

// TestDeferredMessagesTakeLittleMemory parks messages with random due times, which are the worst case.
func TestDeferredMessagesTakeLittleMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		heap := func() int {
			var m runtime.MemStats
			runtime.GC()
			runtime.ReadMemStats(&m)
			return int(m.HeapAlloc)
		}
		rnd, before := rand.New(rand.NewPCG(1, 1)), heap()
		topic, c := orders(t, open(t, t.TempDir(), Options{Lazy: true, fileBytes: fileBytes}))
		c.cursor.Want(1)
		for range *deferred / 1000 {
			all := batch(slices.Repeat([]string{strings.Repeat("x", 20)}, 1000)...)
			for i := range all {
				all[i].Due = time.Now().Add(month).UnixNano() + rnd.Int64N(int64(month))
			}
			must(t, topic.Publish(all))
			time.Sleep(flushDelay)
		}
		time.Sleep(30 * time.Second)
		each := (heap() - before) / *deferred
		if t.Logf("%d bytes for each", each); each > 30 || c.cursor.Count().Deferred != int64(*deferred) || c.cursor.Depth() != 0 {
			t.Errorf("got %d bytes for each of %+v", each, c.cursor.Count())
		}
	})
}

func TestBurstLeavesNoTableOfLoans(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		topic, c := orders(t, openOn(t, newDisk(1), Options{}))
		must(t, topic.Publish(batch(numbered(0, 500)...)))
		c.finish(c.take(t, 500)...)
		time.Sleep(time.Minute)
		topic.mu.Lock()
		defer topic.mu.Unlock()
		if n := len(c.cursor.lent.slots); n > 0 {
			t.Errorf("%d slots are kept without a message", n)
		}
	})
}
