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

// AddJournal gives the broker a replicated journal that this node leads from now on. If it is this node's own, topics whose policy
// asks for that number of replicas publish to it. Topics and channels that only the journal has are created.
func (b *Broker) AddJournal(id string, j *journal.Journal, replicas int, own bool) error {
	if !own {
		replicas = 0
	}
	b.options.journals.set(id, openJournal{j, true, replicas})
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
	t.entering.Lock()
	defer t.entering.Unlock()
	t.set(func(r *route) {
		r.streams = slices.DeleteFunc(slices.Clone(r.streams), func(s stream) bool { return s.In(j) })
	})
	for _, c := range t.Channels() {
		c.leaveJournal(j)
	}
}

func (c *Channel) leaveJournal(j *journal.Journal) {
	c.entering.Lock()
	if c.own != nil && c.own.In(j) {
		c.own = nil
	}
	c.entering.Unlock()
	for _, place := range c.placesIn(j) {
		place.Halt()
		theirs := place.Unfinished()
		c.mu.Lock()
		c.forgetCopies(theirs)
		c.disk.setPlaces(func(p *places) {
			p.cursors = slices.DeleteFunc(p.cursors, func(other *journal.Cursor) bool { return other == place })
		})
		c.unlock(0)
	}
}

// placesIn returns the channel's places in one journal.
func (c *Channel) placesIn(j *journal.Journal) (all []*journal.Cursor) {
	for _, place := range c.disk.places() {
		if place.In(j) {
			all = append(all, place)
		}
	}
	return all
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

const answersCheck = 5 * time.Millisecond

// PauseJournal prepares a change of leader that delivers nothing twice: it stops deliveries from a replicated journal, and returns
// when consumers have answered its messages in flight, or ctx is done, and the journal has recorded the answers. If the leader does not
// change after all, ResumeJournal must follow.
func (b *Broker) PauseJournal(ctx context.Context, id string) error {
	j, ok := b.options.journals.opened()[id]
	if !ok {
		return errNoJournal
	}
	var held []*journal.Cursor
	for c, place := range b.placesIn(j.Journal) {
		place.Halt()
		c.mu.Lock()
		waiting := c.takeWaiting(place.Unfinished())
		c.unlock(0)
		place.Return(waiting)
		held = append(held, place)
	}
	check := time.NewTicker(answersCheck)
	defer check.Stop()
	for _, place := range held {
		for len(place.Unfinished()) > 0 {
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
	for _, place := range b.placesIn(j.Journal) {
		place.Resume()
	}
}

// placesIn returns the places of all channels in one journal.
func (b *Broker) placesIn(j *journal.Journal) iter.Seq2[*Channel, *journal.Cursor] {
	return func(yield func(*Channel, *journal.Cursor) bool) {
		for _, t := range b.Topics() {
			for _, c := range t.Channels() {
				for _, place := range c.placesIn(j) {
					if !yield(c, place) {
						return
					}
				}
			}
		}
	}
}
