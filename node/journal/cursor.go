package journal

import (
	"cmp"
	"encoding/binary"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
)

const (
	readMessages = 256     // most messages in one read
	readBytes    = 1 << 20 // of bodies, about
	readRetry    = time.Second
	doubtRetry   = 20 * time.Millisecond // while another node may lead
	maxChanges   = 1 << 19               // of a cursor in one record, which limits the record to about 20 MB
)

// Cursor is the position of a channel in its topic: the next message to deliver, and the earlier ones that are not finished. Its size
// grows with the unfinished messages, never with the backlog.
type Cursor struct {
	topic   *Topic
	channel string
	deliver func([]message.Message)

	demand     atomic.Int64 // messages that deliver may still be given
	underWay   atomic.Int64 // messages that were read for deliver and have not arrived yet
	pulling    atomic.Bool
	halted     atomic.Bool
	delivering sync.Mutex // held while messages are on their way to deliver; above Topic.mu

	// The rest is guarded by Topic.mu.
	next        uint64 // number of the first message that was never delivered
	delivered   map[message.ID]*unfinished
	returned    []*unfinished // to be delivered again
	late        int           // that many at the front of returned were deferred when they were put there, and are sorted by due time
	ordered     bool          // see SetOrdered
	unsorted    bool          // returned has grown since it was put in order
	received    uint64
	created     uint64 // stamp
	ended       bool
	front       frontTime
	replayed    map[uint64]*unfinished // by number, while the journal is being read
	afterDamage bool                   // a damaged entry was skipped since the last record of this cursor

	// Changes that are not in the log yet.
	changed    []*unfinished
	finished   []uint64 // numbers of finished messages
	writeAll   bool     // the log may have nothing of the cursor: write all of it
	loggedNext uint64   // the value of next in the log
	dirty      bool     // listed in Journal.dirty
}

// unfinished is a message that was delivered and not finished.
type unfinished struct {
	number   uint64
	due      int64
	behind   uint64 // it is not delivered again before the message with this number
	attempts uint16
	logged   bool // the log has it
	listed   bool // in Cursor.changed
	finished bool
}

// applyTo gives m its latest attempts and due time. If a damaged entry took those away, m keeps the ones that it was published with.
func (u *unfinished) applyTo(m *message.Message) {
	if u.attempts != 0 || u.due != 0 {
		m.Attempts, m.Due = u.attempts, u.due
	}
}

// Cursor returns the cursor of a channel. A new one starts with the messages waiting in the topic, and is durable when this returns.
// Another goroutine passes messages to deliver, as many as Want allows. created is the channel's creation stamp, or 0.
func (t *Topic) Cursor(channel string, created uint64, deliver func([]message.Message)) (*Cursor, error) {
	c, isNew := t.OpenCursor(channel, created, deliver)
	if !isNew {
		return c, nil
	}
	if err := t.journal.Flush(); err != nil {
		t.removeCursor(c)
		return nil, err
	}
	return c, nil
}

// OpenCursor is like Cursor, but a new cursor is durable only after the next Flush, so that many can share a write.
func (t *Topic) OpenCursor(channel string, created uint64, deliver func([]message.Message)) (c *Cursor, isNew bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	c = t.cursors[channel]
	if isNew = c == nil; isNew {
		c = t.newCursor(channel)
		c.next = t.released + 1
	}
	if isNew || c.created == 0 && created != 0 {
		c.created, c.writeAll = created, true
		c.markDirty()
	}
	c.deliver, c.received = deliver, 0
	c.demand.Store(0)
	c.halted.Store(false)
	return c, isNew
}

// Flush returns when the log has all changes of the topic and its cursors.
func (t *Topic) Flush() error { return t.journal.Flush() }

// RemoveChannel drops a channel that nobody has opened.
func (t *Topic) RemoveChannel(channel string) error {
	t.mu.Lock()
	c := t.cursors[channel]
	t.mu.Unlock()
	if c == nil {
		return nil
	}
	return c.Remove()
}

func (t *Topic) newCursor(channel string) *Cursor {
	c := &Cursor{topic: t, channel: channel, delivered: map[message.ID]*unfinished{}}
	t.cursors[channel] = c
	return c
}

