package durable

import (
	"fmt"

	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// A node that is drained gives its history to another one, which keeps it in an archive: a second stream of the topic in a journal,
// whose messages count as finished from the start. They can be read and replayed like any others, and expire by the same retention.
// The history goes there too when a policy makes the topic safer.

// AcceptHistory stores messages of another node's history.
func (t *Topic) AcceptHistory(batch []message.Message) error {
	t.opening.Lock()
	defer t.opening.Unlock()
	p := t.now.Load().policy
	if p == nil || !p.Retains() {
		return ErrNotRetained
	}
	name := t.wanted(p)
	if name == "" {
		return queue.ErrNoQuorum
	}
	s, err := t.openStream(name, archive)
	if err != nil {
		return err
	}
	t.retain()
	if err := s.addFinished(batch); err != nil {
		return err
	}
	t.js.moves.Add(1)
	return nil
}

// addFinished stores messages in an archive. No channel gets them, not even one that is being replayed: it gets its own copies. It leaves
// out those that the archive has, because a sender begins again after a crash.
func (s *stream) addFinished(batch []message.Message) (err error) {
	if p := s.topic.now.Load().policy; p == nil || !p.Restoring { // a restore counts on each of its records
		batch, err = s.stored.WithoutRetained(batch)
		if err != nil {
			return err
		}
	}
	return s.stored.Load(batch, func(string) []journal.Owed { return nil })
}

// TransferHistory sends away the retained messages of the topic, and the unfinished ones that its channels have, which another call
// transfers to be delivered. It continues where it has stopped before. The topic is suspended.
func (t *Topic) TransferHistory(send func([]message.Message) error) error {
	t.archiving.Lock()
	defer t.archiving.Unlock()
	for _, s := range t.streams() {
		for more := true; more; {
			n, err := s.sendHistory(send)
			if err != nil {
				return fmt.Errorf("transfer the history: %w", err)
			}
			more = n > 0
		}
	}
	return nil
}

// RaiseRetained moves a batch of the history that is less safe than the policy asks to the archive.
func (t *Topic) RaiseRetained() (n int, err error) {
	t.archiving.Lock()
	defer t.archiving.Unlock()
	now := t.now.Load()
	for _, s := range now.streams {
		if n == 0 && err == nil && now.lessSafe(s) {
			n, err = s.sendHistory(t.AcceptHistory)
		}
	}
	return n, err
}

// sendHistory sends the next batch of the stream's history, which then ends there, and returns its size.
func (s *stream) sendHistory(send func([]message.Message) error) (int, error) {
	if !s.stored.Retains() {
		return 0, nil
	}
	var batch []message.Message
	size, last := 0, s.stored.Released()
	next, err := s.stored.History(0, func(number uint64, m *message.Message) bool {
		if size += len(m.Body); number > last || len(batch) == queue.MoveMessages || size > queue.MoveBytes && len(batch) > 0 {
			return false
		}
		batch = append(batch, *m)
		return true
	})
	if err != nil || len(batch) == 0 {
		return 0, err
	}
	if err := send(batch); err != nil {
		return 0, err
	}
	s.stored.SetTransferred(next)
	return len(batch), nil
}
