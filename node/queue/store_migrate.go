package queue

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/spool"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// When a policy makes a topic durable, the messages in its memory and disk queues are moved to the
// journal in the background, oldest first, one batch at a time. A batch leaves its old place only
// when the journal has it, so a crash may duplicate it. Messages in flight are moved if they come
// back. Those that are in a journal move with their log.

// outsideJournals selects the backlogs that are moved here.
var outsideJournals = lessSafeThan(policy.Safety(policy.OnDisk))

// migrateRetry is the pause while less safe messages are in flight, or after a failure. A shorter
// one interrupts deliveries more often; a longer one leaves messages at risk.
const migrateRetry = time.Second

// startMigration starts to move a durable topic's messages from memory and disk queues to its
// journal, if there are any.
func (t *Topic) startMigration() {
	if t.Safety() == 0 || t.NotDurable() == 0 {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.migrating || t.route.Load().exiting {
		return
	}
	t.migrating = true
	t.copiers.Go(func() {
		moved, err := t.migrate()
		if moved > 0 {
			t.options.Log.Info("moved messages to a safer journal", "topic", t.name, "messages", moved, "left", t.lessSafe())
			err = errors.Join(err, t.settleJournals()) // they may have to go on to the topic's home
		}
		if err != nil && !errors.Is(err, ErrExiting) {
			t.options.Log.Warn("failed to move messages to a safer journal, retrying", "topic", t.name, "err", err)
		}
		time.AfterFunc(migrateRetry, func() { // even after a success, because messages in flight may come back
			t.mu.Lock()
			t.migrating = false
			t.mu.Unlock()
			t.startMigration()
		})
	})
}

// settleJournals calls Durable.Settle between changes of policy. During one, it would remove the old
// stream before publishers have the new one.
func (t *Topic) settleJournals() error {
	t.enforcing.Lock()
	defer t.enforcing.Unlock()
	return t.durable.Settle()
}

// migrate moves the backlog of a topic that has become durable to its journal, a batch of each queue
// in turn, until only messages in flight are left.
func (t *Topic) migrate() (moved int, err error) {
	if t.copyWouldCrowdDisk() {
		return 0, nil
	}
	t.AwaitPublishers() // they may still write to memory
	for before := -1; moved > before; {
		before = moved
		r := t.route.Load()
		if r.exiting || (r.sink == nil && !t.migratesElsewhere(r)) {
			break
		}
		n, err := t.migrateBatch(r)
		moved += n
		for _, c := range r.consuming {
			if err == nil {
				n, err = c.migrateBatch()
				moved += n
			}
		}
		if err != nil {
			return moved, err
		}
	}
	return moved, nil
}

// copyWouldCrowdDisk reports whether a move that no policy asks for would take more than half of the
// room that publishers have. Disk queues give their space back only file by file, so the move then
// waits until consumers have shortened them.
func (t *Topic) copyWouldCrowdDisk() bool {
	o, r := t.options, t.route.Load()
	if o.Room == nil || r.policy == nil || new(r.policy.WithoutDefault()).Durable() {
		return false
	}
	heldTwice := func(channel string) int64 {
		return min(spool.UnreadBytes(o.Disk, o.DataPath, QueueName(t.name, channel)), cmp.Or(max(o.MaxBytesPerFile, 0), never))
	}
	bytes := heldTwice("")
	for _, c := range r.consuming {
		bytes += heldTwice(c.name)
	}
	if bytes == 0 {
		return false
	}
	free, reserve := o.Room.Space()
	return bytes > (free-reserve)/2
}

// migratesElsewhere reports whether the backlog must go to another node, because this one has no
// replicated journal and expects none.
func (t *Topic) migratesElsewhere(r *route) bool {
	return r.unavailable && r.policy != nil && r.policy.Replicas > 1 && t.options.expectsNoJournal()
}

func (o *Options) expectsNoJournal() bool {
	return o.ReplicatesElsewhere || (o.AvoidsLeading != nil && o.AvoidsLeading())
}

// SendsBacklog reports whether older messages wait to go to another node, so that one which is
// forwarded now would overtake them.
func (t *Topic) SendsBacklog() bool {
	r := t.route.Load()
	if !t.migratesElsewhere(r) {
		return false
	}
	return t.queue.depth() > 0 || slices.ContainsFunc(r.consuming, func(c *Channel) bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		inTransit := c.pausedBy&frozen != 0
		return !c.Ephemeral() && (inTransit || c.contents.count(selection{states: notInFlight, from: outsideJournals}) > 0)
	})
}