// Depth returns the number of messages that the channel has yet to read, deferred ones included.
func (c *Cursor) Depth() int64 {
	c.topic.mu.Lock()
	defer c.topic.mu.Unlock()
	return c.depth() + c.underWay.Load()
}

// Arrived signals, from within deliver, that its batch no longer counts for Depth. Until then nothing newer must overtake it.
func (c *Cursor) Arrived() { c.underWay.Store(0) }

func (c *Cursor) depth() int64 {
	t := c.topic
	switch {
	case c.ended:
		return 0
	case c.next > t.released:
		return int64(len(c.returned))
	}
	return int64(t.released-c.next+1) - t.droppedBetween(c.next-1, t.released) + int64(len(c.returned))
}

// Want sets how many messages deliver may be given from now on. It never blocks.
func (c *Cursor) Want(n int) {
	c.demand.Store(int64(n))
	c.pullIfWanted()
}

func (c *Cursor) pullIfWanted() {
	if c.demand.Load() > 0 && !c.halted.Load() && c.pulling.CompareAndSwap(false, true) {
		go func() {
			for c.pull() {
			}
		}()
	}
}

// pull delivers one batch. It returns false when there is no demand or no message left, and after a read error.
func (c *Cursor) pull() bool {
	c.delivering.Lock()
	defer c.delivering.Unlock()
	if c.InDoubt() && c.Depth() > 0 {
		c.pullAfter(doubtRetry)
		return false
	}
	batch, err := c.read(int(min(c.demand.Load(), readMessages)), true)
	if err != nil {
		c.topic.journal.o.Log.Error("failed to read the journal", "topic", c.topic.name, "channel", c.channel, "err", err)
		c.pullAfter(readRetry)
		return false
	}
	if len(batch) == 0 {
		if c.Depth() > 0 { // demand may have arrived just as read gave up
			c.pullIfWanted()
		}
		return false
	}
	c.demand.Add(-int64(len(batch)))
	c.deliver(batch)
	c.Arrived()
	return true
}

// pullAfter ends the pulling, and starts it again after a pause.
func (c *Cursor) pullAfter(pause time.Duration) {
	time.AfterFunc(pause, func() {
		c.pulling.Store(false)
		c.pullIfWanted()
	})
}

// InDoubt reports whether another node may lead the journal by now, and may have delivered the cursor's messages.
func (c *Cursor) InDoubt() bool {
	r := c.topic.journal.replica
	return r != nil && !r.member.Confirmed()
}

// Take returns up to n messages, as if they were delivered. Nothing else is delivered meanwhile.
func (c *Cursor) Take(n int) ([]message.Message, error) {
	c.delivering.Lock()
	defer c.delivering.Unlock()
	return c.read(n, false)
}

// Oldest returns up to n messages without removing them, and a function that removes them. The caller ensures that nothing is delivered
// meanwhile.
func (c *Cursor) Oldest(n int) (batch []message.Message, remove func(), err error) {
	if batch, err = c.Take(n); err != nil || len(batch) == 0 {
		return nil, nil, err
	}
	t := c.topic
	t.mu.Lock()
	defer t.mu.Unlock()
	taken := make([]*unfinished, 0, len(batch))
	for i := range batch {
		if u := c.delivered[batch[i].ID]; u != nil { // it is there unless the channel was emptied just now
			delete(c.delivered, batch[i].ID)
			u.attempts = batch[i].Attempts
			taken = append(taken, u)
		}
	}
	c.setReturned(slices.Concat(taken, c.returned))
	return batch, func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		for _, u := range taken {
			c.finish(u)
		}
		c.removeFinished()
		c.markDirty()
	}, nil
}

