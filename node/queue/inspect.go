package queue

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// The states of a message of a channel.
const (
	Waiting  = api.Waiting
	InFlight = api.InFlight
	Deferred = api.Deferred
)

// Peeked is a copy of a message that stays where it is.
type Peeked struct {
	message.Message
	Consumer string        // to which it is in flight, if the consumer has a name (fmt.Stringer)
	Left     time.Duration // until it times out or is due
}

// Peek returns copies of the first n messages of a channel in a state. It also returns how many there are in all, and how many waiting
// ones are on disk and not among the copies. The time for which it locks the channel depends only on n.
func (c *Channel) Peek(state string, n int) (some []Peeked, total, onDisk int64) {
	some, total, stored := c.peekMemory(state, n)
	some = c.peekBodies(some)
	if stored == 0 {
		return some, total, 0
	}
	if state == Deferred {
		return c.peekDeferred(some, n), total, 0
	}
	wall := c.options.Clock.Now()
	more := peekStored(c.scanStores(), n-len(some), func(m *message.Message) bool { return m.Due <= wall })
	return append(some, more...), total, max(stored-int64(len(more)), 0)
}

// peekDeferred returns the n messages that are due first, of some in memory and of the stores.
func (c *Channel) peekDeferred(some []Peeked, n int) []Peeked {
	wall := c.options.Clock.Now()
	for _, s := range c.byRank() {
		if s.Count().Deferred == 0 {
			continue
		}
		for _, m := range peekStored([]Scanner{s.ScanDeferred(n)}, n, func(m *message.Message) bool { return m.Due > wall }) {
			m.Left = time.Duration(m.Due - wall)
			some = append(some, m)
		}
	}
	slices.SortStableFunc(some, func(a, b Peeked) int { return cmp.Compare(a.Left, b.Left) })
	return some[:min(n, len(some))]
}

// peekBodies returns the messages with the bodies that they lack. It ends the list after peekBytes of those, or at one that it cannot read.
func (c *Channel) peekBodies(some []Peeked) []Peeked {
	for i, size := 0, 0; i < len(some); i++ {
		if m := &some[i].Message; lacksBody(m) {
			whole, _ := withBodies(c.byRank(), []message.Message{*m}) // a delivery meets the same error, and logs it
			if size += int(m.Source); len(whole) == 0 || size > peekBytes && i > 0 {
				return some[:i]
			}
			*m = whole[0]
		}
	}
	return some
}

// peekBytes bounds the bodies that Peek reads from disk.
const peekBytes = 4 << 20

// peekStored returns up to n wanted messages from the beginning of some scans. It is called without locks, because it waits for the disk.
func peekStored(all []Scanner, n int, wants func(*message.Message) bool) []Peeked {
	var found []message.Message
	for size := 0; len(all) > 0 && len(found) < n && size < peekBytes; {
		batch, _ := all[0]() // a delivery meets the same error, and logs it
		if len(batch) == 0 {
			all = all[1:]
		}
		for i := 0; i < len(batch) && len(found) < n; i++ {
			if size += message.HeaderSize + len(batch[i].Body); wants(&batch[i]) {
				found = append(found, batch[i])
			}
		}
	}
	return peeked(found)
}

// peekMemory is like Peek for the messages in memory. stored counts those in that state that only the stores have.
func (c *Channel) peekMemory(state string, n int) (some []Peeked, total, stored int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, now := c.clock()
	switch state {
	case InFlight:
		return c.peekInFlight(n, now), int64(c.inFlight.own()), 0
	case Deferred:
		some, stored = peeked(c.deferred.first(n)), c.countStored().Deferred
		for i := range some {
			some[i].Left = time.Duration(some[i].Due - now)
			some[i].Due += c.clockDiff
		}
		return some, int64(len(c.deferred.heap)) + stored, stored
	}
	stored = c.countStored().Waiting
	return peeked(c.memory.peek(n, math.MaxInt)), int64(c.memory.count) + stored, stored
}

// peekInFlight needs the first n deliveries of each consumer, because theirs are in order.
func (c *Channel) peekInFlight(n int, now int64) []Peeked {
	some := []Peeked{}
	for s := range c.holders {
		name := ""
		if named, ok := s.consumer.(fmt.Stringer); ok && s.deadlines.count > 0 {
			name = named.String()
		}
		slot := s.deadlines.first
		for i := 0; i < n && slot != 0; {
			f := &c.inFlight.slots[slot]
			if f.message.Origin != message.FromRelay { // its owner lists it
				some = append(some, Peeked{Message: f.message, Consumer: name, Left: time.Duration(f.deadline - now)})
				some[len(some)-1].ID = f.id // by which Reclaim finds it
				i++
			}
			slot = f.after
		}
	}
	slices.SortStableFunc(some, func(a, b Peeked) int { return int(a.Left - b.Left) })
	return some[:min(n, len(some))]
}

