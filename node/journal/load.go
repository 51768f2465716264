package journal

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// A restore appends messages that only some channels need. Each is stored once. A cursor stays before the messages that its channel needs
// without exception. It moves past the others, and lists those that it needs as unfinished, in a few bytes each.

// Owed is a message that a channel has yet to finish.
type Owed struct {
	// Index is the message's place in the batch that is loaded.
	Index int

	Attempts uint16
	Due      int64 // ns since the Unix epoch
}

// ErrWaiting refuses a load that would release earlier messages. Nothing was stored.
var ErrWaiting = errors.New("messages wait in the topic")

// changeBytes is the most that a change takes in a record.
const changeBytes = 24

// restorePlan holds what an entry does beside publishing the messages with sequence numbers in [first, end).
type restorePlan struct {
	topic      *Topic
	first, end uint64

	// jumps moves each cursor whose channel does not need the whole batch as it is.
	jumps []jump
}

// jump moves a cursor from the first message of a load to a later one.
type jump struct {
	cursor *Cursor

	// to is the cursor's new position. The channel needs all messages from there on.
	to uint64

	// unfinished lists the restored messages before the cursor's new position that the channel has
	// yet to finish.
	unfinished []pending
}

// Load publishes a batch of a backup, even if the topic is paused. Each channel gets only the messages that owed lists
// for it, by rising index. The messages and the channels' positions are stored together, or not at all.
func (t *Topic) Load(batch []message.Message, owed func(channel string) []Owed) error {
	defer t.excludePublishers()() // so that the numbers of the messages are known
	size, err := t.admit(batch)
	if err != nil || len(batch) == 0 {
		return err
	}
	if t.Waiting() > 0 { // releasing the batch to the channels would release these earlier messages too
		return ErrWaiting
	}
	l, listed := t.planRestore(batch, owed)
	const roomForCursors = chunkBytes / 2 // so that even a message of MaxBatch bytes fits
	if size+listed*changeBytes > MaxBatch+roomForCursors {
		return fmt.Errorf("%w: the channels need %d separate entries for the batch", ErrTooLarge, listed)
	}
	for _, j := range l.jumps { // a cursor must reach the start of the batch before it can jump into it
		if err := j.cursor.passOver(l.first, j.cursor.keepUnfinished); err != nil {
			return err
		}
	}
	return t.journal.submit(func(e *entry) {
		e.batches = append(e.batches, published{topic: t, batch: batch})
		e.restores = append(e.restores, l)
		e.bytes += size + listed*changeBytes
	})
}

// planRestore works out where each cursor must stand after a restored batch, so that its channel gets only the messages
// that owed names. listed counts the owed messages behind the new positions, which the entry must list one by one.
func (t *Topic) planRestore(batch []message.Message, owed func(channel string) []Owed) (l *restorePlan, listed int) {
	t.mu.Lock()
	first, cursors := t.last+1, maps.Clone(t.cursors)
	t.mu.Unlock()
	l = &restorePlan{topic: t, first: first, end: first + uint64(len(batch))}
	for _, channel := range slices.Sorted(maps.Keys(cursors)) {
		earlier, firstUnread := cutUnread(batch, owed(channel))
		if firstUnread == 0 { // the channel needs the whole batch, so its cursor stays
			continue
		}
		j := jump{cursor: cursors[channel], to: first + uint64(firstUnread)}
		for _, o := range earlier {
			j.unfinished = append(j.unfinished, pending{first + uint64(o.Index), o.Due, o.Attempts})
		}
		l.jumps = append(l.jumps, j)
		listed += len(earlier)
	}
	return l, listed
}

// cutUnread finds the longest suffix of the batch that a channel needs exactly as published, so that its cursor can simply
// stand before it. It returns the owed messages before that suffix, and the index at which the suffix begins.
func cutUnread(batch []message.Message, owed []Owed) (earlier []Owed, unread int) {
	for unread = len(batch); len(owed) > 0; unread-- {
		m := &batch[unread-1]
		if owed[len(owed)-1] != (Owed{unread - 1, m.Attempts, m.Due}) {
			break
		}
		owed = owed[:len(owed)-1]
	}
	return owed, unread
}

// append encodes the records that go with a restored batch: they release it to the channels, even in a paused topic,
// and move the cursors. Journal.mu is held.
func (l *restorePlan) append(b []byte) []byte {
	t := l.topic
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.open && !t.removed { // the topic goes on holding messages back, but only those after the batch
		b = appendRecord(b, kindOpen, t.name, func(b []byte) []byte { return appendUints(appendBool(b, t.open), l.end-1) })
	}
	for _, j := range l.jumps {
		if !j.cursor.ended {
			rec := cursorRecord{channel: j.cursor.channel, next: j.to, changes: insertions(j.unfinished)}
			b = appendRecord(b, kindCursor, t.name, rec.append)
		}
	}
	return b
}

// apply moves each cursor past the restored messages that its channel does not need. It runs once the batch is stored,
// before any cursor can read it. The locks of lockToPropose are held.
func (l *restorePlan) apply() {
	if t := l.topic; !t.open {
		t.releaseThrough(l.end - 1) // append may have done so, but the topic may have been paused since
	}
	for _, j := range l.jumps {
		c := j.cursor
		c.markDirty()         // a record that was proposed during the write has the old position
		if c.next < l.first { // a replay has begun meanwhile, and covers these messages
			for _, p := range j.unfinished {
				c.recordChange(removal(p))
			}
			continue
		}
		c.keepUnfinished(j.unfinished)
		c.next, c.proposedNext = j.to, j.to
		notOwed := j.to - l.first - uint64(len(j.unfinished))
		c.received -= notOwed // offerReleased will count the whole batch as received
	}
}

// keepUnfinished queues messages that the cursor has skipped and must still deliver. Deferred ones
// wait in c.parked until they are due, except in an ordered cursor, where no message may overtake
// them. Topic.mu is held.
func (c *Cursor) keepUnfinished(list []pending) {
	now := c.topic.clock().Now()
	var due, later []pending
	for _, p := range list {
		if p.due > now && !c.ordered {
			later = append(later, p)
		} else {
			due = append(due, p)
		}
	}
	c.redeliver.add(due)
	c.park(later)
}

// restoreOf returns the cursor moves that the entry makes to restore a batch of a backup into t, or nil.
func (e *entry) restoreOf(t *Topic) *restorePlan {
	for _, l := range e.restores {
		if l.topic == t {
			return l
		}
	}
	return nil
}
