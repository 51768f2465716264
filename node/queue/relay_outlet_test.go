package queue

import (
	"testing"

	"github.com/nsqmesh/nsqmesh/node/message"
)

func TestUnseenMessagesKeepTheirPlaceWithinTheLimitOfMemory(t *testing.T) {
	inOrder := []string{"a", "b", "c", "d"}
	for name, test := range map[string]struct {
		durability string
		memory     int64
		want       []string
	}{
		"memory":                 {"memory", 10, inOrder},
		"memory and disk queue":  {"memory", 2, inOrder},
		"disk queue alone":       {"memory", 0, []string{"c", "d", "a", "b"}},
		"journal":                {"disk", 10, inOrder},
		"journal, little memory": {"disk", 1, inOrder},
		"journal alone":          {"disk", 0, inOrder},
	} {
		t.Run(name, func(t *testing.T) {
			o := testOptions(t)
			o.MemQueueSize = test.memory
			tp, c := durableChannel(t, brokerWithJournals(t, *o, limitsOf(t, "durability="+test.durability)), "t", "c")
			for _, body := range inOrder {
				publish(t, tp, body)
			}
			poll, w := subscribe(t, c, 0, Terms{})
			poll.SetDemand(2)
			poll.Return(message.IDs(takeBodies(t, poll, w, 2)))
			_, got := consumeBodies(t, c, len(inOrder))
			wantBodies(t, got, test.want...)
		})
	}
}
