package spool

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/internal/invariants"
	"github.com/nsqmesh/nsqmesh/node/message"
)

const (
	// delayTick is the shortest time between two searches for due messages.
	delayTick = 10 * time.Millisecond

	// clockCheck is the longest such time, because the wall clock may be set meanwhile.
	clockCheck = time.Second

	// promoteBytes limits the due messages that are appended to the queue under one lock.
	promoteBytes = 256 << 10

	// maxPromoteDelay limits how long due messages behind a backlog are left to form a batch.
	maxPromoteDelay = 10 * time.Second
)

// Delays are the deferred messages that Put was given for a channel. They wait beside its queue, where they are in
// nobody's way, and go to its end when they are due. So a message is written when it comes, when its file
// is sorted, and when it is due. Queue.mu guards Delays.
//
// An overdue message is one that is due and still here. It counts for the queue's Depth, and is delivered from here
// if the queue has no other, so a full disk does not stop consumers.
type Delays struct {
	q     *Queue
	store delayStore

	// notDue counts the messages in store that are not overdue. It may be read without the lock.
	notDue atomic.Int64

	// overdue holds the due messages that are still in store, in the order in which they became due.
	// Some after the first may have left.
	overdue []*delay

	// onDue tells the channel that messages have become due. It is nil before Start, and no timer
	// runs until then.
	onDue func()

	timer *time.Timer

	// wakeAt is when timer fires, in Unix nanoseconds. It has the value never while no timer is set.
	wakeAt int64

	// promoting is set while promote runs or waits to retry, so that only one does.
	promoting bool

	// holds counts the calls of Hold that have not been released. While there is one, no message
	// moves to the queue.
	holds int32
}

// Delays returns the messages that wait beside the queue. Only a queue with a deliver function has any.
func (q *Queue) Delays() *Delays { return &q.delays }

// Count returns how many messages are not due yet. It does not wait for the disk.
func (d *Delays) Count() int64 { return d.notDue.Load() }

// Start lets messages become due. onDue is called without a lock when that has raised the queue's Depth.
func (d *Delays) Start(onDue func()) {
	d.q.mu.Lock()
	defer d.q.mu.Unlock()
	d.onDue = onDue
	d.wakeBy(0)
}

// loaded counts the messages of a store that has just been loaded.
func (d *Delays) loaded() {
	for range d.store.entries {
		d.notDue.Add(1)
	}
	d.markOverdue()
	d.wakeBy(0)
}

// put stores the messages of a batch that are not due, and appends the others to the queue.
func (d *Delays) put(batch []message.Message) error {
	q, now := d.q, d.q.o.Clock.Now()
	var later, due []message.Message
	for _, m := range batch {
		if m.Due > now {
			later = append(later, m)
		} else {
			due = append(due, m)
		}
	}
	if err := q.markUsed(); err != nil {
		return err
	}
	stored, err := d.store.put(later)
	if err != nil && q.reclaim() {
		stored, err = d.store.put(later)
	}
	if err != nil {
		return fmt.Errorf("write deferred messages of disk queue %s: %w", q.files.name, err)
	}
	q.unsynced += int64(len(stored))
	if err := q.storeWhole(due); err != nil {
		d.store.remove(stored)
		return err
	}
	d.notDue.Add(int64(len(stored)))
	q.report(invariants.Spooled, later)
	for _, e := range stored {
		d.wakeBy(e.due)
	}
	return nil
}

// wakeBy sets the timer for a time on the wall clock, unless it fires earlier or has nothing to do.
func (d *Delays) wakeBy(at int64) {
	if at >= d.wakeAt || d.onDue == nil || len(d.store.all) == 0 {
		return
	}
	now := d.q.o.Clock.Now()
	after := min(max(time.Duration(at-now), delayTick), clockCheck)
	if at = now + int64(after); at < d.wakeAt {
		d.stopTimer()
		d.timer, d.wakeAt = time.AfterFunc(after, d.onTimer), at
	}
}

func (d *Delays) stopTimer() {
	if d.timer != nil {
		d.timer.Stop()
	}
	d.timer, d.wakeAt = nil, never
}