// read takes up to n messages. When it returns none and no error, pulling is over.
func (c *Cursor) read(n int, forDeliver bool) (batch []message.Message, err error) {
	t := c.topic
	t.mu.Lock()
	defer t.mu.Unlock()
	var at *chunk
	var messages []message.Message // of that chunk
	for size := 0; len(batch) < n && size < readBytes && !c.halted.Load() && !c.ended; {
		u, ok := c.peek()
		if !ok {
			break
		}
		if messages == nil || u.number < at.first || u.number >= at.end() {
			if at = t.chunkOf(u.number); at == nil { // it was in a file that is damaged
				c.advance(u)
				c.finish(u)
				messages = nil
				continue
			}
			if at.messages == nil && len(batch) > 0 { // do not make the batch wait for the disk
				break
			}
			if messages, err = t.load(at); err != nil {
				return nil, err
			}
			continue // load may have released the lock
		}
		m := messages[u.number-at.first]
		c.markDelivered(u, &m)
		batch = append(batch, m)
		size += len(m.Body)
	}
	if len(batch) == 0 {
		c.pulling.Store(false) // under the lock, so that a message that is added now starts it again
	} else if forDeliver {
		c.underWay.Store(int64(len(batch)))
	}
	return batch, nil
}

// peek returns the next message to deliver, if there is one.
func (c *Cursor) peek() (*unfinished, bool) {
	t := c.topic
	for _, s := range t.dropped {
		if s.from <= c.next && c.next <= s.to {
			c.next = s.to + 1
		}
	}
	if c.ordered && c.unsorted {
		c.sortReturned()
	}
	unread := c.next <= t.released
	if len(c.returned) > 0 && (!unread || c.returned[0].behind < c.next) {
		return c.returned[0], true
	}
	return &unfinished{number: c.next}, unread
}

// advance moves on after u, which peek has returned, and reports whether it was delivered before.
func (c *Cursor) advance(u *unfinished) (again bool) {
	if again = len(c.returned) > 0 && c.returned[0] == u; again {
		c.returned, c.late = c.returned[1:], max(c.late-1, 0)
	} else {
		c.next++
	}
	c.markDirty()
	return again
}

// markDelivered advances the cursor past a message, and tracks the message until it is finished.
func (c *Cursor) markDelivered(u *unfinished, m *message.Message) {
	if c.advance(u) {
		u.applyTo(m)
	}
	c.delivered[m.ID] = u
	c.markChanged(u, m)
}

// markChanged records the attempts and the due time of a message for the next entry.
func (c *Cursor) markChanged(u *unfinished, m *message.Message) {
	u.attempts, u.due = m.Attempts, m.Due
	if !u.listed {
		u.listed = true
		c.changed = append(c.changed, u)
	}
}

func (c *Cursor) finish(u *unfinished) {
	u.finished = true
	if u.logged {
		c.finished = append(c.finished, u.number)
	}
}

// Finish removes messages from the channel.
func (c *Cursor) Finish(ids ...message.ID) {
	c.topic.mu.Lock()
	defer c.topic.mu.Unlock()
	for _, id := range ids {
		if u := c.delivered[id]; u != nil {
			delete(c.delivered, id)
			c.finish(u)
		}
	}
	c.markDirty()
}

// Update notes the attempts and due times of messages that the channel has.
func (c *Cursor) Update(batch []message.Message) {
	c.topic.mu.Lock()
	defer c.topic.mu.Unlock()
	for i := range batch {
		if u := c.delivered[batch[i].ID]; u != nil {
			c.markChanged(u, &batch[i])
		}
	}
	c.markDirty()
}

// Return takes back messages that no consumer got, to deliver them before the unread ones. It returns those that do not belong to this
// cursor.
func (c *Cursor) Return(batch []message.Message) (others []message.Message) {
	return c.takeBack(batch, false)
}

// Requeue is like Return, but the messages go to the end of the queue.
func (c *Cursor) Requeue(batch []message.Message) (others []message.Message) {
	return c.takeBack(batch, true)
}

func (c *Cursor) takeBack(batch []message.Message, toEnd bool) (others []message.Message) {
	c.topic.mu.Lock()
	defer c.topic.mu.Unlock()
	for i := range batch {
		u := c.delivered[batch[i].ID]
		if u == nil {
			others = append(others, batch[i])
			continue
		}
		delete(c.delivered, batch[i].ID)
		if u.behind = 0; toEnd {
			u.behind = c.topic.released
		}
		c.returned, c.unsorted = append(c.returned, u), true
		c.markChanged(u, &batch[i])
	}
	c.markDirty()
	return others
}

