package queue

import (
	"fmt"
	"strings"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// A node that is drained gives its history to another one, which keeps it in an archive: a second stream of the topic in a journal,
// whose messages count as finished from the start. They can be read and replayed like any others, and expire by the same retention.
// The history goes there too when a policy makes the topic safer.

// archiveSuffix makes the name of an archive from that of its topic, and the name of its pages from that of its journal. No channel can
// have such a name.
const archiveSuffix = "#history"

func archiveName(topic string) string { return queueName(topic, archiveSuffix) }

// label names the stream among those of its topic.
func (s stream) label() string {
	if s.archive {
		return s.journal + archiveSuffix
	}
	return s.journal
}

// OnlyHere reports whether the name of a page is that of a local journal, of which each node has its own.
func OnlyHere(label string) bool {
	journal := strings.TrimSuffix(label, archiveSuffix)
	return journal == diskJournal || journal == fsyncJournal
}

// AcceptHistory stores messages of another node's history.
func (t *Topic) AcceptHistory(batch []message.Message) error {
	r := t.route.Load()
	if r.policy == nil || !r.policy.Retains() {
		return ErrNotRetained
	}
	t.opening.Lock()
	defer t.opening.Unlock()
	name := t.options.journals.wanted(r.policy)
	if name == "" {
		return ErrNoQuorum
	}
	s, err := t.openStream(name, true)
	if err != nil {
		return err
	}
	t.retain(r.policy)
	defer s.Pass()
	return s.Publish(batch)
}

// TransferHistory sends away the retained messages of the topic, and the unfinished ones that its channels have, which another call
// transfers to be delivered. It continues where it has stopped before. The topic is suspended.
func (t *Topic) TransferHistory(send func([]message.Message) error) error {
	t.archiving.Lock()
	defer t.archiving.Unlock()
	for _, s := range t.openedStreams() {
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

// sendHistory sends the next batch of the stream's history, which then ends there, and returns its size.
func (s stream) sendHistory(send func([]message.Message) error) (int, error) {
	if !s.Retains() {
		return 0, nil
	}
	var batch []message.Message
	size, last := 0, s.Released()
	next, err := s.History(0, func(number uint64, m *message.Message) bool {
		if size += len(m.Body); number > last || len(batch) == transferMessages || size > transferBytes && len(batch) > 0 {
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
	s.SetTransferred(next)
	return len(batch), nil
}

// Retained counts the finished messages that the topic keeps on this node.
func (t *Topic) Retained() (n int64) {
	for _, s := range t.openedStreams() {
		n += s.Retained()
	}
	return n
}
