package queue

import (
	"maps"
	"math"
	"sync/atomic"
)

// surplus raises the max-depth at which drop-oldest begins, by the messages that a drain has
// brought. They were within the limit of their node, so neither they nor any others may be dropped
// because they are here now. A queue's surplus is never more than what the queue holds, and so ends
// when its consumers have caught up.
type surplus struct {
	// arriving counts the running calls of MakeRoom. drop-oldest drops nothing meanwhile.
	arriving atomic.Int32

	// counts holds by how many messages each queue may exceed max-depth. It is nil if none may.
	counts atomic.Pointer[byQueue]
}

// byQueue has a number for each channel of a topic, and for the topic itself under "". It is
// replaced, never changed.
type byQueue map[string]int64

// of returns the count for a channel, or for the topic if name is empty. A channel without an entry
// is new, and has the count of the topic, whose messages it gets.
func (b byQueue) of(name string) int64 {
	if n, known := b[name]; known {
		return n
	}
	return b[""]
}

// load returns by how many messages each queue may exceed max-depth after a drain, or nil if none
// may.
func (s *surplus) load() byQueue {
	if counts := s.counts.Load(); counts != nil {
		return *counts
	}
	return nil
}

// restore sets by how many messages each queue may exceed max-depth, as nsqd.dat has saved it.
func (s *surplus) restore(saved byQueue) {
	if len(saved) > 0 {
		s.counts.Store(&saved)
	}
}

// limit returns the depth beyond which drop-oldest drops the messages of a queue.
func (s *surplus) limit(name string, maxDepth int64) int64 {
	if s.arriving.Load() > 0 {
		return math.MaxInt64
	}
	return maxDepth + min(max(s.load().of(name), 0), math.MaxInt64-maxDepth)
}

// MakeRoom calls store, which adds the messages of another node to the topic or its channels.
// If the topic has drop-oldest, each queue may then exceed max-depth by as many as it has got.
func (t *Topic) MakeRoom(store func() error) error {
	if !dropsOldest(t.Policy()) {
		return store()
	}
	s := &t.surplus
	s.arriving.Add(1)
	defer s.arriving.Add(-1)
	t.awaitTrims()

	before := t.unfinished()
	err := store()              // some may be stored even if it fails
	for done := false; !done; { // another node may be draining too
		old := s.counts.Load()
		raised := t.unfinished()
		for name, n := range raised {
			raised[name] = min(s.load().of(name), before.of(name)) + max(n-before.of(name), 0)
		}
		done = s.counts.CompareAndSwap(old, &raised)
	}
	t.changed("", true)
	return err
}

// MakeRoomForHome is like MakeRoom for the messages of a handover. If they fit, the limit stays as it
// is, or a full queue would grow by max-depth whenever its home moves.
func (t *Topic) MakeRoomForHome(store func() error) error {
	err := t.MakeRoom(store)
	p, raised := t.Policy(), t.surplus.counts.Load()
	if !dropsOldest(p) || t.surplus.arriving.Load() > 0 {
		return err
	}
	for _, n := range t.waitingIn(func(Backlog) bool { return true }) {
		if n > p.MaxDepth {
			return err
		}
	}
	if t.surplus.counts.CompareAndSwap(raised, nil) {
		t.changed("", true)
	}
	return err
}

// KeepBacklog raises the limit of drop-oldest to what waits in each queue, where that is more.
// inherited selects the Foreign backlogs that are about to count. Unlike MakeRoom it adds no free
// room, or a full queue would grow by max-depth with every failover.
func (t *Topic) KeepBacklog(inherited func(Backlog) bool) {
	r := t.route.Load()
	if !dropsOldest(r.policy) {
		return
	}
	waiting := t.waitingIn(func(b Backlog) bool { return inherited(b) || !b.Standing().Foreign })
	for s, done := &t.surplus, false; !done; {
		old, raised := s.counts.Load(), byQueue{}
		for name, n := range waiting {
			raised[name] = max(s.load().of(name), max(n, waiting[""])-r.policy.MaxDepth) // a channel will get the topic's too
		}
		done = s.counts.CompareAndSwap(old, &raised)
	}
}

// waitingIn counts the waiting messages of each queue, with those of the selected backlogs.
func (t *Topic) waitingIn(counts func(Backlog) bool) byQueue {
	r := t.route.Load()
	waiting := byQueue{"": t.queue.depth()}
	for _, s := range r.streams {
		if counts(s) {
			waiting[""] += s.Count().Waiting
		}
	}
	for _, c := range r.consuming {
		c.mu.Lock()
		waiting[c.name] = c.contents.count(selection{states: isWaiting, from: counts})
		c.mu.Unlock()
	}
	return waiting
}

// awaitTrims returns when drop-oldest has ended wherever it began with an earlier limit.
func (t *Topic) awaitTrims() {
	t.queue.trims.shut()
	t.queue.trims.open()
	for _, c := range t.route.Load().consuming {
		c.contents.trims.shut()
		c.contents.trims.open()
	}
}

// lowerSurplus shrinks the room beyond max-depth that a drain has given each queue, to at most what
// the queue still holds. It precedes each publish, when the queues are at their shortest.
func (t *Topic) lowerSurplus() {
	s := &t.surplus
	old := s.counts.Load()
	if old == nil || s.arriving.Load() > 0 {
		return
	}
	lowered, remains := t.unfinished(), false
	for name, n := range lowered {
		lowered[name] = min(old.of(name), n)
		remains = remains || lowered[name] > 0
	}
	switch {
	case !remains && s.counts.CompareAndSwap(old, nil):
		t.changed("", true)
	case remains && !maps.Equal(lowered, *old):
		s.counts.CompareAndSwap(old, &lowered) // it fails if MakeRoom has counted since
	}
}

// unfinished counts the messages of the topic, and those that each channel has or will get from the topic.
func (t *Topic) unfinished() byQueue {
	r := t.route.Load()
	inTopic := t.queue.depth() + r.waitingInOwnStreams()
	all := byQueue{"": inTopic}
	for _, c := range r.consuming {
		c.mu.Lock()
		all[c.name] = inTopic + c.contents.count(everything)
		c.mu.Unlock()
	}
	return all
}

// MostUnfinished returns the number of waiting, deferred and in-flight messages of the queue that has most.
func (t *Topic) MostUnfinished() (most int64) {
	for _, n := range t.unfinished() {
		most = max(most, n)
	}
	return most
}
