package journal

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// Topic holds the messages with one Name in journal order. They have sequence numbers from 1; each channel's cursor
// says which of them it still needs.
type Topic struct {
	journal *Journal

	// name is the text of the log's Name, as records have it.
	name string

	// publishing is held for reading while a batch joins an entry, and for writing to keep publishers
	// out. It guards sealed, and is taken before all other locks.
	publishing sleep.RWMutex

	// sealed makes publishes fail with ErrSealed, because the topic is about to leave the journal.
	sealed bool

	// lastWrite is closed when the entry with the topic's latest batch has been written or has
	// failed. It is set with publishing and Journal.mu held.
	lastWrite <-chan struct{}

	// revocable is set if messages are likely to be replaced or cancelled. Cursors then park even
	// short delays.
	revocable atomic.Bool

	// keepRule is the argument of KeepBy, or nil.
	keepRule atomic.Pointer[KeepRule]

	// rewinds counts how often a cursor has moved back, which makes finished messages unfinished
	// again.
	rewinds atomic.Uint64

	// gathered lets byTopic merge an entry's batches without a map. It holds the topic's message
	// count, then its index in the result, and 0 at other times. Only the run loop uses it.
	gathered int

	// nextExpiry is the earliest time of the next scan for expired messages. Only the run loop uses
	// it.
	nextExpiry time.Time

	// mu guards the fields below, and the state of the cursors. The package comment has the lock
	// order.
	mu sync.Mutex

	// header has all proposed records applied, and so is ahead of the committed one. Only the run
	// loop changes last, so it reads that without the lock.
	header

	// runTable is shared with the committed state. A new topic has noMessages until its first
	// publish.
	runTable *runTable

	cursors map[string]*Cursor

	// lostCursorStart is where a new cursor begins for a while after a start with a damaged entry,
	// which may have created its channel. It is otherwise 0.
	lostCursorStart uint64

	// removed is set once the log is deleted, after which it proposes nothing. It is written with
	// Journal.mu held as well, so either lock will do for reading.
	removed bool

	// frontTime caches when the first message that waits in the topic was published, for OldestTime.
	frontTime frontTime

	// retention is the one in force. It is zero, and nothing expires, until this leader's first call
	// of Retain.
	retention Retention

	// transferred is the sequence number before which another journal has taken over the history. It
	// is not stored.
	transferred uint64

	// publishesInDoubt counts the publishes of this leader for which the node may have lacked a channel.
	publishesInDoubt uint64

	// inherited is the last sequence number from before this leader. It never changes.
	inherited uint64
}

// Publish stores a batch, completely or not at all, and returns when it is as durable as Options.Lazy allows. The messages must already
// have their ids.
func (t *Topic) Publish(batch []message.Message) error { return t.MoveEach(batch, nil, nil) }

// MoveEach is like Publish, and also finishes each message ids[i] in the cursor from[i]: both are stored, or neither.
// Cursors of other journals are ignored.
func (t *Topic) MoveEach(batch []message.Message, ids []message.ID, from []*Cursor) error {
	var moves []move
	for i, c := range from {
		if at := slices.IndexFunc(moves, func(m move) bool { return m.from == c }); at >= 0 {
			moves[at].ids = append(moves[at].ids, ids[i])
		} else if c.topic.journal == t.journal {
			moves = append(moves, move{c, []message.ID{ids[i]}})
		}
	}
	return t.publish(published{topic: t, batch: batch}, moves)
}

// publish adds a batch to the next write, and waits for that write. The same entry finishes the
// originals in moves.
func (t *Topic) publish(p published, moves []move) error {
	t.publishing.RLock()
	w, err := t.start(p, moves)
	t.publishing.RUnlock()
	if err != nil {
		return err
	}
	return w.Wait()
}

var errBusy = errors.New("publishers of the topic have to wait")

// Start is like Publish, but returns once the batch has joined a write, for which the caller must then wait. So one goroutine can
// publish to many topics with one write. It fails where Publish would have to wait before it joins, because that would
// hold up the other topics. After an error nothing was stored.
func (t *Topic) Start(batch []message.Message) (Write, error) {
	if !t.publishing.TryRLock() {
		return Write{}, errBusy
	}
	defer t.publishing.RUnlock()
	return t.start(published{topic: t, batch: batch}, nil)
}

// start adds a batch to the next write. t.publishing is held for reading.
func (t *Topic) start(p published, moves []move) (Write, error) {
	size, err := t.admit(p.batch)
	if err != nil {
		return Write{}, err
	}
	t.keepIfInDoubt()
	return t.journal.join(func(e *entry) {
		t.lastWrite = e.done
		e.batches, e.bytes = append(e.batches, p), e.bytes+size
		e.group.Messages += len(p.batch)
		e.moves = append(e.moves, moves...)
	})
}

