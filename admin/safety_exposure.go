package admin

import (
	"slices"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/names"
)

// Stakes is a node's exposure: its unfinished messages, divided by what its failure does to them. A
// message that several channels wait for counts once, in the worst place.
type Stakes struct {
	// Replicated counts the messages of which other nodes have copies, and deliver them.
	Replicated int64 `json:"replicated"`

	// OnDisk counts the messages that are only on its disk, where they wait until it is back.
	OnDisk int64 `json:"on_disk"`

	// InMemory counts the messages that are only in its memory, so that a crash loses them.
	InMemory int64 `json:"in_memory"`
}

// Total returns the number of messages.
func (s Stakes) Total() int64 { return s.Replicated + s.OnDisk + s.InMemory }

func (s *Stakes) add(t Stakes) {
	s.Replicated += t.Replicated
	s.OnDisk += t.OnDisk
	s.InMemory += t.InMemory
}

// exposureOf divides a member's messages of a topic into those that are replicated, only on its disk, and only in its
// memory. To count each message once, it takes the maximum over the channels, not their sum.
func (s *statsAnswer) exposureOf(m *member, t *api.Topic) Stakes {
	volatile := t.Volatile > 0 || (m.Stock && s.Cursor == "")       // a stock nsqd, which sends no Cursor, does not report Volatile
	flushed := m.Standing().IsStopped() && !names.Ephemeral(t.Name) // a clean stop writes memory to disk
	// Each count includes the next.
	var all, unreplicated, memory int64
	for i := range t.Channels {
		c := &t.Channels[i]
		if names.Tail(c.Name) || (names.Ephemeral(c.Name) && !volatile) { // it only duplicates messages that are stored anyway
			continue
		}
		own := unfinished(c) - c.Replicated
		all = max(all, unfinished(c))
		unreplicated = max(unreplicated, own)
		if volatile && (!flushed || names.Ephemeral(c.Name)) {
			memory = max(memory, min(own, unfinished(c)-c.BackendDepth))
		}
	}
	all += t.Depth
	unreplicated += t.Depth - t.Replicated
	if volatile && !flushed {
		memory += min(t.Depth-t.Replicated, t.Depth-t.BackendDepth)
	}
	return Stakes{Replicated: all - unreplicated, OnDisk: unreplicated - memory, InMemory: memory}
}

// withoutReplicated returns a copy of a member's counters minus its replicated messages. After a failover the new
// leader reports those, so they would count twice.
func withoutReplicated(whole *statsAnswer) *statsAnswer {
	rest := new(*whole)
	rest.Topics = slices.Clone(whole.Topics)
	for i := range rest.Topics {
		t := &rest.Topics[i]
		takeFrom(t.Replicated, &t.Depth)
		takeFrom(t.Replicated, &t.BackendDepth)
		if t.Depth == 0 {
			t.Oldest = 0
		}
		t.Channels = slices.Clone(t.Channels)
		for k := range t.Channels {
			c := &t.Channels[k]
			takeFrom(c.Replicated, &c.Depth, &c.InFlight, &c.Deferred)
			takeFrom(c.Replicated, &c.BackendDepth)
			if c.Depth == 0 {
				c.Oldest = 0
			}
		}
	}
	return rest
}

// takeFrom subtracts n from counters, from the first until it is 0, then from the next.
func takeFrom(n int64, counters ...*int64) {
	for _, c := range counters {
		taken := min(n, *c)
		*c, n = *c-taken, n-taken
	}
}
