package admission

import (
	"math/rand/v2"

	"github.com/nsqmesh/nsqmesh/internal/timing"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// memorySample is how many publishes into memory there are for each that is timed.
const memorySample = 64

// Times holds how long the batches of publishers have taken.
type Times struct{ memory, disk, fsync, replicated timing.Histogram }

// For returns the histogram for the duration of a publish, or nil if this one is not to be timed. Publishes into memory
// are only sampled, because timing one costs about as much as the publish.
func (t *Times) For(s policy.Safety) *timing.Histogram {
	switch {
	case s.Replicated():
		return &t.replicated
	case s == policy.Safety(policy.Synced):
		return &t.fsync
	case s == policy.Safety(policy.OnDisk):
		return &t.disk
	case rand.Uint32()%memorySample == 0: // a counter would be shared between cores
		return &t.memory
	}
	return nil
}

// Read returns the times by durability.
func (t *Times) Read() map[string]timing.Reading {
	return map[string]timing.Reading{"memory": t.memory.Read(), "disk": t.disk.Read(), "fsync": t.fsync.Read(), "replicated": t.replicated.Read()}
}
