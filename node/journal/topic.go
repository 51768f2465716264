package journal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sort"
	"sync"
	"time"
	"weak"

	"github.com/nsqmesh/nsqmesh/node/message"
)

const (
	chunkMessages = 512      // of a chunk in memory
	chunkBytes    = 64 << 10 // bodies of such a chunk, about
)

// Topic holds the messages of a topic in journal order. They are numbered from 1; each channel's cursor says which of them it still needs.
//
// Only the journal's run loop changes chunks and last, so it reads them without the lock.
type Topic struct {
	journal  *Journal
	name     string
	nextFree time.Time // earliest time of the next free; run loop only
	numbered *entry    // the last entry with a kindNumber record for this topic; run loop only
	memory   int64     // bytes of its messages in memory; run loop only

	nextExpiry time.Time // earliest time of the next scan for expired messages; run loop only

	mu       sync.Mutex // guards what follows and the cursors; the package comment has the order
	chunks   []*chunk   // the chunks that are still needed, oldest first
	last     uint64     // number of the newest message
	released uint64     // up to this one messages go to the channels; later ones wait in the topic
	open     bool       // new messages are released at once
	dropped  []span     // messages that were dropped before they were released
	cursors  map[string]*Cursor
	deferred dueIndex
	removed  bool
	created  uint64 // stamp

	retention     Retention // in force
	recorded      Retention // in the log
	retains       bool      // finished messages are retained
	transferred   uint64    // another journal has the history before this number; not stored
	firstRetained uint64    // number of the first retained message

	waitingFront, retainedFront frontTime
}

// span is a range of message numbers, both included.
type span struct{ from, to uint64 }

// chunk is a run of messages, in memory or in a data file.
type chunk struct {
	first    uint64
	count    int
	size     int64             // bytes in memory, about
	messages []message.Message // nil when they are in the file
	sealed   bool              // gets no more messages

	file    *dataFile
	offset  int64
	length  int
	damaged bool
	newest  int64 // when the last of its messages was published; 0 is unknown

	// decoded caches the messages read from the file until the next garbage collection: a channel takes a few hundred at a time, and
	// several channels of a topic often need the same ones.
	decoded weak.Pointer[[]message.Message]
}

func (c *chunk) end() uint64 { return c.first + uint64(c.count) }

// Publish stores a batch, completely or not at all, and returns when it is as durable as Options.Lazy allows. The messages must already
// have their ids.
func (t *Topic) Publish(batch []message.Message) error { return t.Move(batch, nil) }

// Move is like Publish, and also finishes the messages with these ids in the given cursors: both are stored, or neither. Cursors of other
// journals are ignored.
func (t *Topic) Move(batch []message.Message, ids []message.ID, from ...*Cursor) error {
	if room := t.journal.o.Room; room != nil && !room() {
		return ErrFull
	}
	if err := checkSize(batch); err != nil {
		return err
	}
	return t.journal.submit(func(e *entry) {
		e.published = published{t, batch}.append(e.published)
		e.batches = append(e.batches, published{t, batch})
		for _, c := range from {
			if c.topic.journal == t.journal {
				e.moves = append(e.moves, &pendingMove{from: c, ids: ids})
			}
		}
	})
}

// checkSize refuses a batch that the log could not read back.
func checkSize(batch []message.Message) error {
	if sizeOf(batch) <= MaxBatch { // a message takes more room in memory than in the log
		return nil
	}
	if size := encodedSize(batch); size > MaxBatch {
		return fmt.Errorf("%w: the batch has %d bytes, and one publish may have %d", ErrTooLarge, size, MaxBatch)
	}
	return nil
}

// logChange records a topic change that has already taken effect, with the next entry that succeeds. It returns the error of the first
// attempt. The run loop then frees messages that are no longer needed.
func (t *Topic) logChange(kind byte, write func([]byte) []byte) error {
	return t.journal.submit(func(e *entry) {
		e.changes = appendRecord(e.changes, kind, func(b []byte) []byte { return write(message.AppendText(b, t.name)) })
		e.applied = append(e.applied, func() { t.journal.toFree[t] = true })
	})
}

// add takes over a batch that is in the log, and wakes the channels.
func (t *Topic) add(batch []message.Message) {
	if len(batch) == 0 {
		return
	}
	size := sizeOf(batch)
	t.mu.Lock()
	var c *chunk
	if n := len(t.chunks); n > 0 {
		c = t.chunks[n-1]
	}
	if c == nil || c.sealed || c.end() != t.last+1 || c.count+len(batch) > chunkMessages || c.size+size > chunkBytes {
		c = &chunk{first: t.last + 1}
		t.chunks = append(t.chunks, c)
	}
	t.deferred.add(t.last+1, batch)
	c.messages = append(c.messages, batch...)
	c.count += len(batch)
	c.size += size
	t.last += uint64(len(batch))
	if t.open {
		t.release()
	}
	t.mu.Unlock()
	t.addMemory(size)
	t.journal.toFree[t] = true
}