// excludePublishers keeps new batches out until unlock is called, and waits for the writes of earlier ones.
func (t *Topic) excludePublishers() (unlock func()) {
	t.publishing.Lock()
	if t.lastWrite != nil { // entries are written in order
		t.journal.await(t.lastWrite)
	}
	return t.publishing.Unlock
}

// Obstacle returns why the disk would refuse any publish now, or nil.
func (t *Topic) Obstacle() error {
	if err := t.journal.admit(t.Name().Topic, 0); err != nil {
		return err
	}
	return t.journal.WriteErr()
}

// admit estimates the bytes that a batch and its header add to an entry, or refuses the batch. t.publishing is held.
func (t *Topic) admit(batch []message.Message) (int, error) {
	if t.sealed {
		return 0, ErrSealed
	}
	size := encodedSize(batch)
	if size > MaxBatch {
		return 0, fmt.Errorf("%w: the batch has %d bytes, and one publish may have %d", ErrTooLarge, size, MaxBatch)
	}
	if len(batch) > 0 {
		if err := t.journal.admit(t.Name().Topic, int64(size)); err != nil {
			return 0, err
		}
	}
	return size + 2*len(t.name), nil
}

// add makes a committed batch visible to the cursors, and wakes the channels. l moves the cursors
// for a batch from a backup, and revoked has the topic's messages that the same entry replaces or
// cancels. Either may be nil.
func (t *Topic) add(batch []message.Message, l *restorePlan, revoked *revoking) {
	r := t.journal.replica
	table := r.runTableOf(t.name)
	if l != nil || revoked != nil {
		defer t.lockToPropose()()
	} else {
		t.mu.Lock()
		defer t.mu.Unlock()
	}
	t.runTable = table
	if t.open { // consumers are about to ask for the messages, so cache them
		for _, run := range runsFrom(table.all(), t.last+1) {
			begin, end := run.first-t.last-1, run.end-t.last-1 // as indexes into batch
			// The maintainer or the next leader may have changed the runs by now.
			sameMessages := begin < end && end <= uint64(len(batch)) && !run.isSparse() && run.oldest == batch[begin].Timestamp
			if sameMessages {
				r.cache.add(run, &piece{first: run.first, messages: batch[begin:end:end]})
			}
		}
	}
	releasedBefore := t.released
	t.extend(uint64(len(batch)))
	if l != nil {
		l.apply()
	}
	if revoked != nil {
		revoked.apply()
	}
	t.offerReleased(releasedBefore)
}

// runTableOf returns the table of where a log's committed messages lie on disk, or an empty table
// if there is no such log.
func (r *Replica) runTableOf(topic string) *runTable {
	r.mu.Lock()
	defer r.mu.Unlock()
	if t := r.state.topics[topic]; t != nil {
		return t.runTable
	}
	return noMessages // another leader has removed it by now
}

// offerReleased wakes the cursors if t.released has moved past releasedBefore. t.mu is held.
func (t *Topic) offerReleased(releasedBefore uint64) {
	if n := uint64(t.count(releasedBefore+1, t.released+1)); n > 0 {
		for _, c := range t.cursors {
			c.received += n
			c.pullIfWanted()
		}
	}
}

// lockToPropose takes the locks under which the topic and its cursors propose records. What they propose is written soon.
func (t *Topic) lockToPropose() (unlock func()) {
	j := t.journal
	j.mu.Lock()
	t.mu.Lock()
	before := j.proposedBytes()
	return func() {
		if j.proposedBytes() > before {
			j.flushLater()
		}
		t.mu.Unlock()
		j.mu.Unlock()
	}
}

// proposedBytes returns the size of the records that wait to be written. j.mu is held.
func (j *Journal) proposedBytes() (n int) {
	for _, chunk := range j.proposed {
		n += len(chunk)
	}
	return n
}

// propose queues a record of the topic for the next log entry, unless the topic is removed. The
// locks of lockToPropose are held.
func (t *Topic) propose(kind byte, fields func([]byte) []byte) {
	if !t.removed {
		t.journal.propose(kind, t.name, fields)
	}
}

// changeHeader proposes a record that changes the header, and applies it. The locks of lockToPropose are held.
func (t *Topic) changeHeader(kind byte, fields []byte) {
	t.propose(kind, func(b []byte) []byte { return append(b, fields...) })
	_ = t.apply(kind, newReader(fields), t.firstUnread()) // it fails only for an unknown kind
}

// releaseThrough gives the channels the messages up to last; later ones wait. The locks of lockToPropose are held.
func (t *Topic) releaseThrough(last uint64) {
	const open = false
	t.changeHeader(kindOpen, appendUints(appendBool(nil, open), last))
}

