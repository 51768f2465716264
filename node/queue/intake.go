package queue

import (
	"cmp"
	"math"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/membudget"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// intake decides how much a channel takes into memory from its stores and from other nodes. It holds nothing back until the node's
// budget is full. Messages that are in memory are always delivered, so every wait ends. Channel.mu guards it.
type intake struct {
	channel  *Channel
	trust    membudget.Trust // follows from how the last delivery ended
	waits    bool            // for memory, until the alarm or the next FIN
	seeking  bool            // the disk queue has just returned messages that are not due, and a due one is behind them
	doubts   int8            // FINs that must come before the channel is no longer slowed
	bodySize int32           // to expect; 0 before the first message
	asked    int32           // messages that footprint.reading stands for

	// On the channel's monotonic clock.
	restUntil   int64 // no store is read before
	heldUntil   int64 // until then, the channel is shown as held back
	nextRecount int64 // of the journals' index
}

const (
	memoryRetry  = int64(100 * time.Millisecond) // between two attempts to get memory; the budget wakes nobody
	stuckAfter   = int64(2 * time.Second)        // without a delivery, a channel does not keep up
	storeBatch   = 1 << 20                       // bytes of bodies after which a store ends a batch
	seekByteTime = 20                            // ns, so that a search for due messages writes at most 50 MB/s
	slowBatch    = 10                            // messages that a slowed channel takes in after each rest
	slowRest     = int64(time.Second)            // long, so that a thousand slowed channels leave the CPU to the others
)

// keepsUp reports whether a new message is likely to leave the channel soon.
func (in *intake) keepsUp() bool {
	c := in.channel
	return c.pausedBy == 0 && len(c.consumers) > 0 && in.trust != membudget.Doubted && !in.isSlowed()
}

// isSlowed reports whether the channel has added retries when memory had no room for more due times. Only FINs or free memory end that:
// after a mere pause, the next burst would fail as well.
func (in *intake) isSlowed() bool { return in.doubts > 0 && in.channel.options.budget.Full() }

// reset forgets how the channel's deliveries have ended.
func (in *intake) reset() {
	if in.trust = membudget.Unknown; in.channel.Ephemeral() {
		in.trust = membudget.Needy
	}
}

// finished records that a consumer has finished n messages.
func (in *intake) finished(n int) {
	in.trust, in.waits, in.doubts = membudget.Trusted, false, int8(max(int(in.doubts)-n, 0))
}

// failed records a delivery that has not succeeded, and whose message comes back after a delay, which may be 0.
func (in *intake) failed(outcome Outcome, delay int64) {
	q := &in.channel.contents
	if outcome == TimedOut {
		in.trust = membudget.Doubted
	} else if q.disk == nil || outcome == Abandoned { // otherwise a requeue frees the memory, as a FIN does
		in.reset()
	}
	entersIndex := q.mustUnload(delay) || (q.hasJournal() && q.options.budget.Full())
	if entersIndex && q.options.budget.Crowds(q.delayIndex()) {
		in.trust, in.doubts = membudget.Doubted, slowBatch
	}
}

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

// room returns how many more messages the channel may take into memory. If that is none, the alarm asks again. mayTry allows a
// single one where the channel's share is too small for it.
func (in *intake) room(mayTry bool) int {
	q := &in.channel.contents
	if !q.options.budget.Full() {
		return math.MaxInt
	}
	account := &q.footprint.account
	if n := account.Room(in.trust) / in.cost(); n > 0 {
		return int(min(n, math.MaxInt32))
	}
	if mayTry && account.MayTry(in.trust, in.cost()) {
		return 1
	}
	now := q.monotonic()
	in.holdBack(now, now+memoryRetry)
	return 0
}

// roomForNew is room for messages that the channel knows nothing of yet.
func (in *intake) roomForNew() int { return in.room(!in.channel.contents.footprint.account.Borrows()) }

// holdBack makes the channel look for messages again at a given time.
func (in *intake) holdBack(now, until int64) {
	c := in.channel
	in.waits = true
	c.contents.alarm.set(now, until)
	if c.contents.memory.count == 0 { // otherwise no consumer waits for it
		in.heldUntil = until + shownThrottled
		c.options.shortage.slowed.note()
	}
}

// read returns how many of n wanted messages to ask the stores for. Their memory counts from now on, because a thousand channels
// may ask at once.
func (in *intake) read(n int, now int64) int {
	q := &in.channel.contents
	if n > 0 {
		n = in.limit(n, now)
		in.waits = in.waits && n == 0
	}
	in.asked, q.footprint.reading = int32(n), min(int64(n)*in.cost(), storeBatch+in.cost())
	if n > 0 {
		q.charge() // at once: any allocation may stall this goroutine, while others find the same room
	}
	return n
}

func (in *intake) limit(n int, now int64) int {
	c, q := in.channel, &in.channel.contents
	if in.seeking {
		n = maxWanted
	} else if q.disk.hidesDeferred() {
		n = int(min(int64(n), q.available())) // the next ones may not be due
	}
	switch {
	case now < in.restUntil:
		in.holdBack(now, in.restUntil)
		return 0
	case !q.options.budget.Full():
		return n
	case q.memory.count > c.dealer.Demand(): // a channel with keys reads ahead
		return 0
	case in.asked > 0: // the read may be under way
		return min(n, int(in.asked))
	case q.order.Parked() > 0 && q.footprint.account.IsNearlySpent(in.trust): // the rest is for delivering what it has read ahead
		in.holdBack(now, now+memoryRetry)
		return 0
	case !in.seeking && in.isSlowed():
		n = min(n, slowBatch)
	}
	return min(n, in.roomForNew())
}

// arrived takes the batch of a store. While memory is short, it takes out those of the disk queue that are not due, and the caller must
// pass them to requeueAndUnlock. So the disk queue rotates until its due messages are at the front, and delays block nothing.
func (in *intake) arrived(batch []message.Message, origin message.Origin) (load, notDue []message.Message) {
	c, q := in.channel, &in.channel.contents
	in.expect(batch)
	in.asked, in.seeking, q.footprint.reading = 0, false, 0
	if !q.options.budget.Full() || len(batch) == 0 {
		return batch, nil
	}
	wall, now := q.clock()
	if origin == message.FromDisk && !c.exiting && hasDueTimes(batch) {
		notDue, batch = split(batch, func(m *message.Message) bool { return m.Due-m.DueAhead(wall)-wall > shortDelay })
	}
	in.seeking, in.restUntil = len(notDue) > 0, now+int64(bodyBytes(notDue)+len(notDue)*waitingCost)*seekByteTime
	if len(batch) > 0 && in.isSlowed() {
		in.seeking, in.restUntil = false, now+slowRest
	}
	return batch, notDue
}

// account states to the budget what the channel holds, with its inlet and its view.
func (in *intake) account(now int64) {
	c, q := in.channel, &in.channel.contents
	if q.options.budget == nil || q.released {
		return
	}
	f := &q.footprint
	f.beside = 0
	if c.inlet != nil {
		f.beside += c.inlet.arrived.bytes + int64(c.inlet.arrived.count)*waitingCost
	}
	if c.view != nil {
		f.beside += c.view.later.bytes + int64(c.view.later.count)*waitingCost
	}
	const smallIndex = 64 << 10
	if now >= in.nextRecount { // counting takes too long to do it each time
		f.journalIndex, in.nextRecount = 0, now+int64(time.Second)
		for _, s := range q.stores {
			if s.origin != message.FromDisk {
				f.journalIndex += s.Count().Deferred * journalDelayCost
			}
			if r, ok := s.Store.(Retrier); ok {
				f.journalIndex += r.RetryBytes()
			}
		}
	} else if f.journalIndex > smallIndex {
		q.alarm.set(now, in.nextRecount)
	}
	q.charge()
	if f.account.Borrows() && q.disk != nil {
		q.alarm.set(now, now+stuckAfter) // for repay
	}
}

// repay frees the reserve for others if the channel has borrowed from it and no longer delivers. It appends the waiting messages to
// requeue, for requeueAndUnlock to store them.
func (in *intake) repay(requeue []message.Message, now int64) []message.Message {
	c, q := in.channel, &in.channel.contents
	isStuck := now-q.inFlight.used >= stuckAfter && c.pausedBy&^paused == 0
	switch {
	case q.disk == nil || !isStuck || !q.footprint.account.ShouldRepay():
	case q.hasKeys():
		if len(c.consumers) == 0 && q.memory.count+int(q.order.Parked()) > 0 { // with consumers it would read them again at once
			q.unload(readAhead, Returned)
			q.rewindStores()
		}
	case q.memory.count > 0:
		in.trust = membudget.Doubted
		return append(q.memory.extract(q.memory.count, nil), requeue...)
	}
	return requeue
}

// isHeldBack reports whether consumers have lately had to wait for memory.
func (in *intake) isHeldBack() bool { return in.channel.contents.monotonic() < in.heldUntil }
