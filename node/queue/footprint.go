package queue

import (
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/internal/membudget"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// Each queue states what it holds to the node's memory budget when it unlocks. While the budget is full:
//
//	message                     stays in memory                               otherwise
//	published or requeued       if consumers keep up, within the reserve      goes to its store; an ephemeral queue drops a new one
//	delayed                     if it is due within a second, or has no store waits in its store
//	in a store, or relayed      is fetched within the reserve                 waits there; see intake
//	in flight                   always
//
// A delayed message in a store, and any retry in a journal, still takes an entry in an index. When those become too many, the channel
// slows down if it causes them, and deferred publishes are refused.

// What a message costs in bytes, without its body.
const (
	waitingCost      = 56  // in a block or the heap of deferred messages
	flightCost       = 192 // in a table that is about half full
	loanCost         = 96  // in the journal that has lent it
	blockCost        = 3 << 10
	diskDelayCost    = 96 // of a due time in a disk queue
	journalDelayCost = 16
)

// footprint is the memory that a queue takes. contents.mu guards it.
type footprint struct {
	account          membudget.Account
	flowing, delayed membudget.Holding // bodies that wait or are in flight, and those of deferred messages

	beside       int64 // in the channel's inlet and view
	reading      int64 // expected from a store that was asked for messages
	writing      int64 // on their way back to the disk queue
	journalIndex int64 // of deferred messages and retries, as last counted
}

// fanOut is a batch on its way to the queues of one topic.
type fanOut struct {
	blocks *block // nil, or the same messages for all channels
	bodies membudget.Offer
	shared bool // several channels get it
}

// sharedBlocks returns the batch in blocks for all channels, or nil. f may be nil.
func (f *fanOut) sharedBlocks() *block {
	if f == nil {
		return nil
	}
	return f.blocks
}

// wasInMemory reports whether the bodies only change their queue, and so take no more memory. f may be nil.
func (f *fanOut) wasInMemory() bool { return f != nil && f.bodies.Moved }

// bodyPools count the bodies of a topic. Deferred ones are apart, because they stay longer.
type bodyPools struct{ flowing, delayed membudget.Pool }

// fanOut prepares a batch for a number of channels.
func (p *bodyPools) fanOut(bytes, channels int, deferred bool) fanOut {
	f := fanOut{bodies: membudget.Offer{Pool: &p.flowing, Bytes: int64(bytes)}, shared: channels > 1}
	if deferred {
		f.bodies.Pool = &p.delayed
	}
	return f
}

// accept follows the arrival of bodies in a holding, which has grown from before to after. The pool counts them if other channels
// have them too, or if they keep the rest of their batch alive. f may be nil.
func (q *contents) accept(h *membudget.Holding, f *fanOut, before, after int64) {
	if f == nil || after == before {
		return
	}
	if f.shared || after-before < f.bodies.Bytes {
		h.Accept(q.options.budget, &f.bodies, before, after)
	}
	if f.bodies.Moved {
		use := q.use()
		use.Moved = true
		q.footprint.account.Set(use)
	}
}

// flowingBytes includes the bodies on their way back to the disk queue, so that those which channels share still count once.
func (q *contents) flowingBytes() int64 {
	return q.memory.bytes + q.inFlight.bytes + q.footprint.writing
}

// charge states to the budget what the queue holds. q.mu is held.
func (q *contents) charge() {
	if q.options.budget != nil {
		q.footprint.account.Set(q.use())
	}
}

func (q *contents) use() membudget.Use {
	f := &q.footprint
	flowing, suspects := q.flowingBytes(), q.quarantined().memory
	waiting := int64(q.memory.count+len(q.deferred.heap)+suspects.count) + q.order.Parked()
	bytes := flowing + q.deferred.bytes + suspects.bytes + q.order.Bytes() + f.beside + f.reading
	bytes += waiting*waitingCost + int64(q.inFlight.count)*flightCost
	if q.memory.count > 0 {
		bytes += blockCost
	}
	if q.hasJournal() {
		bytes += (waiting + int64(q.inFlight.count)) * loanCost
	}
	shared := f.flowing.Shared(flowing) + f.delayed.Shared(q.deferred.bytes)
	use := membudget.Use{Own: bytes - shared, Shared: shared, Index: q.delayIndex()}
	if q.intake != nil {
		use.Trust = q.intake.trust
	}
	if !q.released { // the table stays as large as it has been, until the channel is idle
		use.Index += int64(max(len(q.inFlight.slots)/2-q.inFlight.count, 0)) * flightCost
	}
	return use
}

// delayIndex returns the bytes with which the stores keep track of their deferred messages and retries. q.mu is held.
func (q *contents) delayIndex() int64 {
	if q.disk == nil || q.released {
		return 0
	}
	return q.disk.Deferred()*diskDelayCost + q.footprint.journalIndex
}

// releaseMemory ends the queue's part of the budget, once it has no loaded messages left. q.mu is held.
func (q *contents) releaseMemory() {
	q.released, q.footprint.beside = true, 0
	q.charge()
}

// affordable returns how many messages from the front of a batch the budget allows to wait in memory. q.mu is held.
func (q *contents) affordable(batch []message.Message) int {
	if len(batch) == 0 || !q.options.budget.Full() {
		return len(batch)
	}
	trust, mayBorrow := membudget.Doubted, q.disk == nil
	if q.intake != nil {
		trust, mayBorrow = q.intake.trust, mayBorrow || q.intake.keepsUp()
	}
	if !mayBorrow {
		return 0
	}
	q.charge()
	account := &q.footprint.account
	room := account.Room(trust) - blockCost
	for i := range batch {
		size := int64(len(batch[i].Body)) + flightCost
		if room -= size; room >= 0 {
			continue
		}
		if i == 0 && q.intake != nil && !account.Borrows() && account.MayTry(trust, size) {
			return 1
		}
		return i
	}
	return len(batch)
}

// affordableOrDropped returns the part of a batch that the budget allows an ephemeral queue to keep. The caller drops the rest.
func (q *contents) affordableOrDropped(batch []message.Message) []message.Message {
	n := q.affordable(batch)
	if n < len(batch) {
		q.options.shortage.dropped.note()
	}
	return batch[:n]
}

// detach copies the body of a message that has failed. Otherwise it would keep the buffer of its whole batch alive, long after the others
// are finished. That does not pay for a large body, or for one that is about to leave memory.
func (q *contents) detach(m *message.Message) {
	const large = 256 << 10
	if leaves := q.disk != nil && q.options.budget.Full(); !leaves && len(m.Body) < large {
		m.Body = strings.Clone(m.Body)
	}
}

// shortDelay is the delay that is not worth a way through a store.
const shortDelay = int64(time.Second)

// mustUnload reports whether a message with this delay must wait in its store, because memory is short.
func (q *contents) mustUnload(delay int64) bool { return delay > shortDelay && q.options.budget.Full() }

// checkMemory refuses deferred messages while the index of those that the topic has must not grow. That happens earlier than a
// channel slows down for its index, so publishers alone do not cause that.
func (t *Topic) checkMemory(r *route, batch []message.Message) error {
	if !t.options.budget.Full() || !hasDueTimes(batch) {
		return nil
	}
	index := t.queue.currentDelayIndex()
	for _, c := range r.takers {
		index += c.contents.currentDelayIndex()
	}
	if !t.options.budget.Crowds(2 * index) {
		return nil
	}
	t.options.shortage.refused.note()
	return fmt.Errorf("%w: topic %s has as many deferred messages as this node's memory allows", ErrFull, t.name)
}

func (q *contents) currentDelayIndex() int64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.charge() // delays may have ended since
	return q.delayIndex()
}

