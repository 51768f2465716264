package durable

import (
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// FindJob returns the latest unfinished message with an id, which has the form of field.Field.Value, or nil. It fails
// unless this node has led the topic's home for the whole read, because another might have taken later publishes.
func (t *Topic) FindJob(id string) (*message.Message, error) {
	for _, s := range t.streams() {
		index := s.index.Load() // only the home has one
		if index == nil {
			continue
		}
		m, err := index.Find(id)
		switch {
		case s.index.Load() != index: // a handover or a failover has taken the messages out of use
			return nil, queue.ErrAway
		case s.journal.InDoubt():
			return nil, queue.ErrNotLeader
		}
		return m, err
	}
	return nil, queue.ErrAway
}

// IsAbsent reports whether the journal certainly has nothing of the topic. A journal that is not eligible may be passing
// to another leader, who does not wait for this one's lease to end.
func (p Part) IsAbsent() bool {
	return len(p.Streams()) == 0 && !p.IsHidden() && p.Eligible() && !p.host.InDoubt()
}