// onTimer counts the messages that have become due as waiting, and sets the timer for the next one.
// Then, without the lock, it wakes the channel, and moves the due messages to the end of the queue
// unless that is under way or not worthwhile yet.
func (d *Delays) onTimer() {
	q := d.q
	q.mu.Lock()
	d.stopTimer()
	if q.halted.Load() {
		q.mu.Unlock()
		return
	}
	nextDue := d.markOverdue()
	d.wakeBy(nextDue)
	hasOverdue := len(d.overdue) > 0
	startsPromoting := !d.promoting && d.shouldPromote()
	if startsPromoting {
		d.promoting = true
	}
	q.mu.Unlock()

	if hasOverdue {
		d.onDue()
	}
	if startsPromoting {
		d.promote()
	}
}

// shouldPromote reports whether overdue messages should move to the queue now, and otherwise sets the timer for them.
// Behind a backlog they wait anyway, so they first gather for a while: a thousand channels that each move a few at a
// time leave the disk no time for publishers.
func (d *Delays) shouldPromote() bool {
	q := d.q
	if len(d.overdue) == 0 {
		return false
	}
	fillsBatch := len(d.overdue) >= pullBatch
	hasBacklog := q.unread >= pullBatch
	if fillsBatch || !hasBacklog {
		return true
	}
	now := q.o.Clock.Now()
	backlogAge := now - q.oldest.Load()
	at := d.overdue[0].due + min(backlogAge/4, int64(maxPromoteDelay))
	d.wakeBy(at)
	return now >= at
}

// markOverdue lets the messages that have become due count as waiting, and returns when the next one does.
func (d *Delays) markOverdue() (next int64) {
	q := d.q
	overdue, next := d.store.markOverdue(q.o.Clock.Now())
	if len(overdue) > 0 && q.Depth() == 0 {
		q.oldest.Store(overdue[0].timestamp)
	}
	d.overdue = append(d.overdue, overdue...)
	q.depth.Add(int64(len(overdue))) // first, so that a drain never finds them in neither count
	d.notDue.Add(-int64(len(overdue)))
	return next
}

// promote moves the overdue messages to the end of the queue, which frees their memory.
func (d *Delays) promote() {
	for {
		more, err := d.promoteSome()
		if err != nil {
			d.q.logFailure("failed to append due messages to disk queue", err)
			time.AfterFunc(pullRetry, d.promote)
		}
		if err != nil || !more {
			return
		}
	}
}

