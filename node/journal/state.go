package journal

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/raftstore/wal"
)

// state is what the committed entries of a journal lead to. Only apply changes it, so all replicas have the same after the same entry,
// apart from where their messages lie. A message that it no longer needs is never needed again.
type state struct {
	// index is that of the last applied entry.
	index uint64

	// topics has all logs, by the text of their Name.
	topics map[string]*topicState

	// skipped is set if a damaged entry was skipped at the start, so that topics which appear later
	// in the log may lack records too.
	skipped bool
}

// topicState is the committed state of one log. The leader's Topic is ahead of it.
type topicState struct {
	header
	cursors  map[string]*cursorState
	runTable *runTable

	// createdIndex is the index of the entry that created the topic, or a later one if that is unknown. It tells topics of one name apart.
	createdIndex uint64

	// beforeEntry is the value of last before the latest entry that added messages. A cursor that is
	// not committed yet may begin behind it. Snapshots store neither this field nor those below.
	beforeEntry uint64

	// swept is set if no record has come since the maintainer looked for messages to free, so it
	// skips the topic.
	swept bool

	// sweptBefore is what firstNeeded returned when the maintainer last looked for messages to free.
	// Earlier ones may be gone, so checkState verifies that no cursor moves back to them.
	sweptBefore uint64

	// lost counts the messages that were in damaged entries, for the log line at the start.
	lost uint64

	// lostCursorStart is where a cursor begins whose creation may have been in a damaged entry, or 0. The messages from there are kept meanwhile.
	lostCursorStart uint64
}

// cursorState is the committed state of one channel in a log. The leader's Cursor is ahead of it.
type cursorState struct {
	// next is the sequence number of the first unread message.
	next uint64

	// unfinished has the messages before next that the channel has not finished.
	unfinished pendingSet

	// running has the revoked messages that a consumer may be running; see revoke_running.go.
	running pendingSet

	// created is the channel's creation stamp, or 0.
	created uint64

	// afterDamage is set if a damaged entry was skipped since the cursor's last record. All messages
	// that its next record passes then count as unfinished.
	afterDamage bool
}

func newState(index uint64) *state { return &state{index: index, topics: map[string]*topicState{}} }

// add creates a topic, in the place of any other of that name.
func (s *state) add(name string) *topicState {
	name = strings.Clone(name) // or it would keep a whole entry in memory
	t := &topicState{cursors: map[string]*cursorState{}, runTable: &runTable{topic: name}, createdIndex: s.index}
	if s.topics[name] = t; s.skipped {
		t.assumeLostRecords()
	}
	return t
}

// applyContext holds the circumstances of an entry.
type applyContext struct {
	// at is where the entry lies in the log's files. Its runs point there.
	at wal.Place

	// salvage makes the best of records that contradict the state, because there is no better
	// replica.
	salvage bool

	// appeared is called for each new channel, and with the channel "" for each new topic. The names
	// share the entry's memory.
	appeared func(topic, channel string)
}

// apply applies the next entry: on the leader, on followers and at a start. After an error the state is of no use.
func (s *state) apply(index uint64, entry []byte, how applyContext) error {
	s.index = index
	return forEachRecord(entry, func(r *record) error {
		t := s.topics[r.topic]
		switch {
		case r.kind == kindRemoveTopic:
			delete(s.topics, r.topic)
			return nil
		case t == nil && r.kind == kindRemoveChannel: // any other record creates its topic
			return nil
		case t == nil:
			t = s.add(r.topic)
			how.appeared(r.topic, "")
		}
		t.swept = false
		switch r.kind {
		case kindNumber:
			return s.applyNumber(t, r, how)
		case kindPublish:
			t.applyPublish(r, how)
		case kindCursor:
			return t.applyCursor(r, how)
		case kindRemoveChannel:
			channel := r.string()
			delete(t.cursors, channel)
			t.noteRemoved(channel)
		default:
			return t.apply(r.kind, &r.reader, t.firstUnread())
		}
		return nil
	})
}

// contradiction returns the error for a record that assumes another number of messages than this
// replica has.
func contradiction(topic string, here, leader uint64) error {
	return fmt.Errorf("%w: topic %s has had %d messages here, and %d on the leader", wal.ErrDamaged, topic, here, leader)
}

