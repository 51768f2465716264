package queue

import (
	"slices"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// A suspect that fails in a group is next tried in an eighth of it. So poison is alone after at most three groups.
const (
	groupSplit = 8
	maxGroup   = groupSplit * groupSplit * groupSplit
)

// trial is the last attempt of a group of suspects. It is over when none of them is in flight.
type trial struct {
	consumer *Subscription
	size     int          // of the group; 1 if the suspect is alone
	ids      []message.ID // those that have been sent, which may take several calls of Take
	failed   bool         // one of them was abandoned or has timed out
}

func (t *trial) isRunning() bool {
	for _, id := range slices.Backward(t.ids) { // the last one is the likeliest to be in flight
		if f, _, err := t.consumer.delivery(id); err == nil && !f.abandoned {
			return true
		}
	}
	return false
}

// isFull reports whether the trial is running and takes no more suspects.
func (t *trial) isFull() bool { return (t.failed || len(t.ids) == t.size) && t.isRunning() }

// has reports whether a delivery belongs to the trial.
func (t *trial) has(f *flight) bool { return f.consumer == t.consumer && slices.Contains(t.ids, f.id) }

// fail notes that a suspect was not answered, and returns the largest group in which it may be tried again. The first
// one goes alone: it is the poison if the worker handles its messages in turn.
func (t *trial) fail() (limit int) {
	if !t.failed {
		t.failed = true
		return 1
	}
	return (t.size + groupSplit - 1) / groupSplit
}
