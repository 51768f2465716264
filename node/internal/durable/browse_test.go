package durable

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/search"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

func TestSearchUntilATimeFindsWhatADrainHasStoredLater(t *testing.T) {
	withKeys(t, "retain=24h", func(t *testing.T, _ *testBroker, tp *queue.Topic, c *queue.Channel) {
		early := time.Now().UnixNano()
		time.Sleep(time.Hour)
		putBodies(t, tp, "own")
		must(t, tp.Accept([]message.Message{{ID: 1, Timestamp: early, Body: "old"}, {ID: 2, Timestamp: time.Now().UnixNano(), Body: "new"}}))
		s := subscribe(t, c, 3)
		finishAll(t, s, wantNow(t, s, "own", "old", "new"))
		time.Sleep(time.Second)

		var seen []string
		stores, _ := Of(tp).Stores(&search.Scope{Topic: "orders"}, search.Period{Until: early + 1}, strings.Clone)
		_, err := stores[0].Browse(0, func(_ uint64, m *message.Message) bool {
			seen = append(seen, m.Body)
			return true
		})
		if err != nil || !slices.Contains(seen, "old") {
			t.Errorf("saw %q, %v", seen, err)
		}
	})
}
