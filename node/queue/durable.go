package queue

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/names"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/spool"
)

// A topic whose policy asks for durability has its messages in a journal, and each channel a place in it. What a channel has
// in memory is a copy then: the journal hears of each message that is finished, and delivers the others again after a crash.

// store is what a channel has behind its memory: the disk queue, and for a durable topic its places in journals. That of an ephemeral
// queue is nil. It is always empty, and nothing may be put there.
type store struct {
	*spool.Queue
	journaled atomic.Pointer[places] // nil is none
}

// places are those of a channel in journals. They are replaced, never changed.
type places struct {
	cursors []*journal.Cursor // the oldest first
	current bool              // new messages go to one of them, so that the disk queue has the older ones
}

func (s *store) places() []*journal.Cursor {
	if s == nil || s.journaled.Load() == nil {
		return nil
	}
	return s.journaled.Load().cursors
}

// setPlaces replaces the places with what change makes of a copy.
func (s *store) setPlaces(change func(*places)) {
	for {
		old := s.journaled.Load()
		next := &places{}
		if old != nil {
			*next = places{slices.Clone(old.cursors), old.current}
		}
		if change(next); len(next.cursors) == 0 {
			next = nil
		}
		if s.journaled.CompareAndSwap(old, next) {
			return
		}
	}
}

// Depth counts the waiting messages.
func (s *store) Depth() int64 {
	if s == nil {
		return 0
	}
	n := s.Queue.Depth()
	if p := s.journaled.Load(); p != nil {
		for _, c := range p.cursors {
			n += c.Depth()
		}
	}
	return n
}

// Put takes back messages of a journal, and writes others to the disk queue.
func (s *store) Put(batch []message.Message) error {
	batch = s.giveBack(batch)
	if len(batch) == 0 {
		return nil
	}
	return s.Queue.Put(batch)
}

// giveBack returns messages to the journals that they are from, and the others to the caller. What no journal knows any more was
// emptied, or another node delivers it.
func (s *store) giveBack(batch []message.Message) []message.Message {
	for _, c := range s.places() {
		batch = c.Return(batch)
	}
	return slices.DeleteFunc(batch, func(m message.Message) bool { return m.Origin == message.FromJournal })
}

// Want asks for the older messages first.
func (s *store) Want(n int) {
	p := s.journaled.Load()
	if p == nil {
		s.Queue.Want(n)
		return
	}
	ofJournals := n
	if p.current && s.Queue.Depth() > 0 {
		ofJournals = 0
	}
	for _, c := range p.cursors {
		if ofJournals > 0 && c.Depth() > 0 {
			c.Want(ofJournals)
			n, ofJournals = 0, 0
		} else {
			c.Want(0)
		}
	}
	s.Queue.Want(n)
}

// finish removes messages from the journal that has them.
func (s *store) finish(ids ...message.ID) {
	for _, c := range s.places() {
		c.Finish(ids...)
	}
}

// update notes the attempts and due times of messages that the channel has in memory.
func (s *store) update(batch []message.Message) {
	for _, c := range s.places() {
		c.Update(batch)
	}
}

// Drop removes up to n of the oldest messages and returns how many.
func (s *store) Drop(n int64) int64 {
	if s == nil {
		return 0
	}
	p := s.journaled.Load()
	if p == nil {
		return s.Queue.Drop(n)
	}
	dropped := int64(0)
	if p.current {
		dropped = s.Queue.Drop(n)
	}
	for _, c := range p.cursors {
		for dropped < n {
			batch, err := c.Take(int(min(n-dropped, mostDropped)))
			if err != nil || len(batch) == 0 {
				break
			}
			c.Finish(message.IDs(batch)...)
			dropped += int64(len(batch))
		}
	}
	if dropped < n && !p.current {
		dropped += s.Queue.Drop(n - dropped)
	}
	return dropped
}

// oldest returns the oldest messages.
func (s *store) oldest() (batch []message.Message, remove func() error, err error) {
	if s.Queue.Depth() > 0 {
		return s.Queue.Peek(transferMessages, transferBytes)
	}
	for _, c := range s.places() {
		batch, drop, err := c.Oldest(transferMessages)
		if err != nil || len(batch) > 0 {
			return batch, func() error { drop(); return nil }, err
		}
	}
	return nil, nil, nil
}

// Empty drops all messages.
func (s *store) Empty() error {
	if s == nil {
		return nil
	}
	err := s.Queue.Empty()
	for _, c := range s.places() {
		err = errors.Join(err, c.Empty())
	}
	return err
}