// applyNumber checks that the topic's last sequence number is the one that the leader has recorded. When a damaged
// journal is salvaged it adopts that number instead, so that cursors do not mistake one message for another.
func (s *state) applyNumber(t *topicState, r *record, how applyContext) error {
	last := r.Uint()
	if last != t.last && !how.salvage {
		return contradiction(r.topic, t.last, last)
	}
	if last < t.last { // the damaged entry removed the topic
		t = s.add(r.topic)
	}
	t.skipThrough(last)
	t.beforeEntry = last
	return nil
}

// skipThrough counts the missing messages up to last as lost and dropped. They were in a damaged entry.
func (t *topicState) skipThrough(last uint64) {
	if last > t.last {
		t.dropped = t.dropped.with([]span{{t.last + 1, last}}, 0)
		t.lost += last - t.last
		t.extend(last - t.last)
	}
}

// applyPublish adds the messages of a record to the topic as one run. They are not copied: the run points to where the
// record lies in the log.
func (t *topicState) applyPublish(r *record, how applyContext) {
	at := wal.Place{File: how.at.File, Offset: how.at.Offset + int64(r.end-len(r.Rest))}
	if run, deferred := r.describeRun(t.last+1, at); run.count > 0 && !r.Bad {
		t.runTable.add(run, deferred)
		t.extend(uint64(run.count))
	}
}

// applyCursor applies a cursor record. A cursor beyond the topic's end is an error, except during a salvage, where the
// missing messages count as dropped.
func (t *topicState) applyCursor(r *record, how applyContext) error {
	rec := r.cursor(r.changes)
	r.restOfCursor(&rec)
	r.changes = rec.changes
	if lastRead := max(rec.next, 1) - 1; lastRead > t.last && !how.salvage {
		return contradiction(r.topic, t.last, lastRead)
	} else if !r.Bad {
		t.skipThrough(lastRead)
	}
	if t.cursors[rec.channel] == nil {
		how.appeared(r.topic, rec.channel)
	}
	t.changeCursor(rec)
	return nil
}

// changeCursor creates or updates a cursor. After a damaged entry, the messages that it has passed meanwhile count as
// unfinished, so they may be delivered twice but are not lost.
func (t *topicState) changeCursor(rec cursorRecord) {
	c := t.cursors[rec.channel]
	if c == nil {
		c = &cursorState{next: t.lostCursorStart, afterDamage: t.lostCursorStart > 0}
		t.cursors[strings.Clone(rec.channel)] = c
	}
	if rec.whole {
		c.unfinished, c.running = pendingSet{}, pendingSet{}
	} else if c.afterDamage { // the damaged entry may have said that some of these were in flight
		for from, to := range t.undropped(c.next, rec.next) {
			for ; from < to; from += blockLength {
				c.unfinished.add(consecutive(from, min(from+blockLength, to)))
			}
		}
	}
	c.next, c.afterDamage = rec.next, false
	c.unfinished.update(rec.changes)
	c.updateRunning(rec.changes)
	c.created = cmp.Or(rec.created, c.created)
}

// consecutive lists the messages with sequence numbers in [from, to), as they were published.
func consecutive(from, to uint64) (list []pending) {
	for ; from < to; from++ {
		list = append(list, pending{number: from})
	}
	return list
}

// skipDamaged takes the place of apply for an entry that cannot be read, in a journal without a better replica.
func (s *state) skipDamaged(index uint64) {
	s.index, s.skipped = index, true
	for _, t := range s.topics {
		t.assumeLostRecords()
	}
}

// assumeLostRecords makes sure that skipping a damaged entry frees no message. It assumes that the entry created a
// channel, left messages in flight and began a retention. The topic's policy later ends a retention that it does not
// ask for.
func (t *topicState) assumeLostRecords() {
	if t.stage == Arriving { // it may have completed a copy, whose original is gone
		t.stage = Arrived
	}
	t.lostCursorStart = cmp.Or(t.lostCursorStart, t.released+1)
	for _, c := range t.cursors {
		c.afterDamage = true
	}
	if !t.retains {
		t.retains, t.firstRetained, t.recorded = true, t.firstUnread(), Retention{}
	}
}

// endReplay ends the reading of the log at a start. If a damaged entry may have created a topic's only channels, the
// messages that they got wait in the topic again, where a snapshot keeps them and an export finds them.
func (t *topicState) endReplay() {
	if len(t.cursors) == 0 && t.lostCursorStart > 0 {
		t.open, t.released = false, min(t.released, t.lostCursorStart-1)
	}
	for _, c := range t.cursors {
		c.afterDamage = false
	}
}