// Peek returns copies of up to n messages that wait in memory.
func (c *Cursor) Peek(n int) (batch []message.Message) {
	t := c.topic
	t.mu.Lock()
	defer t.mu.Unlock()
	next := c.next
	for _, u := range c.returned[:min(n, len(c.returned))] {
		batch = append(batch, t.peek(next, u.behind, n-len(batch))...)
		next = max(next, u.behind+1)
		for _, m := range t.peek(u.number, u.number, min(1, n-len(batch))) {
			u.applyTo(&m)
			batch = append(batch, m)
		}
	}
	return append(batch, t.peek(next, t.released, n-len(batch))...)
}

// Scan is like Topic.Scan, for the messages that wait in the cursor now.
func (c *Cursor) Scan() func() ([]message.Message, error) {
	t := c.topic
	t.mu.Lock()
	defer t.mu.Unlock()
	returned, unread := slices.Clone(c.returned), t.scan(c.next, t.released)
	return func() ([]message.Message, error) {
		for len(returned) > 0 {
			u := returned[0]
			returned = returned[1:]
			batch, err := t.scan(u.number, u.number)()
			if err != nil {
				return nil, err
			}
			if len(batch) > 0 {
				m := batch[0]
				t.mu.Lock()
				u.applyTo(&m)
				t.mu.Unlock()
				return []message.Message{m}, nil
			}
		}
		return unread()
	}
}

// Empty drops all messages of the channel, those in flight as well.
func (c *Cursor) Empty() error {
	c.delivering.Lock() // waits for a delivery in progress
	defer c.delivering.Unlock()
	t := c.topic
	t.mu.Lock()
	c.next = t.released + 1
	c.returned, c.late, c.finished, c.changed = nil, 0, nil, nil
	clear(c.delivered)
	c.writeAll = true
	c.markDirty()
	t.mu.Unlock()
	return t.journal.Flush()
}

// Remove drops the channel.
func (c *Cursor) Remove() error {
	c.Halt()
	if !c.topic.removeCursor(c) {
		return nil
	}
	return c.topic.logChange(kindRemoveChannel, func(b []byte) []byte { return message.AppendText(b, c.channel) })
}

// removeCursor reports whether the cursor was still there.
func (t *Topic) removeCursor(c *Cursor) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	c.ended = true
	if t.cursors[c.channel] != c {
		return false
	}
	delete(t.cursors, c.channel)
	return true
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
}

// In reports whether the cursor belongs to j.
func (c *Cursor) In(j *Journal) bool { return c.topic.journal == j }

// Replicated reports whether other nodes have copies of the cursor's journal.
func (c *Cursor) Replicated() bool { return c.topic.Replicated() }

// Journal returns the journal that the cursor belongs to.
func (c *Cursor) Journal() *Journal { return c.topic.journal }

// Lent counts the messages that Unfinished returns.
func (c *Cursor) Lent() int64 {
	c.topic.mu.Lock()
	defer c.topic.mu.Unlock()
	return int64(len(c.delivered))
}

// Unfinished returns the ids of the messages that were delivered, and neither finished nor returned.
func (c *Cursor) Unfinished() map[message.ID]bool {
	c.topic.mu.Lock()
	defer c.topic.mu.Unlock()
	all := make(map[message.ID]bool, len(c.delivered))
	for id := range c.delivered {
		all[id] = true
	}
	return all
}

// markDirty schedules the cursor's changes for the next entry. Topic.mu is held.
func (c *Cursor) markDirty() {
	if !c.dirty && !c.ended {
		c.dirty = true
		c.topic.journal.addDirty(c)
	}
}

