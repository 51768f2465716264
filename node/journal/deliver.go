package journal

import (
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
	"github.com/nsqmesh/nsqmesh/node/message"
)

const (
	// readMessages is the most messages in one read. More would hold Topic.mu for longer, and fewer
	// would take it more often.
	readMessages = 256

	// readBytes is the size of bodies at which a read ends, which bounds the memory of a batch.
	readBytes = 1 << 20

	// readSteps is the most messages that one read passes, parked and skipped ones included, so that
	// a long stretch of those does not hold Topic.mu.
	readSteps = 4096

	// aheadBytes and aheadRuns limit the runs that are prefetched with one. Higher limits delay the
	// first message, and lower ones open a file more often.
	aheadBytes = runBytes
	aheadRuns  = 64

	// readRetry is the pause after a failed read, and for a message whose id is still in use.
	readRetry = time.Second

	// leaseRetry is how often a cursor checks whether this node's leadership is confirmed again.
	// Deliveries resume up to that much late.
	leaseRetry = 20 * time.Millisecond
)

// Want sets how many messages deliver may be given from now on. It never blocks.
func (c *Cursor) Want(n int) {
	c.demand.Store(int64(n))
	c.pullIfWanted()
}

// Arrived is called from within deliver, once the channel counts the batch itself. Until then Depth includes it.
func (c *Cursor) Arrived() {
	c.inTransit.Store(0)
	c.deferredInTransit.Store(0)
}

// InDoubt reports whether another node may lead the journal by now, and may have delivered the cursor's messages.
func (c *Cursor) InDoubt() bool { return c.topic.journal.leaseExpired() }

// leaseExpired reports whether another node may lead the journal by now.
func (j *Journal) leaseExpired() bool {
	return j.replica.replicated && (j.hasEnded() || !j.replica.member.Confirmed())
}

func (j *Journal) hasEnded() bool {
	select {
	case <-j.done:
		return true
	default:
		return false
	}
}

// Halt stops deliveries: when it returns, deliver is not running and will not be called before Resume.
func (c *Cursor) Halt() {
	c.halted.Store(true)
	c.delivering.Lock()
	defer c.delivering.Unlock()
}

// Resume delivers again after Halt.
func (c *Cursor) Resume() {
	c.halted.Store(false)
	c.pullIfWanted()
	go c.Announce() // parked messages may have become due meanwhile
}

// pullIfWanted starts the goroutine that delivers, if the channel has demand and none is running.
func (c *Cursor) pullIfWanted() {
	if c.demand.Load() > 0 && !c.halted.Load() && c.pulling.CompareAndSwap(false, true) {
		c.topic.journal.readers.Go(func() {
			invariants.Lag()
			for c.pull() {
			}
		})
	}
}

// pull delivers one batch. It returns false when there is no demand or no message left, and after a read error.
func (c *Cursor) pull() bool {
	c.delivering.Lock()
	defer c.delivering.Unlock()
	if c.InDoubt() && c.Depth() > 0 {
		if !c.topic.journal.hasEnded() && !c.halted.Load() {
			c.pullAfter(leaseRetry)
		} else {
			c.pulling.Store(false)
		}
		return false
	}
	r := reading{Cursor: c, forDeliver: true}
	err := r.read(int(min(c.demand.Load(), readMessages)))
	if r.steps > 0 { // the cursor has moved, though the batch is empty if all messages were parked or skipped
		c.demand.Add(-int64(len(r.batch)))
		c.deliver(r.batch)
		c.Arrived()
		return true
	}
	if err != nil {
		c.topic.journal.o.Log.Error("failed to read the journal", "topic", c.topic.name, "channel", c.channel, "err", err)
		c.pullAfter(readRetry)
		return false
	}
	if c.pulling.Store(false); c.Depth() > 0 { // a message or demand may have arrived just as read gave up
		c.pullIfWanted()
	}
	return false
}

// pullAfter retries delivery after a pause. c.pulling stays set meanwhile, so no other goroutine starts.
func (c *Cursor) pullAfter(pause time.Duration) {
	time.AfterFunc(pause, func() {
		c.pulling.Store(false)
		c.pullIfWanted()
	})
}

// Take removes up to n messages from the cursor's queues and returns them, without calling deliver.
// They stay unfinished until the caller finishes them. Messages that are parked until their due
// time come last, and those given back with SetAside are left out. Deliveries wait meanwhile.
func (c *Cursor) Take(n int) ([]message.Message, error) {
	c.delivering.Lock()
	defer c.delivering.Unlock()
	r := reading{Cursor: c}
	if err := r.read(n); len(r.batch) == 0 {
		return nil, err
	}
	return r.batch, nil
}