// firstUnread returns the sequence number of the first message that some cursor has not read, or
// that the topic has not released to its channels.
func (t *topicState) firstUnread() uint64 {
	first := t.released + 1
	for _, c := range t.cursors {
		first = min(first, c.next)
	}
	return first
}

// clone returns a copy that later entries do not change. It is quick, because runs and blocks are shared.
func (s *state) clone() *state {
	copied := newState(s.index)
	for name, t := range s.topics {
		one := t.clone()
		one.runTable = t.runTable.clone()
		copied.topics[name] = one
	}
	return copied
}

// clone returns a copy that shares only the run table.
func (t *topicState) clone() *topicState {
	copied := *t
	copied.cursors = make(map[string]*cursorState, len(t.cursors))
	for name, c := range t.cursors {
		copied.cursors[name] = &cursorState{next: c.next, unfinished: c.unfinished.clone(), running: c.running.clone(), created: c.created}
	}
	return &copied
}

func (s *state) names() []string { return slices.Sorted(maps.Keys(s.topics)) }

// firstNeeded returns the sequence number from which on all messages must stay on disk, unless they were dropped: they
// are unread, retained, or kept for a channel whose creation may have been in a damaged entry.
func (t *topicState) firstNeeded() uint64 {
	first := min(t.oldestKept(t.firstUnread()), cmp.Or(t.lostCursorStart, noNumber))
	if t.open && len(t.cursors) == 0 { // a cursor that is not committed yet may need the messages of the latest entry
		return min(first, t.beforeEntry+1)
	}
	return first
}

// neededSet says which messages of a topic have to be kept.
type neededSet struct {
	header

	// unread is the first message that some cursor has not read, or that waits in the topic.
	unread uint64

	// from is the number from which all messages are kept, unless they were dropped. With retention
	// it may lie before unread.
	from uint64

	// delivered has the messages that some cursor has passed and not finished. They are kept even
	// before from.
	delivered pendingSet
}

// need returns which of the topic's messages a user can still get: the unread, unfinished and retained ones. It is slow if
// several cursors have many unfinished messages, so call it on a clone.
func (t *topicState) need() *neededSet {
	n := &neededSet{header: t.header, unread: t.firstUnread(), from: t.firstNeeded()}
	for _, c := range t.cursors {
		n.delivered.addAll(c.unfinished)
	}
	return n
}

// needOnDisk is like need, and has the messages that are kept for late channels too. It takes the running messages for
// unfinished, because the next leader reads their keys.
func (t *topicState) needOnDisk() *neededSet {
	n := t.need()
	n.from = t.orKeptFrom(n.from)
	for _, c := range t.cursors {
		n.delivered.addAll(c.running)
	}
	return n
}

// neededIn counts the messages in [begin, end) that must be kept: all from n.from on, and the unfinished ones below it.
func (n *neededSet) neededIn(begin, end uint64) int64 {
	return n.count(max(begin, n.from), end) + int64(n.delivered.countBetween(begin, min(end, n.from)))
}

// unfinishedIn counts the messages in [from, to) that some channel has yet to read or to finish.
func (n *neededSet) unfinishedIn(from, to uint64) int64 {
	return n.count(max(from, n.unread), to) + int64(n.delivered.countBetween(from, min(to, n.unread)))
}

// unfinished counts the messages that some cursor has yet to finish, or that wait in the topic.
func (n *neededSet) unfinished() int64 { return n.unfinishedIn(0, n.last+1) }

// firstFrom returns the first sequence number at or after number whose message may have to be kept: an unfinished one
// below n.from, or any from n.from on.
func (n *neededSet) firstFrom(number uint64) uint64 {
	for p := range n.delivered.between(number, n.from) {
		return p.number
	}
	return max(number, n.from)
}

// filter returns a test for whether a message in [begin, end) must be kept. From n.from on, all must be kept that were
// not dropped; below it, only those that a channel has yet to finish.
func (n *neededSet) filter(begin, end uint64) func(number uint64) bool {
	delivered := slices.Collect(n.delivered.between(begin, min(end, n.from)))
	return func(number uint64) bool {
		if number >= n.from {
			return !n.dropped.has(number)
		}
		_, found := slices.BinarySearchFunc(delivered, number, byNumber)
		return found
	}
}
