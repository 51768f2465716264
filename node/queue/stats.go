package queue

import (
	"maps"
	"slices"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// SubscriptionStats are a consumer's counters at one moment.
type SubscriptionStats struct {
	Ready        int
	InFlight     int
	MessageCount uint64
	FinishCount  uint64
	RequeueCount uint64
}

// Stats returns the counters of one topic (all for ""), with only the channels of one name (all for ""); with such a name,
// topics without that channel are left out. It is nil if the topic is unknown.
func (b *Broker) Stats(topic, channel string) []api.Topic {
	topics := b.Topics()
	if topic != "" {
		t := b.FindTopic(topic)
		if t == nil {
			return nil
		}
		topics = []*Topic{t}
	}
	all := make([]api.Topic, 0, len(topics))
	for _, t := range topics {
		s := t.stats(channel)
		if channel == "" || len(s.Channels) > 0 {
			all = append(all, s)
		}
	}
	return all
}

func (t *Topic) stats(only string) api.Topic {
	r := t.route.Load()
	s := api.Topic{
		Name:         t.name,
		Depth:        t.depth(),
		BackendDepth: t.depth() - t.queue.inMemory.Load(),
		MessageCount: int64(t.messages.Load()),
		MessageBytes: int64(t.bytes.Load()),
		Refused:      int64(t.refusals.Load()),
		Lost:         api.Lost{Overflowed: int64(t.queue.trimmed.Load()), Emptied: int64(t.queue.emptied.Load())},
		Duplicates:   int64(t.duplicates.Load()),
		WithoutID:    int64(t.withoutID.Load()),
		LessSafe:     t.lessSafe(),
		Paused:       t.Paused(),
		Channels:     make([]api.Channel, 0, len(r.channels)),
	}
	if r.sink == nil {
		s.Volatile = t.queue.inMemory.Load()
	}
	latencies := make([]*latency, len(r.channels))
	for i, c := range r.channels {
		latencies[i] = c.latency
		if only == "" || only == c.name {
			one := c.stats()
			if r.sink == nil {
				s.Volatile += one.Depth - one.BackendDepth + one.InFlight + one.Deferred
			}
			one.Latency = mergeLatency(latencies[i : i+1])
			s.Channels = append(s.Channels, one)
		}
	}
	s.Latency = mergeLatency(latencies) // of all channels, whichever are shown
	return s
}

// stats returns the counters, without latency.
func (c *Channel) stats() api.Channel {
	c.mu.Lock()
	defer c.mu.Unlock()
	stored, local := c.countStored(), c.localConsumers()
	lost := c.counts.lost
	lost.Overflowed, lost.Emptied = int64(c.trimmed.Load()), int64(c.emptied.Load())
	return api.Channel{
		Name:             c.name,
		Depth:            int64(c.memory.count) + stored.Waiting,
		BackendDepth:     stored.Waiting,
		InFlight:         int64(c.inFlight.own()),
		Deferred:         int64(len(c.deferred.heap)) + stored.Deferred,
		MessageCount:     int64(c.stored + stored.Received),
		ZoneLocalCount:   int64(c.counts.deliveries[zoneLocal]),
		RegionLocalCount: int64(c.counts.deliveries[regionLocal]),
		GlobalCount:      int64(c.counts.deliveries[global]),
		RequeueCount:     int64(c.counts.requeues),
		TimeoutCount:     int64(c.counts.timeouts),
		Lost:             lost,
		MovedCount:       int64(c.moved.Load()),
		ClientCount:      int64(local.Count),
		ReadyCount:       int64(local.Ready),
		Oldest:           c.oldestWaiting(),
		Throttled:        c.throttledBy(),
		Unfiltered:       int64(c.counts.unfiltered),
		Paused:           c.held&paused != 0,
		Keys:             c.keyStats(),
	}
}

// oldestWaiting returns the earliest publish time among the first messages in memory and in each store, or 0 if
// none waits. c.mu is held.
func (c *Channel) oldestWaiting() int64 {
	oldest := c.lanes.oldest(c.memory.oldest())
	for _, s := range c.stores {
		if published := s.OldestTime(); published != 0 && (oldest == 0 || published < oldest) {
			oldest = published
		}
	}
	return oldest
}

// Stats returns the consumer's counters.
func (s *Subscription) Stats() SubscriptionStats {
	s.channel.mu.Lock()
	defer s.channel.mu.Unlock()
	return SubscriptionStats{
		Ready:        s.readyCount,
		InFlight:     s.deadlines.count,
		MessageCount: s.messages,
		FinishCount:  s.finishes,
		RequeueCount: s.requeues,
	}
}

// Marks has a number for each topic that changes whenever the topic's counters do.
type Marks map[string]uint64

// Moved returns the counters of the topics that have changed since marks were made, in no order, and the names of the deleted
// ones. It updates marks. An idle topic costs little time and no memory; one with latencies in its window always counts as
// changed, because the window moves.
func (b *Broker) Moved(marks Marks) (moved []api.Topic, gone []string) {
	b.mu.RLock()
	topics := slices.AppendSeq(make([]*Topic, 0, len(b.topics)), maps.Values(b.topics))
	b.mu.RUnlock()
	for _, t := range topics {
		now := t.statsHash()
		if before, known := marks[t.name]; known && before == now && now != alwaysMoved {
			continue
		}
		marks[t.name] = now
		moved = append(moved, t.stats(""))
	}
	if len(marks) > len(topics) {
		for name := range marks {
			if b.FindTopic(name) == nil {
				delete(marks, name)
				gone = append(gone, name)
			}
		}
	}
	return moved, gone
}

// alwaysMoved is the hash of a topic that counts as changed each time.
const alwaysMoved = 0

// statsHash returns a hash of the topic's counters.
func (t *Topic) statsHash() uint64 {
	m := mix(mix(1, t.messages.Load()), uint64(t.depth()))
	m = mix(mix(m, t.refusals.Load()), t.queue.trimmed.Load()+t.queue.emptied.Load())
	m = mix(mix(m, uint64(t.lessSafe())), t.duplicates.Load())
	r := t.route.Load()
	if t.Paused() {
		m++
	}
	for _, c := range r.channels {
		if c.latency.measures() {
			return alwaysMoved
		}
		m = c.statsHash(m)
	}
	return m
}

func (c *Channel) statsHash(m uint64) uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	stored := c.countStored()
	for _, n := range [...]uint64{
		stored.Received, uint64(stored.Deferred),
		uint64(c.start.UnixNano()), // distinguishes it from a deleted one of the same name
		c.stored, c.counts.requeues, c.counts.timeouts, uint64(c.counts.lost.Expired), c.trimmed.Load(), c.emptied.Load(), c.moved.Load(),
		uint64(c.held), uint64(c.depth()), uint64(c.inFlight.count), uint64(len(c.deferred.heap)), c.counts.relayed, uint64(len(c.consumers)),
		uint64(c.counts.lost.Filtered), uint64(len(c.throttledBy())),
		uint64(c.lanes.count()),
		uint64(c.oldestWaiting()), // a journal may find it later
	} {
		m = mix(m, n)
	}
	for _, s := range c.consumers {
		m = mix(m, s.messages+uint64(s.readyCount)<<32)
	}
	return m
}

func mix(m, n uint64) uint64 {
	m = (m ^ n) * 0x9e3779b97f4a7c15
	return m ^ m>>32
}
