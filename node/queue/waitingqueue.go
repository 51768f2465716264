package queue

import (
	"errors"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/nsqmesh/nsqmesh/node/invariants"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/seeded"
	"github.com/nsqmesh/nsqmesh/node/sleep"
	"github.com/nsqmesh/nsqmesh/node/spool"
)

// waitingQueue holds messages that are ready to be delivered: memory first, then its stores, in order. While a store has messages, later
// ones go to the disk queue, and they leave a store only when memory is empty.
//
// A channel is such a queue with consumers; a topic has one for the
// time in which its messages cannot go to channels.
//
// Appending has two steps, so that no goroutine waits for the disk with a lock held: put under the lock returns the messages that
// do not fit into memory, and overflow writes those afterwards.
type waitingQueue struct {
	options       *Options
	topic, name   string // of the channel; the topic queue has no name
	unlockAndWake func() // unlocks mu after messages were added or removed, and wakes their readers

	keepDeferred func([]message.Message, message.Origin) // takes over deferred messages of a store, under mu; nil in a topic queue

	trimmed atomic.Uint64 // messages that were dropped because the queue was full
	emptied atomic.Uint64 // messages that a user dropped

	moving sleep.Mutex // held while messages are moved elsewhere, skipped or all dropped; above mu, and above topicQueue.copying

	mu      sync.Mutex // guards what follows, and all else of the owner
	memory  memoryQueue
	disk    *diskQueue     // nil for an ephemeral queue
	stores  []store        // the disk queue first
	lanes   *lanes         // nil unless it is a channel whose policy names a key
	answers []Answer       // for the stores, not sent yet
	writes  sync.WaitGroup // messages on their way to disk; rises under mu
	saving  int            // messages that a stop is moving to disk; they count, or a drain would take the queue for empty
	stored  uint64         // messages that were ever put here, without those that came back
}

// openDisk gives the queue its disk queue, which calls deliver with the messages that are wanted.
func (q *waitingQueue) openDisk(name string, h *spool.Health, deliver func([]message.Message)) {
	q.disk = &diskQueue{spool.Open(name, q.options.spool(h), deliver), !q.isOfTopic()}
	q.stores = []store{{Store: q.disk, origin: message.FromDisk}}
}

func (q *waitingQueue) isOfTopic() bool { return q.keepDeferred == nil }

// reportAll tells a simulation what the queue does with some messages.
func (q *waitingQueue) reportAll(deed invariants.Deed, batch []message.Message) {
	for i := range batch {
		q.deeds().Report(deed, batch[i].Body)
	}
}

// bypassesMemory reports whether new messages go straight to disk, because the node stops.
func (q *waitingQueue) bypassesMemory() bool { return q.disk != nil && q.options.stopping.Load() }

// put appends the messages of a publisher that fit into memory and returns the others, for overflow. If whole is set, the batch is not
// split: if the disk refuses it, no part of it is here. The batch may be stored in shared blocks as well. mu is held.
func (q *waitingQueue) put(batch []message.Message, shared *block, whole bool) (rest []message.Message) {
	n := 0
	if q.available() == 0 && !q.bypassesMemory() {
		n = int(min(int64(len(batch)), max(q.options.MemQueueSize-int64(q.memory.count), 0)))
		if limit := q.options.MemQueueBytes; limit > 0 {
			size := q.memory.bytes
			for i := range n {
				if size += int64(len(batch[i].Body)); size > limit {
					n = i
					break
				}
			}
		}
	}
	if n < len(batch) && q.disk != nil {
		q.writes.Add(1)
		if whole {
			n = 0
		}
	}
	q.memory.push(batch[:n], shared)
	q.stored += uint64(n)
	return batch[n:]
}

// overflow writes the messages that put returned to disk. After an error some of them may be stored.
func (q *waitingQueue) overflow(rest []message.Message) error {
	err := q.disk.Put(rest)
	q.mu.Lock()
	q.writes.Done()
	if err == nil {
		q.stored += uint64(len(rest))
	}
	q.unlockAndWake() // consumers may have emptied memory meanwhile
	return err
}

