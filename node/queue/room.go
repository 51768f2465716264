package queue

import (
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// Room knows the bytes of all topics, and so decides whether one may grow. Its methods may wait for the disk.
type Room interface {
	// AdmitWithin returns ErrFull if some more bytes do not fit into a budget.
	AdmitWithin(b policy.Budget, bytes int64) error

	// AdmitQueued returns an error if the disk queues of a topic must not grow. A journal asks for its topics itself.
	AdmitQueued(topic string) error
}

// checkSpace refuses a client's batch if the disk is nearly full, or if the batch would exceed max-bytes.
func (t *Topic) checkSpace(r *route, sink Stream, batch []message.Message) error {
	room, copies := t.options.Room, 1
	if room == nil {
		return nil
	}
	if sink == nil { // without a journal, each channel stores its own copy
		copies = max(len(r.takers), 1)
		if err := room.AdmitQueued(t.name); err != nil {
			return err
		}
	}
	if r.policy == nil || r.policy.Budget.Bytes == 0 {
		return nil
	}
	return room.AdmitWithin(r.policy.Budget, int64(copies)*int64(bodyBytes(batch)+len(batch)*message.HeaderSize))
}

// MemoryBytes returns the size of the bodies that wait only in memory, in the topic and in each channel.
func (t *Topic) MemoryBytes() int64 {
	r := t.route.Load()
	if t.wantsJournal(r.policy) {
		return 0
	}
	bytes := t.queue.memoryBytes()
	for _, c := range r.takers {
		bytes += c.contents.memoryBytes()
	}
	return bytes
}

func (q *contents) memoryBytes() int64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.memory.Bytes()
}