// sizeOf returns about how much memory messages take.
func sizeOf(batch []message.Message) int64 {
	size := int64(len(batch)) * 64
	for i := range batch {
		size += int64(len(batch[i].Body))
	}
	return size
}

// release makes all messages waiting in the topic available to the channels. t.mu is held.
func (t *Topic) release() {
	n := uint64(t.count(t.released + 1))
	t.released = t.last
	for _, c := range t.cursors {
		c.received += n
		c.pullIfWanted()
	}
}

// SetOpen sets whether messages go to the channels, or wait in the topic because it is paused or has no channel. It does not wait for the
// disk, so a crash may lose the last change. It reports whether messages were released to the channels.
func (t *Topic) SetOpen(open bool) (released bool) {
	t.mu.Lock()
	before := t.released
	changed := t.open != open
	t.open = open
	if open {
		t.release()
	}
	after := t.released
	t.mu.Unlock()
	if !changed {
		return after > before
	}
	t.logOpen(open, after)
	return after > before
}

func (t *Topic) logOpen(open bool, released uint64) {
	j := t.journal
	j.mu.Lock()
	j.next.changes = appendRecord(j.next.changes, kindOpen, func(b []byte) []byte {
		return binary.AppendUvarint(appendBool(message.AppendText(b, t.name), open), released)
	})
	j.mu.Unlock()
	signal(j.flushSoon)
}

func appendBool(b []byte, v bool) []byte {
	if v {
		return append(b, 1)
	}
	return append(b, 0)
}

// Channels returns the names of the topic's channels, sorted.
func (t *Topic) Channels() []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Sorted(maps.Keys(t.cursors))
}

// Owns reports whether c belongs to this topic.
func (t *Topic) Owns(c *Cursor) bool { return c.topic == t }

// In reports whether the topic belongs to j.
func (t *Topic) In(j *Journal) bool { return t.journal == j }

// Journal returns the journal that the topic belongs to.
func (t *Topic) Journal() *Journal { return t.journal }

// Replicated reports whether other nodes have copies of the topic's journal.
func (t *Topic) Replicated() bool { return t.journal.replica != nil }

// Idle reports whether the topic and its channels have no messages.
func (t *Topic) Idle() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, c := range t.cursors {
		if c.depth() > 0 || len(c.delivered) > 0 || len(c.replayed) > 0 { // a follower has the delivered ones in replayed
			return false
		}
	}
	return t.count(t.released+1) == 0
}

// Waiting returns the number of messages that wait in the topic and not in its channels.
func (t *Topic) Waiting() int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.count(t.released + 1)
}

// count returns the number of messages numbered from or higher. t.mu is held.
func (t *Topic) count(from uint64) int64 {
	return int64(t.last+1-from) - t.droppedBetween(from-1, t.last)
}

// droppedBetween counts the dropped messages with numbers in (after, to].
func (t *Topic) droppedBetween(after, to uint64) int64 {
	n := uint64(0)
	for _, s := range t.dropped {
		if from, until := max(s.from, after+1), min(s.to, to); from <= until {
			n += until - from + 1
		}
	}
	return int64(n)
}

// Empty drops the messages that wait in the topic.
func (t *Topic) Empty() error {
	t.mu.Lock()
	last := t.last
	t.mu.Unlock()
	return t.dropWaiting(last)
}

func (t *Topic) dropWaiting(last uint64) error {
	t.drop(last)
	return t.logChange(kindDropWaiting, func(b []byte) []byte { return binary.AppendUvarint(b, last) })
}

// Trim drops the oldest messages that wait in the topic beyond a limit, and returns how many. It does not wait for the disk.
func (t *Topic) Trim(limit int64) (dropped int64) {
	j := t.journal
	j.mu.Lock()
	defer j.mu.Unlock()
	t.mu.Lock()
	defer t.mu.Unlock()
	if dropped = t.count(t.released+1) - limit; dropped <= 0 {
		return 0
	}
	last := t.released + uint64(dropped)
	t.dropThrough(last)
	j.next.changes = appendRecord(j.next.changes, kindDropWaiting, func(b []byte) []byte {
		return binary.AppendUvarint(message.AppendText(b, t.name), last)
	})
	signal(j.flushSoon)
	return dropped
}