// holders yields every subscription that may have messages in flight. c.mu is held.
func (c *Channel) holders(yield func(*Subscription) bool) {
	for _, all := range [][]*Subscription{c.consumers, c.departed, {c.dead}} {
		for _, s := range all {
			if s != nil && !yield(s) {
				return
			}
		}
	}
}

func peeked(messages []message.Message) []Peeked {
	some := make([]Peeked, len(messages))
	for i := range messages {
		some[i].Message = messages[i]
	}
	return some
}

// Peek returns copies of up to n messages in the topic queue, and how many there are and how many of them on disk.
func (t *Topic) Peek(n int) (some []Peeked, total, onDisk int64) {
	q := &t.queue
	q.mu.Lock()
	some = peeked(q.batch[:min(n, len(q.batch))])
	some = append(some, peeked(q.memory.peek(n-len(some), math.MaxInt))...)
	inMemory := int64(len(q.batch) + q.memory.count)
	q.mu.Unlock()
	total = t.depth()
	more := peekStored(t.scanStored(), n-len(some), everyMessage)
	return append(some, more...), total, max(total-inMemory-int64(len(more)), 0)
}

// Reclaim says which messages in flight are taken away from their consumers. The zero value is all.
type Reclaim struct {
	IDs      []message.ID
	Consumer string // as in Peeked
}

// maxReclaimed bounds how many messages are reclaimed under one lock.
const maxReclaimed = 1024

// Reclaim returns messages in flight to the channel, for any consumer that is ready, and returns how many. The consumers are
// not told: their answers come too late, as after a timeout.
func (c *Channel) Reclaim(r Reclaim) (n int) {
	for ids := range slices.Chunk(c.inFlightIDs(r), maxReclaimed) {
		c.mu.Lock()
		if c.exiting {
			c.mu.Unlock()
			return n
		}
		ids = slices.DeleteFunc(ids, func(id message.ID) bool { f, _ := c.inFlight.get(id); return f == nil })
		n += len(ids)
		c.counts.requeues += uint64(len(ids))
		c.unlockWith(c.endFlights(ids, Requeued))
	}
	return n
}

// Move publishes messages in flight on another topic, as new ones, and returns how many. They leave the channel once the topic
// has them, so that none is lost; one that times out at that moment is in both.
func (c *Channel) Move(r Reclaim, topic string) (n int, err error) {
	for left := c.inFlightIDs(r); len(left) > 0; {
		var batch []message.Message
		var ids []message.ID
		c.mu.Lock()
		for size := 0; len(left) > 0 && len(batch) < MoveMessages; left = left[1:] {
			f, _ := c.inFlight.get(left[0])
			if f == nil || f.message.Origin == message.FromRelay && r.Consumer == "" { // its owner moves it
				continue
			}
			if size += len(f.message.Body); size > MoveBytes && len(batch) > 0 {
				break
			}
			batch, ids = append(batch, f.message), append(ids, f.id)
		}
		again := c.again(topic, batch)
		c.mu.Unlock()
		if err := c.options.Republish(again); err != nil {
			return n, err
		}
		n += len(batch)
		c.moved.Add(uint64(len(batch)))
		c.mu.Lock()
		c.endFlights(ids, Finished)
		c.unlockAndDispatch()
	}
	return n, nil
}

// inFlightIDs returns the ids of the messages that r names, in order.
func (c *Channel) inFlightIDs(r Reclaim) (ids []message.ID) {
	wants := func(s *Subscription) bool {
		if r.Consumer == "" {
			return s != c.dead
		}
		named, ok := s.consumer.(fmt.Stringer)
		return ok && named.String() == r.Consumer
	}
	c.mu.Lock()
	for _, id := range r.IDs {
		if f, _ := c.inFlight.get(id); f != nil && wants(f.consumer) {
			ids = append(ids, id)
		}
	}
	for s := range c.holders {
		if r.IDs == nil && s.deadlines.count > 0 && wants(s) {
			for slot := s.deadlines.first; slot != 0; slot = c.inFlight.slots[slot].after {
				ids = append(ids, c.inFlight.slots[slot].id)
			}
		}
	}
	c.mu.Unlock()
	slices.Sort(ids)
	return slices.Compact(ids)
}
