package journal

import (
	"cmp"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// Cursor is the position of a channel in its topic: the next message to deliver, and the earlier ones that are not finished. Its size
// grows with the unfinished messages, never with the backlog.
//
// For a cursor, each message that the topic has released is in one of these states:
//
//	state      the message                     event                   next state
//	unread     has a number from next on       read                    lent, or parked if its delay exceeds parkAfter
//	                                           passOver                requeued or redeliver, or parked if it is not due
//	lent       is with the channel             Finish                  finished
//	                                           Return                  front, or parked if it is not due
//	                                           Requeue                 requeued, or parked if it is not due
//	                                           SetAside                aside
//	aside      waits until it is asked for     LendAside               lent
//	front      is delivered next               read                    as from unread
//	redeliver  follows, by number              peek                    front
//	requeued   follows the backlog it found    peek                    front
//	parked     is not due                      its time comes          requeued
//	                                           Take finds no other     front
//	finished   is before next, and in no set   Move to it or before    unread
//
// Drops, expiry, a revocation and a Move forward finish messages without lending them. A Move back makes all from its
// number on unread.
//
// In an ordered cursor only Requeue parks a message for its delay. The other events that would lead to requeued or parked
// lead to redeliver, as Return does, except that read lends. rewind puts all unfinished messages there that are not lent.
//
// The log has only next and the unfinished messages before it, with their attempts and due times. So after a crash or a
// failover each of those is in redeliver or, if it is not due, parked (resume).
//
// These invariants hold whenever Topic.mu is free:
//
//   - An unfinished message before next is in exactly one set, and no set has a number from next on.
//   - No two lent messages have the same id, because the channel's answers name only that. read drops a second copy of a
//     message, and parks another message with that id for a moment.
//   - Each difference between the unfinished messages and those in the log is in changes, or is proposed.
//   - No record moves the position past an unfinished message that the log does not list by then. So a crash may repeat
//     messages or forget attempts, but loses no message (proposeChanges).
type Cursor struct {
	topic   *Topic
	channel string

	// deliver passes messages to the channel. It is nil until OpenCursor, and is called with
	// delivering held.
	deliver func([]message.Message)

	// demand is how many more messages deliver may be given. Want sets it, and each batch lowers it.
	demand atomic.Int64

	// inTransit counts the messages that were read for deliver, and that the channel does not count
	// yet. Depth includes them, or they would be missing for a moment.
	inTransit atomic.Int64

	// deferredInTransit counts the messages that are on their way to the channel (inTransit) and not
	// due yet. Count reports them as deferred instead of waiting.
	deferredInTransit atomic.Int64

	// pulling is set while a goroutine delivers or waits to retry, so that there is at most one.
	pulling atomic.Bool

	// halted is set between Halt and Resume. No messages are read meanwhile.
	halted atomic.Bool

	// hasRevoked is set for good once a lent message was revoked. Until then, a channel need not ask
	// Revoked.
	hasRevoked atomic.Bool

	// delivering is held from the read of a batch until deliver returns. It is locked before
	// Topic.mu.
	delivering sleep.Mutex

	// backdatedTo is the argument of the last successful Backdate, if isBackdated is set. Only that method uses them.
	isBackdated bool
	backdatedTo int64

	// Topic.mu guards this field and all below. next is the sequence number of the first unread
	// message.
	next uint64

	// began is the first message of a cursor that this leader has created. It is 0 in others, and once
	// the cursor was emptied or moved, so that Backdate brings no older messages.
	began uint64

	// received counts the messages that the topic has released to the cursor since OpenCursor.
	received uint64

	// created is the channel's creation stamp, which decides which deletes apply to it. 0 is unknown.
	created uint64

	// ended is set once the channel or its topic is removed. The cursor then delivers and proposes
	// nothing.
	ended bool

	// ordered makes the cursor deliver strictly by sequence number; see SetOrdered.
	ordered bool

	// frontTime caches when the next message to deliver was published, for OldestTime.
	frontTime frontTime

	// inTransitTime is when the first message in transit was published. It is stale while inTransit
	// is 0.
	inTransitTime int64

	// lent has the messages that the channel holds, in its memory or in flight. Each unfinished
	// message before next is in this set or in one of the next five, whose last four are in the order
	// of delivery.
	lent loans

	// aside has the messages that a channel with keys has given back until it asks for them; see
	// SetAside.
	aside pendingSet

	// front lists the messages that are delivered next: returned ones, and those that peek has taken
	// from the following sets.
	front []pending

	// redeliver has the messages that were unfinished when this leader began, or that came back to an
	// ordered cursor. They are delivered by sequence number, before the unread ones.
	redeliver pendingSet

	// requeued has the messages that wait for a delivery behind the backlog that they found: those
	// that came back through Requeue, and deferred ones that became due. It also keeps the order of
	// unread messages that the cursor's position has moved past.
	requeued requeued

	parking

	// running has the revoked messages that a consumer may be running, and that the channel has yet to
	// get from Lend. They are finished, so nothing else reads them. With returned for the five sets
	// above, and each loan l, checkRunning holds the cursor to this:
	//
	//	running ∩ lent = ∅                  such a message waits here or is lent, never both
	//	running ∩ returned = ∅              it is never delivered again,
	//	l.revoked ⇒ l ∉ returned            nor is one that the channel holds
	//	m ∈ running ⇒ m < next              a replay makes it an ordinary unread message
	//	l.running ⇒ l.revoked
	//	l.revoked ⇔ l.id ∈ lent.revoked
	running pendingSet

	// justReturned counts the messages that Return has put at the start of front since the last read.
	// A channel returns its messages in order but in several calls, so the next ones follow these.
	justReturned int

	// picked has the sequence numbers of the latest batch of Pick, so that Topic.Move can finish
	// those messages by id although they are not lent.
	picked map[message.ID]uint64

	// changes lists what has happened to unfinished messages since the last proposal, oldest first. A
	// change with the number 0 is void.
	changes []change

	// changesProposed counts the changes that were ever taken out of changes, usually for the log. A
	// change's serial number less this count is its index in changes. One with a lower serial number
	// can no longer be overwritten.
	changesProposed uint64

	// proposedNext is the position in the last proposed record. A record without the pending changes
	// must repeat it instead of next, or a crash could lose the messages in between.
	proposedNext uint64

	// dirty is set while the cursor is listed in Journal.dirty, so that the next log entry gets its
	// position and changes.
	dirty bool

	// freeScheduled is set while a timer is pending that frees the table of lent messages if it is
	// still empty; see freeLoansSoon.
	freeScheduled bool
}

// OpenCursor returns a channel's cursor, which calls deliver on another goroutine with as many messages as Want allows,
// or with none to say that Depth has changed. A new cursor starts at the messages that wait in the topic, and is
// durable after the next Flush, so that many can share a write. created is the channel's creation stamp, or 0.
func (t *Topic) OpenCursor(channel string, created uint64, deliver func([]message.Message)) (c *Cursor, isNew bool) {
	defer t.lockToPropose()()
	c = t.cursors[channel]
	if isNew = c == nil; isNew {
		// If a damaged entry may have created this channel, it starts earlier, at the messages that were kept for it.
		c = t.newCursor(channel, min(t.released+1, cmp.Or(t.lostCursorStart, noNumber)))
		c.began = c.next
	}
	if isNew || (c.created == 0 && created != 0) {
		c.created = created
		c.propose(cursorRecord{whole: isNew, next: c.proposedNext, created: created})
	}
	c.deliver, c.received = deliver, 0
	c.demand.Store(0)
	c.halted.Store(false)
	c.setDueTimer()
	return c, isNew
}

func (t *Topic) newCursor(channel string, next uint64) *Cursor {
	c := &Cursor{topic: t, channel: channel, next: next, proposedNext: next}
	t.cursors[channel] = c
	return c
}

// resume loads the committed state of the cursor. Messages that were in flight are redelivered.
func (c *Cursor) resume(committed *cursorState) {
	c.created, c.parked, c.running = committed.created, committed.unfinished.clone(), committed.running.clone()
	c.redeliver = c.takeDue()
}

// remove deletes the cursor, and proposes that to the log. The locks of lockToPropose are held.
func (c *Cursor) remove() {
	if !c.ended {
		c.ended = true
		delete(c.topic.cursors, c.channel)
		c.topic.propose(kindRemoveChannel, func(b []byte) []byte { return message.AppendText(b, c.channel) })
		if c.topic.noteRemoved(c.channel); len(c.topic.removedAt) > mostRemoved {
			c.topic.keepFrom(c.topic.released + 1)
		}
	}
}

// Depth returns the number of messages that the channel has yet to read, for the first time or
// again. Deferred ones count until the cursor parks them to await their due time. Those given back
// with SetAside do not count.
func (c *Cursor) Depth() int64 {
	c.topic.mu.Lock()
	defer c.topic.mu.Unlock()
	return c.depth() + c.inTransit.Load()
}

// depth counts the unread messages and those that are queued for redelivery. Topic.mu is held.
func (c *Cursor) depth() int64 {
	if c.ended {
		return 0
	}
	return c.topic.count(c.next, c.topic.released+1) + int64(len(c.front)+c.redeliver.count+c.requeued.count)
}

// Counts are the messages that a cursor has for its channel.
type Counts struct {
	// Waiting counts the messages that could be delivered now.
	Waiting int64

	// Deferred counts the messages that are not due yet, and that the channel does not hold.
	Deferred int64

	// Received counts all that the topic has released to the cursor since it was opened.
	Received uint64
}

// Count returns how many of the channel's messages are waiting or deferred in the cursor, and how many it has received.
func (c *Cursor) Count() Counts {
	t := c.topic
	t.mu.Lock()
	defer t.mu.Unlock()
	if c.ended {
		return Counts{Received: c.received}
	}
	unparkedDeferred := t.runTable.countDeferred(t.clock(), &t.header, c.next, t.released+1) + c.deferredAhead() + c.deferredInTransit.Load()
	unparked := c.depth() + int64(c.aside.count) + c.inTransit.Load()
	return Counts{Waiting: max(unparked-unparkedDeferred, 0), Deferred: unparkedDeferred + int64(c.parked.count), Received: c.received}
}

// deferredAhead counts the messages that come before the unread ones, although they are not due yet. Topic.mu is held.
func (c *Cursor) deferredAhead() (n int64) {
	if len(c.front)+c.redeliver.count+c.aside.count == 0 {
		return 0
	}
	now := c.topic.clock().Now()
	for _, p := range c.front {
		if p.due > now {
			n++
		}
	}
	return n + c.redeliver.countAfter(now) + c.aside.countAfter(now)
}

// Lent counts the messages that the channel holds: it got them from the cursor, and has neither
// finished nor returned them.
func (c *Cursor) Lent() int64 {
	c.topic.mu.Lock()
	defer c.topic.mu.Unlock()
	return int64(c.lent.count)
}

// RetryBytes estimates the memory for the messages that are due for another delivery. They may wait behind a backlog of any size.
func (c *Cursor) RetryBytes() int64 {
	const perMessage, perTurn = 16, 48 // a message is in the cursor and in the committed state
	c.topic.mu.Lock()
	defer c.topic.mu.Unlock()
	return int64(c.requeued.count+c.redeliver.count)*perMessage + int64(len(c.requeued.turns))*perTurn
}

// Unfinished returns the ids of the messages that were delivered, and neither finished nor returned.
func (c *Cursor) Unfinished() map[message.ID]bool {
	c.topic.mu.Lock()
	defer c.topic.mu.Unlock()
	all := make(map[message.ID]bool, c.lent.count)
	for l := range c.lent.all() {
		all[l.id] = true
	}
	return all
}

// returned returns the unfinished messages behind the cursor's position that the channel does not hold, and that so
// await another delivery. Topic.mu is held.
func (c *Cursor) returned() pendingSet {
	all := c.parked.clone()
	all.addAll(c.aside)
	all.addAll(c.redeliver)
	all.add(c.front)
	c.requeued.addTo(&all)
	return all
}

// delivered returns all unfinished messages behind the cursor's position: those that the channel
// holds, and those that await another delivery. Topic.mu is held.
func (c *Cursor) delivered() pendingSet {
	all := c.returned()
	all.add(c.lent.appendTo(nil))
	return all
}

// recordChange queues a change for the next log entry, and returns the serial number of the change. Topic.mu is held.
func (c *Cursor) recordChange(one change) uint64 {
	c.changes = append(c.changes, one)
	c.markDirty()
	return c.changesProposed + uint64(len(c.changes)) - 1
}

// recordLoan records a change of a message that the channel holds, overwriting its previous change if that is not
// proposed yet. Most messages are finished that soon, so their change is voided and never reaches the log. Topic.mu is
// held.
func (c *Cursor) recordLoan(l *loan, latest change) {
	switch {
	case l.revoked: // the log has it as finished, and the change itself would bring it back
		c.recordRevokedLoan(l, latest.gone)
	case l.lastChange < c.changesProposed:
		l.lastChange, l.unlogged = c.recordChange(latest), false
	case latest.gone && l.unlogged:
		c.changes[l.lastChange-c.changesProposed] = change{}
	default:
		c.changes[l.lastChange-c.changesProposed] = latest
	}
}

// finishLoan finishes a message that the channel holds. l is invalid afterwards. Topic.mu is held.
func (c *Cursor) finishLoan(l *loan) {
	if l.revoked {
		c.lent.revoked[l.id].ran.Store(true)
	}
	c.recordLoan(l, removal(l.pending))
	c.lent.remove(l)
}

// markDirty schedules the cursor's changes for the next entry. Topic.mu is held.
func (c *Cursor) markDirty() {
	if !c.dirty && !c.ended {
		c.dirty = true
		c.topic.journal.addDirty(c)
	}
}

// Finish marks messages that the channel holds as finished, and ignores other ids. It does not wait
// for the disk, so a crash soon afterwards may deliver them again.
func (c *Cursor) Finish(ids ...message.ID) {
	c.topic.mu.Lock()
	defer c.topic.mu.Unlock()
	for _, id := range ids {
		if l := c.lent.get(id); l != nil {
			c.finishLoan(l)
		}
	}
}

// Update notes the attempts and due times of messages that the channel has.
func (c *Cursor) Update(batch []message.Message) {
	c.topic.mu.Lock()
	defer c.topic.mu.Unlock()
	for i := range batch {
		if l := c.lent.get(batch[i].ID); l != nil {
			l.takeFrom(&batch[i])
			c.recordLoan(l, change{pending: l.pending})
		}
	}
}

// Return takes back messages that no consumer got, to deliver them before all others, or when they
// are due. It returns those that this cursor had not lent, or that were replaced or cancelled.
func (c *Cursor) Return(batch []message.Message) (others []message.Message) {
	return c.takeBack(batch, false)
}

// Requeue takes messages back from the channel, to deliver them behind the present backlog once
// they are due. An ordered cursor delivers the due ones by sequence number instead. Requeue returns
// the messages that this cursor had not lent, or that were replaced or cancelled.
func (c *Cursor) Requeue(batch []message.Message) (others []message.Message) {
	return c.takeBack(batch, true)
}

// takeBack ends the loans of messages that the channel returns unfinished, and lines them up for another delivery. With
// requeue they go behind the backlog, and otherwise to the front; an ordered cursor keeps their order. It returns the
// messages that this cursor had not lent.
func (c *Cursor) takeBack(batch []message.Message, requeue bool) (others []message.Message) {
	now := c.topic.clock().Now()
	var toPark, inTurn, first []pending
	c.topic.mu.Lock()
	defer c.topic.mu.Unlock()
	for i, m := range batch {
		if requeue && m.Due == 0 {
			m.Due = dueAtOnce // tells the next leader that the message is not in flight
		}
		p, wasLent := c.endLoan(&m)
		switch {
		case !wasLent:
			others = append(others, batch[i])
		case p.due > now && (requeue || !c.ordered):
			toPark = append(toPark, p)
		case c.ordered:
			inTurn = append(inTurn, p)
		case requeue:
			c.requeued.push(p, c.topic.released)
		default:
			first = append(first, p)
		}
	}
	at := min(c.justReturned, len(c.front)) // some may have been dropped
	c.front, c.justReturned = slices.Insert(c.front, at, first...), at+len(first)
	if len(inTurn) > 0 {
		c.redeliver.add(append(inTurn, c.front...))
		c.front = nil
	}
	c.park(toPark)
	return others
}

// endLoan takes an unfinished message back from the channel, with its attempts and due time. A revoked one ends
// here, as if it had not been lent. Topic.mu is held.
func (c *Cursor) endLoan(m *message.Message) (_ pending, wasLent bool) {
	l := c.lent.get(m.ID)
	if l == nil {
		return pending{}, false
	}
	l.takeFrom(m)
	p, revoked := l.pending, l.revoked
	c.recordLoan(l, change{pending: l.pending})
	if l.running { // the channel gives the journal up, as in a handover
		c.running.add([]pending{p})
	}
	c.lent.remove(l)
	return p, !revoked
}

// Empty drops all messages of the channel, those in flight as well.
func (c *Cursor) Empty() error {
	_, err := c.DropAll()
	return err
}

// DropAll is like Empty, and returns how many messages it has dropped, not counting those lent to the channel.
func (c *Cursor) DropAll() (int64, error) {
	c.delivering.Lock() // waits for a delivery in progress
	defer c.delivering.Unlock()
	unlock := c.topic.lockToPropose()
	n := c.depth() + int64(c.aside.count+c.parked.count)
	c.next, c.front, c.redeliver, c.requeued, c.parked = c.topic.released+1, nil, pendingSet{}, requeued{}, pendingSet{}
	c.lent, c.aside, c.running, c.began = loans{}, pendingSet{}, pendingSet{}, 0
	c.takeChanges()
	c.propose(cursorRecord{whole: true, next: c.next, created: c.created})
	unlock()
	return n, c.Flush()
}

// Moved describes the effect of moving a cursor.
type Moved struct {
	// Again counts the messages that were delivered before, and will be once more.
	Again int64

	// Skipped counts the unread messages that will not be delivered.
	Skipped int64
}

// Preview returns the effect that Move would have. Move keeps deferred messages, so they do not count as skipped.
func (c *Cursor) Preview(to uint64) Moved {
	t := c.topic
	t.mu.Lock()
	defer t.mu.Unlock()
	to = c.clamp(to)
	skipped := t.count(c.next, to)
	return Moved{Again: t.count(to, c.next), Skipped: skipped - t.runTable.countDeferred(t.clock(), &t.header, c.next, to)}
}

// clamp limits a sequence number to the range that the cursor can move to. Topic.mu is held.
func (c *Cursor) clamp(to uint64) uint64 { return min(max(to, c.topic.oldest()), c.topic.released+1) }

// Move makes the channel continue at sequence number to. Earlier messages are kept if they are deferred, or delivered and not finished. It
// returns the ids of messages that the channel holds and that will be redelivered: the channel must forget them. The caller has
// called Halt.
func (c *Cursor) Move(to uint64) map[message.ID]bool {
	defer c.topic.lockToPropose()()
	to = c.clamp(to)
	if to < c.next {
		c.topic.rewinds.Add(1)
	}
	again := map[message.ID]bool{}
	for l := range c.lent.all() {
		if l.number >= to {
			again[l.id] = true
			c.finishLoan(l)
		}
	}
	returned := c.returned()
	var gone []change
	for p := range returned.between(to, noNumber) {
		gone = append(gone, removal(p))
	}
	c.dropReturned(gone)
	dropFrom(&c.running, to)
	c.keepDeferred(to)
	c.next, c.proposedNext, c.began = to, min(c.proposedNext, to), 0
	c.proposeChanges()
	return again
}

// takeChanges removes and returns the changes that are not proposed yet, sorted. The next recordChange reuses the slice.
func (c *Cursor) takeChanges() []change {
	c.checkRunning()
	changes := c.changes
	c.changes, c.changesProposed = changes[:0], c.changesProposed+uint64(len(changes))
	if cap(changes) > maxChanges || c.lent.count == 0 { // the buffer is not worth keeping
		c.changes = nil
	}
	c.freeLoansSoon()
	voided := func(one change) bool { return one.number == 0 } // see recordLoan
	return lastOfEach(slices.DeleteFunc(changes, voided))
}

// freeLoansSoon frees the table of the messages that the channel holds, if it is large, and is
// empty both now and a moment later. Otherwise each of a thousand channels would keep the memory of
// its largest burst. Topic.mu is held.
func (c *Cursor) freeLoansSoon() {
	const small, moment = 16, 100 * time.Millisecond // a busy channel then makes few new tables
	if c.freeScheduled || c.lent.count > 0 || len(c.lent.slots) <= small {
		return
	}
	c.freeScheduled = true
	time.AfterFunc(moment, func() {
		c.topic.mu.Lock()
		defer c.topic.mu.Unlock()
		if c.freeScheduled = false; c.lent.count == 0 {
			c.lent = loans{}
		}
	})
}

// proposeChanges queues the cursor's position and changes for the log, in several records if there are many. A crash
// may lose the later records, so none moves the position past a change that is still to come: messages may then be
// redelivered, but not lost. The locks of lockToPropose are held.
func (c *Cursor) proposeChanges() {
	changes := c.takeChanges()
	for most := c.topic.journal.o.maxChanges; len(changes) > most; changes = changes[most:] {
		c.propose(cursorRecord{next: max(c.proposedNext, min(c.next, changes[most].number)), changes: changes[:most]})
	}
	c.propose(cursorRecord{next: c.next, changes: changes})
}

// propose queues a record of the cursor for the next log entry. The locks of lockToPropose are held.
func (c *Cursor) propose(rec cursorRecord) {
	rec.channel, c.proposedNext = c.channel, rec.next
	if !c.ended {
		c.topic.propose(kindCursor, rec.append)
	}
}

// appendFinished encodes a record that finishes the originals of moved messages, for the entry that stores their
// copies. The cursor itself changes only after the write, in dropMoved. Journal.mu is held.
func (c *Cursor) appendFinished(b []byte, ids []message.ID) []byte {
	c.topic.mu.Lock()
	defer c.topic.mu.Unlock()
	rec := cursorRecord{channel: c.channel, next: c.proposedNext}
	for _, id := range ids {
		if c.isAmbiguous(id) {
			continue
		}
		if l := c.lent.get(id); l != nil {
			rec.changes = append(rec.changes, removal(l.pending))
		} else if number, picked := c.picked[id]; picked {
			rec.changes = append(rec.changes, removal(pending{number: number}))
		}
	}
	if c.ended || c.topic.removed || len(rec.changes) == 0 {
		return b
	}
	return appendRecord(b, kindCursor, c.topic.name, rec.append)
}

// isAmbiguous reports whether a lent message and another, picked one share an id. A move then leaves
// it to its caller to finish the original. Topic.mu is held.
func (c *Cursor) isAmbiguous(id message.ID) bool {
	number, picked := c.picked[id]
	l := c.lent.get(id)
	return picked && l != nil && l.number != number
}

// dropMoved forgets the originals of moved messages, once the entry that finishes them and stores their copies is
// written.
func (c *Cursor) dropMoved(ids []message.ID) {
	c.topic.mu.Lock()
	defer c.topic.mu.Unlock()
	for _, id := range ids {
		if l := c.lent.get(id); l != nil && !c.isAmbiguous(id) {
			if l.lastChange >= c.changesProposed { // a change that is not proposed yet would bring the message back
				c.recordLoan(l, removal(l.pending))
			}
			c.lent.remove(l)
		}
	}
}

// Find returns the sequence number at which a replay from p begins; see Topic.Find.
func (c *Cursor) Find(p Point) (uint64, error) { return c.topic.Find(p) }

// Topic returns the name of the cursor's topic.
func (c *Cursor) Topic() string { return c.topic.name }

// Retains reports whether the cursor's topic keeps finished messages.
func (c *Cursor) Retains() bool { return c.topic.Retains() }

// Flush returns when the log has the changes of the cursor.
func (c *Cursor) Flush() error { return c.topic.journal.Flush() }