// drop drops the messages that wait in the topic, up to a number.
func (t *Topic) drop(last uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.dropThrough(min(last, t.last))
}

func (t *Topic) dropThrough(last uint64) {
	if last <= t.released {
		return
	}
	t.deferred.remove(t.released+1, last+1)
	t.dropped = slices.DeleteFunc(t.dropped, func(s span) bool { return s.from > t.released })
	if n := len(t.dropped); n > 0 && t.dropped[n-1].to == t.released {
		t.dropped[n-1].to = last
	} else {
		t.dropped = append(t.dropped, span{t.released + 1, last})
	}
	t.released = last
}

// Oldest returns up to n messages that wait in the topic, with a bounded size, and a function that removes them. The topic is not open.
func (t *Topic) Oldest(n int) (batch []message.Message, remove func() error, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	first, batch, err := t.read(t.released + 1)
	if err != nil || len(batch) == 0 {
		return nil, nil, err
	}
	batch = slices.Clone(message.Front(batch, n, readBytes))
	last := first + uint64(len(batch)) - 1
	return batch, func() error { return t.dropWaiting(last) }, nil
}

// Scan returns a function that returns the messages that wait in the topic now, batch by batch, and none at the end. They stay where they
// are, and the caller must not modify them.
func (t *Topic) Scan() func() ([]message.Message, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.scan(t.released+1, t.last)
}

// scan returns a function that returns the messages with numbers in a range, batch by batch, and none at the end.
func (t *Topic) scan(next, last uint64) func() ([]message.Message, error) {
	return func() ([]message.Message, error) {
		t.mu.Lock()
		defer t.mu.Unlock()
		first, batch, err := t.read(next)
		if err != nil || first > last {
			return nil, err
		}
		batch = message.Front(batch, int(min(last-first+1, readMessages)), readBytes)
		next = first + uint64(len(batch))
		return batch, nil
	}
}

// Peek returns copies of up to n messages that wait in the topic, as far as they are in memory.
func (t *Topic) Peek(n int) []message.Message {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.peek(t.released+1, t.last, n)
}

// peek returns up to n messages with numbers in a range, up to the first one on disk. t.mu is held.
func (t *Topic) peek(from, to uint64, n int) (batch []message.Message) {
	for ; from <= to && len(batch) < n; from++ {
		at := t.chunkOf(from)
		if at != nil && at.messages == nil {
			break
		}
		if at != nil && t.droppedBetween(from-1, from) == 0 {
			batch = append(batch, at.messages[from-at.first])
		}
	}
	return batch
}

// load returns the messages of a chunk, which must not be modified. t.mu is held, but released while a file is read. It returns nil if the
// chunk is damaged, or has been freed or moved to another file meanwhile.
func (t *Topic) load(at *chunk) ([]message.Message, error) {
	if at.messages != nil {
		return at.messages, nil
	}
	if messages := at.decoded.Value(); messages != nil {
		return *messages, nil
	}
	from := *at
	t.mu.Unlock()
	messages, err := from.load()
	t.mu.Lock()
	if err == nil {
		at.decoded = weak.Make(&messages)
		return messages, nil
	}
	if i := t.chunkIndex(at.first); i == len(t.chunks) || t.chunks[i] != at {
		return nil, nil
	}
	if errors.Is(err, errDamaged) && !t.journal.failReplica(err) {
		t.setDamaged(at, err)
		return nil, nil
	}
	return nil, err
}

// setDamaged marks a chunk as unreadable, so that it is skipped from now on. t.mu is held.
func (t *Topic) setDamaged(c *chunk, err error) {
	if !c.damaged {
		c.damaged = true
		t.journal.damaged.Add(1)
		t.journal.o.Log.Error("damaged journal messages skipped", "topic", t.name, "file", c.file.path, "messages", c.count, "err", err)
	}
}

// Remove drops the topic with its channels and messages. Afterwards its name stands for a new topic.
func (t *Topic) Remove() error {
	t.remove()
	return t.logChange(kindRemoveTopic, func(b []byte) []byte { return b })
}

func (t *Topic) remove() {
	j := t.journal
	j.mu.Lock()
	if j.topics[t.name] == t {
		delete(j.topics, t.name)
	}
	j.mu.Unlock()
	t.mu.Lock()
	defer t.mu.Unlock()
	for name, c := range t.cursors {
		c.ended = true
		delete(t.cursors, name)
	}
	t.released, t.dropped, t.removed, t.retains = t.last, nil, true, false
}