// firstUnread returns the sequence number of the first message that some channel has not read, or
// that the topic has not released to its channels. t.mu is held.
func (t *Topic) firstUnread() uint64 {
	first := t.released + 1
	for _, c := range t.cursors {
		first = min(first, c.next)
	}
	return first
}

// SetOpen sets whether messages go to the channels, or wait in the topic because it is paused or has no channel. It does not wait for the
// disk, so a crash may lose the last change. It reports whether messages were released to the channels.
func (t *Topic) SetOpen(open bool) (released bool) {
	j := t.journal
	j.mu.Lock()
	defer j.mu.Unlock()
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.open == open {
		return false
	}
	before := t.released
	if open {
		t.released = t.last
	}
	t.changeHeader(kindOpen, appendUints(appendBool(nil, open), t.released))
	t.offerReleased(before)
	// A record that releases nothing only concerns later publishes, and so waits for the next write. A start closes and
	// opens every topic, which would otherwise cost a sync each flushDelay.
	if released = t.released > before; released || j.proposedBytes() >= chunkBytes {
		j.flushLater()
	}
	return released
}

// Created returns the topic's creation stamp, or that of a channel of it. It is 0 if unknown.
func (t *Topic) Created(channel string) uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	if channel == "" {
		return t.created
	}
	if c := t.cursors[channel]; c != nil {
		return c.created
	}
	return 0
}

// SetCreated records the topic's creation stamp, unless one is known. The stamp decides which deletes apply to the
// topic. SetCreated does not wait for the disk, but its record precedes later publishes.
func (t *Topic) SetCreated(stamp uint64) {
	defer t.lockToPropose()()
	if next := t.header; next.created == 0 && stamp != 0 {
		next.created = stamp
		t.changeHeader(kindRetain, next.appendRetain(nil)) // this record also carries the stamp
	}
}

// RaiseCreated raises the known creation stamps of the topic and its channels to at least stamp, so that earlier
// deletes spare them. It does not wait for the disk.
func (t *Topic) RaiseCreated(stamp uint64) {
	defer t.lockToPropose()()
	if next := t.header; next.created != 0 && next.created < stamp {
		next.created = stamp
		t.changeHeader(kindRetain, next.appendRetain(nil)) // this record also carries the stamp
	}
	for _, c := range t.cursors {
		if c.created != 0 && c.created < stamp {
			c.created = stamp
			c.propose(cursorRecord{next: c.proposedNext, created: stamp})
		}
	}
}

// Channels returns the names of the topic's channels, sorted.
func (t *Topic) Channels() []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Sorted(maps.Keys(t.cursors))
}

// Journal returns the journal that the topic belongs to.
func (t *Topic) Journal() *Journal { return t.journal }

// Replicated reports whether the topic's journal commits through raft, unlike a local journal. The
// result never changes, and does not say how many other replicas exist at the moment.
func (t *Topic) Replicated() bool { return t.journal.replica.replicated }

// Flush returns when the log has all changes of the topic and its cursors.
func (t *Topic) Flush() error { return t.journal.Flush() }

// Idle reports whether the topic and its channels have no unfinished messages. Those that are only
// retained for replay do not count.
func (t *Topic) Idle() bool { return t.Unfinished() == 0 }

// Unfinished adds up the messages that wait in the topic and those that each channel has yet to
// finish. A released message counts once for each such channel.
func (t *Topic) Unfinished() int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := t.countFrom(t.released + 1)
	for _, c := range t.cursors {
		n += c.unfinished()
	}
	return n
}

// unfinished counts the messages that the channel holds or has yet to get. Topic.mu is held.
func (c *Cursor) unfinished() int64 {
	return c.depth() + int64(c.lent.count+c.parked.count+c.aside.count)
}

// UnfinishedByChannel counts the unfinished messages of each channel. Those that it holds count as waiting.
func (t *Topic) UnfinishedByChannel() map[string]Counts {
	t.mu.Lock()
	cursors := maps.Clone(t.cursors)
	t.mu.Unlock()
	all := make(map[string]Counts, len(cursors))
	for name, c := range cursors {
		deferred := c.Count().Deferred
		t.mu.Lock()
		all[name] = Counts{Waiting: max(c.unfinished()-deferred, 0), Deferred: deferred}
		t.mu.Unlock()
	}
	return all
}

// Waiting returns the number of messages that wait in the topic and not in its channels.
func (t *Topic) Waiting() int64 { return t.WaitingFrom(0) }

// Empty drops the messages that wait in the topic.
func (t *Topic) Empty() error {
	_, err := t.DropAll()
	return err
}

