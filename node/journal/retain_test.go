package journal

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// publishOld publishes messages with timestamps that are age in the past.
func publishOld(t *testing.T, topic *Topic, age time.Duration, bodies ...string) []message.Message {
	t.Helper()
	b := batch(bodies...)
	at := time.Now().Add(-age).UnixNano()
	if at > b[0].ID.Time()-int64(month) { // not on virtual time, which is before the first id
		message.NewIDSource(1).Number(b, at)
	}
	for i := range b {
		b[i].Timestamp = at
	}
	if err := topic.Publish(b); err != nil {
		t.Fatal(err)
	}
	return b
}

// rewind moves a channel to a point and returns the bodies that are delivered from there.
func rewind(t *testing.T, c *consumer, point string, want int) []string {
	t.Helper()
	p, err := ParsePoint(point, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	to, err := c.cursor.topic.Find(p)
	if err != nil {
		t.Fatal(err)
	}
	c.cursor.Halt()
	preview := c.cursor.Preview(to)
	c.cursor.Move(to)
	if d := c.cursor.Depth(); d != int64(want) {
		t.Errorf("from %s: depth %d, want %d; preview %+v", point, d, want, preview)
	}
	c.cursor.Resume()
	c.mu.Lock()
	c.order = nil
	c.mu.Unlock()
	return c.take(t, want)
}

// readHistory returns the bodies of all messages in the history of a topic.
func readHistory(t *testing.T, topic *Topic) (bodies []string) {
	t.Helper()
	_, err := topic.History(0, func(_ uint64, m *message.Message) bool {
		bodies = append(bodies, m.Body)
		return true
	})
	if err != nil {
		t.Fatal(err)
	}
	return bodies
}

func TestRetainedMessagesCanBeReplayed(t *testing.T) {
	for name, o := range map[string]Options{"from memory": {}, "from disk": {cacheBytes: 1}} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			j := open(t, dir, o)
			topic := j.topic("orders")
			topic.SetOpen(true)
			topic.Retain(Retention{Age: 24 * time.Hour})
			c := subscribe(t, topic, "billing")
			publishOld(t, topic, 3*time.Hour, "0", "1")
			middle := publishOld(t, topic, 2*time.Hour, "2", "3")
			publishOld(t, topic, time.Hour, "4", "5")
			publishOld(t, topic, 0, "6")
			all := []string{"0", "1", "2", "3", "4", "5", "6"}
			for _, restarted := range []bool{false, true} {
				if restarted {
					if err := j.Close(); err != nil {
						t.Fatal(err)
					}
					j = open(t, dir, o)
					topic = j.topic("orders")
					c = subscribe(t, topic, "billing")
				}
				if !restarted {
					c.take(t, 7)
				}
				c.finish(all...)
				for _, tc := range []struct {
					from string
					want []string
				}{
					{"start", all}, {"150m", all[2:]}, {middle[1].ID.String(), all[3:]}, {"90m", all[4:]}, {"10s", all[6:]}, {"end", nil}, {"48h", all},
					{time.Now().Add(-90 * time.Minute).Format(time.RFC3339), all[4:]},
				} {
					if got := rewind(t, c, tc.from, len(tc.want)); !slices.Equal(got, tc.want) {
						t.Errorf("from %s got %q, want %q", tc.from, got, tc.want)
					}
					for _, m := range c.got {
						if m.Attempts != 0 {
							t.Errorf("%s has %d attempts, want 0", m.Body, m.Attempts)
						}
					}
					c.finish(tc.want...)
				}
			}
			if history := readHistory(t, topic); !slices.Equal(history, all) {
				t.Errorf("got history %q, want %q", history, all)
			}
		})
	}
}

func TestCursorMovesWithMessagesInFlight(t *testing.T) {
	j := open(t, t.TempDir(), Options{})
	topic := j.topic("orders")
	topic.SetOpen(true)
	topic.Retain(Retention{Age: time.Hour})
	c := subscribe(t, topic, "billing")
	publish(t, topic, numbered(0, 10)...)
	c.take(t, 6)
	c.finish("message 0", "message 3", "message 5")
	c.cursor.Halt()
	if preview := c.cursor.Preview(4); preview != (Moved{Again: 3}) { // "message 3" has number 4
		t.Errorf("got preview %+v, want 3 again", preview)
	}
	again := c.cursor.Move(4)
	for id, m := range c.got {
		if again[id] != (m.Body == "message 4") {
			t.Errorf("%s: got redelivery %v, want it only for message 4", m.Body, again[id])
		}
	}
	c.cursor.Resume()
	if got := c.take(t, 13)[6:]; !slices.Equal(got, numbered(3, 10)) {
		t.Errorf("got %q, want messages 3 to 9", got)
	}
	c.finish(numbered(0, 10)...)
	publish(t, topic, numbered(10, 20)...)
	c.cursor.Halt()
	if preview := c.cursor.Preview(16); preview != (Moved{Skipped: 5}) {
		t.Errorf("got preview %+v, want 5 skipped", preview)
	}
	c.cursor.Move(16)
	c.cursor.Resume()
	if got := c.take(t, 18)[13:]; !slices.Equal(got, numbered(15, 20)) {
		t.Errorf("got %q, want messages 15 to 19", got)
	}
}