// chunkIndex returns the index of the chunk that has a message, or of the next one after it. t.mu is held.
func (t *Topic) chunkIndex(number uint64) int {
	return sort.Search(len(t.chunks), func(i int) bool { return t.chunks[i].end() > number })
}

// chunkOf returns the chunk that has a message, or nil if it is lost. t.mu is held.
func (t *Topic) chunkOf(number uint64) *chunk {
	if i := t.chunkIndex(number); i < len(t.chunks) && t.chunks[i].first <= number && !t.chunks[i].damaged {
		return t.chunks[i]
	}
	return nil
}

// neededChunks returns which chunks have messages that some channel, or the topic itself, has yet to deliver or to finish.
// t.mu is held.
func (t *Topic) neededChunks() []bool {
	need := make([]bool, len(t.chunks))
	for _, c := range t.cursors {
		for _, u := range c.allUnfinished() {
			if i := t.chunkIndex(u.number); i < len(need) {
				need[i] = true
			}
		}
	}
	for i := t.chunkIndex(t.oldestNeeded()); i < len(need); i++ {
		need[i] = true
	}
	return need
}

// oldestNeeded returns the first message that is retained, or that some channel or the topic itself has not read. t.mu is held.
func (t *Topic) oldestNeeded() uint64 {
	oldest := t.last + 1
	if !t.removed {
		oldest = t.released + 1
	}
	if t.retains {
		oldest = min(oldest, t.firstRetained)
	}
	for _, c := range t.cursors {
		oldest = min(oldest, c.next)
	}
	return oldest
}

// free releases the chunks that are no longer needed.
func (t *Topic) free() {
	t.mu.Lock()
	defer t.mu.Unlock()
	need := t.neededChunks()
	kept := t.chunks[:0]
	for i, c := range t.chunks {
		if need[i] {
			kept = append(kept, c)
		} else {
			t.subtractUsage(c)
		}
	}
	clear(t.chunks[len(kept):])
	t.chunks = kept
	if len(kept) == 0 {
		t.chunks = nil
	}
	oldest := t.firstUnread() - 1
	t.deferred.remove(0, oldest+1)
	if t.retains {
		oldest = min(oldest, t.firstRetained-1)
	}
	t.dropped = slices.DeleteFunc(t.dropped, func(s span) bool { return s.to <= oldest })
}

// subtractUsage subtracts the size of a chunk from the usage of memory or of its data file.
func (t *Topic) subtractUsage(c *chunk) {
	if c.file != nil {
		c.file.used -= int64(c.length)
	} else {
		t.addMemory(-c.size)
	}
}

// firstInMemory returns the index of the first chunk that is in no file: older ones go to disk first.
func (t *Topic) firstInMemory() int {
	return sort.Search(len(t.chunks), func(i int) bool { return t.chunks[i].file == nil })
}

// addMemory adds n to the bytes of messages in memory.
func (t *Topic) addMemory(n int64) {
	t.memory += n
	t.journal.memory += n
}

// appendIndex appends the topic's state without its messages to a snapshot. It returns the chunks whose messages follow there: those in
// memory, or all if the snapshot is for another node.
func (t *Topic) appendIndex(b []byte, format byte, portable bool) (_ []byte, follow []*chunk) {
	t.mu.Lock()
	defer t.mu.Unlock()
	b = message.AppendText(b, t.name)
	b = binary.AppendUvarint(b, t.last)
	b = binary.AppendUvarint(b, t.released)
	b = appendBool(b, t.open)
	b = binary.AppendUvarint(b, uint64(len(t.dropped)))
	for _, s := range t.dropped {
		b = binary.AppendUvarint(binary.AppendUvarint(b, s.from), s.to)
	}
	b = binary.AppendUvarint(b, uint64(len(t.cursors)))
	for _, c := range t.cursors {
		b = c.appendAll(message.AppendText(b, c.channel))
	}
	b = binary.AppendUvarint(b, uint64(len(t.chunks)))
	for _, c := range t.chunks {
		b = binary.AppendUvarint(binary.AppendUvarint(b, c.first), uint64(c.count))
		if c.file == nil || portable {
			b = append(b, 0)
			seen := *c // it may grow
			follow = append(follow, &seen)
			continue
		}
		b = binary.AppendUvarint(b, c.file.number)
		b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(c.offset)), uint64(c.length))
		if format > 1 {
			b = binary.AppendVarint(b, c.newest)
		}
	}
	if format > 1 {
		b = binary.AppendUvarint(appendBool(b, t.retains), t.firstRetained)
	}
	return b, follow
}
