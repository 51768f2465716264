package durable

import (
	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// A drain cannot move the logs of a topic that is no longer durable, so it sends each channel's messages and the history
// apart. The other node keeps that history in an archive: a log whose messages count as finished from the start.

// AcceptHistory stores messages of another node's history.
func (t *Topic) AcceptHistory(batch []message.Message) error {
	t.opening.Lock()
	defer t.opening.Unlock()
	p := t.state.Load().policy
	if p == nil || !p.Retains() {
		return ErrNotRetained
	}
	name := t.journalFor(p)
	if name == "" {
		return queue.ErrNoQuorum
	}
	s, err := t.openStream(name, journal.Name{Topic: t.name, Archive: true})
	if err != nil {
		return err
	}
	t.retain() // gives a new archive the policy's retention
	toNoChannel := func(string) []journal.Owed { return nil }
	if err := s.stored.Load(batch, toNoChannel); err != nil {
		return err
	}
	t.js.moves.Add(1) // tells a running backup that messages have moved
	return s.SyncCopies(len(batch), queue.Replaced{})
}

// SendHistory passes the history of a suspended topic to send in batches, up to the last message that reached the
// channels. Each batch then leaves the history, so the next read or call continues behind it.
func (t *Topic) SendHistory(send func([]message.Message) error) error {
	for _, s := range t.streams() {
		for s.stored.Retains() {
			var batch []message.Message
			size, last := 0, s.stored.Released()
			next, err := s.stored.History(0, func(number uint64, m *message.Message) bool {
				size += len(m.Body)
				if number > last || len(batch) == queue.MoveMessages || (size > queue.MoveBytes && len(batch) > 0) {
					return false
				}
				batch = append(batch, *m)
				return true
			})
			if err != nil {
				return err
			}
			if len(batch) == 0 {
				break
			}
			if err := send(batch); err != nil {
				return err
			}
			s.stored.SetTransferred(next)
		}
	}
	return nil
}
