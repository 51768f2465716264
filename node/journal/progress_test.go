package journal

import (
	"maps"
	"testing"
)

func TestProgressSaysWhatACursorHasNotFinished(t *testing.T) {
	topic := open(t, t.TempDir(), Options{}).topic("orders")
	topic.SetOpen(true)
	c := subscribe(t, topic, "billing").cursor
	publish(t, topic, "finished", "lent", "returned", "unread")
	taken, err := c.Take(3)
	if err != nil {
		t.Fatal(err)
	}
	c.Finish(taken[0].ID)
	taken[2].Attempts = 2
	c.Requeue(taken[2:])
	want := map[uint64]Unfinished{2: {Lent: true}, 3: {Attempts: 2}}
	if got := topic.Places().Channels["billing"]; got.Next != 4 || !maps.Equal(got.Unfinished, want) {
		t.Errorf("got %+v, want next 4 and %+v", got, want)
	}
}
