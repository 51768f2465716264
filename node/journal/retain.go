package journal

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/typed"
)

// Retention says for how long a topic keeps messages that all channels have finished, so that they can be delivered again. The zero
// value keeps none.
type Retention struct {
	Age   time.Duration // since they were published; 0 is no limit
	Bytes int64         // of all messages of the topic; 0 is no limit

	// The policy that asks for it. They are only stored.
	Version  uint64 // rises with each change in the mesh
	FromFile bool   // it is in the config file of one node
}

// Keeps reports whether r keeps any finished messages.
func (r Retention) Keeps() bool { return r.Age > 0 || r.Bytes > 0 }

const retainCheck = time.Second // between scans for expired messages

// Retain sets the retention. Without one, finished messages are removed at once. The log records which messages are kept, so they are the
// same on all replicas.
func (t *Topic) Retain(r Retention) {
	on := r.Keeps()
	j := t.journal
	j.mu.Lock()
	defer j.mu.Unlock()
	t.mu.Lock()
	defer t.mu.Unlock()
	t.retention = r
	switch {
	case t.removed:
	case on != t.retains:
		t.recorded = r
		t.retainFrom(on, t.firstUnread())
		j.next.applied = append(j.next.applied, func() { j.toFree[t] = true })
	case on && r != t.recorded:
		t.recorded = r
		t.retainFrom(on, t.firstRetained)
	}
}

// retainFrom records in the next entry whether finished messages are retained, and from which number on. j.mu and t.mu are held.
func (t *Topic) retainFrom(on bool, kept uint64) {
	t.retains, t.firstRetained = on, kept
	e := t.journal.next
	e.changes = appendRecord(e.changes, kindRetain, func(b []byte) []byte {
		return t.appendFacts(binary.AppendUvarint(appendBool(message.AppendText(b, t.name), on), kept))
	})
	signal(t.journal.flushSoon)
}

// Retains reports whether the topic keeps finished messages.
func (t *Topic) Retains() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.retains
}

// firstUnread returns the number of the first message that some channel, or the topic, has not read. t.mu is held.
func (t *Topic) firstUnread() uint64 {
	first := t.released + 1
	for _, c := range t.cursors {
		first = min(first, c.next)
	}
	return first
}

// expire releases messages whose retention has ended, and reports whether any topic retains messages.
func (j *Journal) expire() (again bool) {
	now := time.Now()
	// On a full disk publishers wait, so the oldest quarter of the retained messages expires early, unless space is already being freed.
	_, unused := j.usage()
	full := j.o.Room != nil && !j.o.Room() && j.saved == nil && unused <= int64(j.o.segmentBytes)
	for _, t := range j.allTopics() {
		t.mu.Lock()
		r, retains, kept := t.retention, t.retains, t.firstRetained
		t.mu.Unlock()
		if !retains {
			continue
		}
		again = true
		if !r.Keeps() || now.Before(t.nextExpiry) {
			continue // the retention is not set yet, or the next scan is not due
		}
		through := t.firstUnexpired(r, now, full)
		t.nextExpiry = now.Add(freePause * time.Since(now))
		if through <= kept {
			continue
		}
		j.mu.Lock()
		t.mu.Lock()
		if t.retains {
			t.retainFrom(true, through)
			if c := t.chunkOf(through - 1); c != nil {
				c.sealed = true // so that later messages do not keep it, and do not expire with it
			}
			j.toFree[t] = true
		}
		t.mu.Unlock()
		j.mu.Unlock()
	}
	return again
}

// firstUnexpired returns the number of the first message to keep. It never passes a message that some channel has not read.
func (t *Topic) firstUnexpired(r Retention, now time.Time, full bool) uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	size := int64(0)
	if r.Bytes > 0 || full {
		for _, c := range t.chunks {
			size += c.bytes()
		}
	}
	if full {
		r.Bytes = max(1, size-size/4)
	}
	unread := t.firstUnread()
	kept := max(t.firstRetained, min(t.transferred, unread))
	for i := t.chunkIndex(kept); i < len(t.chunks) && kept < unread; i++ {
		c := t.chunks[i]
		old := r.Age > 0 && now.UnixNano()-t.newestOf(c) > int64(r.Age)
		if !old && (r.Bytes == 0 || size <= r.Bytes) {
			break
		}
		size -= c.bytes()
		kept = min(c.end(), unread)
	}
	return kept
}

