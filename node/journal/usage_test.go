package journal

import (
	"strings"
	"testing"
	"time"
)

func TestUsageDividesATopicIntoUnfinishedAndRetained(t *testing.T) {
	const size = 4 << 10
	j := open(t, t.TempDir(), Options{})
	orders := j.topic("orders")
	orders.Retain(Retention{Age: 1000 * time.Hour})
	first := time.Now().UnixNano()
	for i := range int64(100) {
		b := batch(strings.Repeat("x", size))
		b[0].Timestamp = first + i
		if err := orders.Publish(b); err != nil {
			t.Fatal(err)
		}
	}
	if got := orders.OldestTime(); got != first {
		t.Errorf("the oldest message in the topic is from %d, want %d", got, first)
	}
	c := subscribe(t, orders, "billing").cursor
	orders.SetOpen(true)
	for i := range 40 {
		taken, err := c.Take(1)
		if err != nil || len(taken) != 1 {
			t.Fatalf("took %d messages: %v", len(taken), err)
		}
		if i < 30 { // the others stay in flight
			c.Finish(taken[0].ID)
		}
	}
	if err := orders.Flush(); err != nil {
		t.Fatal(err)
	}
	about := func(bytes, messages int64) bool { return bytes >= messages*size && bytes < messages*size*11/10 }
	if n := j.Usage()["orders"].RetainedMessages; n != 30 {
		t.Errorf("%d messages count as retained, want the 30 that are finished", n)
	}
	if u := j.Usage()["orders"]; !about(u.Unfinished, 70) || !about(u.Retained, 30) || u.OldestRetained != first || orders.OldestTime() != 0 {
		t.Errorf("got %+v, want 70 unfinished and 30 retained messages of %d bytes", u, size)
	}
}
