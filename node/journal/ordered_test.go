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
