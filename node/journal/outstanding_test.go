package journal

import (
	"slices"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// takeAll publishes n messages, and has the channel take them.
func takeAll(t *testing.T, topic *Topic, c *Cursor, n int) (taken []message.Message) {
	t.Helper()
	publish(t, topic, numbered(0, n)...)
	for len(taken) < n {
		more, err := c.Take(n)
		must(t, err)
		taken = append(taken, more...)
	}
	return taken
}

func TestOutstandingHasTheMessagesOfAllQueues(t *testing.T) {
	const last = 3000
	topic, consumer := orders(t, openOn(t, newDisk(1), Options{}))
	c := consumer.cursor
	taken := takeAll(t, topic, c, last)
	numbered := func(number int) []message.Message { return taken[number-1 : number] }
	c.Return(numbered(64))
	c.Requeue(numbered(700))
	c.SetAside(numbered(1500))
	numbered(2900)[0].Due = time.Now().Add(time.Hour).UnixNano()
	c.Requeue(numbered(2900))
	c.Finish(message.IDs(taken[1 : last-1])...)
	publish(t, topic, "passed over", "too", "cancelled", "unread")
	cancel(t, topic, last+3)

	unfinished := []uint64{1, 64, 700, 1500, 2900, last, last + 1, last + 2, last + 4}
	for _, r := range [][2]uint64{{0, noNumber}, {1, 2}, {2, 64}, {64, 1501}, {701, last + 2}, {last + 2, last + 5}, {last + 9, noNumber}} {
		from, to := r[0], r[1]
		want := slices.DeleteFunc(slices.Clone(unfinished), func(number uint64) bool { return number < from || number >= to })
		o := topic.Outstanding(from, to)
		if got := slices.Collect(o.numbers); !slices.Equal(got, want) {
			t.Errorf("from %d to %d there are %v, want %v", from, to, got, want)
		}
		for number := max(from, 1); number < min(to, last+5); number++ {
			if o.Has(number) != slices.Contains(want, number) {
				t.Errorf("from %d to %d, message %d is outstanding: %t", from, to, number, o.Has(number))
			}
		}
		if words := len(o.earlier.latest); words > len(unfinished) {
			t.Errorf("from %d to %d, a few messages take %d words", from, to, words)
		}
	}
}

// A sweep of ids asks for each message of a backlog.
func TestOutstandingNeitherCopiesNorHashesABacklog(t *testing.T) {
	topic, c := keyedOrders(t, openOn(t, newDisk(1), Options{}))
	allocations := func() float64 {
		must(t, topic.Flush()) // or the writer's would count too
		return testing.AllocsPerRun(100, func() { topic.Outstanding(0, noNumber) })
	}
	takeAll(t, topic, c, 100)
	few := allocations()
	takeAll(t, topic, c, 10_000)
	if many := allocations(); many > few+2 {
		t.Errorf("%v allocations for many lent messages, and %v for few", many, few)
	}
	if n := len(topic.Outstanding(0, noNumber).earlier.older); n > 0 {
		t.Errorf("%d words are in the map", n)
	}
}