// Halt ends deliveries.
func (s *store) Halt() {
	if s == nil {
		return
	}
	s.Queue.Halt()
	for _, c := range s.places() {
		c.Halt()
	}
}

// Close writes the remaining messages that no journal has.
func (s *store) Close(rest []message.Message) error {
	if s == nil {
		return nil
	}
	return s.Queue.Close(s.giveBack(rest))
}

// Remove drops everything, with the files.
func (s *store) Remove() error {
	if s == nil {
		return nil
	}
	err := s.Queue.Remove()
	for _, c := range s.places() {
		err = errors.Join(err, c.Remove())
	}
	return err
}

// enter gives the channel a place in a topic's journal. It waits for the disk. What another node has left behind comes first, because
// it only gets less.
func (c *Channel) enter(t *journal.Topic, left bool) error {
	if c.disk == nil {
		t.Follow(c.name, func(batch []message.Message) bool { return !errors.Is(c.put(batch, nil, false), ErrExiting) })
		return nil
	}
	cursor, err := t.Cursor(c.name, func(batch []message.Message) { c.deliver(batch, message.FromJournal) })
	if err != nil {
		return fmt.Errorf("open channel %s in the journal: %w", c.name, err)
	}
	c.disk.setPlaces(func(p *places) {
		if left {
			p.cursors = slices.Insert(p.cursors, 0, cursor)
		} else {
			p.cursors = append(p.cursors, cursor)
		}
	})
	c.mu.Lock()
	removed := c.exiting
	c.mu.Unlock()
	if removed { // meanwhile, perhaps before it had this place
		return cursor.Remove()
	}
	return nil
}

// stream is a topic in one of the journals.
type stream struct {
	journal string
	*journal.Topic
}

// oldest returns the oldest messages that wait in the topic itself.
func (s stream) oldest() (batch []message.Message, remove func() error, err error) {
	return s.Oldest(transferMessages)
}

// openStreams finds the journals that have messages of the topic, and opens the one that its policy asks for.
func (t *Topic) openStreams(p *policy.Limits) error {
	if t.options.journals == nil || names.Ephemeral(t.name) {
		return nil
	}
	wanted := t.options.journals.holding(t.name)
	if name := t.options.journals.wanted(p); name != "" && !slices.Contains(wanted, name) {
		wanted = append(wanted, name)
	}
	t.entering.Lock()
	defer t.entering.Unlock()
	for _, name := range wanted {
		if t.route.Load().exiting || slices.ContainsFunc(t.openedStreams(), func(s stream) bool { return s.journal == name }) {
			continue
		}
		j, err := t.options.journals.get(name)
		if err != nil {
			return err
		}
		s := stream{name, j.Topic(t.name)}
		for _, c := range t.Channels() {
			if err := c.enter(s.Topic, c.options.journals.isOthers(s.journal)); err != nil {
				return err
			}
		}
		t.set(func(r *route) { r.streams = append(slices.Clone(r.streams), s) })
	}
	if p != nil { // policies are not known yet while topics are loaded
		t.retain(p)
	}
	return nil
}

// leaveStreams leaves the journals that the topic's policy does not ask for any more, if they have nothing of it.
func (t *Topic) leaveStreams(p *policy.Limits) error {
	js := t.options.journals
	unneeded := func(s stream) bool {
		return s.journal != js.wanted(p) && !js.isOthers(s.journal) && s.Idle() && s.Retained() == 0
	}
	if !slices.ContainsFunc(t.openedStreams(), unneeded) {
		return nil
	}
	t.awaitPublishers() // who may still publish there
	t.entering.Lock()
	defer t.entering.Unlock()
	var failed error
	for _, s := range t.openedStreams() {
		if t.route.Load().exiting || !unneeded(s) {
			continue
		}
		t.set(func(r *route) {
			r.streams = slices.DeleteFunc(slices.Clone(r.streams), func(o stream) bool { return o == s })
		})
		for _, c := range t.Channels() {
			if c.disk != nil {
				c.disk.setPlaces(func(p *places) { p.cursors = slices.DeleteFunc(p.cursors, s.Owns) })
			}
		}
		failed = errors.Join(failed, s.Remove())
	}
	return failed
}

// journaled are messages that a channel has in journals.
type journaled struct {
	ids     []message.ID
	cursors []*journal.Cursor
}

