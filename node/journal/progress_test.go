package journal

import (
	"maps"
	"slices"
	"testing"
	"testing/synctest"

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

// pickID returns how many messages with an id a pick finds in a topic.
func pickID(topic *Topic, id message.ID) (int, error) {
	found, _, err := topic.PickFrom(id, func(m *message.Message) bool { return m.ID == id })(10, 1000)
	return len(found), err
}

func TestPickByIDSkipsNoRunThatItCannotRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := newDisk(1)
		j := openOn(t, disk, Options{})
		topic := j.topic("orders")
		must(t, topic.Publish([]message.Message{{ID: 1, Body: "x"}, {ID: 9, Body: "x"}}))
		for _, cached := range [][]message.Message{nil, {{ID: 1, Body: "x"}}} {
			forgetCache(j.replica)
			if _, table := topic.view(); cached != nil { // only the run's beginning can be read
				r := table.all()[0]
				j.replica.cache.add(r, &piece{first: r.first, messages: cached})
			}
			disk.Unreadable.Store(100)
			if n, err := pickID(topic, 9); n == 0 && err == nil {
				t.Errorf("with %d messages in the cache, the wanted one counts as absent", len(cached))
			}
		}
		disk.Unreadable.Store(0)
		if n, err := pickID(topic, 9); n != 1 {
			t.Errorf("found %d messages: %v", n, err)
		}
	})
}

// A channel's retries come before older messages, and damage leaves gaps between runs.
func TestPickByIDJudgesEachMessageByItsOwnRun(t *testing.T) {
	topic := open(t, t.TempDir(), Options{}).topic("orders")
	for _, id := range []message.ID{9, 1, 2} {
		must(t, topic.Publish([]message.Message{{ID: id, Body: "x"}}))
	}
	_, table := topic.view()
	runs, p := table.all(), picker{topic: topic, lowest: 9}
	if !p.skips(runs[1].first) || p.skips(runs[0].first) {
		t.Error("want only the second message skipped")
	}
	runs[2].health.Store(unrecoverable)
	if p.skips(runs[2].first) || topic.readHighestID(table, runs[2]) != 0 {
		t.Error("a lost run counts as read")
	}
}

func TestProgressFindsMessagesThatWereLentInAnyOrder(t *testing.T) {
	topic := open(t, t.TempDir(), Options{}).topic("orders")
	topic.SetOpen(true)
	c := subscribe(t, topic, "billing").cursor
	publish(t, topic, "finished", "lent", "lent in the slot of the first")
	taken, err := c.Take(2)
	must(t, err)
	c.Finish(taken[0].ID)
	_, err = c.Take(1)
	must(t, err)
	if p := topic.CompactPlaces().Channels["billing"]; p.FirstFrom(1) != 2 || p.FirstFrom(3) != 3 {
		t.Errorf("the unfinished messages are %d and %d, want 2 and 3", p.FirstFrom(1), p.FirstFrom(3))
	}
}