// expireNow returns when the messages whose retention has ended are freed. It runs on virtual time.
func expireNow() {
	time.Sleep(2 * time.Second)
	synctest.Wait() // for a check that is due at the same instant
}

func inBubble(t *testing.T, name string, test func(*testing.T)) {
	t.Run(name, func(t *testing.T) { synctest.Test(t, test) })
}

func TestRetainedMessagesExpire(t *testing.T) {
	for name, tc := range map[string]struct {
		r    Retention
		want int
	}{
		"by age":               {Retention{Age: 100 * time.Minute}, 3},
		"by bytes":             {Retention{Bytes: 2500}, 2},
		"by the first of both": {Retention{Age: 100 * time.Minute, Bytes: 2500}, 2},
		"without a policy":     {Retention{}, 0},
	} {
		inBubble(t, name, func(t *testing.T) {
			o := Options{cacheBytes: 1}
			j := open(t, t.TempDir(), o)
			topic := j.topic("orders")
			topic.SetOpen(true)
			topic.Retain(Retention{Age: 24 * time.Hour})
			c := subscribe(t, topic, "billing")
			for i := range 5 { // each is a run
				publishOld(t, topic, time.Duration(5-i)*30*time.Minute, fmt.Sprint(i, strings.Repeat("x", 1000)))
			}
			c.take(t, 5)
			for _, m := range slices.Collect(maps.Values(c.got)) {
				c.finish(m.Body)
			}
			topic.Retain(tc.r)
			expireNow()
			rewind(t, c, "start", tc.want)
			if n := len(topic.runTable.all()); n != tc.want {
				t.Errorf("%d runs are left, want %d", n, tc.want)
			}
		})
	}
}

func TestIdleJournalExpiresEachMessageOnTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j := open(t, t.TempDir(), Options{})
		topic := j.topic("orders")
		topic.SetOpen(true)
		topic.Retain(Retention{Age: 10 * time.Minute})
		c := subscribe(t, topic, "billing")
		first, second := strings.Repeat("1", smallRun), strings.Repeat("2", smallRun) // small runs would be joined
		publishOld(t, topic, 9*time.Minute, first)
		publishOld(t, topic, 8*time.Minute, second)
		c.take(t, 2)
		c.finish(first)
		c.finish(second)
		time.Sleep(time.Minute / 2)
		for _, want := range []int64{2, 1, 0} {
			if got := topic.Retained(); got != want {
				t.Errorf("%d messages are retained, want %d", got, want)
			}
			time.Sleep(time.Minute)
		}
	})
}

func TestHistoryExpiresEarlyOnlyAsFarAsThatEndsAShortage(t *testing.T) {
	for name, c := range map[string]struct {
		lacking, backlog int   // bytes; the backlog of another topic follows each batch of history
		least, most      int64 // retained messages afterwards
	}{
		"a part is enough":          {500_000, 0, 1300, 1600},
		"all is not enough":         {3_000_000, 0, 2000, 2000},
		"a backlog holds all files": {500_000, 200_000, 2000, 2000},
	} {
		inBubble(t, name, func(t *testing.T) {
			disk := newDisk(1)
			var capacity atomic.Int64
			capacity.Store(1 << 40)
			shortage := func() int64 { return int64(disk.Size()) - capacity.Load() }
			j := openOn(t, disk, Options{fileBytes: 256 << 10, Shortage: shortage, Room: func() bool { return shortage() <= 0 }})
			topic := j.topic("orders")
			topic.Retain(Retention{Age: time.Hour})
			for i := range 20 {
				fill(t, topic, i, i+1)
				publish(t, j.topic("slow"), strings.Repeat("x", c.backlog+1))
			}
			topic.Pass()
			time.Sleep(time.Minute)
			capacity.Store(int64(disk.Size() - c.lacking))
			time.Sleep(time.Minute)
			if left := topic.Retained(); left < c.least || left > c.most || (left < 2000 && shortage() > 0) {
				t.Errorf("%d messages are left and %d bytes are lacking, want %d to %d", left, shortage(), c.least, c.most)
			}
		})
	}
}

func TestAMessageFromTheFutureHoldsNoOtherBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		topic := open(t, t.TempDir(), Options{cacheBytes: 1}).topic("orders")
		topic.SetOpen(true)
		topic.Retain(Retention{Age: time.Hour})
		c := subscribe(t, topic, "billing")
		for i, age := range []time.Duration{-24 * time.Hour, 2 * time.Hour, -24 * time.Hour, 0} { // each is a run
			publishOld(t, topic, age, fmt.Sprint(i, strings.Repeat("x", 1000)))
		}
		c.take(t, 4)
		for _, m := range slices.Collect(maps.Values(c.got)) {
			c.finish(m.Body)
		}
		expireNow()
		rewind(t, c, "start", 2)
	})
}

