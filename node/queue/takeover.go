package queue

import (
	"context"
	"errors"
	"iter"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// A replicated journal is stored on several nodes, of which one leads it and delivers its messages. When this node begins to lead one,
// each topic in it gets another stream, and each channel another cursor, while consumers stay connected and take messages of other
// journals. When the leadership ends, the journal's messages are removed from memory: the next leader delivers them.

// AddJournal gives the broker a replicated journal that this node leads from now on, whole or not at all. Topics and channels that were
// deleted while it had no leader are removed from it. Others that only the journal has are created, whatever the node's limits are. The
// journal takes publishes once PublishTo names it.
func (b *Broker) AddJournal(id string, j *journal.Journal, replicas int, own bool) (err error) {
	b.AwaitSync() // for the deletes and policies that this node has missed
	if err := b.removeDeleted(j); err != nil {
		return err
	}
	b.options.journals.set(id, openJournal{j, policy.Safety(replicas), own})
	defer func() {
		if err != nil {
			b.RemoveJournal(id)
		}
	}()
	for _, m := range addTopics(nil, j) {
		if err := b.addQueues(m); err != nil {
			return err
		}
	}
	b.Enforce()
	return b.removeDeleted(j) // meanwhile, before they were connected to the journal
}

// addQueues creates a topic and its channels, unless they exist or are deleted at this moment.
func (b *Broker) addQueues(m metaTopic) error {
	t, err := b.topic(m.Name, 0)
	for _, c := range m.Channels {
		if err == nil {
			_, err = t.findOrAdd(c.Name, 0)
		}
	}
	if errors.Is(err, ErrExiting) {
		return nil
	}
	return err
}

// removeDeleted removes from a journal the deleted topics and channels that this node does not have.
func (b *Broker) removeDeleted(j *journal.Journal) error {
	for _, name := range j.Topics() {
		topic, _ := SplitQueueName(name)
		if t := b.FindTopic(topic); t != nil && slices.ContainsFunc(t.openedStreams(), func(s stream) bool { return s.In(j) }) {
			continue
		}
		if err := b.options.removeDeleted(j, name); err != nil {
			return err
		}
	}
	return nil
}

// deleted returns the channels of a journal's topic that a delete covers, or whether it covers all of it.
func (o *Options) deleted(t *journal.Topic, name string) (channels []string, whole bool) {
	if o.Deleted == nil || !t.Replicated() { // a local journal is never away when its queues are deleted
		return nil, false
	}
	topic, only := SplitQueueName(name)
	return slices.DeleteFunc(t.Channels(), func(c string) bool { return !o.Deleted(topic, c, t.Created(c)) }), o.Deleted(topic, only, t.Created(""))
}

// removeDeleted removes from a journal's topic, which is not open here, what deletes cover.
func (o *Options) removeDeleted(j *journal.Journal, name string) error {
	t := j.Find(name)
	if t == nil {
		return nil
	}
	channels, whole := o.deleted(t, name)
	if whole {
		return t.Remove()
	}
	for _, c := range channels {
		if err := t.RemoveChannel(c); err != nil {
			return err
		}
	}
	return nil
}

// created returns the creation stamp that a journal keeps for a topic or channel.
func (o *Options) created(in *journal.Topic, topic, channel string) uint64 {
	if o.Created == nil || !in.Replicated() {
		return 0
	}
	return o.Created(topic, channel)
}

// RemoveDeleted removes the messages that a journal has from a deleted topic or channel of the same name, if this node learnt of the delete
// only after the takeover.
func (t *Topic) RemoveDeleted() {
	for _, s := range t.openedStreams() {
		if channels, whole := t.options.deleted(s.Topic, t.name); whole || len(channels) > 0 {
			t.leaveJournal(s.Journal())
			t.enforce() // opens it again, without them
		}
	}
}

// PublishTo names the replicated journal that takes publishes, for each number of replicas that a policy may ask for. The caller must not
// change the map afterwards.
func (b *Broker) PublishTo(journals map[int]string) {
	b.options.journals.setTargets(journals)
	b.Enforce()
}

// RemoveJournal forgets all messages of a replicated journal, which another node leads or will lead.
func (b *Broker) RemoveJournal(id string) {
	j, ok := b.options.journals.opened()[id]
	if !ok {
		return
	}
	b.options.journals.set(id, openJournal{})
	b.awaitOpening() // a topic may have found the journal just before
	for _, t := range b.Topics() {
		t.leaveJournal(j.Journal)
	}
}

func (t *Topic) leaveJournal(j *journal.Journal) {
	t.opening.Lock()
	defer t.opening.Unlock()
	t.set(func(r *route) {
		r.streams = slices.DeleteFunc(slices.Clone(r.streams), func(s stream) bool { return s.In(j) })
	})
	for _, c := range t.Channels() {
		c.leave(func(cursor *journal.Cursor) bool { return cursor.In(j) })
	}
}

// leave takes some of its cursors away from the channel, and forgets their messages.
func (c *Channel) leave(which func(*journal.Cursor) bool) {
	c.opening.Lock() // so that no cursor is being opened
	defer c.opening.Unlock()
	for _, cursor := range c.disk.cursors() {
		if !which(cursor) {
			continue
		}
		cursor.Halt()
		c.mu.Lock()
		copies := c.forgetCopies(cursor.Unfinished())
		c.removeCursors(func(other *journal.Cursor) bool { return other == cursor })
		c.unlock(0)
		cursor.Return(copies) // for whoever opens it next
	}
}

// cursorsIn returns the channel's cursors in one journal.
func (c *Channel) cursorsIn(j *journal.Journal) (all []*journal.Cursor) {
	for _, cursor := range c.disk.cursors() {
		if cursor.In(j) {
			all = append(all, cursor)
		}
	}
	return all
}

// cursorsInDoubt returns the channel's cursors in journals that another node may lead by now.
func (c *Channel) cursorsInDoubt() (all []*journal.Cursor) {
	for _, cursor := range c.disk.cursors() {
		if cursor.InDoubt() {
			all = append(all, cursor)
		}
	}
	return all
}

// withhold returns a message to its cursor instead of delivering it, if that is one of these, and reports whether it did.
func withhold(cursors []*journal.Cursor, m *message.Message) bool {
	return m.Origin == message.FromJournal &&
		slices.ContainsFunc(cursors, func(c *journal.Cursor) bool { return len(c.Return([]message.Message{*m})) == 0 })
}

// takeWaiting removes some messages from the channel's memory and returns them: those that wait and those that are deferred. c.mu is
// held.
func (c *Channel) takeWaiting(which map[message.ID]bool) (taken []message.Message) {
	if len(which) == 0 {
		return nil
	}
	wants := func(m *message.Message) bool { return which[m.ID] }
	taken = c.memory.extract(wants)
	c.clock()
	late, _ := split(c.deferred.heap, wants)
	c.deferred.remove(late)
	for _, m := range late {
		m.Due += c.clockDiff
		taken = append(taken, m)
	}
	return taken
}

const answerPollInterval = 5 * time.Millisecond

// PauseJournal prepares a change of leader that delivers nothing twice: it stops deliveries from a replicated journal, and returns
// when consumers have answered its messages in flight, or ctx is done, and the journal has recorded the answers. If the leader does not
// change after all, ResumeJournal must follow.
func (b *Broker) PauseJournal(ctx context.Context, id string) error {
	j, ok := b.options.journals.opened()[id]
	if !ok {
		return errNoJournal
	}
	var held []*journal.Cursor
	for c, cursor := range b.cursorsIn(j.Journal) {
		cursor.Halt()
		c.mu.Lock()
		waiting := c.takeWaiting(cursor.Unfinished())
		c.unlock(0)
		cursor.Return(waiting)
		held = append(held, cursor)
	}
	check := time.NewTicker(answerPollInterval)
	defer check.Stop()
	for _, cursor := range held {
		for len(cursor.Unfinished()) > 0 {
			select {
			case <-ctx.Done():
				return errors.Join(ctx.Err(), j.Flush())
			case <-check.C:
			}
		}
	}
	return j.Flush()
}

// ResumeJournal delivers again after PauseJournal.
func (b *Broker) ResumeJournal(id string) {
	j, ok := b.options.journals.opened()[id]
	if !ok {
		return
	}
	for _, cursor := range b.cursorsIn(j.Journal) {
		cursor.Resume()
	}
}

// cursorsIn returns the cursors of all channels in one journal.
func (b *Broker) cursorsIn(j *journal.Journal) iter.Seq2[*Channel, *journal.Cursor] {
	return func(yield func(*Channel, *journal.Cursor) bool) {
		for _, t := range b.Topics() {
			for _, c := range t.Channels() {
				for _, cursor := range c.cursorsIn(j) {
					if !yield(c, cursor) {
						return
					}
				}
			}
		}
	}
}
