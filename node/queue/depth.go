package queue

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// max-depth limits the waiting messages that this node has accepted. Those of a journal that it only delivers, after a takeover, were within
// the limit of another node, so they neither count nor are dropped.

// checkDepth refuses n messages if they do not fit everywhere. Publishers at the same moment do not count each other's messages.
func (t *Topic) checkDepth(r *route, n int64) error {
	limit, full := r.policy.MaxDepth, ""
	if t.queue.depth()+r.waitingInOwnStreams()+n > limit {
		full = "topic " + t.name
	} else if i := slices.IndexFunc(r.takers, func(c *Channel) bool { return c.beyond(limit-n) > 0 }); i >= 0 {
		full = "channel " + r.takers[i].name + " of topic " + t.name
	} else {
		return nil
	}
	t.refusals.Add(1)
	return fmt.Errorf("%w: %s may hold %d messages (max-depth)", ErrFull, full, limit)
}

func (r *route) owns(s stream) bool { return s.Topic == r.stream || !s.Replicated() }

func (r *route) waitingInOwnStreams() (n int64) {
	for _, s := range r.streams {
		if r.owns(s) {
			n += s.Waiting()
		}
	}
	return n
}

// trim drops the oldest messages of the topic queue beyond max-depth, if the policy says so.
func (t *Topic) trim(r *route) {
	if !dropsOldest(r.policy) || r.open && t.queue.isEmpty() {
		return
	}
	t.queue.trim(max(r.policy.MaxDepth-r.waitingInOwnStreams(), 0))
	for _, s := range r.streams {
		if r.owns(s) {
			others := r.waitingInOwnStreams() - s.Waiting()
			t.queue.trimmed.Add(uint64(s.Trim(max(r.policy.MaxDepth-others, 0))))
		}
	}
}

// beyond returns by how many messages the queue exceeds a limit.
func (q *waitingQueue) beyond(limit int64) int64 {
	q.mu.Lock()
	n, returned := q.excess(limit)
	if returned {
		q.unlockAndWake()
	} else {
		q.mu.Unlock()
	}
	return n
}

// excess is like beyond, but the caller holds q.mu. If it is positive, memory has only messages that count. It reports whether it has
// returned others to their journals for that.
func (q *waitingQueue) excess(limit int64) (n int64, returned bool) {
	if n = q.depth() - limit; n <= 0 || q.disk.cursors() == nil {
		return n, false
	}
	own, foreign := q.disk.splitCursors()
	n = int64(q.memory.count) + q.disk.Queue.Depth() - limit
	for _, c := range own {
		n += c.Count().Waiting
	}
	for _, c := range foreign {
		if n > 0 && q.memory.count > 0 {
			theirs := c.Unfinished()
			copies := q.memory.extract(func(m *message.Message) bool { return m.Origin == message.FromJournal && theirs[m.ID] })
			c.Return(copies)
			n, returned = n-int64(len(copies)), returned || len(copies) > 0
		}
	}
	return n, returned
}

// maxDropped bounds how many messages are dropped under one lock.
const maxDropped = 4096

// trim drops the oldest messages beyond a limit.
func (q *waitingQueue) trim(limit int64) {
	for more := true; more; {
		q.mu.Lock()
		excess, _ := q.excess(limit)
		dropped := min(max(excess, 0), int64(q.memory.count), maxDropped)
		if q.disk.cursors() != nil {
			q.disk.finish(message.IDs(q.memory.peek(int(dropped), math.MaxInt))...)
		}
		q.memory.drop(int(dropped))
		q.unlockAndWake()
		if more = dropped > 0; !more && excess > 0 && q.disk != nil {
			dropped, more = q.disk.drop(int(min(excess, maxDropped)))
		}
		q.trimmed.Add(uint64(dropped))
	}
}

// drop takes up to n of the oldest messages, drops those that wait, and gives the deferred ones to the channel. It reports whether it has
// taken any.
func (s *store) drop(n int) (dropped int64, took bool) {
	own, _ := s.splitCursors()
	var from *journal.Cursor
	if i := slices.IndexFunc(own, func(c *journal.Cursor) bool { return c.Count().Waiting > 0 }); i >= 0 && !s.diskQueueFirst() {
		from = own[i]
	}
	var batch []message.Message
	if from != nil {
		batch, _ = from.Take(n) // a delivery meets the same error, and logs it
	} else {
		batch, _ = s.Queue.Take(nil, n)
	}
	now := time.Now().UnixNano()
	deferred, waiting := split(batch, func(m *message.Message) bool { return m.Due > now && s.deliver != nil })
	if len(deferred) > 0 {
		s.deliver(deferred, from)
	}
	if from != nil {
		from.Finish(message.IDs(waiting)...)
	}
	return int64(len(waiting)), len(batch) > 0
}
