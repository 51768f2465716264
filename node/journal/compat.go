package journal

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"

	"github.com/nsqmesh/nsqmesh/node/files"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/raftstore/wal"
)

// Whole returns the snapshot at an index with all its messages, in format 2. Like a Hold, it keeps their files until it
// is closed.
//
// Deprecated: members fetch the messages that they lack.
func (r *Replica) Whole(index uint64) (size int64, whole io.ReadCloser, err error) {
	r.maintainer.work.Lock()
	defer r.maintainer.work.Unlock()
	all := r.files.Snapshots()
	i := slices.IndexFunc(all, func(snap wal.Snapshot) bool { return snap.Index == index })
	if i < 0 {
		return 0, nil, fmt.Errorf("the journal has no snapshot at entry %d", index)
	}
	s, err := readSnapshot(r.files, all[i])
	if err != nil {
		return 0, nil, err
	}
	// The messages are read twice: now for the total size and the head's list of runs, and later to stream them.
	runs := map[string][]*run{}
	if err := r.eachLegacyRun(s, func(topic string, first uint64, batch []message.Message) error {
		runs[topic] = append(runs[topic], &run{first: first, count: len(batch)})
		size += blockHead + int64(len(appendMessages(nil, batch)))
		return nil
	}); err != nil {
		return 0, nil, err
	}
	head, hold := s.legacyHead(runs), &Hold{replica: r}
	r.maintainer.held.Store(hold, s.files)
	from, to := io.Pipe()
	go func() {
		defer hold.Release()
		_ = writeBlock(to, head) // a closed pipe fails the next write too
		to.CloseWithError(r.eachLegacyRun(s, func(_ string, _ uint64, batch []message.Message) error {
			return writeBlock(to, appendMessages(nil, batch))
		}))
	}()
	return size + blockHead + int64(len(head)), from, nil
}

