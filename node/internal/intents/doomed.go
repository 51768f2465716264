package intents

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/nsqmesh/nsqmesh/node/registry"
)

// A delete returns after a second even if some node has not applied it, as when that node's disk stalls under an
// earlier change. What the old topic took there meanwhile would be acknowledged and then deleted. So its publishers wait
// from the moment that the node is told, just as they do while the topic's files are removed.

// doomedTopics tracks the local topics whose delete is announced, but not applied yet.
type doomedTopics struct {
	// count is at least the size of applied, so that a publish usually pays only for reading it.
	count atomic.Int32

	// applied holds by topic a chan struct{}, which is closed after the delete.
	applied sync.Map
}

// applyAnnounced is like applyIntentsOf, and holds the topic's publishers back if that deletes it.
func (a *Applier) applyAnnounced(topic string) {
	deletesIt := func(i registry.Intent) bool { return i.Kind == registry.Delete && i.Channel == "" && a.pending(i) }
	if slices.ContainsFunc(a.registry.IntentsFor(topic, ""), deletesIt) {
		applied := make(chan struct{})
		a.doomed.count.Add(1)
		a.doomed.applied.Store(topic, applied)
		defer func() {
			a.doomed.applied.CompareAndDelete(topic, applied)
			a.doomed.count.Add(-1)
			close(applied)
		}()
	}
	a.applyIntentsOf(topic)
}

// IsDoomed reports whether AwaitDelete may block.
func (a *Applier) IsDoomed(topic string) bool { return a.doomed.deleteOf(topic) != nil }

// AwaitDelete returns once an announced delete of a topic is applied. Call it before a client's publish, without a lock.
func (a *Applier) AwaitDelete(topic string) {
	if applied := a.doomed.deleteOf(topic); applied != nil {
		<-applied
	}
}

// deleteOf returns a topic's value of applied, or nil.
func (d *doomedTopics) deleteOf(topic string) chan struct{} {
	if d.count.Load() == 0 {
		return nil
	}
	value, _ := d.applied.Load(topic)
	applied, _ := value.(chan struct{})
	return applied
}
