package queue

import (
	"hash/maphash"
	"maps"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue/internal/latency"
)

// SubscriptionStats are a consumer's counters at one moment.
type SubscriptionStats struct {
	Ready        int
	InFlight     int
	MessageCount uint64
	FinishCount  uint64
	RequeueCount uint64

	// Withheld says why the consumer gets fewer messages than its RDY allows, or is empty.
	Withheld string

	// OldestJobMs is for how long the consumer has had its oldest message in flight, and UsualJobMs
	// about how long it has lately taken to finish one. They are rounded up, so that 0 means none.
	OldestJobMs, UsualJobMs int64
}

// Stats returns the counters of one topic (all for ""), with only the channels of one name (all for
// ""); with such a name, topics without that channel are left out. It is nil if the topic is
// unknown. They are for display: a decision takes an Inventory.
func (b *Broker) Stats(topic, channel string) []api.Topic {
	return b.statsBy(topic, channel, (*Topic).statsWithMoving)
}

// statsBy is Stats with a choice of the function that describes a topic.
func (b *Broker) statsBy(topic, channel string, describe func(*Topic, string) api.Topic) []api.Topic {
	var topics []*Topic
	if topic == "" {
		topics = b.Topics()
	} else {
		t := b.FindTopic(topic)
		if t == nil {
			return nil
		}
		topics = []*Topic{t}
	}
	all := make([]api.Topic, 0, len(topics))
	for _, t := range topics {
		s := describe(t, channel)
		if channel == "" || len(s.Channels) > 0 {
			all = append(all, s)
		}
	}
	return all
}

// statsWithMoving is stats with the messages that no queue has during the last step of their move. Their new journal
// may count them too, which misleads less than a depth of zero.
func (t *Topic) statsWithMoving(only string) api.Topic {
	moving := t.durable.Moving()
	s := t.stats(only)
	if moving == nil { // the step may have begun meanwhile
		moving = t.durable.Moving()
	}
	for _, m := range moving {
		var replicated int64
		if m.Replicated {
			replicated = m.Waiting + m.Deferred
		}
		if m.Channel == "" {
			s.Depth, s.BackendDepth, s.Replicated = s.Depth+m.Waiting, s.BackendDepth+m.Waiting, s.Replicated+replicated
		} else if i := slices.IndexFunc(s.Channels, func(c api.Channel) bool { return c.Name == m.Channel }); i >= 0 {
			c := &s.Channels[i]
			c.Depth, c.BackendDepth, c.Replicated = c.Depth+m.Waiting, c.BackendDepth+m.Waiting, c.Replicated+replicated
			c.Deferred += m.Deferred
		}
	}
	return s
}

// stats describes the topic and its channels. If only is not empty, it lists just the channel of that name.
func (t *Topic) stats(only string) api.Topic {
	r := t.route.Load()
	s := api.Topic{
		Name:         t.name,
		Depth:        t.depth(),
		BackendDepth: t.depth() - t.queue.inMemory.Load(),
		MessageCount: int64(t.messages.Load()),
		MessageBytes: int64(t.bytes.Load()),
		Refused:      int64(t.refusals.Load()),
		Lost:         t.queue.lost(),
		LessSafe:     t.lessSafe(),
		Oldest:       t.oldestWaiting(),
		Paused:       t.Paused(),
		Restoring:    restoring(r.policy),
		Channels:     make([]api.Channel, 0, len(r.channels)),
	}
	t.fields.addStats(&s, r)
	s.HasLateLetters = t.options.lateLetters.waitIn(t)
	for _, stream := range r.streams {
		s.Replicated += replicatedIn(stream)
	}
	s.Replicated = min(s.Replicated, s.Depth) // they were read at different moments
	if r.sink == nil {
		s.Volatile = t.queue.inMemory.Load()
	}
	latencies := make([]*latency.Window, len(r.channels))
	for i, c := range r.channels {
		latencies[i] = c.latency
		if only == "" || only == c.name {
			one := c.stats()
			if r.sink == nil {
				s.Volatile += c.contents.volatile()
			}
			one.Latency = latency.Merge(latencies[i : i+1])
			s.Channels = append(s.Channels, one)
		}
	}
	s.Latency = latency.Merge(latencies) // of all channels, whichever are shown
	return s
}

