package journal

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
)

func wantBodies(t *testing.T, what string, batch []message.Message, want ...string) {
	t.Helper()
	var got []string
	for _, m := range batch {
		got = append(got, m.Body)
	}
	if !slices.Equal(got, want) {
		t.Errorf("%s: got %q, want %q", what, got, want)
	}
}

func TestSharesFindAndDropTwins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j := openOn(t, newDisk(1), Options{})
		topic, c := orders(t, j)
		topic.Retain(Retention{Age: time.Hour})
		all := batch("finished", "tried", "lent", "single", "unread")
		must(t, topic.Publish(all))
		c.take(t, 3)
		c.finish("finished")
		c.cursor.Update([]message.Message{{ID: all[1].ID, Attempts: 1}})
		c.cursor.Halt()

		other := j.topic("other")
		other.Retain(Retention{Age: time.Hour})
		other.SetOpen(true)
		must(t, other.Publish(slices.Concat(all[:3], all[4:])))
		rest, err := other.WithoutRetained(all)
		must(t, err)
		wantBodies(t, "not retained", rest, "single")

		var found Subset
		collect := func(s Subset) error {
			found = Subset{append(found.Messages, s.Messages...), append(found.numbers, s.numbers...)}
			return nil
		}
		later := Point{Time: time.Now().UnixNano() + 1}
		must(t, topic.ShareFrom(0).EachTwins([]Share{other.ShareFrom(0).Since(later)}, collect))
		wantBodies(t, "later twins", found.Messages)
		must(t, topic.ShareFrom(0).EachTwins([]Share{other.ShareFrom(0)}, collect))
		finished, unseen := c.cursor.Share().Skippable(found)
		wantBodies(t, "finished twins", finished.Messages, "finished")
		wantBodies(t, "unseen twins", unseen.Messages, "lent", "unread")

		if held, err := c.cursor.Drop(unseen); err != nil || len(held) != 1 || !held[all[2].ID] {
			t.Errorf("the channel must forget %v, want the lent message: %v", held, err)
		}
		found = Subset{}
		must(t, c.cursor.Share().EachBefore(later, collect))
		wantBodies(t, "remaining", found.Messages, "tried", "single")
	})
}
