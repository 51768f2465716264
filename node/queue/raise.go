package queue

import (
	"errors"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// When a policy raises durability or replicas, the messages that the topic already has are moved to its new journal in the background, oldest
// first, one batch at a time. A batch leaves its old place only when the journal has it, so a crash may duplicate it. Messages in flight
// are moved if they come back.

// raiseRetry is the pause while less safe messages are in flight, or after a failure.
const raiseRetry = time.Second

// startRaising starts to move the less safe messages of a topic, unless that is under way or there are none.
func (t *Topic) startRaising() {
	if t.lessSafe() == 0 {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.raising || t.route.Load().exiting {
		return
	}
	t.raising = true
	t.copiers.Go(func() {
		moved, err := t.raise()
		if moved > 0 {
			t.options.Log.Info("moved messages to a safer journal", "topic", t.name, "messages", moved, "left", t.lessSafe())
		}
		if err != nil && !errors.Is(err, ErrExiting) {
			t.options.Log.Warn("failed to move messages to a safer journal, retrying", "topic", t.name, "err", err)
		}
		time.AfterFunc(raiseRetry, func() {
			t.mu.Lock()
			t.raising = false
			t.mu.Unlock()
			t.startRaising()
		})
	})
}

// raise moves less safe messages until only those in flight are left. The queues take turns.
func (t *Topic) raise() (moved int, err error) {
	t.awaitPublishers() // they may still use the old place
	for before := -1; moved > before; {
		before = moved
		r := t.route.Load()
		if r.stream == nil || r.exiting {
			break
		}
		n, err := t.raiseHistory(r)
		if moved += n; err == nil {
			n, err = t.raiseBatch(r)
			moved += n
		}
		for _, c := range r.takers {
			if err == nil {
				n, err = c.raiseBatch()
				moved += n
			}
		}
		if err != nil {
			return moved, err
		}
	}
	return moved, nil
}

// raiseHistory moves a batch of the history to the archive.
func (t *Topic) raiseHistory(r *route) (n int, err error) {
	t.archiving.Lock()
	defer t.archiving.Unlock()
	for _, s := range r.streams {
		if n == 0 && err == nil && t.options.journals.lessSafe(s.Journal(), r.policy) {
			n, err = s.sendHistory(t.AcceptHistory)
		}
	}
	return n, err
}

// raiseBatch moves a batch of the topic queue. Newer messages that are already in the journal overtake it.
func (t *Topic) raiseBatch(r *route) (int, error) {
	q := &t.queue
	q.moving.Lock()
	defer q.moving.Unlock()
	q.copying.Lock()
	defer q.copying.Unlock()
	if now := t.route.Load(); now.open || now.held&suspended != 0 { // the channels, or another node, are about to get them
		return 0, nil
	}
	batch, remove, err := q.oldest()
	for _, s := range r.streams {
		if err == nil && len(batch) == 0 && t.options.journals.lessSafe(s.Journal(), r.policy) {
			batch, remove, err = s.oldest()
		}
	}
	if err != nil || len(batch) == 0 {
		return 0, err
	}
	if err := r.stream.Publish(batch); err != nil {
		return 0, err
	}
	r.dispatchReleased()
	return len(batch), remove()
}

// raiseBatch moves a batch of the channel to its own topic in the journal, which it reads first. It delivers nothing meanwhile.
func (c *Channel) raiseBatch() (int, error) {
	c.moving.Lock()
	defer c.moving.Unlock()
	c.mu.Lock()
	p, stopped := c.policy, c.exiting || c.held&suspended != 0
	c.mu.Unlock()
	if stopped || c.lessSafe(p) == 0 {
		return 0, nil
	}
	c.hold(frozen, true)
	defer c.hold(frozen, false)
	batch, remove, err := c.oldestLessSafe(p)
	if err != nil || len(batch) == 0 {
		return 0, err
	}
	if stored, err := c.acceptDurable(batch); !stored {
		return 0, err
	}
	c.mu.Lock()
	c.stored -= uint64(len(batch)) // the channel has received them before
	c.mu.Unlock()
	return len(batch), remove()
}

// oldestLessSafe returns the oldest messages that are less safe than a policy asks, and a function that removes them. The channel is frozen.
func (c *Channel) oldestLessSafe(p *policy.Limits) (batch []message.Message, remove func() error, err error) {
	if c.disk.Queue.Depth() > 0 { // first, because it waits for a batch that is on its way to memory
		batch, remove, err = c.disk.Queue.Peek(transferMessages, transferBytes)
	}
	cursors := c.lessSafeCursors(p)
	c.mu.Lock()
	isLessSafe := lessSafeCopies(cursors)
	inMemory, _ := split(c.memory.peek(math.MaxInt, math.MaxInt), isLessSafe)
	if len(inMemory) == 0 && len(batch) == 0 && !slices.ContainsFunc(cursors, func(c *journal.Cursor) bool { return c.Depth() > 0 }) {
		c.clock()
		inMemory, _ = split(c.deferred.heap, isLessSafe)
		for i := range inMemory {
			inMemory[i].Due += c.clockDiff
		}
	}
	c.mu.Unlock()
	if inMemory = message.Front(inMemory, transferMessages, transferBytes); len(inMemory) > 0 {
		return inMemory, func() error { c.removeMoved(inMemory, cursors); return nil }, nil
	}
	for _, cursor := range cursors {
		if err == nil && len(batch) == 0 {
			var drop func()
			batch, drop, err = cursor.Oldest(transferMessages)
			remove = func() error { drop(); return nil }
		}
	}
	return batch, remove, err
}

// removeMoved removes messages from the channel's memory and from the cursors that they came from.
func (c *Channel) removeMoved(batch []message.Message, from []*journal.Cursor) {
	ids := map[message.ID]bool{}
	for i := range batch {
		ids[batch[i].ID] = true
	}
	c.mu.Lock()
	defer c.unlock(0)
	c.takeWaiting(ids)
	for _, cursor := range from {
		cursor.Finish(message.IDs(batch)...)
	}
}

// lessSafeCopies returns a test for messages in a channel's memory that are in no journal, or in one of these cursors.
func lessSafeCopies(cursors []*journal.Cursor) func(*message.Message) bool {
	theirs := map[message.ID]bool{}
	for _, cursor := range cursors {
		maps.Copy(theirs, cursor.Unfinished())
	}
	return func(m *message.Message) bool {
		return m.Origin != message.FromSource && (m.Origin != message.FromJournal || theirs[m.ID])
	}
}

func (c *Channel) lessSafeCursors(p *policy.Limits) []*journal.Cursor {
	return slices.DeleteFunc(slices.Clone(c.disk.cursors()), func(cursor *journal.Cursor) bool {
		return !c.options.journals.lessSafe(cursor.Journal(), p)
	})
}

// lessSafe counts the topic's messages that are less safe than its policy asks.
func (t *Topic) lessSafe() (n int64) {
	r := t.route.Load()
	if !t.wantsJournal(r.policy) {
		return 0
	}
	n = t.queue.depth()
	for _, s := range r.streams {
		if t.options.journals.lessSafe(s.Journal(), r.policy) {
			n += s.Waiting() + s.Retained()
		}
	}
	for _, c := range r.takers {
		n += c.lessSafe(r.policy)
	}
	return n
}

// lessSafe counts the channel's messages that are less safe than a policy asks.
func (c *Channel) lessSafe(p *policy.Limits) int64 {
	if p == nil || !p.Durable() || c.disk == nil {
		return 0
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	n := c.disk.Queue.Depth() + int64(c.memory.count+len(c.deferred.heap)+c.inFlight.own())
	for _, cursor := range c.disk.cursors() {
		if c.options.journals.lessSafe(cursor.Journal(), p) {
			n += cursor.Depth()
		} else {
			n -= cursor.Lent() // copies in memory
		}
	}
	return max(n, 0)
}
