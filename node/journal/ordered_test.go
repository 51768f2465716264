package journal

import (
	"slices"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
)

func TestOrderedCursorDeliversByNumberAndLoadsAgain(t *testing.T) {
	topic := open(t, t.TempDir(), Options{}).topic("orders")
	topic.SetOpen(true)
	c := subscribe(t, topic, "billing").cursor
	c.SetOrdered(true)
	publish(t, topic, "finished", "first", "later", "last", "unread")
	texts := func(batch []message.Message, err error) (all []string) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range batch {
			all = append(all, m.Body)
		}
		return all
	}
	taken, err := c.Take(4)
	texts(taken, err)
	c.Finish(taken[0].ID)
	if got := texts(c.Load([]message.ID{taken[3].ID, taken[0].ID, taken[1].ID})); !slices.Equal(got, []string{"first", "last"}) {
		t.Errorf("loaded %q, want the two that are not finished", got)
	}
	taken[2].Due = time.Now().Add(time.Hour).UnixNano()
	c.Requeue(taken[3:])
	c.Return(taken[2:3])
	c.Requeue(taken[1:2])
	if got := texts(c.Take(10)); !slices.Equal(got, []string{"first", "later", "last", "unread"}) {
		t.Errorf("got %q, want them as they were published", got)
	}
}

func TestReturnedMessagesKeepTheirPlaces(t *testing.T) {
	topic := open(t, t.TempDir(), Options{}).topic("orders")
	topic.SetOpen(true)
	c := subscribe(t, topic, "billing").cursor
	bodies := []string{"a", "b", "c", "d", "e"}
	publish(t, topic, bodies...)
	for _, n := range []int{4, 2, 5} {
		taken, err := c.Take(n)
		var got []string
		for i := range taken {
			got = append(got, taken[i].Body)
			c.Return(taken[i : i+1])
		}
		if err != nil || !slices.Equal(got, bodies[:n]) {
			t.Fatalf("got %q and %v, want %q", got, err, bodies[:n])
		}
	}
}

func TestAllMessagesInFlightAreTriedAndNoRequeuedOne(t *testing.T) {
	const inFlight = 60_000
	topic := open(t, t.TempDir(), Options{}).topic("orders")
	topic.SetOpen(true)
	c := subscribe(t, topic, "billing").cursor
	c.SetOrdered(true)
	publish(t, topic, slices.Repeat([]string{"m"}, inFlight+2)...)
	var taken []message.Message
	for batch, _ := c.Take(inFlight); len(batch) > 0; batch, _ = c.Take(inFlight) {
		taken = append(taken, batch...)
	}
	soon := time.Now().Add(time.Minute).UnixNano()
	for i := range taken {
		taken[i].Attempts, taken[i].Due = 1, message.InFlightUntil(soon)
	}
	taken[0].Due, taken[1].Due = 0, message.DelayUntil(soon)
	c.Requeue(taken[:2])
	c.Return(taken[2:])
	tried, scan := 0, c.ScanTried()
	for batch, _ := scan(); len(batch) > 0; batch, _ = scan() {
		tried += len(batch)
	}
	if tried != inFlight {
		t.Errorf("%d messages may be in flight, want %d", tried, inFlight)
	}
}
