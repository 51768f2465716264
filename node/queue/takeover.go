package queue

import (
	"context"
	"errors"
	"iter"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// A replicated journal is stored on several nodes, of which one leads it and delivers its messages. When this node begins to lead one,
// each topic in it gets another stream, and each channel another cursor, while consumers stay connected and take messages of other
// journals. When the leadership ends, the journal's messages are removed from memory: the next leader delivers them.

// AddJournal gives the broker a replicated journal that this node leads from now on. Topics and channels that only the journal has
// are created. It takes publishes once PublishTo names it.
func (b *Broker) AddJournal(id string, j *journal.Journal) error {
	b.options.journals.set(id, openJournal{j, true})
	for _, m := range addTopics(nil, j) {
		t, err := b.Topic(m.Name)
		if err != nil {
			return err
		}
		for _, c := range m.Channels {
			if _, err := t.Channel(c.Name); err != nil {
				return err
			}
		}
	}
	b.Enforce()
	return nil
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
		c.leaveJournal(j)
	}
}

func (c *Channel) leaveJournal(j *journal.Journal) {
	c.opening.Lock() // so that no cursor is being opened there
	defer c.opening.Unlock()
	for _, cursor := range c.cursorsIn(j) {
		cursor.Halt()
		theirs := cursor.Unfinished()
		c.mu.Lock()
		c.forgetCopies(theirs)
		c.disk.setCursors(func(p *cursorSet) {
			p.cursors = slices.DeleteFunc(p.cursors, func(other *journal.Cursor) bool { return other == cursor })
		})
		c.unlock(0)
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
