package relay

import (
	"fmt"
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

func TestTopicOfAnotherNodeCostsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMesh(t, "a", "b")
		defer m.end()
		m.topic("b", "t")
		m.consume("a", 1)
		synctest.Wait()
		before := m.nodes["a"].lookups.Load()
		m.channel("b", "reply#ephemeral", "c#ephemeral")
		time.Sleep(2 * checkPeriod)
		if more := m.nodes["a"].lookups.Load() - before; more > 0 {
			t.Errorf("the node has looked up %d topics, want none", more)
		}
	})
}

func TestConsumerCostsTheSameBesideManyOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMesh(t, "a", "b")
		defer m.end()
		m.topic("b", "t")
		subscribe := func(channel string) *queue.Subscription {
			s, err := m.channel("a", "t", channel+"#ephemeral").Subscribe(&consumer{}, queue.Terms{})
			if err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			return s
		}
		cost := func() float64 {
			return testing.AllocsPerRun(10, func() {
				subscribe("brief").Close()
				synctest.Wait()
			})
		}
		alone := cost()
		for i := range 200 {
			subscribe(fmt.Sprint(i))
		}
		if crowded := cost(); crowded > 2*alone {
			t.Errorf("a consumer takes %.0f allocations, and %.0f beside 200 others", alone, crowded)
		}
	})
}

func TestCountersEndWhenTheirNodeIsForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMesh(t, "a", "b")
		defer m.end()
		m.publish("b", "one")
		c := m.consume("a", 1)
		c.subscription.Finish(message.IDs(c.take()), noFailure(t))
		for i, state := range []string{"away", "forgotten"} {
			m.dead.Store("b", state)
			m.signal()
			time.Sleep(2 * checkPeriod)
			if got := m.nodes["a"].relay.Stats(); len(got) != 1-i {
				t.Errorf("the node is %s, and the counters are %v", state, got)
			}
		}
	})
}

func TestChangedNoteConcernsOnlyItsChangedChannels(t *testing.T) {
	before := map[string]Note{"a": {Text: encodeNote(map[uint32]channelFlags{1: consumed, 2: consumed, 3: waiting})}}
	after := map[string]Note{"a": {Text: encodeNote(map[uint32]channelFlags{1: consumed, 2: consumed | waiting, 4: consumed})}}
	if got, all := changedFlags(before, after); all || !maps.Equal(got, map[uint32]bool{2: true, 3: true, 4: true}) {
		t.Errorf("got %v and all=%t, want 2, 3 and 4", got, all)
	}
	for _, other := range []map[string]Note{nil, {"a": {}}, {"b": before["a"]}, {"a": {Text: before["a"].Text, Zone: "z"}}} {
		if _, all := changedFlags(before, other); !all {
			t.Errorf("the notes %q do not concern all channels", other)
		}
	}
}
