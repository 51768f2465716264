package queue

import (
	"slices"

	"github.com/nsqmesh/nsqmesh/internal/seeded"
	"github.com/nsqmesh/nsqmesh/node/internal/spool"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue/internal/memqueue"
)

// Waiting messages are in memory first, and then in the stores. While a store has messages, later
// ones go to the disk queue, and they leave a store only when memory is empty.
//
// Appending has two steps, so that no goroutine waits for the disk with a lock held: put under the
// lock returns the messages that do not fit into memory, and overflow writes those afterwards.

// openDisk gives the queue its disk queue, which reads messages on request and passes them to deliver.
func (q *contents) openDisk(name string, deliver func([]message.Message)) {
	q.disk = &diskQueue{Queue: spool.Open(name, q.options.spool(q.options.health), deliver), ofChannel: !q.isTopicQueue()}
	q.stores = []store{{Store: q.disk, origin: message.FromDisk}}
}

// bypassesMemory reports whether new messages go straight to disk, because the node stops.
func (q *contents) bypassesMemory() bool { return q.disk != nil && q.options.stopping.Load() }

// Values for the argument whole of put.
const (
	maySplit  = false
	keepWhole = true // after an error no part of the batch is stored, so a retry creates no duplicates
)

// put appends the messages that fit into memory, unless older ones wait in a store, and returns the
// rest. If there is a disk queue, the caller must pass a non-empty rest to overflow, and whole keeps
// the batch from being split. from is nil for messages that come back. q.mu is held.
func (q *contents) put(batch []message.Message, from *fanOut, whole bool) (rest []message.Message) {
	n := q.fitting(batch, from)
	if n < len(batch) && q.disk != nil {
		q.writes.Add(1) // overflow calls Done
		if whole {
			n = 0
		}
	}
	before := q.flowingBytes()
	q.memory.Push(batch[:n], from.sharedBlocks())
	q.countSharedBodies(&q.footprint.flowing, from, before, q.flowingBytes())
	q.stored += uint64(n)
	return batch[n:]
}

// fitting returns how many messages from the front of a batch may wait in memory. q.mu is held.
func (q *contents) fitting(batch []message.Message, from *fanOut) int {
	if q.available() > 0 || q.bypassesMemory() {
		return 0
	}
	return q.withinLimits(batch, from)
}

// withinLimits returns how many messages from the front of a batch fit within MemQueueSize,
// MemQueueBytes and the memory budget. Unlike fitting, it ignores whether older messages wait in a
// store. q.mu is held.
func (q *contents) withinLimits(batch []message.Message, from *fanOut) int {
	n := int(min(int64(len(batch)), max(q.options.MemQueueSize-int64(q.memory.Len()), 0)))
	if limit := q.options.MemQueueBytes; limit > 0 {
		size := q.memory.Bytes()
		for i := range n {
			if size += int64(len(batch[i].Body)); size > limit {
				n = i
				break
			}
		}
	}
	if q.disk == nil && from.wasInMemory() {
		return n
	}
	return q.affordable(batch[:n])
}

// dueOverflows reports whether a batch has messages that are due, and do not fit into memory. q.mu is held.
func (q *contents) dueOverflows(batch []message.Message) bool {
	now := q.options.Clock.Now()
	due, _ := memqueue.Split(batch, func(m *message.Message) bool { return m.Due-m.DueAhead(now) <= now })
	return q.disk != nil && q.fitting(due, nil) < len(due)
}

// A consumer at another node has room only after a round trip, so an ephemeral queue keeps this much
// for it, however small its memory is. With less it would drop bursts that such a consumer could
// take; with more, a stalled one would cost more memory.
const (
	relayMessages = 10_000
	relayBytes    = 64 << 20
)

// keepForRelay lets an ephemeral queue exceed its memory limit for consumers at other nodes. It
// appends messages up to relayMessages and relayBytes, and returns the rest. q.mu is held.
func (q *contents) keepForRelay(excess []message.Message) (rest []message.Message) {
	if q.memory.Len() >= relayMessages || q.memory.Bytes() >= relayBytes {
		return excess
	}
	kept := message.Front(excess, relayMessages-q.memory.Len(), int(relayBytes-q.memory.Bytes()))
	kept = q.affordableOrDropped(kept)
	q.memory.Push(kept, nil)
	return excess[len(kept):]
}