// eachLegacyRun calls visit with all messages of s, in batches without gaps, because format 2 cannot store gaps.
func (r *Replica) eachLegacyRun(s *state, visit func(topic string, first uint64, batch []message.Message) error) error {
	files := r.files.NewReader()
	defer files.Close()
	for _, name := range s.names() {
		for _, stored := range s.topics[name].runTable.runs {
			p, err := stored.read(files)
			for i := 0; err == nil && i < len(p.messages); {
				first, batch := p.from(p.number(i))
				err = visit(name, first, batch)
				i += len(batch)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// legacyHead returns the first block of a snapshot in format 2, with the given runs for each topic.
func (s *state) legacyHead(runs map[string][]*run) []byte {
	b := appendUints([]byte{retainingFormat}, 0, uint64(len(s.topics)))
	var trailer []byte
	for _, name := range s.names() {
		t := s.topics[name]
		b = appendUints(t.appendNumbering(message.AppendText(b, name)), uint64(len(t.cursors)))
		for channel, c := range t.cursors {
			rec := cursorRecord{channel: channel, whole: true, next: c.next, changes: insertions(slices.Collect(c.unfinished.all()))}
			b = rec.append(b)
		}
		b = appendUints(b, uint64(len(runs[name])))
		for _, r := range runs[name] {
			b = appendUints(b, r.first, uint64(r.count), 0) // 0: the messages follow as a block
		}
		b = appendUints(appendBool(b, t.retains), t.firstRetained)
		trailer = t.appendLegacyTrailer(trailer)
	}
	return append(b, trailer...)
}

// appendLegacyTrailer appends the topic's part of what follows all topics in a snapshot of format
// 2: its metadata, its channels' creation stamps and its deferred messages.
func (t *topicState) appendLegacyTrailer(b []byte) []byte {
	b = appendUints(t.appendMetadata(b), uint64(len(t.cursors)))
	for channel, c := range t.cursors {
		b = appendUints(message.AppendText(b, channel), c.created)
	}
	b = appendUints(b, uint64(t.runTable.deferred.count))
	var last pending
	for p := range t.runTable.deferred.all() {
		b, last = binary.AppendVarint(appendUints(b, p.number-last.number), p.due-last.due), p
	}
	return b
}

// In reports whether the cursor belongs to j.
//
// Deprecated: the program does not use it.
func (c *Cursor) In(j *Journal) bool { return c.topic.journal == j }

// Journal returns the journal that the cursor belongs to.
//
// Deprecated: the program does not use it.
func (c *Cursor) Journal() *Journal { return c.topic.journal }

// Replicated reports whether other nodes have replicas of the cursor's journal.
//
// Deprecated: the program does not use it.
func (c *Cursor) Replicated() bool { return c.topic.Replicated() }

// In reports whether the topic belongs to j.
//
// Deprecated: the program does not use it.
func (t *Topic) In(j *Journal) bool { return t.journal == j }

// Owns reports whether c belongs to this topic.
//
// Deprecated: the program does not use it.
func (t *Topic) Owns(c *Cursor) bool { return c.topic == t }

// DirSize returns the size of all files below a directory.
//
// Deprecated: use files.Volume.DirSize.
func DirSize(dir string) (bytes int64) { return files.On(nil).DirSize(dir) }

// InspectReplica is like Inspect for a replica. Its last entries may never have been committed.
//
// Deprecated: use InspectCopy.
func InspectReplica(dir string, log *slog.Logger, use func(*Journal) error) error {
	return InspectCopy(Options{Dir: dir, Log: log}, use)
}

// Places is like CompactPlaces, and fills in Progress.Unfinished. That takes time and memory for each such message.
//
// Deprecated: use CompactPlaces.
func (t *Topic) Places() Places { return t.CompactPlaces().listed() }

// Places is like Topic.Places.
//
// Deprecated: use CompactPlaces.
func (t *HeldTopic) Places() Places { return t.state.places().listed() }

// listed expands each channel's unfinished messages into the map Progress.Unfinished, and returns p.
func (p Places) listed() Places {
	for name, progress := range p.Channels {
		progress.Unfinished = map[uint64]Unfinished{}
		for number := progress.FirstFrom(1); number < progress.Next; number = progress.FirstFrom(number + 1) {
			u, _ := progress.Lookup(number)
			u.Due = pending{due: u.Due}.dueTime() // turns the internal dueAtOnce into 0
			progress.Unfinished[number] = u
		}
		p.Channels[name] = progress
	}
	return p
}

// NamesOf returns the names under which a journal may have messages for a channel.
//
// Deprecated: it lacks the logs that have moved. Use Journal.TopicsOf.
func NamesOf(topic, channel string) []Name {
	return []Name{{Topic: topic, Channel: channel}, {Topic: topic, Archive: true}, {Topic: topic}}
}

// Share names the messages of a topic that a channel has yet to finish, at one moment.
//
// Deprecated: the program does not use it. A log that moves stores each message once.
type Share struct {
	topic *Topic

	// delivered has the unfinished messages before next.
	delivered pendingSet

	// next and end delimit the unread messages, without end.
	next, end uint64

	// since is the point before which EachTwins ignores this share's messages.
	since Point
}

// Share returns a snapshot of which messages the cursor's channel has yet to finish.
func (c *Cursor) Share() Share {
	c.topic.mu.Lock()
	defer c.topic.mu.Unlock()
	return Share{topic: c.topic, delivered: c.delivered(), next: c.next, end: c.topic.released + 1}
}

// ShareFrom returns the messages that a cursor delivers if it moves to a number.
func (t *Topic) ShareFrom(to uint64) Share {
	t.mu.Lock()
	defer t.mu.Unlock()
	return Share{topic: t, next: max(to, t.oldest()), end: t.released + 1}
}

// Since returns a copy of s whose messages from before p do not count as duplicates when it is passed to EachTwins.
func (s Share) Since(p Point) Share {
	s.since = p
	return s
}

// Subset holds some messages of a share, with their attempts and due times there.
type Subset struct {
	Messages []message.Message

	// numbers has the sequence number of each message, in rising order.
	numbers []uint64
}

func (s *Subset) add(m message.Message, number uint64) {
	s.Messages = append(s.Messages, m)
	s.numbers = append(s.numbers, number)
}

// each calls visit with the wanted messages, batch by batch.
func (s Share) each(wanted func(*message.Message) bool, visit func(Subset) error) error {
	h, _ := s.topic.view()
	order := deliveryOrder{header: h, redeliver: s.delivered.clone(), next: s.next, end: s.end}
	for p := (picker{topic: s.topic, deliveryOrder: &order, wants: wanted}); ; {
		batch, numbers, err := p.next(readSteps, readBytes)
		if len(batch) == 0 {
			return err
		}
		if err := visit(Subset{batch, numbers}); err != nil {
			return err
		}
	}
}

// EachBefore calls visit with the messages that were published before a point, batch by batch.
func (s Share) EachBefore(p Point, visit func(Subset) error) error { return s.each(p.Follows, visit) }

// EachTwins calls visit with the messages that one of the other shares has too, batch by batch.
func (s Share) EachTwins(others []Share, visit func(Subset) error) error {
	has, err := containedIn(others...)
	if err != nil {
		return err
	}
	return s.each(has, visit)
}

// WithoutRetained returns those messages of a batch that are not in the topic's history.
//
// Deprecated: the program does not use it.
func (t *Topic) WithoutRetained(batch []message.Message) ([]message.Message, error) {
	has, err := containedIn(t.ShareFrom(0))
	return slices.DeleteFunc(slices.Clone(batch), func(m message.Message) bool { return has(&m) }), err
}

// containedIn reads the shares, and returns a test for whether one of them has a message with the same id, time and
// body. It ignores a share's messages from before the point given to Since.
func containedIn(shares ...Share) (_ func(*message.Message) bool, err error) {
	key := func(m *message.Message) any { return [...]any{m.ID, m.Timestamp, sha256.Sum256([]byte(m.Body))} }
	known := map[any]bool{}
	for _, s := range shares {
		err = errors.Join(err, s.each(func(m *message.Message) bool {
			if !s.since.Follows(m) {
				known[key(m)] = true
			}
			return false // collect no batch, so that the nil visitor is never called
		}, nil))
	}
	return func(m *message.Message) bool { return known[key(m)] }, err
}

// Skippable splits messages into those that the share's channel has finished, and those that await their first
// delivery. It leaves out the rest, which were delivered or are deferred.
func (s Share) Skippable(some Subset) (finished, unseen Subset) {
	now := s.topic.clock().Now()
	for i, number := range some.numbers {
		m := some.Messages[i]
		state, delivered := s.delivered.get(number)
		switch {
		case number >= s.end || (number < s.next && !delivered):
			finished.add(m, number)
		case state.attempts == 0 && m.Due <= now:
			unseen.add(m, number)
		}
	}
	return finished, unseen
}

// Drop finishes messages of the cursor's share, and the others keep their turns. It returns the ids of those that the channel holds, and
// must forget. The caller has called Halt.
func (c *Cursor) Drop(some Subset) (held map[message.ID]bool, _ error) {
	if len(some.numbers) == 0 {
		return nil, nil
	}
	if err := c.passOver(slices.Max(some.numbers)+1, c.keepTurns); err != nil {
		return nil, err
	}
	c.topic.mu.Lock()
	defer c.topic.mu.Unlock()
	held = map[message.ID]bool{}
	var gone []change
	for i, number := range some.numbers {
		l := c.lent.get(some.Messages[i].ID)
		if l == nil || l.number != number {
			gone = append(gone, removal(pending{number: number}))
			continue
		}
		held[l.id] = true
		c.finishLoan(l)
	}
	c.dropReturned(gone)
	return held, nil
}

// Move is like MoveEach, but finishes every id in every cursor.
//
// Deprecated: use MoveEach, because an id may mean another message in each cursor.
func (t *Topic) Move(batch []message.Message, ids []message.ID, from ...*Cursor) error {
	var each []*Cursor
	for _, c := range from {
		each = append(each, slices.Repeat([]*Cursor{c}, len(ids))...)
	}
	return t.MoveEach(batch, slices.Repeat(ids, len(from)), each)
}

// PublishWithNote is like ReplaceWithNote without a Revoker.
//
// Deprecated: use ReplaceWithNote.
func (t *Topic) PublishWithNote(batch []message.Message, name, text string) error {
	return t.ReplaceWithNote(batch, nil, name, text)
}
