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

// A topic whose policy asks for durability keeps its messages in a journal, where each channel has a cursor. The channel's memory then
// holds only copies: the journal records each finished message, and redelivers the others after a crash.

// store is the storage behind a channel's memory: the disk queue, and for a durable topic its cursors in journals. An ephemeral queue has
// a nil store, which is always empty and must not be written to.
type store struct {
	*spool.Queue
	inJournals atomic.Pointer[cursorSet] // nil is none

	deliver func([]message.Message, *journal.Cursor) // to the channel; nil for a topic queue
	yields  atomic.Pointer[yielder]                  // nil unless the last batch had only redeliveries
}

// cursorSet holds a channel's cursors in journals. It is replaced, never modified.
type cursorSet struct {
	cursors []*journal.Cursor // the oldest first
	current bool              // new messages go to one of them, so that the disk queue has the older ones
	growing *journal.Journal  // that takes new messages; nil is none

	order []*journal.Cursor // in which they are read, with nil for the disk queue; derived from the fields above
}

// sort sets the order. Messages of the channel alone come first, because a backlog that is made safer goes there from the front.
func (p *cursorSet) sort() {
	var own, shared []*journal.Cursor
	for _, c := range p.cursors {
		if _, only := SplitQueueName(c.Topic()); only != "" {
			own = append(own, c)
		} else {
			shared = append(shared, c)
		}
	}
	if diskQueue := []*journal.Cursor{nil}; p.current {
		p.order = slices.Concat(own, diskQueue, shared)
	} else {
		p.order = slices.Concat(own, shared, diskQueue)
	}
}

// yielder lets the others go first once, so that a message that keeps coming back to it does not block them.
type yielder struct{ cursor *journal.Cursor } // nil is the disk queue

func (s *store) cursors() []*journal.Cursor {
	if s == nil || s.inJournals.Load() == nil {
		return nil
	}
	return s.inJournals.Load().cursors
}

// setCursors applies change to a copy of the cursor set and stores the copy. change may be called more than once.
func (s *store) setCursors(change func(*cursorSet)) {
	for {
		old := s.inJournals.Load()
		next := &cursorSet{}
		if old != nil {
			*next = cursorSet{cursors: slices.Clone(old.cursors), current: old.current, growing: old.growing}
		}
		change(next)
		if next.sort(); len(next.cursors) == 0 {
			next = nil
		}
		if s.inJournals.CompareAndSwap(old, next) {
			return
		}
	}
}

// splitCursors returns the cursors with messages that this node has accepted, and those of journals that it only delivers.
func (s *store) splitCursors() (own, foreign []*journal.Cursor) {
	if p := s.inJournals.Load(); p != nil {
		for _, c := range p.cursors {
			if c.Replicated() && !c.In(p.growing) {
				foreign = append(foreign, c)
			} else {
				own = append(own, c)
			}
		}
	}
	return own, foreign
}

// diskQueueFirst reports whether the disk queue has messages that are older than those in journals.
func (s *store) diskQueueFirst() bool {
	p := s.inJournals.Load()
	return p == nil || p.current && s.Queue.Depth() > 0
}

// count adds up the counts of the cursors and the disk queue.
func (s *store) count() (sum journal.Counts) {
	if s == nil {
		return sum
	}
	sum.Waiting = s.Queue.Depth()
	for _, c := range s.cursors() {
		n := c.Count()
		sum = journal.Counts{Waiting: sum.Waiting + n.Waiting, Deferred: sum.Deferred + n.Deferred, Received: sum.Received + n.Received}
	}
	return sum
}

// Depth counts the messages that the channel has yet to read.
func (s *store) Depth() int64 {
	if s == nil {
		return 0
	}
	n := s.Queue.Depth()
	if p := s.inJournals.Load(); p != nil {
		for _, c := range p.cursors {
			n += c.Depth()
		}
	}
	return n
}

// Put returns messages that came from a journal to their cursor, and writes the others to the disk queue.
func (s *store) Put(batch []message.Message) error {
	batch = s.returnToJournals(batch)
	if len(batch) == 0 {
		return nil
	}
	return s.Queue.Put(batch)
}