// appendChanges appends a record with the changes that are not in the log yet. If they do not fit, it returns true and the next record
// continues. The log may end after any record, so each one leaves the cursor in a state that it has had, except that some messages are
// redelivered.
func (c *Cursor) appendChanges(b []byte) (_ []byte, more bool) {
	t := c.topic
	t.mu.Lock()
	defer t.mu.Unlock()
	c.dirty = false
	if c.ended {
		return b, false
	}
	all, next, most := c.writeAll, c.next, t.journal.o.maxChanges
	if all {
		c.changed, c.finished = c.allUnfinished(), nil
	}
	list := slices.DeleteFunc(c.changed, func(u *unfinished) bool {
		u.listed = false
		return u.finished
	})
	gone := c.finished
	c.changed, c.finished, c.writeAll = nil, nil, false
	if len(list) > most {
		slices.SortFunc(list, func(a, b *unfinished) int { return cmp.Compare(a.number, b.number) })
		list, c.changed = list[:most:most], list[most:]
		if next = min(next, c.changed[0].number); !all {
			next = max(next, c.loggedNext)
		}
		for _, u := range c.changed {
			u.listed = true
		}
	}
	if len(gone) > most {
		gone, c.finished = gone[:most:most], gone[most:]
	}
	for _, u := range list {
		u.logged = true
	}
	c.loggedNext = next
	return appendRecord(b, kindCursor, func(b []byte) []byte {
		b = binary.AppendUvarint(appendBool(message.AppendText(message.AppendText(b, t.name), c.channel), all), next)
		if b = appendUnfinished(appendNumbers(b, gone), list); all {
			b = binary.AppendUvarint(b, c.created)
		}
		return b
	}), len(c.changed)+len(c.finished) > 0
}

// rewrite makes the next entry store the whole cursor, because an entry with some of its changes failed.
func (c *Cursor) rewrite() {
	c.topic.mu.Lock()
	defer c.topic.mu.Unlock()
	c.writeAll = true
	c.dirty = false // append has taken it out of Journal.dirty
	c.markDirty()
}

// pendingMove holds messages that are finished in a cursor if, and only if, the entry with their copies is stored.
type pendingMove struct {
	from *Cursor
	ids  []message.ID
	list []*unfinished
}

// append appends the changes of the cursor, those messages first.
func (m *pendingMove) append(b []byte) []byte {
	c := m.from
	c.topic.mu.Lock()
	later := c.finished
	c.finished = nil
	for _, id := range m.ids {
		if u := c.delivered[id]; u != nil {
			m.list = append(m.list, u)
			c.finish(u)
		}
	}
	c.finished = append(c.finished, later...)
	c.topic.mu.Unlock()
	b, _ = c.appendChanges(b)
	return b
}

// complete removes the messages from the cursor if the entry was stored, and marks them unfinished again if not.
func (m *pendingMove) complete(stored bool) {
	c := m.from
	c.topic.mu.Lock()
	defer c.topic.mu.Unlock()
	if !stored {
		for _, u := range m.list {
			u.finished = false
		}
		return
	}
	for _, id := range m.ids {
		delete(c.delivered, id)
	}
	c.removeFinished()
}

// removeFinished removes the finished messages from returned. Topic.mu is held.
func (c *Cursor) removeFinished() {
	for _, u := range c.returned[:c.late] {
		if u.finished {
			c.late--
		}
	}
	c.returned = slices.DeleteFunc(c.returned, func(u *unfinished) bool { return u.finished })
}

// appendAll appends the whole cursor and marks its unfinished messages as stored. Topic.mu is held.
func (c *Cursor) appendAll(b []byte) []byte {
	list := c.allUnfinished()
	for _, u := range list {
		u.logged = true
	}
	return appendUnfinished(appendNumbers(binary.AppendUvarint(append(b, 1), c.next), nil), list)
}

// allUnfinished returns the messages that were delivered and not finished. Topic.mu is held.
func (c *Cursor) allUnfinished() []*unfinished {
	return slices.Concat(slices.Collect(maps.Values(c.delivered)), c.returned, slices.Collect(maps.Values(c.replayed)))
}

func appendNumbers(b []byte, numbers []uint64) []byte {
	b = binary.AppendUvarint(b, uint64(len(numbers)))
	last := uint64(0)
	for _, n := range numbers {
		b = binary.AppendVarint(b, int64(n-last))
		last = n
	}
	return b
}

func appendUnfinished(b []byte, list []*unfinished) []byte {
	b = binary.AppendUvarint(b, uint64(len(list)))
	last := uint64(0)
	for _, u := range list {
		b = binary.AppendVarint(b, int64(u.number-last))
		b = binary.AppendUvarint(b, uint64(u.attempts))
		b = binary.AppendVarint(b, u.due)
		last = u.number
	}
	return b
}