// Expiring returns how many finished messages another retention would remove now.
func (t *Topic) Expiring(r Retention) int64 {
	through := uint64(math.MaxUint64)
	if r.Keeps() {
		through = t.firstUnexpired(r, time.Now(), false)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	from := t.oldest()
	through = max(from, min(through, t.firstUnread()))
	return t.count(from) - t.count(through) - int64(len(slices.Compact(t.unfinishedBetween(from, through))))
}

func (c *chunk) bytes() int64 { return cmp.Or(int64(c.length), c.size) }

// newestOf returns when the last message of a chunk was published. Files of earlier releases do not store that. t.mu is held.
func (t *Topic) newestOf(c *chunk) int64 {
	if c.newest > 0 || c.damaged {
		return c.newest
	}
	batch, _ := t.load(c)
	newest := newestIn(batch)
	if c.sealed {
		c.newest = newest
	}
	return newest
}

func newestIn(batch []message.Message) (newest int64) {
	for i := range batch {
		newest = max(newest, batch[i].Timestamp)
	}
	return newest
}

// Point is a place in the history of a topic.
type Point struct {
	End  bool       // after all messages
	Time int64      // the first message that was published then or later; 0 is the oldest one
	ID   message.ID // the message with this id; if it is not there, Time is used
}

// ErrPoint is returned for a text that is not a valid Point.
var ErrPoint = errors.New("invalid point")

// ParsePoint reads what typed.ParsePoint reads. A time without a zone is in UTC.
func ParsePoint(text string, now time.Time) (Point, error) {
	p, err := typed.ParsePoint(text, now.UTC())
	if err != nil {
		return Point{}, fmt.Errorf("%w: %q %w", ErrPoint, text, err)
	}
	if id, ok := message.ParseID([]byte(p.ID)); ok {
		return Point{Time: id.Time(), ID: id}, nil
	}
	if p.Time.IsZero() {
		return Point{End: p.End}, nil
	}
	return Point{Time: p.Time.UnixNano()}, nil
}

// Find returns the number of the message at a point. It reads the messages around it from disk. The number may be lower than that of the
// oldest retained message, because an unfinished message can be older.
func (t *Topic) Find(p Point) (uint64, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if p.End {
		return t.last + 1, nil
	}
	if p.Time == 0 {
		return 1, nil
	}
	const late = int64(time.Second) // concurrent publishes may be stored out of id order
	byTime := uint64(0)
	for next := uint64(1); ; {
		if i := t.chunkIndex(next); i < len(t.chunks) {
			c := t.chunks[i]
			if newest := t.newestOf(c); newest > 0 && newest < p.Time-late {
				next = c.end()
				continue
			}
		}
		first, batch, err := t.read(next)
		if err != nil || len(batch) == 0 {
			return cmp.Or(byTime, t.last+1), err
		}
		next = first + uint64(len(batch))
		for n, m := range batch {
			if p.ID > 0 && m.ID == p.ID {
				return first + uint64(n), nil
			}
			if byTime == 0 && m.Timestamp >= p.Time {
				byTime = first + uint64(n)
			}
			if byTime > 0 && (p.ID == 0 || m.Timestamp > p.Time+late) {
				return byTime, nil
			}
		}
	}
}

// oldest returns the number from which on all messages can be delivered, again or for the first time. t.mu is held.
func (t *Topic) oldest() uint64 {
	if t.retains {
		return min(max(t.firstRetained, t.transferred), t.firstUnread()) // earlier releases let firstRetained pass unread messages
	}
	return t.firstUnread()
}

// Count returns how many messages a new channel gets if it begins at a number.
func (t *Topic) Count(from uint64) int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.count(max(from, t.oldest()))
}

// History calls yield with the retained and the unfinished messages from a number on, as they were published, until it returns false.
// It returns the number at which to continue: that of the message for which yield returned false, or of the next one to be published.
func (t *Topic) History(from uint64, yield func(number uint64, m *message.Message) bool) (next uint64, err error) {
	t.mu.Lock()
	from = max(from, t.transferred)
	oldest := t.oldest()
	older := t.unfinishedBetween(from, oldest)
	t.mu.Unlock()
	for next = from; ; {
		for len(older) > 0 && older[0] < next {
			older = older[1:]
		}
		if len(older) > 0 {
			next = older[0]
		} else {
			next = max(next, oldest)
		}
		t.mu.Lock()
		first, batch, err := t.read(next)
		t.mu.Unlock()
		if err != nil || len(batch) == 0 {
			return first, err
		}
		for i := range batch {
			next = first + uint64(i)
			if _, unfinished := slices.BinarySearch(older, next); (unfinished || next >= oldest) && !yield(next, &batch[i]) {
				return next, nil
			}
		}
		next++
	}
}