// returnToJournals returns messages to the journals they came from, and the others to the caller. A journal message that no cursor knows is
// dropped: the channel was emptied, or another node delivers it.
func (s *store) returnToJournals(batch []message.Message) []message.Message {
	for _, c := range s.cursors() {
		batch = c.Requeue(batch)
	}
	return slices.DeleteFunc(batch, func(m message.Message) bool { return m.Origin == message.FromJournal })
}

// Want asks for the older messages first.
func (s *store) Want(n int) {
	p := s.inJournals.Load()
	if p == nil {
		s.Queue.Want(n)
		return
	}
	var next *journal.Cursor
	for _, c := range p.order {
		if c == nil && s.Queue.Depth() == 0 || c != nil && c.Depth() == 0 {
			continue
		}
		next = c
		if y := s.yields.Load(); y == nil || y.cursor != c {
			break
		}
	}
	for _, c := range p.cursors {
		if c == next {
			c.Want(n)
		} else {
			c.Want(0)
		}
	}
	if next != nil {
		n = 0
	}
	s.Queue.Want(n)
}

// delivered records where a batch came from.
func (s *store) delivered(batch []message.Message, from *journal.Cursor) {
	if slices.ContainsFunc(batch, func(m message.Message) bool { return m.Attempts == 0 }) || s.cursors() == nil {
		s.yields.Store(nil)
	} else {
		s.yields.Store(&yielder{from})
	}
}

// finish removes messages from the journal that has them.
func (s *store) finish(ids ...message.ID) {
	for _, c := range s.cursors() {
		c.Finish(ids...)
	}
}

// update notes the attempts and due times of messages that the channel has in memory.
func (s *store) update(batch []message.Message) {
	for _, c := range s.cursors() {
		c.Update(batch)
	}
}

