package queue

import (
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/nsqmesh/nsqmesh/internal/standing"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// A message that moves to another store of its queue is in both for a while, or in neither. So the
// counters of several nodes add up only if none of them has seen a departure meanwhile.

// departures counts the times that messages of a topic have left a store for another of their queue.
type departures struct{ begun, ended atomic.Uint32 }

func (d *departures) begin() { d.begun.Add(1) }
func (d *departures) end()   { d.ended.Add(1) }

// read returns how many have begun, and whether any of those may not have ended.
func (d *departures) read() (begun uint32, underWay bool) {
	ended := d.ended.Load()
	begun = d.begun.Load()
	return begun, begun != ended
}

// relocate is moveOut to another store of the same queue, on this node or another. It counts as a
// departure only if there is something to send, because drains and migrations keep looking.
func (q *contents) relocate(sel selection, send func([]message.Message) error) (int, error) {
	hasBegun := false
	defer func() {
		if hasBegun {
			q.topicWide.departures.end()
		}
	}()
	return q.moveOut(sel, func(batch []message.Message) error {
		if !hasBegun {
			hasBegun = true
			q.topicWide.departures.begin()
		}
		return send(batch)
	})
}

// Share counts the messages of the topic and of one channel, which may be missing, for a sum over all
// nodes. It reads no message, and does not wait for the disk.
func (t *Topic) Share(channel string) standing.Share {
	r := t.route.Load()
	departed, isLeaving := t.departures.read()
	isCopying := r.open && !t.queue.failing.Load() && !t.queue.isEmpty()
	isStarting := r.pausedBy&joining != 0
	s := standing.Share{InTopic: t.depth(), TopicPaused: t.Paused(), Suspended: r.pausedBy&suspended != 0}
	if c := t.FindChannel(channel); c != nil {
		q := &c.contents
		c.mu.Lock()
		s.HasChannel, s.Paused = true, c.pausedBy&paused != 0
		s.Waiting, s.Deferred, s.InFlight = q.count(allWaiting), q.count(allDeferred), q.count(allInFlight)
		isStarting = isStarting || slices.ContainsFunc(q.stores, func(s store) bool { return s.recovering })
		c.mu.Unlock()
	}
	s.Mark = fmt.Sprintf("%x.%x", t.queue.start.UnixNano(), departed)
	switch {
	case t.route.Load().exiting:
		s.Unsettled = "is closing the topic"
	case isLeaving:
		s.Unsettled = "is moving messages"
	case isCopying:
		s.Unsettled = "is passing messages from the topic to its channels"
	case isStarting:
		s.Unsettled = "has yet to learn which messages are in flight"
	}
	return s
}
