package durable

import (
	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// A node that leads no journal of its own publishes into one that it has taken over. This file implements queue.Mixed, so that max-depth
// tells its messages from those that it found there.

// endsIn returns the number of the next message of each stream in a journal.
func endsIn(j *journal.Journal) map[*journal.Topic]uint64 {
	ends := map[*journal.Topic]uint64{}
	for _, t := range j.Topics() {
		ends[t] = t.End()
	}
	return ends
}

// keepBacklogsOfHomes keeps drop-oldest from cutting the homes in a journal down to max-depth when this node begins to
// lead it. Only the last leader knew by how much drains had raised their limits.
func (js *Journals) keepBacklogsOfHomes(j *openJournal) {
	inHome := func(b queue.Backlog) bool {
		switch b := b.(type) {
		case *stream:
			return b.journal == j
		case *cursor:
			return b.stream.journal == j
		}
		return false
	}
	for _, t := range js.usersOf(j) {
		if p := t.queue.Policy(); p != nil && p.Home.ID == j.name {
			t.queue.KeepBacklog(inHome)
		}
	}
}

// firstAdded returns the number of the first message that this node has published into a journal that it has taken
// over, because max-depth counts only from there. It is 0 in any other journal, and for a topic with a home, whose
// messages all count.
func (s *stream) firstAdded() uint64 {
	state := s.topic.state.Load()
	if s.journal != state.sinkJournal || state.policy.Homed() {
		return 0
	}
	return s.journal.inheritedEnds[s.stored]
}

// Added counts the waiting messages that this node has published into a journal that it has taken over.
func (s *stream) Added() int64 {
	first := s.firstAdded()
	if first == 0 {
		return 0
	}
	return s.stored.WaitingFrom(first)
}

// DropAdded drops up to n of the oldest messages that this node has published into a journal that it has taken over.
func (s *stream) DropAdded(n int64) int64 {
	first := s.firstAdded()
	if first == 0 {
		return 0
	}
	return s.stored.DropFrom(first, n)
}

// Added counts the channel's waiting messages that this node has published into a journal that it has taken over.
func (c *cursor) Added() int64 {
	first := c.stream.firstAdded()
	if first == 0 {
		return 0
	}
	return c.WaitingFrom(first)
}

// DropAdded drops up to n of the oldest messages that this node has published into a journal that it has taken over.
func (c *cursor) DropAdded(n int64) int64 {
	first := c.stream.firstAdded()
	if first == 0 {
		return 0
	}
	return c.DropFrom(first, n)
}