// oldest returns the oldest messages.
func (s *store) oldest() (batch []message.Message, remove func() error, err error) {
	if s.Queue.Depth() > 0 {
		return s.Queue.Peek(transferMessages, transferBytes)
	}
	for _, c := range s.cursors() {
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
	for _, c := range s.cursors() {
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
	for _, c := range s.cursors() {
		c.Halt()
	}
}

// Close writes the remaining messages that are in no journal to the disk queue, and closes it.
func (s *store) Close(rest []message.Message) error {
	if s == nil {
		return nil
	}
	return s.Queue.Close(s.returnToJournals(rest))
}

// Remove drops everything, with the files.
func (s *store) Remove() error {
	if s == nil {
		return nil
	}
	err := s.Queue.Remove()
	for _, c := range s.cursors() {
		err = errors.Join(err, c.Remove())
	}
	return err
}

// openCursor gives the channel a cursor in a topic's journal, unless it has one. It waits for the disk.
func (c *Channel) openCursor(t *journal.Topic) error {
	return c.addCursor(t, t.Cursor)
}

// addCursor is like openCursor, and gets the cursor from open.
func (c *Channel) addCursor(t *journal.Topic, open func(string, uint64, func([]message.Message)) (*journal.Cursor, error)) error {
	if c.disk == nil || slices.ContainsFunc(c.disk.cursors(), t.Owns) { // an ephemeral channel only observes
		return nil
	}
	var cursor *journal.Cursor // set before anything is asked of it
	cursor, err := open(c.name, c.options.created(t, c.topic, c.name), func(batch []message.Message) { c.deliver(batch, cursor) })
	if err != nil {
		return fmt.Errorf("open channel %s in the journal: %w", c.name, err)
	}
	c.disk.setCursors(func(p *cursorSet) { p.cursors = append(p.cursors, cursor) })
	c.mu.Lock()
	removed := c.exiting
	c.mu.Unlock()
	if removed { // meanwhile, perhaps before it had this cursor
		return cursor.Remove()
	}
	return nil
}

// removeCursors takes cursors away from the channel, which goes on counting their messages as received. c.mu is held.
func (c *Channel) removeCursors(which func(*journal.Cursor) bool) {
	for _, cursor := range c.disk.cursors() {
		if which(cursor) {
			c.stored += cursor.Count().Received
		}
	}
	c.disk.setCursors(func(p *cursorSet) { p.cursors = slices.DeleteFunc(p.cursors, which) })
}

// stream is a topic in one of the journals.
type stream struct {
	journal string
	archive bool
	*journal.Topic
}

// oldest returns the oldest messages of the topic queue in this journal.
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
	t.opening.Lock()
	defer t.opening.Unlock()
	for i, name := range slices.Concat(wanted, t.options.journals.holding(archiveName(t.name))) {
		if _, err := t.openStream(name, i >= len(wanted)); err != nil {
			return err
		}
	}
	if p != nil { // policies are not known yet while topics are loaded
		t.retain(p)
	}
	for _, c := range t.Channels() {
		if err := c.openOwnTopics(); err != nil {
			return err
		}
	}
	return nil
}

// openStream returns the topic's stream in a journal, or its archive there. It opens it if necessary, with one write for the cursors of all
// channels. t.opening is held.
func (t *Topic) openStream(journalName string, archive bool) (stream, error) {
	r, name := t.route.Load(), t.name
	if r.exiting {
		return stream{}, ErrExiting
	}
	if i := slices.IndexFunc(r.streams, func(s stream) bool { return s.journal == journalName && s.archive == archive }); i >= 0 {
		return r.streams[i], nil
	}
	if archive {
		name = archiveName(t.name)
	}
	j, err := t.options.journals.get(journalName)
	if err == nil {
		err = t.options.removeDeleted(j, name)
	}
	if err != nil {
		return stream{}, err
	}
	s, anyNew := stream{journalName, archive, j.Topic(name)}, false
	s.SetCreated(t.options.created(s.Topic, t.name, ""))
	if archive {
		s.Pass() // a crash may have come between the two steps of AcceptHistory
	}
	for _, c := range t.Channels() {
		err = errors.Join(err, c.addCursor(s.Topic, func(channel string, created uint64, deliver func([]message.Message)) (*journal.Cursor, error) {
			cursor, isNew := s.OpenCursor(channel, created, deliver)
			anyNew = anyNew || isNew
			return cursor, nil
		}))
	}
	if err == nil && anyNew {
		err = s.Flush()
	}
	if err != nil { // the next attempt must open all again, and a journal that is lost must leave nothing here
		for _, c := range t.Channels() {
			c.leave(s.Owns)
		}
		return s, fmt.Errorf("open topic %s in the journal: %w", t.name, err)
	}
	t.set(func(r *route) { r.streams = append(slices.Clone(r.streams), s) })
	return s, nil
}

// leaveStreams removes the topic from journals that its policy no longer asks for, if they hold none of its messages.
func (t *Topic) leaveStreams(p *policy.Limits) error {
	js := t.options.journals
	unneeded := func(s stream) bool {
		return s.journal != js.wanted(p) && !js.onlyDelivers(s.journal) && s.Idle() && s.Retained() == 0
	}
	if !slices.ContainsFunc(t.openedStreams(), unneeded) {
		return nil
	}
	t.awaitPublishers() // they may still publish there
	t.opening.Lock()
	defer t.opening.Unlock()
	var failed error
	for _, s := range t.openedStreams() {
		if t.route.Load().exiting || !unneeded(s) {
			continue
		}
		t.set(func(r *route) {
			r.streams = slices.DeleteFunc(slices.Clone(r.streams), func(o stream) bool { return o == s })
		})
		for _, c := range t.Channels() {
			c.leave(s.Owns)
		}
		failed = errors.Join(failed, s.Remove())
	}
	return failed
}

// journalMessages identifies messages of a channel in journals.
type journalMessages struct {
	ids     []message.ID
	cursors []*journal.Cursor
}

// storeDurably publishes a batch to the journal and wakes the channels.
func (t *Topic) storeDurably(r *route, batch []message.Message, replaced journalMessages) error {
	if err := r.stream.Move(batch, replaced.ids, replaced.cursors...); err != nil {
		return err
	}
	t.trim(t.route.Load())
	r.dispatchReleased()
	return nil
}

// dispatchReleased tells the channels that their cursors have new messages.
func (r *route) dispatchReleased() {
	for _, c := range r.takers {
		c.dispatch()
		if r.open && dropsOldest(r.policy) {
			c.trim(r.policy.MaxDepth)
		}
	}
}

// rerouteStreams picks the route's stream from the topic's policy, and opens or closes all streams to match the route. t.mu is held.
func (t *Topic) rerouteStreams(r *route) {
	durable := t.wantsJournal(r.policy)
	released := false
	r.stream = nil
	for _, s := range r.streams {
		if s.archive {
			continue
		}
		released = s.SetOpen(r.open) || released
		if durable && s.journal == t.options.journals.wanted(r.policy) {
			r.stream = s.Topic
		}
	}
	r.unavailable = durable && r.stream == nil
	if released {
		t.copiers.Go(r.dispatchReleased) // without t.mu
	}
}

// wantsJournal reports whether new messages of the topic are durable under a policy.
func (t *Topic) wantsJournal(p *policy.Limits) bool {
	return p != nil && p.Durable() && !names.Ephemeral(t.name)
}

// openedStreams takes no lock: stopIf asks for the depth with t.mu held.
func (t *Topic) openedStreams() []stream { return t.route.Load().streams }

// depth returns how many messages wait in the topic and not in its channels.
func (t *Topic) depth() int64 {
	n := t.queue.depth()
	for _, s := range t.openedStreams() {
		n += s.Waiting()
	}
	return n
}

// openCursors gives a new channel a cursor in each of the topic's journals, and reopens its own topics in the journals that have one.
func (c *Channel) openCursors(streams []stream) error {
	for _, s := range streams {
		if err := c.openCursor(s.Topic); err != nil {
			return err
		}
	}
	return c.openOwnTopics()
}

// ownTopicName returns the name of the channel's own journal topic, which no real topic can have. It holds the messages that are for this
// channel alone: dead letters that were sent back, and those of a drained node.
func (c *Channel) ownTopicName() string { return queueName(c.topic, c.name) }

// openOwnTopics opens the channel's own topic in each journal that has one.
func (c *Channel) openOwnTopics() error {
	if c.disk == nil || c.options.journals == nil {
		return nil
	}
	for _, name := range c.options.journals.holding(c.ownTopicName()) {
		if _, err := c.ownTopic(name); err != nil {
			return err
		}
	}
	return nil
}

// ownTopic returns the channel's own topic in a journal, and opens it if necessary. It waits for the disk.
func (c *Channel) ownTopic(journalName string) (*journal.Topic, error) {
	c.opening.Lock()
	defer c.opening.Unlock()
	j, err := c.options.journals.get(journalName)
	if err != nil {
		return nil, err
	}
	if own := j.Find(c.ownTopicName()); own != nil && slices.ContainsFunc(c.disk.cursors(), own.Owns) {
		return own, nil
	}
	if err := c.options.removeDeleted(j, c.ownTopicName()); err != nil {
		return nil, err
	}
	own := j.Topic(c.ownTopicName())
	own.SetCreated(c.options.created(own, c.topic, c.name))
	if err := c.openCursor(own); err != nil {
		return nil, err
	}
	own.SetOpen(true)
	return own, nil
}

// removeOwnTopics removes the channel's own topics from the journals.
func (c *Channel) removeOwnTopics() (failed error) {
	if c.disk == nil || c.options.journals == nil {
		return nil
	}
	for _, name := range c.options.journals.holding(c.ownTopicName()) {
		j, err := c.options.journals.get(name)
		if err == nil {
			err = j.Topic(c.ownTopicName()).Remove()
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
	if p == nil || !p.Durable() || c.disk == nil || names.Ephemeral(c.topic) {
		return false, nil
	}
	name := c.options.journals.wanted(p)
	if name == "" {
		return false, ErrNoQuorum
	}
	own, err := c.ownTopic(name)
	if err != nil {
		return false, err
	}
	if err := own.Publish(batch); err != nil {
		return false, err
	}
	c.dispatch()
	return true, nil
}