// unfinishedBetween returns the sorted numbers in [from, to) of messages that were delivered and not finished. t.mu is held.
func (t *Topic) unfinishedBetween(from, to uint64) (numbers []uint64) {
	if from >= to {
		return nil
	}
	for _, c := range t.cursors {
		for _, u := range c.allUnfinished() {
			if from <= u.number && u.number < to {
				numbers = append(numbers, u.number)
			}
		}
	}
	slices.Sort(numbers)
	return numbers
}

// read returns consecutive messages and the number of the first, which is the next stored one at or after from. At the end of the topic it
// returns none. The caller must not modify them. t.mu is held, but released while a file is read.
func (t *Topic) read(from uint64) (first uint64, batch []message.Message, err error) {
	for {
		i := t.chunkIndex(from)
		if i == len(t.chunks) {
			return from, nil, nil
		}
		c := t.chunks[i]
		from = max(from, c.first)
		var messages []message.Message
		if !c.damaged {
			if messages, err = t.load(c); err != nil {
				return from, nil, err
			}
			if messages == nil {
				continue // load may have released the lock
			}
		}
		end := c.end()
		if c.damaged {
			from = end
		}
		for _, s := range t.dropped {
			if s.from <= from && from <= s.to {
				from = s.to + 1
			} else if from < s.from {
				end = min(end, s.from)
			}
		}
		if from < end {
			return from, messages[from-c.first : end-c.first : end-c.first], nil
		}
	}
}

// Moved describes the effect of moving a cursor.
type Moved struct {
	Again   int64 // messages that were delivered before
	Skipped int64 // messages that will not be delivered
}

// Preview returns the effect that Move would have.
func (c *Cursor) Preview(to uint64) Moved {
	t := c.topic
	t.mu.Lock()
	defer t.mu.Unlock()
	to = c.clamp(to)
	between := func(from, to uint64) int64 { return int64(to-from) - t.droppedBetween(from-1, to-1) }
	if to < c.next {
		return Moved{Again: between(to, c.next)}
	}
	return Moved{Skipped: between(c.next, to)}
}

// clamp limits a message number to the range that the cursor can move to. Topic.mu is held.
func (c *Cursor) clamp(to uint64) uint64 {
	return min(max(to, c.topic.oldest()), c.topic.released+1)
}

// Move makes the channel continue at message number to. Earlier messages that are delivered and not finished are kept. It returns the ids
// of messages that the channel holds and that will be redelivered: the channel must forget them. The caller has called Halt.
func (c *Cursor) Move(to uint64) map[message.ID]bool {
	t := c.topic
	t.mu.Lock()
	defer t.mu.Unlock()
	to = c.clamp(to)
	again := map[message.ID]bool{}
	finishIfAhead := func(u *unfinished) bool {
		if u.number >= to {
			c.finish(u)
		}
		return u.number >= to
	}
	maps.DeleteFunc(c.delivered, func(id message.ID, u *unfinished) bool {
		if finishIfAhead(u) {
			again[id] = true
		}
		return again[id]
	})
	c.setReturned(slices.DeleteFunc(c.returned, finishIfAhead))
	c.next, c.loggedNext = to, min(c.loggedNext, to)
	c.markDirty()
	return again
}

// Find returns the number of the message at a point.
func (c *Cursor) Find(p Point) (uint64, error) { return c.topic.Find(p) }

// Topic returns the name of the cursor's topic.
func (c *Cursor) Topic() string { return c.topic.name }

// Retains reports whether the cursor's topic keeps finished messages.
func (c *Cursor) Retains() bool { return c.topic.Retains() }

// Flush returns when the log has the changes of the cursor.
func (c *Cursor) Flush() error { return c.topic.journal.Flush() }

// Retained returns about how many messages are kept although every channel has finished them.
func (t *Topic) Retained() int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.count(t.oldest()) - t.count(t.firstUnread())
}

// Pass makes the messages that wait in a topic, which is not open, finished ones without delivering them. Only a channel that is being
// replayed gets them. A crash before the next write leaves them waiting.
func (t *Topic) Pass() {
	t.mu.Lock()
	before, last := t.released, t.last
	t.released = last
	for _, c := range t.cursors {
		if c.next > before && last > before {
			c.next = last + 1
			c.markDirty()
		}
	}
	t.mu.Unlock()
	if last > before {
		t.logOpen(false, last)
	}
}

// Released returns the number of the last message that went to the channels.
func (t *Topic) Released() uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.released
}

// SetTransferred records that another journal has the history before a number. It ends here, and its finished messages expire.
func (t *Topic) SetTransferred(next uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.transferred = next
}
