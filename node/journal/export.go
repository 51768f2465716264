package journal

import (
	"errors"
	"maps"
	"slices"
	"sort"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// A topic is copied to another journal in two parts: its messages, while it goes on, and then an Outline of who needs which of them. The
// copy lacks the messages that nobody needed any more, so it has other numbers.

// ErrSealed refuses a publish to a topic that is about to leave the journal. Nothing was stored.
var ErrSealed = errors.New("the topic is moving to another journal")

var errRemovedMeanwhile = errors.New("the topic was removed while it was copied")

// Seal sets whether publishes are refused. It returns when those that began earlier have ended.
func (t *Topic) Seal(on bool) {
	defer t.excludePublishers()()
	t.sealed = on
}

// Export reads a topic for a copy. One goroutine uses it.
type Export struct {
	topic *Topic

	// needed says which messages to copy. It is computed once, when the export begins, and includes
	// all messages that are published later.
	needed neededSet

	// next is the sequence number at which Read continues.
	next uint64

	// copied maps the numbers of the messages read so far to those in the copy. It is sorted.
	copied []copiedSpan

	// count is how many messages were read, and so the last number in the copy.
	count uint64
}

// copiedSpan is a range of messages, with the number that the first has in the copy.
type copiedSpan struct {
	span
	first uint64
}

// Export returns a reader of the topic's unfinished and retained messages, for copying them to another journal.
func (t *Topic) Export() *Export {
	t.mu.Lock()
	defer t.mu.Unlock()
	needed := neededSet{header: t.header, from: t.oldest(), delivered: t.delivered()}
	for _, c := range t.cursors {
		needed.delivered.addAll(c.allRunning())
	}
	return &Export{topic: t, next: 1, needed: needed}
}

// Remaining returns about how many messages have yet to be read.
func (e *Export) Remaining() int64 {
	h, _ := e.topic.view()
	from := e.needed.from // all messages from here on are exported, and of the earlier ones only the unfinished
	later := h.countFrom(max(e.next, from))
	earlier := e.needed.delivered.countBetween(min(e.next, from), from)
	return later + int64(earlier)
}

// Bytes estimates the stored size of all messages to be copied, including those already read.
func (e *Export) Bytes() (n int64) {
	_, table := e.topic.view()
	for _, r := range table.all() {
		n += r.bytesFor(e.needed.neededIn(r.first, r.end))
	}
	return n
}

// Read returns the next messages, of about the given size in all, and whether there may be more.
func (e *Export) Read(bytes int) (page []message.Message, more bool, _ error) {
	for bytes > 0 {
		first, batch, err := e.topic.read(e.needed.firstFrom(e.next))
		if err != nil || len(batch) == 0 {
			return page, false, err
		}
		e.next = first + uint64(len(batch))
		isNeeded := e.needed.filter(first, e.next)
		for i, m := range batch {
			if number := first + uint64(i); isNeeded(number) {
				e.add(number)
				page = append(page, m)
				bytes -= messageOverhead + len(m.Body)
			}
		}
	}
	return page, true, nil
}

// add records that a message was copied, so that renumber can map its sequence number.
func (e *Export) add(number uint64) {
	e.count++
	if n := len(e.copied); n > 0 && e.copied[n-1].to+1 == number {
		e.copied[n-1].to = number
		return
	}
	e.copied = append(e.copied, copiedSpan{span{number, number}, e.count})
}

// renumber returns the sequence number that a message has in the copy or, if it is not there, that of the next one.
func (e *Export) renumber(number uint64) uint64 {
	i := sort.Search(len(e.copied), func(i int) bool { return e.copied[i].to >= number })
	if i == len(e.copied) {
		return e.count + 1
	}
	s := e.copied[i]
	return s.first + max(number, s.from) - s.from
}

// Outline holds all of a topic but its messages, by the numbers of a copy. It travels between nodes, so its fields keep their names.
type Outline struct {
	// Last is the newest message, Released the last one that went to the channels, and FirstRetained
	// the first that can be replayed.
	Last, Released, FirstRetained uint64

	// Dropped has the first and last number of each range of dropped messages, in order. Some may lie
	// beyond Released.
	Dropped [][2]uint64

	Retention Retention

	// Created is the topic's creation stamp.
	Created uint64

	Cursors []CursorOutline
}

// CursorOutline is a channel's part of an Outline.
type CursorOutline struct {
	Channel string

	// Created is the channel's creation stamp, and Next is its first unread message.
	Created, Next uint64

	// Unfinished lists the unfinished messages before Next, by sequence number.
	Unfinished []UnfinishedAt

	// Running lists the cancelled messages that a consumer may be running, in the same way. They are
	// finished, and Due is when their deliveries time out.
	Running []UnfinishedAt
}

// UnfinishedAt is a message before a cursor's position that its channel has yet to finish.
type UnfinishedAt struct {
	Number uint64

	// Due is when the message may be delivered again, in nanoseconds since the Unix epoch. If it and
	// Attempts are 0, the message has those that it was published with.
	Due      int64
	Attempts uint16
}

// Outline returns what a copy needs beside the messages: cursors, drops and retention, in the copy's sequence numbers.
// The topic must be sealed and unused by channels, and Read must have returned all messages.
func (e *Export) Outline() (Outline, error) {
	t := e.topic
	retention := t.Recorded()
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.removed {
		return Outline{}, errRemovedMeanwhile
	}
	o := Outline{Last: e.count, Released: e.renumber(t.released+1) - 1, FirstRetained: e.renumber(t.oldest()), Retention: retention, Created: t.created}
	for _, s := range t.dropped.all() {
		if from, end := e.renumber(s.from), e.renumber(s.to+1); from < end {
			o.Dropped = append(o.Dropped, [2]uint64{from, end - 1})
		}
	}
	for _, channel := range slices.Sorted(maps.Keys(t.cursors)) {
		o.Cursors = append(o.Cursors, e.outlineOf(t.cursors[channel]))
	}
	return o, nil
}

// outlineOf returns a cursor's position and unfinished messages, in the sequence numbers of the copy. Topic.mu is held.
func (e *Export) outlineOf(c *Cursor) CursorOutline {
	o := CursorOutline{Channel: c.channel, Created: c.created, Next: e.renumber(c.next)}
	unfinished := c.delivered()
	o.Unfinished = e.appendRenumbered(make([]UnfinishedAt, 0, unfinished.count), unfinished)
	o.Running = e.appendRenumbered(nil, c.allRunning())
	return o
}

// appendRenumbered appends the messages of a set, with the sequence numbers of the copy.
func (e *Export) appendRenumbered(list []UnfinishedAt, set pendingSet) []UnfinishedAt {
	for p := range set.all() {
		if at := e.renumber(p.number); at < e.renumber(p.number+1) { // otherwise it was damaged, and the copy lacks it
			list = append(list, UnfinishedAt{at, p.due, p.attempts})
		}
	}
	return list
}

// fits reports whether all sequence numbers in the outline are in order, for a topic whose newest message is last.
func (o *Outline) fits(last uint64) bool {
	fits, previous := o.Last == last && o.Released <= last, uint64(0)
	for _, s := range o.Dropped {
		fits = fits && previous < s[0] && s[0] <= s[1] && s[1] <= last
		previous = s[1]
	}
	for _, c := range o.Cursors {
		fits = fits && c.Next >= 1 && c.Next <= last+1
		for _, list := range [][]UnfinishedAt{c.Unfinished, c.Running} {
			previous = 0
			for _, u := range list {
				fits = fits && previous < u.Number && u.Number < c.Next
				previous = u.Number
			}
		}
	}
	return fits
}

// Import gives a new topic, which has the messages of an Export, the original's drops, cursors and retention. It does
// not wait for the disk.
func (t *Topic) Import(o Outline) error {
	defer t.lockToPropose()()
	if !o.fits(t.last) || t.released > 0 || len(t.cursors) > 0 {
		return errors.New("the outline does not fit the messages that were copied")
	}
	retain := func(on bool, first uint64) {
		h := header{retains: on, firstRetained: first, created: o.Created, recorded: o.Retention, stage: t.stage}
		t.changeHeader(kindRetain, h.appendRetain(nil))
	}

	retain(true, 1) // so that no message is freed before the cursors exist

	// A message can be dropped only before its release to the channels, so releases and drops are replayed in order.
	var unreleased []span
	for _, s := range o.Dropped {
		first, last := s[0], s[1]
		if first > o.Released {
			unreleased = append(unreleased, span{first, last})
			continue
		}
		t.releaseThrough(first - 1)
		t.changeHeader(kindDropWaiting, appendUints(nil, last))
	}
	t.releaseThrough(max(o.Released, t.released))
	if len(unreleased) > 0 {
		t.dropSpans(unreleased)
	}
	for _, c := range o.Cursors {
		t.importCursor(c)
	}
	retain(o.Retention.Keeps(), min(o.FirstRetained, t.firstUnread()))
	return nil
}

// importCursor creates a cursor whose unfinished messages will be redelivered. The locks of lockToPropose are held.
func (t *Topic) importCursor(o CursorOutline) {
	c := t.newCursor(o.Channel, o.Next)
	c.propose(cursorRecord{whole: true, next: o.Next, created: o.Created})
	for _, u := range o.Unfinished {
		c.changes = append(c.changes, change{pending: pending{u.Number, u.Due, u.Attempts}})
	}
	for _, u := range o.Running {
		c.changes = append(c.changes, stillRunning(pending{u.Number, u.Due, u.Attempts}))
	}
	c.changes = lastOfEach(c.changes)
	state := &cursorState{next: o.Next, created: o.Created}
	state.unfinished.update(c.changes)
	state.updateRunning(c.changes)
	c.proposeChanges()
	c.resume(state)
}
