package journal

import (
	"maps"
	"slices"
	"testing"

	"github.com/nsqmesh/nsqmesh/node/message"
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

func TestPlacesStaySmallAfterADeepPick(t *testing.T) {
	const passed = 100_000
	topic := open(t, t.TempDir(), Options{}).topic("orders")
	topic.SetOpen(true)
	c := subscribe(t, topic, "billing").cursor
	publish(t, topic, slices.Repeat([]string{"x"}, passed)...)
	publish(t, topic, "picked", "unread")
	_, remove, err := c.Pick(func(m *message.Message) bool { return m.Body == "picked" })(1, 100)
	must(t, err)
	must(t, remove())

	var p Progress
	if n := testing.AllocsPerRun(20, func() { p = topic.CompactPlaces().Channels["billing"] }); n > passed/blockLength {
		t.Errorf("%v allocations, want fewer than one for each block", n)
	}
	for number := uint64(1); number <= passed+2; number++ {
		if _, found := p.Lookup(number); found != (number <= passed) || (p.FirstFrom(number) == number) == (number == passed+1) {
			t.Fatalf("message %d: found is %v, and the next is %d", number, found, p.FirstFrom(number))
		}
	}
}

func TestPickByIDSkipsOnlyRunsWithLowerIDs(t *testing.T) {
	topic := open(t, t.TempDir(), Options{}).topic("orders")
	for _, ids := range [][]message.ID{{1, 2}, {9, 3}, {4, 5}, {6, 7}} {
		must(t, topic.Publish([]message.Message{{ID: ids[0], Body: "x"}, {ID: ids[1], Body: "x"}}))
	}
	for range 2 { // the second pick relies on what the first has read
		var visited []message.ID
		_, _, err := topic.PickFrom(7, func(m *message.Message) bool {
			visited = append(visited, m.ID)
			return false
		})(1, 100)
		must(t, err)
		if want := []message.ID{9, 3, 6, 7}; !slices.Equal(visited, want) {
			t.Errorf("visited %v, want %v", visited, want)
		}
	}
}