// Oldest returns up to n messages without removing them, and a function that removes them. The caller ensures that nothing is delivered
// meanwhile.
func (c *Cursor) Oldest(n int) (batch []message.Message, remove func(), err error) {
	c.endAside() // or Take would miss the messages that the channel has given back with SetAside
	if batch, err = c.Take(n); len(batch) == 0 {
		return nil, nil, err
	}
	t := c.topic
	t.mu.Lock()
	defer t.mu.Unlock()
	taken, isTaken := make([]pending, 0, len(batch)), map[uint64]bool{}
	for i := range batch {
		if p, ok := c.endLoan(&batch[i]); ok { // it is there unless the channel was emptied just now
			taken, isTaken[p.number] = append(taken, p), true
		}
	}
	c.front = append(taken, c.front...)
	return batch, func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		c.front = slices.DeleteFunc(c.front, func(p pending) bool {
			if isTaken[p.number] {
				c.recordChange(removal(p))
			}
			return isTaken[p.number]
		})
	}, nil
}

// origin says where peek has found the next message of a cursor.
type origin int

const (
	nowhere origin = iota
	inFront
	inTopic // it was never delivered
)

// peek returns the next message to deliver, and whether it is unread (inTopic) or was read before (inFront). With
// parkedToo, messages that are not due yet follow all others. Topic.mu is held.
func (c *Cursor) peek(parkedToo bool) (pending, origin) {
	t := c.topic
	if next, _ := t.nextUndropped(c.next); next > c.next {
		c.next = max(c.next, min(next, t.released+1))
	}
	switch {
	case c.ended:
		return pending{}, nowhere
	case len(c.front) > 0: // the front needs no refill
	case c.redeliver.count > 0:
		c.front = c.redeliver.takeFirst()
	case c.requeued.hasBefore(c.next):
		c.front = c.requeued.takeBefore(c.next)
	case c.next <= t.released:
		return pending{number: c.next}, inTopic
	case c.requeued.count > 0:
		c.front = c.requeued.takeBefore(noNumber)
	case parkedToo && c.parked.count > 0:
		c.front = c.parked.takeFirst()
	default:
		return pending{}, nowhere
	}
	return c.front[0], inFront
}

// advance moves past the message that peek has returned. Topic.mu is held.
func (c *Cursor) advance(where origin) {
	c.justReturned = 0
	if where == inFront {
		c.front = c.front[1:]
	} else {
		c.next++
	}
}

// reading is one read of a cursor.
type reading struct {
	*Cursor

	// forDeliver is set if the batch goes to deliver, and so counts as in transit. A read without it,
	// as by Take, also returns messages that are not due.
	forDeliver bool

	batch []message.Message

	// bytes is the size of the bodies in batch.
	bytes int

	// steps counts the messages that the read has lent, parked or skipped.
	steps int

	// toPark collects the messages that are to wait in the cursor, without their bodies, until they
	// are due. They are parked together, before Topic.mu is released.
	toPark []pending

	// piece has the stored messages that were loaded last, or is nil.
	piece *piece

	// pieceRun is the run from which piece was loaded.
	pieceRun *run

	// pieceFor is the sequence number for which piece was loaded. If piece lacks it, that message is
	// gone.
	pieceFor uint64
}

// read adds up to n messages to r.batch, and records that the channel holds them. It skips duplicates, and parks
// messages that are due much later: they wait in the cursor without their bodies. After an error the batch keeps what
// it has.
func (r *reading) read(n int) error {
	t := r.topic
	t.mu.Lock()
	defer t.mu.Unlock()
	defer func() { r.park(r.toPark) }()
	parkFrom := int64(0) // messages due after this are parked; set lazily, to spare most reads the clock
	for len(r.batch) < n && r.bytes < readBytes && r.hasStepsLeft() && !r.halted.Load() {
		p, where := r.peek(!r.forDeliver)
		if where == nowhere {
			break
		}
		published := r.piece.find(p.number)
		if published == nil {
			if more, err := r.load(p, where, n-len(r.batch)); !more {
				return err
			}
			continue
		}
		out := *published
		p.applyTo(&out)
		p.takeFrom(&out) // now both have the latest attempts and due time, or else those of the publish
		if out.Attempts == 0 && out.Due > out.Timestamp && published.DueAhead(r.topic.clock().Now()) > 0 {
			out.Due = published.Due // the channel corrects for clock skew, so it needs the due time as published
		}
		if parkFrom == 0 && p.due != 0 {
			parkFrom = r.topic.clock().Now() + int64(t.parkingDelay())
		}
		r.advance(where)
		r.steps++
		switch sameID := r.lent.get(out.ID); {
		case sameID != nil && sameID.published == out.Timestamp: // it was stored twice, and the one that the channel has stands for both
			r.drop(p, where)
		case sameID != nil: // ids repeat if the clock was set back, and answers name only the id
			p.due = max(p.due, r.topic.clock().Now()+int64(readRetry))
			fallthrough
		case r.forDeliver && !r.ordered && p.due > parkFrom && out.Timestamp < parkFrom: // a later timestamp is clock skew
			r.recordChange(change{pending: p})
			r.toPark = append(r.toPark, p)
		default:
			r.lend(out, loan{pending: p, id: out.ID, published: out.Timestamp, unlogged: where == inTopic})
		}
	}
	return nil
}

