package queue

import (
	"cmp"
	"math"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/membudget"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// intake decides how much a channel takes into memory for its consumers: from publishers, its stores
// and other nodes. It keeps no consumer waiting until the node's budget is full, and then the
// channel gets a share.
//
// Whatever the others hold, a channel may have guaranteedBytes in flight or, when its turn comes,
// one larger message. Messages that are in memory are always delivered, so every wait ends.
// Channel.mu guards it.
type intake struct {
	channel *Channel

	// oversize is the channel's request for one message that is larger than its share, or nil.
	oversize *oversizeGrant

	// waits is set while the channel waits for memory, until its timer fires or a FIN comes. It
	// offers other nodes no stored messages meanwhile.
	waits bool

	// onDemand is set if the waiting messages are in memory only because consumers were ready for
	// them. They are given back if those leave.
	onDemand bool

	// slowReads is how many more reads from a store are kept small and followed by a pause. Each
	// retry resets it while the index of retries takes too much memory.
	slowReads int8

	// bodySize is the size to expect of the next body: the largest of the last batch, or 0 before
	// the first.
	bodySize int32

	// The times below are on the channel's monotonic clock.

	// noReadsUntil ends the pause that a slowed channel makes after each read.
	noReadsUntil int64

	// heldUntil is until when the statistics show the channel as throttled by memory.
	heldUntil int64

	// nextRecount is when footprint.journalIndex is counted again.
	nextRecount int64
}

// oversizeGrant is a channel's place in the budget's queue for one message beyond its share.
type oversizeGrant struct {
	*membudget.Turn

	// granted is set once the channel has seen that its turn has come. expiresAt no longer moves
	// then.
	granted bool

	// used is set once the message has been in memory.
	used bool

	// expiresAt is the monotonic time at which the channel loses its turn, unless the message is
	// being read, written or is in flight.
	expiresAt int64
}

// guaranteedBytes is small, because any number of channels may have it. If it were smaller, more
// messages would have to wait for an oversizeGrant.
const guaranteedBytes = 16 << 10

const (
	// memoryRetry is the time between two attempts to get memory, since the budget wakes nobody. A
	// shorter one costs CPU in each waiting channel; a longer one leaves free memory unused.
	memoryRetry = int64(100 * time.Millisecond)

	// stuckAfter is how long a channel may keep memory that it took for a delivery which does not
	// come. If it is shorter, messages are read twice; if it is longer, other channels wait.
	stuckAfter = int64(2 * time.Second)

	// storeBatch is the size of bodies after which a store ends a batch, and so bounds what one read
	// needs.
	storeBatch = 1 << 20

	// slowBatch is how many messages a slowed channel reads after each pause. More would let its
	// index of retries grow faster; fewer would hold up its good messages.
	slowBatch = 10

	// slowReads is the number of reads without a retry after which a channel is no longer slowed.
	// With fewer, a lucky batch ends that; with more, recovery takes longer.
	slowReads = 5

	// slowPause is long, so that a thousand slowed channels leave the CPU to the others. A longer
	// one would delay their recovery.
	slowPause = int64(time.Second)
)

// isConsumed reports whether the channel has a consumer, ready or not, and is not paused.
func (in *intake) isConsumed() bool { return in.channel.pausedBy == 0 && len(in.channel.consumers) > 0 }

// diskFails reports whether a disk queue of the node has lately failed to write.
func (in *intake) diskFails() bool { return in.channel.options.health.ErrWithin(10*time.Second) != nil }

// admits reports whether a batch may wait in memory when the budget has no room left for idle
// backlogs. The channel must have consumers, and not be slowed. The batch must fit the budget for
// waiting messages, or else consumers must be ready for all of it within the channel's share; that
// case sets onDemand.
func (in *intake) admits(batch []message.Message) bool {
	c, q := in.channel, &in.channel.contents
	if !in.isConsumed() || in.isSlowed() {
		return false
	}
	cost, waiting := costOf(batch), q.memory.Bytes()+int64(q.memory.Len())*waitingCost
	if waiting+cost <= q.options.budget.Left(membudget.Waiting) {
		return true
	}
	if q.memory.Len()+len(batch) > min(c.dispatcher.Demand(), c.allowance()) || cost > in.spare() {
		return false
	}
	in.onDemand = true
	return true
}

// retried notes that a delivery has failed, and is repeated after delay nanoseconds. It slows the
// channel's reads if the index of deferred messages and retries takes too much memory. A retry
// cannot be refused, so only fewer deliveries stop that growth.
func (in *intake) retried(delay int64) {
	if (delay > 0 || in.channel.contents.hasJournal()) && in.isIndexTooLarge() {
		in.slowReads = slowReads
	}
}

// isIndexTooLarge reports whether the budget is full, and the channel's index of deferred messages
// and retries takes too much of it.
func (in *intake) isIndexTooLarge() bool {
	q := &in.channel.contents
	return q.options.budget.Full() && q.options.budget.Crowds(q.delayIndex())
}

// isSlowed reports whether the channel reads only small batches with pauses, because its retries
// fill the memory.
func (in *intake) isSlowed() bool { return in.slowReads > 0 && in.isIndexTooLarge() }

// expect assumes that the next bodies are as large as the largest of a batch.
func (in *intake) expect(batch []message.Message) {
	if len(batch) > 0 {
		in.bodySize = 1
	}
	for i := range batch {
		in.bodySize = max(in.bodySize, int32(len(batch[i].Body)))
	}
}

// cost returns the bytes that the next message is expected to take.
func (in *intake) cost() int64 {
	return cmp.Or(int64(in.bodySize), min(in.channel.options.MaxMsgSize, storeBatch)) + flightCost + loanCost
}

// spare returns the bytes that are left of the channel's share of the memory budget. It is negative
// if the channel holds more, and math.MaxInt64 while the budget is not full.
func (in *intake) spare() int64 {
	q := &in.channel.contents
	switch budget := q.options.budget; {
	case !budget.Full():
		return math.MaxInt64
	case in.isSlowed(): // what it takes may stay in its index
		return budget.Share(membudget.LongLived) - q.workingBytes()
	case q.disk == nil:
		return max(budget.Share(membudget.Ephemeral), guaranteedBytes) - q.workingBytes()
	default:
		return max(budget.Share(membudget.Working), budget.SmallShare(), guaranteedBytes) - q.workingBytes()
	}
}

// room returns how many more messages of cost bytes each the memory budget lets the channel take. If
// that is none, it sets the channel's timer to try again.
func (in *intake) room(cost int64) int {
	q := &in.channel.contents
	if !q.options.budget.Full() {
		return math.MaxInt
	}
	if n := in.spare() / cost; n > 0 {
		return int(min(n, math.MaxInt32))
	}
	now := q.monotonic()
	if q.workingBytes() == 0 && (cost <= guaranteedBytes || in.mayTakeOversize(cost, now)) {
		return 1
	}
	in.holdBack(now, now+memoryRetry)
	return 0
}

// roomForRelayed returns how many more messages of other nodes the memory budget lets the channel
// take. Before the first batch it assumes empty bodies and not the largest, because the inlet sees
// the real sizes before it accepts any.
func (in *intake) roomForRelayed() int { return in.room(int64(in.bodySize) + flightCost + loanCost) }

// mayTakeOversize reports whether the channel may take one message beyond its share, and otherwise
// keeps it in line for that.
func (in *intake) mayTakeOversize(cost, now int64) bool {
	c := in.channel
	if c.exiting || (c.dispatcher.Demand() == 0 && c.outlet == nil) { // it only reads ahead
		return false
	}
	if in.oversize == nil {
		in.oversize = &oversizeGrant{Turn: c.options.budget.Enqueue(cost)}
	}
	t := in.oversize
	if !t.granted {
		t.granted = t.HasCome()
		t.expiresAt = now + stuckAfter
	}
	return t.granted && !t.used
}

// checkOversize gives up the channel's permission for one message beyond its share of memory, so
// that the next channel gets it. It does so once that message has left or fits into the share, or if
// the permission has expired with nothing under way. in.oversize is not nil.
func (in *intake) checkOversize(now int64) {
	q, t := &in.channel.contents, in.oversize
	isLoaded := q.workingBytes() > q.footprint.reading
	t.used = t.used || isLoaded
	switch {
	case t.used && (!isLoaded || in.spare() >= 0):
		in.endOversize()
	case now < t.expiresAt:
		q.timer.set(now, t.expiresAt)
	case q.inFlight.len() == 0 && q.footprint.reading+q.footprint.writing == 0:
		in.endOversize()
	}
}

// endOversize gives up the channel's place for a large message, so that the next channel gets its
// turn.
func (in *intake) endOversize() {
	if in.oversize != nil {
		in.oversize.End()
		in.oversize = nil
	}
}

// holdBack records that the channel waits for memory, and sets its timer to try again at the
// monotonic time until. With no message in memory, the statistics then show it as throttled.
func (in *intake) holdBack(now, until int64) {
	c := in.channel
	in.waits = true
	c.contents.timer.set(now, until)
	if c.contents.memory.Len() == 0 { // otherwise no consumer waits for it
		in.heldUntil = until + shownThrottled
		c.options.shortage.slowed.setToNow()
	}
}

// reserveRead returns how many of n wanted messages to ask the stores for, and reserves their expected
// size in the node's memory budget. It does so before the read, because a thousand channels may ask at
// once. The reservation replaces the previous one, so an n of 0 withdraws that.
func (in *intake) reserveRead(n int, now int64) int {
	q := &in.channel.contents
	if n > 0 {
		n = in.limitRead(n, now)
	}
	largestRead := storeBatch + in.cost() // a store stops after the message that fills its batch
	q.asked = int32(n)
	q.footprint.reading = min(int64(n)*in.cost(), largestRead)
	if n > 0 {
		in.waits = false
		// Charge at once: any allocation may stall this goroutine, while others find the same room.
		q.charge()
	}
	return n
}

// limitRead returns how many of n wanted messages the memory allows the channel to read now.
func (in *intake) limitRead(n int, now int64) int {
	q := &in.channel.contents
	switch {
	case now < in.noReadsUntil:
		in.holdBack(now, in.noReadsUntil)
		return 0
	case q.order.Parked() >= maxWanted && !q.options.budget.Spares(q.keyIndex()):
		in.holdBack(now, now+memoryRetry)
		return 0
	case !q.isMemoryShort():
		return n
	case q.asked > 0: // the read may be under way
		return min(n, int(q.asked))
	case in.isSlowed():
		n = min(n, slowBatch)
	}
	if q.hasKeys() { // it reads beyond its consumers' needs only as far as messages wait, as other keys may be behind them
		n = min(n, in.channel.dispatcher.Demand()+q.order.Permits()+int(q.order.Parked())+1-q.memory.Len())
	}
	if n <= 0 {
		return 0
	}
	return min(n, in.room(in.cost()))
}

// arrived ends the reservation for a read whose batch has come, and begins the pause of a slowed
// channel.
func (in *intake) arrived(batch []message.Message) {
	q := &in.channel.contents
	in.expect(batch)
	q.asked, q.footprint.reading = 0, 0
	if !q.isMemoryShort() || len(batch) == 0 {
		return
	}
	in.onDemand = true
	if in.isSlowed() {
		in.noReadsUntil = q.monotonic() + slowPause
		in.slowReads--
	}
}

// chargeBudget states to the budget what the channel holds, with its inlet and its observer's buffer.
func (in *intake) chargeBudget(now int64) {
	c, q := in.channel, &in.channel.contents
	if q.options.budget == nil || q.released {
		return
	}
	f := &q.footprint
	f.buffered = 0
	if c.inlet != nil {
		f.buffered += c.inlet.arrived.Bytes() + int64(c.inlet.arrived.Len())*waitingCost
	}
	if c.observer != nil {
		f.buffered += c.observer.pending.Bytes() + int64(c.observer.pending.Len())*waitingCost
	}
	if now >= in.nextRecount { // counting takes too long to do it each time
		in.nextRecount = now + int64(time.Second)
		f.journalIndex = 0
		for _, s := range q.stores {
			if s.origin != message.FromDisk {
				f.journalIndex += s.Count().Deferred * journalDelayCost
			}
			f.journalIndex += s.RetryBytes()
		}
	} else if f.journalIndex > 0 {
		q.timer.set(now, in.nextRecount)
	}
	q.charge()
	if in.oversize != nil {
		in.checkOversize(now)
	}
	if in.onDemand {
		in.onDemand = q.memory.Len() > 0 || q.order.Parked() > 0
	}
	if in.onDemand && in.isDeserted() {
		q.timer.set(now, now+stuckAfter) // for giveBack
	}
}

// isDeserted reports whether the channel has no consumer or a user has paused it, so that messages
// in its memory will not be taken soon. It is false during any internal pause, as for a drain or a
// move.
func (in *intake) isDeserted() bool { return !in.isConsumed() && in.channel.pausedBy&^paused == 0 }

// giveBack frees the memory that the channel has taken for consumers that take nothing any more.
// Durable messages return to their places in the journals. A disk queue can only append, so the
// others are added to requeue, for requeueAndUnlock to store them.
func (in *intake) giveBack(requeue []message.Message, now int64) []message.Message {
	q := &in.channel.contents
	if !in.onDemand || !in.isDeserted() || now-q.inFlight.lastDelivery() < stuckAfter {
		return requeue
	}
	if q.movingOut > 0 { // a running move must find the messages
		return requeue
	}
	in.onDemand = false
	if q.hasKeys() {
		q.unload(readAhead, Returned)
		q.rewindStores()
	} else if q.isMemoryShort() {
		others := q.returnDurable(q.memory.Extract(q.memory.Len(), nil), Returned)
		q.sendAnswers() // now, so that the messages in requeue line up behind them
		return append(others, requeue...)
	}
	return requeue
}

// isHeldBack reports whether consumers have lately had to wait for memory.
func (in *intake) isHeldBack() bool { return in.channel.contents.monotonic() < in.heldUntil }