// unlockWith appends messages that were here before, and unlocks. It loses none: if the disk refuses them, or the queue is ephemeral,
// they stay in memory beyond its limits.
func (q *waitingQueue) unlockWith(back []message.Message) {
	if len(back) > 0 && seeded.Sometimes(seeded.RequeueToFront, 1) {
		q.memory.pushFront(back)
		back = nil
	}
	rest := back
	if q.disk == nil || q.lanes != nil || q.options.stopping.Load() { // a message with a key keeps its place, and a stop saves it only once
		q.memory.push(back, nil)
		rest = nil
	} else if len(back) > 0 {
		rest = q.put(back, nil, false)
		q.stored -= uint64(len(back) - len(rest))
	}
	if len(rest) > 0 {
		if rest = q.giveBack(rest, Requeued); len(rest) == 0 {
			q.writes.Done()
		}
	}
	q.unlockAndWake()
	if len(rest) == 0 {
		return
	}
	err := q.disk.Put(rest)
	q.mu.Lock()
	q.writes.Done()
	if err != nil {
		q.memory.push(rest, nil)
	}
	q.unlockAndWake()
}

// depth returns the number of messages in memory and in the stores, where some may be deferred. mu is held.
func (q *waitingQueue) depth() int64 { return int64(q.memory.count) + q.lanes.count() + q.available() }

// oldest returns the front of the queue, whose Remove can keep no message. It has none only if there are none.
func (q *waitingQueue) oldest() (Front, error) {
	if f := q.oldestInMemory(); len(f.Messages) > 0 {
		return f, nil
	}
	if f, err := oldestIn(q.byRank()); err != nil || len(f.Messages) > 0 {
		return f, err
	}
	return q.oldestInMemory(), nil // they may have been on their way there
}

func (q *waitingQueue) oldestInMemory() Front {
	q.mu.Lock()
	defer q.mu.Unlock()
	batch := q.memory.peek(invariants.Batch(MoveMessages), MoveBytes)
	return Front{batch, func([]message.Message) error {
		q.mu.Lock()
		defer q.unlockAndWake()
		q.memory.dropPeeked(batch)
		q.tellAll(batch, Finished)
		return nil
	}}
}

// empty drops all messages.
func (q *waitingQueue) empty() (failed error) {
	for _, s := range q.byRank() {
		before := s.Count()
		failed = errors.Join(failed, s.Empty())
		after := s.Count()
		q.emptied.Add(uint64(max(before.Waiting+before.Deferred-after.Waiting-after.Deferred, 0)))
	}
	q.mu.Lock()
	q.emptied.Add(uint64(q.lanes.count()))
	q.tellAll(q.lanes.extract(everyMessage), Finished)
	memory := q.memory.takeAll()
	q.emptied.Add(uint64(memory.count))
	if len(q.stores) > 1 { // a journal may have delivered some after it was emptied
		q.tellAll(memory.peek(math.MaxInt, math.MaxInt), Finished)
	}
	q.unlockAndWake()
	memory.drop(math.MaxInt) // a long queue takes a while
	return failed
}

// halt returns when no message is on its way to or from a store. The owner must have stopped calling put.
func (q *waitingQueue) halt() {
	q.writes.Wait()
	for _, s := range q.byRank() {
		s.Halt()
	}
}

// close returns the messages in memory, and then more, to their journals or writes them to disk. It follows halt.
func (q *waitingQueue) close(more []message.Message) error {
	q.mu.Lock()
	rest := q.giveBack(slices.Concat(q.memory.take(nil, math.MaxInt, math.MaxInt), more, q.lanes.extract(everyMessage)), Returned)
	q.sendAnswers()
	q.mu.Unlock()
	if q.disk == nil {
		return nil
	}
	return q.disk.Close(rest)
}

// remove drops the messages in memory and the disk queue, with its files. It follows halt.
func (q *waitingQueue) remove() (err error) {
	if q.disk != nil {
		err = q.disk.Remove()
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.memory.drop(math.MaxInt)
	return err
}

// deeds names the queue in reports of what it does to messages.
func (q *waitingQueue) deeds() *invariants.Queue {
	return &invariants.Queue{DataPath: q.options.DataPath, Topic: q.topic, Channel: q.name}
}