// stats returns the counters, without latency.
func (c *Channel) stats() api.Channel {
	q := &c.contents
	c.mu.Lock()
	defer c.mu.Unlock()
	depth, local := q.count(allWaiting), c.localConsumers()
	lost := c.counts.lost
	lost.Add(c.contents.lost())
	var replicated int64
	for _, s := range q.stores {
		replicated += replicatedIn(s)
	}
	s := api.Channel{
		Name:             c.name,
		Depth:            depth,
		BackendDepth:     depth - int64(q.memory.Len()+q.quarantine.waiting()),
		InFlight:         q.count(allInFlight),
		Deferred:         q.count(allDeferred),
		MessageCount:     int64(q.received()),
		ZoneLocalCount:   int64(c.counts.deliveries[zoneLocal]),
		RegionLocalCount: int64(c.counts.deliveries[regionLocal]),
		GlobalCount:      int64(c.counts.deliveries[global]),
		FinishCount:      int64(c.counts.finishes),
		RequeueCount:     int64(c.counts.requeues),
		PostponeCount:    int64(c.counts.postponed),
		TimeoutCount:     int64(c.counts.timeouts),
		Lost:             lost,
		MovedCount:       int64(c.moved.Load()),
		ReplacedCount:    c.counts.revoked[message.ByReplace],
		CancelledCount:   c.counts.revoked[message.ByCancel],
		HandedOver:       c.counts.handedOver,
		ClientCount:      int64(local.Count),
		ReadyCount:       int64(local.Ready),
		Oldest:           q.oldestWaiting(),
		OldestInFlight:   q.oldestInFlight(),
		Throttled:        c.throttledBy(),
		Withheld:         c.withheld(),
		Unfiltered:       int64(c.counts.unfiltered),
		Paused:           c.pausedBy&paused != 0,
		Keys:             q.order.Stats(c.counts.withoutKey),
	}
	if s.Throttled == "" && c.pausedBy == 0 {
		s.Throttled = heldByKeyRate(s.Keys, depth)
	}
	s.Replicated = min(replicated, s.Depth+s.InFlight+s.Deferred) // c.mu does not freeze the stores' counts
	return s
}

// lost returns how many messages were dropped by message-ttl, by a full queue and by users.
func (q *contents) lost() api.Lost {
	return api.Lost{Expired: int64(q.expired.Load()), Overflowed: int64(q.trimmed.Load()), Emptied: int64(q.emptied.Load())}
}

// volatile counts the messages that are in memory alone.
func (q *contents) volatile() int64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.countLoaded(selection{states: anyState, from: onlyFrom(q.disk)}) // q.disk stands for "no journal"
}

// replicatedIn counts the unfinished messages of a backlog if other nodes have replicas of it.
func replicatedIn(b Backlog) int64 {
	if !isReplicated(b) {
		return 0
	}
	n := b.Count()
	return n.Waiting + n.Deferred + n.Lent
}

// oldestWaiting returns the earliest publish time among the first messages in memory and in each
// store, or 0 if none waits. q.mu is held.
func (q *contents) oldestWaiting() int64 {
	oldest := message.Earlier(q.memory.Oldest(), q.order.Oldest())
	oldest = message.Earlier(oldest, q.quarantined().memory.Oldest())
	for _, s := range q.stores {
		if s.Count().Waiting > 0 { // and not only deferred ones
			oldest = message.Earlier(oldest, s.OldestTime())
		}
	}
	return oldest
}

// oldestInFlight returns the wall time of the earliest delivery that has not ended, or 0. Relayed
// messages count too, because a new leader does not know when their deliveries began. q.mu is held.
func (q *contents) oldestInFlight() int64 {
	first := int64(never)
	for _, s := range q.inFlight.consumers() {
		if !s.forDeadLetters {
			first = min(first, q.inFlight.firstDelivered(s))
		}
	}
	if first == never {
		return 0
	}
	return first + q.clockDiff
}

// oldestWaiting returns the earliest publish time among the messages that no channel has yet, or 0. Results wait
// for no channel, which is how alerts tell them from jobs whose workers are missing.
func (t *Topic) oldestWaiting() int64 {
	if t.depth() == 0 || t.route.Load().keepsResults() {
		return 0
	}
	t.queue.mu.Lock()
	oldest := t.queue.oldestWaiting()
	t.queue.mu.Unlock()
	for _, s := range t.route.Load().streams {
		oldest = message.Earlier(oldest, s.OldestTime())
	}
	return oldest
}

// Stats returns the consumer's counters.
func (s *Subscription) Stats() SubscriptionStats {
	s.channel.mu.Lock()
	defer s.channel.mu.Unlock()
	stats := SubscriptionStats{
		Ready:        s.readyCount,
		InFlight:     s.unanswered(),
		MessageCount: s.messages,
		FinishCount:  s.finishes,
		RequeueCount: s.requeues,
		Withheld:     s.withheld(),
		UsualJobMs:   ceilMs(time.Duration(s.usualJob)),
	}
	if q := &s.channel.contents; stats.InFlight > 0 {
		stats.OldestJobMs = ceilMs(time.Duration(q.monotonic() - q.inFlight.firstDelivered(s)))
	}
	return stats
}