// DropAll is like Empty, and returns how many messages it has dropped.
func (t *Topic) DropAll() (int64, error) {
	unlock := t.lockToPropose()
	n := t.countFrom(t.released + 1)
	t.changeHeader(kindDropWaiting, appendUints(nil, t.last))
	unlock()
	return n, t.Flush()
}

// Trim drops the oldest messages that wait in the topic beyond a limit, and returns how many. It does not wait for the disk.
func (t *Topic) Trim(limit int64) (dropped int64) {
	defer t.lockToPropose()()
	if dropped = t.countFrom(t.released+1) - limit; dropped <= 0 {
		return 0
	}
	lastDropped := t.after(t.released+1, uint64(dropped)) - 1
	t.changeHeader(kindDropWaiting, appendUints(nil, lastDropped))
	return dropped
}

// Oldest returns up to n of the oldest messages that the topic has not released to its channels, and a function that
// removes them once the caller has stored them elsewhere. It returns fewer if they are large. The topic must not be
// open, or channels could get the same messages meanwhile.
func (t *Topic) Oldest(n int) (batch []message.Message, remove func() error, err error) {
	p := picker{topic: t, deliveryOrder: t.deliveryOrder()}
	batch, numbers, err := p.next(n, readBytes)
	if len(batch) == 0 {
		return nil, nil, err
	}
	front := span{0, numbers[len(numbers)-1]} // with the damaged messages among them
	return batch, func() error { return t.dropDurably(front) }, nil
}

// Scan returns a function that returns the messages that wait in the topic now, batch by batch, and none at the end. They stay where they
// are, and the caller must not modify them.
func (t *Topic) Scan() func() ([]message.Message, error) { return t.scan(t.deliveryOrder()) }

// view returns a copy of the header, and the run table, for reading messages without t.mu.
func (t *Topic) view() (header, *runTable) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.header, t.runTable
}

// read returns consecutive messages and the number of the first, which is the next stored one at or after from. At the end of the topic it
// returns none. The caller must not modify them.
func (t *Topic) read(from uint64) (first uint64, batch []message.Message, err error) {
	return t.readSome(from, allMessages)
}

// readSome is like read for a caller that needs only count messages. It may return more or fewer.
func (t *Topic) readSome(from uint64, count int) (first uint64, batch []message.Message, err error) {
	h, table := t.view()
	first, batch, _, err = h.readRuns(table, readHint{from, count}, t.load)
	return first, batch, err
}

// load returns the wanted messages of a run, or nil if the run is lost or was freed.
func (t *Topic) load(table *runTable, target *run, w readHint) (*piece, error) {
	if target.health.Load() == unrecoverable {
		return nil, nil
	}
	return t.journal.replica.load(table, target, w)
}

// runLoader is Topic.load or HeldTopic.load.
type runLoader func(*runTable, *run, readHint) (*piece, error)

// readRuns returns the first consecutive messages from w.from on that are stored and were not dropped, and none at the
// end. lost counts the damaged messages that it has skipped.
func (h *header) readRuns(table *runTable, w readHint, load runLoader) (first uint64, batch []message.Message, lost int64, err error) {
	for {
		var end uint64
		w.from, end = h.nextUndropped(w.from)
		runs := runsFrom(table.all(), w.from)
		if len(runs) == 0 || max(w.from, runs[0].first) > h.last {
			return w.from, nil, lost, nil
		}
		found := runs[0]
		p, err := load(table, found, w)
		if err != nil {
			return w.from, nil, lost, err
		}
		if p == nil {
			if table.has(found) { // otherwise it was copied or freed, and is looked up again
				w.from, lost = found.end, lost+int64(found.count)
			}
			continue
		}
		switch first, batch = p.from(w.from); {
		case len(batch) == 0: // the run has nothing from here on
			w.from = found.end
		case first > w.from: // the run has a gap, and the message after it may have been dropped
			w.from = first
		default:
			n := min(uint64(len(batch)), min(end, h.last+1)-first)
			return first, batch[:n:n], lost, nil
		}
	}
}

// Remove deletes this log with its messages and cursors, and waits for the write. Other logs of the same topic stay.
func (t *Topic) Remove() error {
	unlock := t.lockToPropose()
	t.remove()
	unlock()
	return t.Flush()
}

// remove deletes t with its cursors, and proposes that to the journal. The locks of lockToPropose are held.
func (t *Topic) remove() {
	if t.removed {
		return
	}
	t.propose(kindRemoveTopic, func(b []byte) []byte { return b })
	t.journal.forget(t.Name())
	for _, c := range t.cursors {
		c.ended = true
	}
	clear(t.cursors)
	t.released, t.removed, t.retains, t.keptFrom = t.last, true, false, 0
	t.dropped = spanSet{}
}

func (t *Topic) clock() *message.Clock { return t.journal.o.Clock }