// overflow writes the messages that put returned to disk. After an error none of them is stored.
func (q *contents) overflow(rest []message.Message) error {
	err := q.putOnDisk(rest)
	q.mu.Lock()
	q.writes.Done()
	if err == nil {
		q.stored += uint64(len(rest))
	}
	q.unlockAndWake() // consumers may have emptied memory meanwhile
	return err
}

// putOnDisk appends messages to the disk queue, unless Options.Overflowing refuses that. q.mu is not held.
func (q *contents) putOnDisk(batch []message.Message) error {
	if q.options.stopping.Load() { // memory is about to go, so any place on disk is better
		return q.disk.Put(batch)
	}
	if err := q.options.Overflowing(q.topic, q.name); err != nil {
		q.options.health.Failed(err)
		return err
	}
	return q.disk.Put(batch)
}

// mustKeepLoaded reports whether messages that come back stay in memory beyond its limits. They do
// without a disk queue, and if keys must keep their order, a running move must find the messages,
// or a stop is saving them. q.mu is held.
func (q *contents) mustKeepLoaded() bool {
	return q.disk == nil || q.hasKeys() || q.movingOut > 0 || q.options.stopping.Load()
}

// putBack returns messages to the head of memory or, beyond its limits, to the head of their
// journals. A disk queue can only append, so the caller must requeue the rest. q.mu is held.
func (q *contents) putBack(batch []message.Message) (rest []message.Message) {
	n := len(batch)
	if !q.mustKeepLoaded() {
		n = q.withinLimits(batch, nil)
	}
	q.memory.Prepend(batch[:n])
	return q.returnDurable(batch[n:], Returned)
}

// requeueAndUnlock appends messages that were here before, and unlocks. It loses none: if the disk
// refuses them, or the queue is ephemeral, they stay in memory beyond its limits. Those with a due
// time go to the disk queue, to wait there.
func (q *contents) requeueAndUnlock(requeue []message.Message) {
	var rest, delayed []message.Message
	if hasDueTimes(requeue) {
		delayed, requeue = memqueue.Split(requeue, isDelayed)
	}
	if len(requeue) > 0 && seeded.Sometimes(seeded.RequeueToFront, 1) {
		q.memory.PushFront(requeue)
		requeue = nil
	}
	if q.mustKeepLoaded() {
		q.memory.Push(requeue, nil)
		q.pushLoaded(delayed)
		delayed = nil
	} else if len(requeue) > 0 {
		rest = q.put(requeue, nil, maySplit)
		q.stored -= uint64(len(requeue) - len(rest)) // put has counted them as new
	}
	if len(rest) > 0 {
		rest = q.returnDurable(rest, Requeued) // durable messages go back to their journals, not to the disk queue
		if len(rest) == 0 {
			q.writes.Done() // put has announced a write to disk
		}
	}
	rest = q.withDelayed(rest, delayed)
	bytes := int64(bodyBytes(rest))
	q.footprint.writing += bytes
	q.unlockAndWake()
	if len(rest) == 0 {
		return
	}
	err := q.putOnDisk(rest)
	q.mu.Lock()
	q.writes.Done()
	q.footprint.writing -= bytes
	if err != nil {
		q.pushLoaded(rest)
	}
	q.unlockAndWake()
}

// isDelayed reports whether a message has a due time and no journal.
func isDelayed(m *message.Message) bool { return m.Due != 0 && !m.Durable() }

// withDelayed returns one batch for the disk queue: rest, which put has found no room for, and then
// the delayed messages. If put has not counted a write in q.writes, this does, so the caller must
// call Done once for any result that is not empty. q.mu is held.
func (q *contents) withDelayed(rest, delayed []message.Message) []message.Message {
	if len(delayed) == 0 {
		return rest
	}
	if len(rest) == 0 {
		q.writes.Add(1) // as put does
	}
	return slices.Concat(rest, delayed)
}

// depth counts the messages that wait in memory, in quarantine or behind their keys, plus those that
// the stores could deliver. Some of the last two kinds may not be due. It leaves out q.deferred and
// the messages in flight. q.mu is held.
func (q *contents) depth() int64 {
	return int64(q.memory.Len()+q.quarantine.waiting()) + q.order.Parked() + q.available()
}
