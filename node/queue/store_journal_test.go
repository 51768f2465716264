package queue_test

import (
	"github.com/nsqmesh/nsqmesh/node/internal/durable"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// The tests inside the package cannot import the one that gives them real journals, because it imports theirs.
func init() {
	queue.NewWithJournals = func(o queue.Options) *queue.Broker {
		b, _ := durable.NewBroker(o, durable.Options{})
		return b
	}
}