// promoteSome moves one batch of overdue messages to the end of the queue. If none should move now,
// it clears d.promoting and returns false.
func (d *Delays) promoteSome() (more bool, err error) {
	q := d.q
	if q.o.Copying != nil {
		q.o.Copying <- struct{}{}
		defer func() { <-q.o.Copying }()
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if d.holds > 0 || q.halted.Load() || !d.shouldPromote() {
		d.promoting = false
		return false, nil
	}
	batch, entries, _, err := d.read(d.overdue, pullBatch, promoteBytes)
	if err != nil {
		return true, err
	}
	n, err := q.store(batch, counted, nil)
	d.discard(entries[:n])
	return true, err
}

// take is like Queue.take for overdue messages.
func (d *Delays) take(into []message.Message, n int) ([]message.Message, error) {
	batch, entries, _, err := d.read(d.overdue, n, pullBytes)
	d.q.report(invariants.Unspooled, batch)
	d.discard(entries)
	return append(into, batch...), err
}

// read returns up to n messages from the front of a list with their entries, and the rest of the list. It skips those
// that have left, and drops damaged ones. It returns none only at the end of the list, or with an error.
func (d *Delays) read(list []*delay, n, maxBytes int) (batch []message.Message, entries, rest []*delay, _ error) {
	var r delayReader
	var damaged []*delay
	defer func() {
		r.close()
		if len(damaged) > 0 {
			d.q.o.Log.Error("damaged deferred messages were skipped", "queue", d.q.files.name, "count", len(damaged))
			d.remove(damaged)
		}
	}()
	for ; len(list) > 0 && len(batch) < n && maxBytes > 0; list = list[1:] {
		e := list[0]
		if e.hasLeft() {
			continue
		}
		switch m, err := r.message(list[:min(len(list), n-len(batch))]); {
		case err == nil:
			batch, entries = append(batch, m), append(entries, e)
			maxBytes -= int(e.size)
		case errors.Is(err, files.ErrDamaged):
			damaged = append(damaged, e)
		case len(batch) == 0:
			return nil, nil, list, err
		default: // the error will recur on the next call
			return batch, entries, list, nil
		}
	}
	return batch, entries, list, nil
}

// remove stops counting those of the messages that are still there, and discards them.
func (d *Delays) remove(entries []*delay) {
	for _, e := range entries {
		d.uncount(e)
	}
	d.discard(entries)
}

// uncount subtracts a message from the counter that has it: the queue's depth, or notDue.
func (d *Delays) uncount(e *delay) {
	switch {
	case e.hasLeft():
	case e.overdue:
		d.q.depth.Add(-1)
	default:
		d.notDue.Add(-1)
	}
}

// discard removes messages from their files. Unlike remove, it leaves the counters to the caller.
func (d *Delays) discard(entries []*delay) {
	d.store.remove(entries)
	if first := slices.IndexFunc(d.overdue, func(e *delay) bool { return !e.hasLeft() }); first >= 0 {
		d.overdue = d.overdue[first:]
	} else {
		d.overdue = nil
	}
}

// clear drops all messages, and returns how many.
func (d *Delays) clear() (n int64, _ error) {
	for e := range d.store.entries {
		d.uncount(e)
		n++
	}
	d.overdue = nil
	d.stopTimer()
	return n, d.store.clear()
}

// closeIdle syncs the files, or removes their directory if there are none.
func (d *Delays) closeIdle() error {
	if d.q.inUse() && len(d.store.all) == 0 {
		return d.store.clear()
	}
	return d.store.sync()
}

// Hold keeps messages from moving to the queue until release is called, so that a pass over both meets each once.
func (d *Delays) Hold() (release func()) {
	q := d.q
	q.deliverMu.Lock() // deliver may be putting messages here
	defer q.deliverMu.Unlock()
	q.mu.Lock()
	defer q.mu.Unlock()
	d.holds++
	return func() {
		for d.closeHole() {
		}
		q.mu.Lock()
		defer q.mu.Unlock()
		d.holds--
		d.wakeBy(0)
	}
}

// closeHole rewrites a file that a stop would otherwise have to, and reports whether it did.
func (d *Delays) closeHole() bool {
	d.q.mu.Lock()
	defer d.q.mu.Unlock()
	s := &d.store
	i := slices.IndexFunc(s.all, func(f *delayFile) bool { return f != s.current && f.hasHoles() })
	if i < 0 || d.q.closed {
		return false
	}
	err := s.rewrite(s.all[i])
	s.logFailure(err)
	return err == nil
}

// DropExpired drops the messages whose timestamps are expired, and returns how many. It may end early after limit.
func (d *Delays) DropExpired(expired func(timestamp int64) bool, limit int) int64 {
	d.q.mu.Lock()
	defer d.q.mu.Unlock()
	var old []*delay
	for _, f := range d.store.all {
		if len(old) >= limit || !expired(f.oldest) {
			continue
		}
		f.oldest = never
		for e := range f.entries {
			if expired(e.timestamp) {
				old = append(old, e)
			} else {
				f.oldest = min(f.oldest, e.timestamp)
			}
		}
	}
	if len(old) == 0 || d.q.markUsed() != nil {
		return 0
	}
	d.remove(old)
	return int64(len(old))
}

// Browse is like Queue.Browse. The bookmarks are ids, because positions change.
func (d *Delays) Browse(from uint64, yield func(bookmark uint64, m *message.Message) bool) (next uint64, err error) {
	next = from
	for n := browseMessages; ; n *= 2 {
		s, through := d.selectByID(message.ID(from), n)
		for {
			batch, err := s.Scan()
			if err != nil {
				return next, err
			}
			if len(batch) == 0 {
				break
			}
			for i := range batch {
				if next = uint64(batch[i].ID); !yield(next, &batch[i]) {
					return next, nil
				}
				next++
			}
		}
		if through == math.MaxUint64 {
			return next, nil
		}
		from = uint64(through) + 1
	}
}

// selectByID chooses all messages from one id through another, in that order. These are at least n, or all that follow.
func (d *Delays) selectByID(from message.ID, n int) (_ *Selection, through message.ID) {
	var chosen []*delay
	var highest message.ID
	through = math.MaxUint64
	d.q.mu.Lock()
	for _, f := range d.store.all {
		if f.highest < from || f.lowest > through {
			continue
		}
		for e := range f.entries {
			if e.id >= from && e.id <= through {
				chosen, highest = append(chosen, e), max(highest, e.id)
			}
		}
		if len(chosen) >= n { // later files mostly have higher ids
			through = highest
		}
	}
	d.q.mu.Unlock()
	slices.SortFunc(chosen, func(a, b *delay) int { return cmp.Compare(a.id, b.id) })
	return &Selection{delays: d, rest: chosen}, through
}
