package durable

import (
	"sync/atomic"

	"github.com/nsqmesh/nsqmesh/node/internal/dedupe"
	"github.com/nsqmesh/nsqmesh/node/internal/replace"
	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// stream is a sequence of a topic's messages in one journal. It implements queue.Stream.
type stream struct {
	topic   *Topic
	journal *openJournal
	kind    kind

	// move is the id of the move that has brought the log here, or empty. Such a log gets no new messages.
	move string

	// stored is the log in the journal.
	stored *journal.Topic

	// window holds the recent ids for dedupe. It is nil unless the stream takes the publishes of a
	// topic with that setting.
	window atomic.Pointer[dedupe.Window]

	// index finds unfinished messages by their job ids. It is nil unless the stream is the home of a
	// topic with replace or unique.
	index atomic.Pointer[replace.Index]

	// forOthers is set once the stream has taken publishes of nodes whose policies ask for more
	// replicas. Settle then keeps it even if it is empty.
	forOthers atomic.Bool
}

// kind says which messages a stream holds.
type kind int

const (
	// shared streams hold the messages that were published for all channels.
	shared kind = iota

	// archive streams hold the history of other journals, whose messages count as finished from the start.
	archive

	// oneChannel streams hold messages for one channel alone: dead letters that were sent back, and
	// messages that were in its memory.
	oneChannel
)

func kindOf(n journal.Name) kind {
	switch {
	case n.Archive:
		return archive
	case n.Channel != "":
		return oneChannel
	}
	return shared
}

// sharedName returns the name of the topic's main log, which all its channels read.
func (t *Topic) sharedName() journal.Name { return journal.Name{Topic: t.name} }

// ownName returns the name of the log with the messages that only the channel c gets.
func ownName(c *queue.Channel) journal.Name { return journal.Name{Topic: c.Topic(), Channel: c.Name()} }

// hasStamps reports whether the stream's journal stores creation stamps, which tell whether a delete
// applies. A replicated journal needs them for the deletes that it misses while it has no leader.
func (s *stream) hasStamps() bool { return s.topic.js.Mesh != nil && s.journal.replicated() }

// cursorStamp returns the creation stamp to store for a channel's cursor, or 0 if none is stored.
func (s *stream) cursorStamp(channel string) uint64 {
	if s.hasStamps() {
		return s.topic.js.Mesh.Created(s.topic.name, channel)
	}
	return 0
}

// connect opens a cursor in the stream for each channel, and gives the channels all of them or none. It reports whether
// any cursor is new to the journal. Topic.opening is held.
func (s *stream) connect(channels ...*queue.Channel) (anyNew bool, err error) {
	cursors := make([]*cursor, len(channels))
	for i, c := range channels {
		cur := &cursor{stream: s, channel: c}
		cur.Cursor, cur.isNew = s.stored.OpenCursor(c.Name(), s.cursorStamp(c.Name()), func(batch []message.Message) { c.Deliver(cur, batch) })
		cursors[i] = cur
		anyNew = anyNew || cur.isNew
		if cur.isNew {
			_, _ = cur.backdate() // Topic.Backdate tries again after a failure
			if err := cur.seekToStart(); err != nil {
				return true, err
			}
		}
	}
	if anyNew {
		if err := s.stored.Flush(); err != nil {
			return true, err
		}
	}
	for _, cur := range cursors {
		cur.channel.AddStore(cur)
	}
	return anyNew, nil
}

// Publish stores a batch, and in the same write finishes its originals, if they are in this journal.
func (s *stream) Publish(batch []message.Message, republished queue.Replaced) error {
	var ids []message.ID
	var from []*journal.Cursor
	for i, store := range republished.In {
		if cur, ok := store.(*cursor); ok {
			ids, from = append(ids, republished.IDs[i]), append(from, cur.Cursor)
		}
	}
	return s.stored.MoveEach(batch, ids, from)
}

// SyncCopies returns when n messages that were just stored cannot be lost with their originals in a
// power cut. That takes no sync if all of those are in this journal, which keeps its writes in order.
func (s *stream) SyncCopies(n int, originals queue.Replaced) error {
	for _, store := range originals.In {
		if cur, ok := store.(*cursor); ok && cur.stream.journal == s.journal {
			n--
		}
	}
	if n == 0 || s.journal.name != diskJournal { // the other journals sync every write
		return nil
	}
	return s.journal.Sync()
}

// Flush has nothing to do, because each removal from a stream waits for its write.
func (s *stream) Flush() error { return nil }

func (s *stream) Start(batch []message.Message) (queue.Write, error) { return s.stored.Start(batch) }

func (s *stream) IsAway() bool           { return s.topic.js.isAway(s.topic.state.Load().policy, s.journal) }
func (s *stream) SetOpen(open bool) bool { return s.stored.SetOpen(open) }
func (s *stream) Trim(limit int64) int64 { return s.stored.Trim(limit) }
func (s *stream) Count() queue.Counts    { return queue.Counts{Waiting: s.stored.Waiting()} }
func (s *stream) OldestTime() int64      { return s.stored.OldestTime() }
func (s *stream) Scan() queue.Scanner    { return s.stored.Scan() }

func (s *stream) DropExpired(expired func(int64) bool) int64 { return s.stored.DropExpired(expired) }

func (s *stream) DropAll() (int64, error) { return s.stored.DropAll() }

// Oldest returns up to n of the messages that wait in the topic. The result's Remove takes them out, and puts
// those in keep at the end of the topic. It counts as a move, so that a running backup notices it.
func (s *stream) Oldest(n int) (queue.Front, error) {
	batch, remove, err := s.stored.Oldest(n)
	return queue.Front{Messages: batch, Remove: func(keep []message.Message) error {
		if len(keep) > 0 {
			if err := s.stored.Publish(keep); err != nil {
				return err
			}
		}
		s.topic.js.moves.Add(1)
		return remove()
	}}, err
}

// Pick adapts the journal's Pick to package queue. A removal counts as a move, so that a running backup notices it.
func (s *stream) Pick(lowest message.ID, wants func(*message.Message) bool) func(int) (queue.Front, error) {
	next := s.stored.PickFrom(lowest, wants)
	return func(n int) (queue.Front, error) {
		batch, remove, err := next(n, queue.MoveBytes)
		return queue.Front{Messages: batch, Remove: func([]message.Message) error {
			s.topic.js.moves.Add(1)
			return remove()
		}}, err
	}
}

// The ranks of a channel's cursors, around that of its disk queue, which is 0. The lowest is read first.
const (
	oneChannelRank = -6 // a backlog that is made safer goes there from the front
	movedRank      = -4 // moved messages are older than those that were published here
	formerRank     = -2 // the topic was durable before it had the messages in its disk queue
	sharedRank     = 1
)

// Standing tells a channel how safe the stream is, whether it has another node's messages, and when to read it.
func (s *stream) Standing() queue.Standing {
	state := s.topic.state.Load()
	rank := sharedRank
	switch {
	case s.kind == oneChannel:
		rank = oneChannelRank
	case s.kind == archive || s.move != "":
		rank = movedRank
	case !state.durable():
		rank = formerRank
	}
	if s.journal == state.sinkJournal && s.move == "" {
		rank++ // this stream grows, so others of its rank could wait forever behind it
	}
	// A replicated journal has another node's messages if this node does not publish to it, or has taken it over.
	foreign := s.journal.replicated() && (s.journal != state.sinkJournal || s.firstAdded() > 0)
	return queue.Standing{Safety: s.journal.safety, Foreign: foreign, Rank: rank, Beside: s.kind == oneChannel}
}