// shortage records when the lack of memory last held somebody back.
type shortage struct{ slowed, refused, dropped lastTime }

// lastTime is in Unix seconds, so that it is rarely written.
type lastTime struct{ atomic.Int64 }

func (t *lastTime) note() {
	if now := time.Now().Unix(); t.Load() != now {
		t.Store(now)
	}
}

// isRecent looks back further than the usual interval between two reads of the metrics.
func (t *lastTime) isRecent() bool { return time.Since(time.Unix(t.Load(), 0)) < time.Minute }

// Memory describes the node's memory budget, or returns nil if it has none.
func (b *Broker) Memory() *api.MemoryBudget {
	budget, s := b.options.budget, b.options.shortage
	if budget == nil {
		return nil
	}
	return &api.MemoryBudget{
		Limit: budget.Limit(), Budget: budget.Size(), Used: budget.Used(),
		Slows: s.slowed.isRecent(), Refuses: s.refused.isRecent(), Drops: s.dropped.isRecent(),
	}
}

// MemoryLimit returns Options.MemoryLimit.
func (b *Broker) MemoryLimit() int64 { return b.options.MemoryLimit }

// ObserveHeap takes the size of the process's live heap after a garbage collection. Memory that the queues cannot explain then
// leaves less for them.
func (b *Broker) ObserveHeap(live int64) { b.options.budget.ObserveHeap(live) }