// migrateBatch moves one batch from the topic queue to the journal. Newer messages that are there
// already overtake it.
func (t *Topic) migrateBatch(r *route) (int, error) {
	q := &t.queue
	q.moving.Lock()
	defer q.moving.Unlock()
	q.copying.Lock()
	defer q.copying.Unlock()
	if now := t.route.Load(); now.open || now.pausedBy&suspended != 0 { // the channels, or another node, are about to get them
		return 0, nil
	}
	sel := selection{states: anyState, from: outsideJournals, oneBatch: true, flushes: true}
	n, err := q.relocate(sel, func(batch []message.Message) error {
		if r.sink == nil { // this node has no replicated journal, so another one stores them
			return t.options.Republish(Again{Topic: t.name, Messages: withoutOrigins(batch)})
		}
		if err := r.sink.Publish(batch, Replaced{}); err != nil {
			return err
		}
		return t.syncCopies(r.sink, len(batch), Replaced{})
	})
	if n > 0 {
		t.route.Load().dispatchReleased()
	}
	return n, err
}

// migrateBatch moves one batch from the channel's memory or disk queue to the journal, after the
// topic has become durable. Deliveries pause meanwhile.
func (c *Channel) migrateBatch() (n int, err error) {
	if c.contents.lessSafe(policy.Safety(policy.OnDisk)) == 0 {
		return 0, nil
	}
	err = c.WhileFrozen(func() error {
		defer c.contents.rereadLanes() // the journal gets older messages, which must go first within their keys
		sel := selection{states: notInFlight, from: outsideJournals, oneBatch: true, flushes: true}
		sel.except = func(m *message.Message) bool { return m.Due != 0 } // deferred messages go last, or they would block their keys
		if n, err = c.contents.relocate(sel, c.storeSafer); n == 0 && err == nil {
			sel.except = nil
			n, err = c.contents.relocate(sel, c.storeSafer)
		}
		return err
	})
	// Nothing needs to move if another node is about to get the messages, or if the topic is no
	// longer durable.
	if errors.Is(err, ErrBusy) || errors.Is(err, errNotDurable) {
		return 0, nil
	}
	return n, err
}

var errNotDurable = errors.New("the topic is no longer durable")

// storeSafer copies messages of the channel to the journal that its policy asks for. A node without
// replicated journals sends them to another node.
func (c *Channel) storeSafer(batch []message.Message) error {
	stored, err := c.durable.PublishFor(c, withoutOrigins(batch))
	if errors.Is(err, ErrNoQuorum) && c.options.expectsNoJournal() {
		return c.countingMoved(c.sendSafer)(batch)
	}
	if !stored {
		return cmp.Or(err, errNotDurable)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.contents.stored -= uint64(len(batch)) // the channel has received them before
	return nil
}

// sendSafer passes messages of the channel to another node, because this one has no replicated journal.
func (c *Channel) sendSafer(batch []message.Message) error {
	return c.options.Republish(Again{Topic: c.topic, Channel: c.name, Messages: withoutOrigins(batch)})
}

func lessSafeThan(want policy.Safety) func(Backlog) bool {
	return func(b Backlog) bool { return b.Standing().Safety < want }
}

// lessSafe counts the topic's messages that are less safe than its policy asks.
func (t *Topic) lessSafe() int64 {
	r := t.route.Load()
	if !t.wantsJournal(r.policy) {
		return 0
	}
	_, before := t.durable.Retained()
	n := t.queue.depth()
	for _, s := range r.streams {
		if lessSafeThan(r.policy.Safety())(s) {
			n += s.Count().Waiting
		}
	}
	for _, c := range r.consuming {
		n += c.contents.lessSafe(r.policy.Safety())
	}
	_, after := t.durable.Retained() // it includes a log that a move has taken from the channels meanwhile
	return n + max(before, after)
}

// IsReplicated reports whether all messages that the topic has here, and all that it will get, are
// in replicated journals.
func (t *Topic) IsReplicated() bool {
	if len(t.unreadable()) > 0 {
		return false
	}
	r := t.route.Load()
	if r.sink != nil && lessSafeThan(r.policy.Safety())(r.sink) {
		return false // until its handover, the topic's home stays in a journal with too few replicas
	}
	storedElsewhere := r.homeIsRemote && len(r.streams) == 0 // its home is on another node, so this one gets no messages
	return t.wantsJournal(r.policy) && (r.policy.Replicas > 1 || storedElsewhere) && t.lessSafe() == 0
}

// NotDurable counts the topic's messages that are in no journal, once for each channel that has them.
func (t *Topic) NotDurable() int64 {
	n := t.queue.depth()
	for _, c := range t.route.Load().consuming {
		if !c.Ephemeral() {
			n += c.contents.lessSafe(policy.Safety(policy.OnDisk))
		}
	}
	return n
}

// lessSafe counts the messages that are stored less safely than want.
func (q *contents) lessSafe(want policy.Safety) int64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.count(selection{states: anyState, from: lessSafeThan(want)})
}