func ceilMs(d time.Duration) int64 { return (d + time.Millisecond - 1).Milliseconds() }

// averagedJobs is the number of answers over which a consumer's usual time fades. With fewer it jumps
// with each job; with more, a consumer that has become slow shows late.
const averagedJobs = 8

// noteJobTime adds the time from a delivery to its FIN to the consumer's average. c.mu is held.
func (s *Subscription) noteJobTime(took time.Duration) {
	if s.usualJob == 0 {
		s.usualJob = float32(took)
	}
	s.usualJob += (float32(took) - s.usualJob) / averagedJobs
}

// Marks has a number for each topic that changes whenever the topic's counters do.
type Marks map[string]uint64

// Moved returns the statistics of the topics that have changed since the last call, in no order, and
// the names of deleted ones. It keeps a hash for each topic in marks, so an idle one costs little. A
// topic with recent latencies always counts as changed, because their window moves. So does one with
// less safe messages, which the hash does not count.
func (b *Broker) Moved(marks Marks) (moved []api.Topic, gone []string) {
	b.mu.RLock()
	topics := slices.AppendSeq(make([]*Topic, 0, len(b.topics)), maps.Values(b.topics))
	b.mu.RUnlock()
	for _, t := range topics {
		now := t.statsHash()
		if before, known := marks[t.name]; known && before == now && now != alwaysChanged {
			continue
		}
		s := t.statsWithMoving("")
		if s.LessSafe > 0 {
			now = alwaysChanged
		}
		marks[t.name], moved = now, append(moved, s)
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

// alwaysChanged is the hash of a topic that counts as changed each time.
const alwaysChanged = 0

// statsHash returns a hash of the topic's counters, or alwaysChanged while it has latencies, which
// change as they age.
func (t *Topic) statsHash() uint64 {
	r := t.route.Load()
	var s api.Topic
	t.fields.addStats(&s, r)
	hash := mixHash(1, [...]int64{
		int64(t.messages.Load()), int64(t.refusals.Load()), t.depth(), t.queue.lost().Total(), t.oldestWaiting(),
		s.RememberedIDs, s.Duplicates, s.RefusedWithoutField, s.JobIDs, s.CancelledCount, int64(len(s.MissingFields)), // these also change when no message is stored
	})
	hash = mixHash(hash, [...]bool{t.Paused(), restoring(r.policy), s.OtherBodiesLately, s.ForgottenIDsLately, t.durable.Moving() != nil,
		t.options.lateLetters.waitIn(t)})
	if p := r.policy; p != nil { // with these, messages can become less safe; counting those was most of the cost
		hash = mixHash(hash, [...]int{p.Replicas, int(p.Durability), int(p.HomeSafety), len(r.streams)})
	}
	for _, c := range r.channels {
		if c.latency.HasSamples() {
			return alwaysChanged
		}
		hash = c.statsHash(hash)
	}
	return hash
}

// statsHash mixes the channel's counters into hash, as a cheap way to notice that its statistics
// have changed.
func (c *Channel) statsHash(hash uint64) uint64 {
	q := &c.contents
	c.mu.Lock()
	defer c.mu.Unlock()
	hash = mixHash(hash, c.counts) // whole, so that a new counter cannot be forgotten
	hash = mixHash(hash, [...]uint64{
		q.received(), uint64(q.count(allDeferred)),
		uint64(q.start.UnixNano()), // distinguishes it from a deleted one of the same name
		q.expired.Load(), q.trimmed.Load(), q.emptied.Load(), c.moved.Load(),
		uint64(c.pausedBy), uint64(q.depth()), uint64(q.inFlight.len()), uint64(len(c.consumers)),
		uint64(len(c.throttledBy())), uint64(len(c.withheld())),
		uint64(q.order.Parked()), uint64(q.order.Paced()),
		uint64(q.oldestWaiting()), // may change by itself, once a journal has read that message from disk
	})
	for _, s := range c.consumers {
		hash = mixHash(hash, [...]uint64{s.messages, uint64(s.readyCount)})
	}
	return hash
}

// mixHash returns a hash of an earlier hash and of further values.
func mixHash[T comparable](hash uint64, values T) uint64 {
	return maphash.Comparable(hashSeed, hash^maphash.Comparable(hashSeed, values))
}