func TestHistoryHasWaitingButNotDroppedMessages(t *testing.T) {
	for name, o := range map[string]Options{"from memory": {}, "from disk": {cacheBytes: 1}} {
		t.Run(name, func(t *testing.T) {
			j := open(t, t.TempDir(), o)
			topic := j.topic("orders")
			topic.Retain(Retention{Age: time.Hour})
			publish(t, topic, numbered(0, 3)...)
			if err := topic.Empty(); err != nil {
				t.Fatal(err)
			}
			publish(t, topic, numbered(3, 6)...)
			if got := readHistory(t, topic); !slices.Equal(got, numbered(3, 6)) {
				t.Errorf("got history %q, want messages 3 to 5", got)
			}
		})
	}
}

func TestJournalWithRetainedMessagesIsNotIdle(t *testing.T) {
	j := open(t, t.TempDir(), Options{})
	copied := j.replica
	topic := j.topic("orders")
	topic.SetOpen(true)
	topic.Retain(Retention{Age: time.Hour})
	c := subscribe(t, topic, "billing")
	messages := publishOld(t, topic, 0, "1", "2")
	c.take(t, 2)
	c.cursor.Finish(messages[0].ID, messages[1].ID)
	if must(t, j.Flush()); copied.Idle() {
		t.Error("a journal with retained messages is idle")
	}
	topic.Retain(Retention{})
	if must(t, j.Flush()); !copied.Idle() {
		t.Error("a journal without messages is not idle")
	}
}

func TestRetentionStopsAtUnfinishedMessages(t *testing.T) {
	for name, r := range map[string]Retention{"by age": {Age: time.Minute}, "by bytes": {Bytes: 1}} {
		inBubble(t, name, func(t *testing.T) {
			j := open(t, t.TempDir(), Options{cacheBytes: 1})
			topic := j.topic("orders")
			topic.SetOpen(true)
			topic.Retain(r)
			c := subscribe(t, topic, "billing")
			publishOld(t, topic, 90*time.Minute, numbered(0, 4)...)
			publishOld(t, topic, time.Hour, numbered(4, 10)...)
			c.take(t, 6)
			c.finish("message 0", "message 2", "message 3", "message 5")
			expireNow()

			want := append([]string{"message 1", "message 4"}, numbered(6, 10)...)
			if got := readHistory(t, topic); !slices.Equal(got, want) {
				t.Errorf("got history %q, want the unfinished messages %q", got, want)
			}
			if n := topic.Count(1); n != 4 || topic.Retained() != 0 {
				t.Errorf("a new channel would get %d messages and %d are retained, want 4 and 0", n, topic.Retained())
			}
			// Only one replay, because retention may pass the messages as soon as they are delivered.
			point := map[string]string{"by age": "2h", "by bytes": "start"}[name]
			if got := rewind(t, c, point, 4); !slices.Equal(got, numbered(6, 10)) {
				t.Errorf("from %s got %q, want messages 6 to 9", point, got)
			}
		})
	}
}

func TestStoredRetentionMarkCannotSkipUnreadMessages(t *testing.T) {
	j := open(t, t.TempDir(), Options{})
	topic := j.topic("orders")
	topic.SetOpen(true)
	c := subscribe(t, topic, "billing")
	publish(t, topic, numbered(0, 5)...)
	topic.mu.Lock()
	topic.retains, topic.firstRetained = true, 6 // as an earlier release wrote it
	topic.mu.Unlock()
	if got := rewind(t, c, "start", 5); !slices.Equal(got, numbered(0, 5)) {
		t.Errorf("got %q, want all five", got)
	}
}

// Compaction and handovers join messages that different leaders have stamped. The highest timestamp is then not the youngest.
func TestMessageOfASlowClockOutlivesItsNeighbours(t *testing.T) {
	const limit, lag = time.Minute, time.Hour
	synctest.Test(t, func(t *testing.T) {
		clock := new(message.Clock)
		clock.AddSkew(message.Skew{Lead: lag, Ago: -lag})
		j := openOn(t, newDisk(1), Options{Clock: clock})
		retaining, c := orders(t, j)
		retaining.Retain(Retention{Age: limit})
		waiting := j.topic("offers")
		for _, topic := range []*Topic{retaining, waiting} {
			b := batch("old", "young")
			b[0].Timestamp -= int64(2 * limit)
			b[1].Timestamp -= int64(lag)
			must(t, topic.Publish(b))
		}
		c.finish(c.take(t, 2)...)

		for _, isYoung := range []bool{true, false} {
			time.Sleep(limit * 2 / 3)
			if history := readHistory(t, retaining); slices.Contains(history, "young") != isYoung {
				t.Errorf("within retain: %t, but the history is %q", isYoung, history)
			}
			if n := waiting.DropExpired(func(at int64) bool { return clock.Expired(at, limit) }); n != 1 {
				t.Errorf("within message-ttl: %t; dropped %d messages, want 1", isYoung, n)
			}
		}
	})
}