// hasStepsLeft bounds how many messages one read passes. Take has no bound while it only skips messages, because its
// empty batch would look like an empty cursor.
func (r *reading) hasStepsLeft() bool {
	return r.steps < readSteps || (!r.forDeliver && len(r.toPark) == 0)
}

// drop finishes a message that the cursor has just passed, without delivering it. One that was never read before
// (inTopic) is not listed as unfinished, so saving the cursor's new position is enough.
func (r *reading) drop(p pending, where origin) {
	if where != inTopic {
		r.recordChange(removal(p))
	}
	r.markDirty()
}

// lend adds a message to the batch for the channel, and tracks it as a loan until it is finished or returned. A batch
// for deliver is also counted as under way, so that Depth includes it until the channel has it.
func (r *reading) lend(m message.Message, l loan) {
	l.lastChange = r.recordChange(change{pending: l.pending, gone: l.running, running: l.running})
	if r.lent.add(l); l.running {
		r.revokeLoan(r.lent.get(l.id), &RevokedCopy{Channel: r.channel, why: message.ByCancel})
	}
	if r.batch == nil {
		r.batch = make([]message.Message, 0, min(r.depth()+1, max(r.demand.Load(), 1), readMessages))
	}
	r.batch, r.bytes = append(r.batch, m), r.bytes+len(m.Body)
	if !r.forDeliver {
		return
	}
	if len(r.batch) == 1 {
		r.inTransitTime = m.Timestamp // OldestTime reports it
	}
	r.inTransit.Add(1)
	if m.Due != 0 && m.Due > r.topic.clock().Now() {
		r.deferredInTransit.Add(1)
	}
}

// load reads the run that has message p into r.piece, or skips p if it is lost. n is how many more messages the batch can
// take. It releases Topic.mu while it reads the disk, and reports whether the caller should read on.
func (r *reading) load(p pending, where origin, n int) (more bool, err error) {
	t := r.topic
	table := t.runTable
	found := table.find(p.number)
	loadedInVain := found == r.pieceRun && p.number == r.pieceFor // the last call loaded this run for p, and p is not in it
	if found == nil || found.first > p.number || loadedInVain {
		r.advance(where)
		r.drop(p, where)
		r.steps++
		return true, nil
	}
	r.piece, r.pieceRun, r.pieceFor = found.cachedAt(p.number), found, p.number
	if r.piece != nil {
		return true, nil
	}
	if len(r.batch) > 0 && found.length >= smallRun { // do not make the batch wait for the disk
		return false, nil
	}
	r.park(r.toPark) // so that the cursor's counts include these messages while the lock is released
	r.toPark = r.toPark[:0]
	t.mu.Unlock()
	defer t.mu.Lock()
	w, ahead := readHint{from: p.number, count: 1}, []*run(nil)
	if where == inTopic {
		w.count = n
		ahead = runsAhead(table, found, w)
	}
	r.piece, err = t.journal.replica.load(table, found, w, ahead...)
	if r.piece == nil {
		r.pieceRun = nil
	}
	return err == nil, err
}

// runsAhead returns the following runs that are worth prefetching, because opening the file costs more than reading a
// small run. Beyond the size of a section, it takes only runs that are wholly wanted.
func runsAhead(table *runTable, current *run, w readHint) []*run {
	runs, size := runsFrom(table.all(), current.end), current.length
	for n, r := range runs {
		size += r.length
		wanted := size <= sectionBytes || (size <= aheadBytes && r.end-w.from <= uint64(w.count))
		inReach := wanted && n < aheadRuns && r.at.File == current.at.File
		if !inReach || r.cached.Load() != nil || r.health.Load() != intact {
			return runs[:n]
		}
	}
	return runs
}