// storeDurably publishes a batch to the journal, and tells the channels.
func (t *Topic) storeDurably(r *route, batch []message.Message, replaced journaled) error {
	if err := r.stream.Move(batch, replaced.ids, replaced.cursors...); err != nil {
		return err
	}
	for _, c := range r.channels {
		if c.disk == nil {
			continue // it follows the journal
		}
		c.mu.Lock()
		c.stored += uint64(len(batch))
		c.unlock(0)
		if p := r.policy; p.DropOldest && p.MaxDepth > 0 {
			c.trim(p.MaxDepth)
		}
	}
	return nil
}

// rerouteStreams makes a route follow the topic's policy, and the journals follow the route. t.mu is held.
func (t *Topic) rerouteStreams(r *route) {
	durable := r.policy != nil && r.policy.Durable() && !names.Ephemeral(t.name)
	released := false
	r.stream = nil
	for _, s := range r.streams {
		released = s.SetOpen(r.open) || released
		if durable && s.journal == t.options.journals.wanted(r.policy) {
			r.stream = s.Topic
		}
	}
	r.unavailable = durable && r.stream == nil
	if released {
		t.copiers.Go(func() { // without t.mu
			for _, c := range r.channels {
				c.mu.Lock()
				c.unlock(0)
			}
		})
	}
}

// openedStreams takes no lock: stopIf asks for the depth with t.mu held.
func (t *Topic) openedStreams() []stream { return t.route.Load().streams }

// depth is how many messages wait in the topic and not in its channels.
func (t *Topic) depth() int64 {
	n := t.queue.depth()
	for _, s := range t.openedStreams() {
		n += s.Waiting()
	}
	return n
}

// enterAll gives a new channel its places in the journals, and in those that it had before, as far as they have anything.
func (c *Channel) enterAll(streams []stream) error {
	for _, s := range streams {
		if err := c.enter(s.Topic, c.options.journals.isOthers(s.journal)); err != nil {
			return err
		}
	}
	if c.disk == nil || c.options.journals == nil {
		return nil
	}
	for _, name := range c.options.journals.holding(c.ownName()) {
		if err := c.enterOwn(name); err != nil {
			return err
		}
	}
	return nil
}

// A channel of a durable topic gets messages of its own when another node is drained. They go to a topic of the journal
// with the channel's name, which no topic can have.

func (c *Channel) ownName() string { return queueName(c.topic, c.name) }

// enterOwn opens the channel's own topic in a journal. It waits for the disk.
func (c *Channel) enterOwn(name string) error {
	j, err := c.options.journals.get(name)
	if err != nil {
		return err
	}
	own := j.Topic(c.ownName())
	if err := c.enter(own, false); err != nil {
		return err
	}
	own.SetOpen(true)
	c.own = own
	return nil
}

// removeOwn removes the channel's own topics from the journals.
func (c *Channel) removeOwn() (failed error) {
	if c.disk == nil || c.options.journals == nil {
		return nil
	}
	for _, name := range c.options.journals.holding(c.ownName()) {
		j, err := c.options.journals.get(name)
		if err == nil {
			err = j.Topic(c.ownName()).Remove()
		}
		failed = errors.Join(failed, err)
	}
	return failed
}

// acceptDurable stores messages that another node transfers to this channel alone, if its topic is durable.
func (c *Channel) acceptDurable(batch []message.Message) (stored bool, err error) {
	c.mu.Lock()
	p := c.policy
	c.mu.Unlock()
	if p == nil || !p.Durable() || c.disk == nil {
		return false, nil
	}
	c.entering.Lock()
	if c.own == nil {
		err = c.enterOwn(c.options.journals.wanted(p))
	}
	own := c.own
	c.entering.Unlock()
	if err != nil {
		return false, err
	}
	if err := own.Publish(batch); err != nil {
		return false, err
	}
	c.mu.Lock()
	c.stored += uint64(len(batch))
	c.unlock(0)
	return true, nil
}

// forgetDurable tells the journal that a message has left the channel for good. c.mu is held.
func (c *Channel) forgetDurable(m *message.Message) {
	if m.Origin == message.FromJournal {
		c.disk.finish(m.ID)
	}
}

// requeueDurable tells the journal the attempts of a message that the channel delivers again, and when it is due. c.mu is held.
func (c *Channel) requeueDurable(m message.Message, due int64) {
	if m.Origin == message.FromJournal {
		m.Due = due
		c.disk.update([]message.Message{m})
	}
}
