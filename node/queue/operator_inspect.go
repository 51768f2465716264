package queue

import (
	"cmp"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue/internal/delivery"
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

	// Consumer names the consumer that has the message in flight, if that is a fmt.Stringer.
	Consumer string

	// Left is the time until the message times out or is due.
	Left time.Duration
}

// Peek returns copies of the first n messages of a channel in a state. It also returns how many
// there are in all, and how many waiting ones are on disk and not among the copies. The time for
// which it locks the channel does not grow with the backlog.
func (c *Channel) Peek(state string, n int) (some []Peeked, total, onDisk int64) {
	q := &c.contents
	c.mu.Lock()
	switch state {
	case InFlight:
		defer c.mu.Unlock()
		return q.peekInFlight(n), q.count(allInFlight), 0
	case Deferred:
		total = q.count(allDeferred)
		c.mu.Unlock()
		return q.peekDeferred(n), total, 0
	}
	total = q.count(allWaiting)
	c.mu.Unlock()
	some, onDisk = q.peekWaiting(n, total)
	return some, total, onDisk
}

// peekBytes bounds the bodies that Peek reads from disk. More would let each request take that much
// memory; less would show few large messages.
const peekBytes = 4 << 20

// peekWaiting returns copies of up to n of the total waiting messages, and how many of the others
// are on disk.
func (q *contents) peekWaiting(n int, total int64) (some []Peeked, onDisk int64) {
	some = []Peeked{}
	for m := range q.each(selection{states: isWaiting, limit: max(n, 1), readBytes: peekBytes}).readable {
		some = append(some, Peeked{Message: *m})
		if len(some) >= n {
			some = some[:n]
			break
		}
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	shownOrInMemory := max(len(some), len(q.beingCopied())+q.memory.Len())
	return some, max(total-int64(shownOrInMemory), 0)
}

// peekDeferred returns copies of the n deferred messages that are due first.
func (q *contents) peekDeferred(n int) []Peeked {
	some, wall := []Peeked{}, q.options.Clock.Now()
	for m := range q.each(selection{states: isDeferred, limit: max(n, 1), readBytes: peekBytes}).readable {
		some = append(some, Peeked{Message: *m, Left: time.Duration(m.Due - wall)})
	}
	return soonest(some, n)
}

// soonest sorts messages by the time until they are due or time out, and returns the first n.
func soonest(some []Peeked, n int) []Peeked {
	slices.SortStableFunc(some, func(a, b Peeked) int { return cmp.Compare(a.Left, b.Left) })
	return some[:min(n, len(some))]
}

// peekInFlight returns the n messages that time out first. Each consumer's list is sorted, so it
// reads n of each. q.mu is held.
func (q *contents) peekInFlight(n int) []Peeked {
	some := []Peeked{}
	_, now := q.clock()
	for _, s := range q.inFlight.consumers() {
		end := len(some) + n
		for _, f := range q.inFlight.of(s) {
			if len(some) >= end {
				break
			}
			if f.isOwn() { // a relayed message is left to the node that stores it
				one := Peeked{Message: f.message, Consumer: s.name(), Left: time.Duration(f.deadline - now)}
				one.ID = f.id // by which Reclaim finds it
				some = append(some, one)
			}
		}
	}
	return soonest(some, n)
}

// Peek returns copies of up to n messages in the topic queue, and the total number that wait there.
// onDisk counts those that are neither in memory nor among the copies.
func (t *Topic) Peek(n int) (some []Peeked, total, onDisk int64) {
	total = t.depth()
	some, onDisk = t.queue.peekWaiting(n, total)
	return some, total, onDisk
}

// Reclaim says which messages in flight are taken away from their consumers. The zero value is all.
type Reclaim struct {
	IDs []message.ID

	// Consumer selects the messages of one consumer, by its name in Peeked.
	Consumer string

	// OnlyOwn leaves relayed messages to the nodes that store them. An action that goes to several
	// nodes needs it, or the second node could take back the message's next delivery.
	OnlyOwn bool

	// Spares reports whether a message stays with its consumer. It may be nil.
	Spares func(message.ID) bool
}

// maxReclaimed bounds how many messages are reclaimed under one lock. More would hold up consumers;
// fewer would cost more writes.
const maxReclaimed = 1024

// Reclaim returns messages in flight to the channel, for any consumer that is ready, and returns how
// many. The consumers are not told: their answers come too late, as after a timeout.
func (c *Channel) Reclaim(r Reclaim) (n int) {
	if r.Consumer == "" {
		r.IDs = c.withProxyAliases(r.IDs)
	}
	for ids := range slices.Chunk(c.inFlightIDs(r), maxReclaimed) {
		c.mu.Lock()
		var requeue []message.Message
		var relayed []Delivery
		for _, id := range ids {
			f, slot := c.contents.inFlight.get(id)
			if f == nil || c.exiting || (r.OnlyOwn && !f.isOwn()) {
				continue
			}
			holder := f.consumer
			if holder.zone == remote {
				relayed = append(relayed, delivery.Of(&f.message))
			}
			requeue = c.endDelivery(slot, byOperator, 0, requeue)
			holder.capacityChanged()
			n++
		}
		c.announceReclaimed(relayed)
		c.contents.requeueAndUnlock(requeue)
	}
	return n
}

// announceReclaimed frees the room that deliveries take up at their consumers' nodes. It tells all
// nodes with consumers, this one too, because after a failover any may have them. c.mu is held.
func (c *Channel) announceReclaimed(ended []Delivery) {
	if len(ended) == 0 {
		return
	}
	c.forgetRelayed(ended)
	for _, s := range c.consumers {
		if node, isNode := s.consumer.(nodeConsumer); isNode {
			node.Reclaimed(ended)
		}
	}
}

// ForgetRelayed ends deliveries that their source node has taken back, so that their consumers have
// room again. It leaves other attempts of the same messages alone.
func (c *Channel) ForgetRelayed(ended []Delivery) {
	c.mu.Lock()
	defer c.unlockAndDispatch()
	c.forgetRelayed(ended)
}

func (c *Channel) forgetRelayed(ended []Delivery) {
	for _, d := range ended {
		if f, slot := c.contents.inFlight.get(d.ID); f != nil && !f.isOwn() && delivery.Of(&f.message) == d {
			holder := f.consumer
			c.endDelivery(slot, byRelayedAgain, 0, nil)
			holder.capacityChanged()
		}
	}
}

// Move publishes messages in flight on another topic, as new ones, and returns how many. They leave
// the channel once the topic has them, so that none is lost; one that is delivered again at that
// moment may be worked on twice.
func (c *Channel) Move(r Reclaim, topic string) (n int, err error) {
	ids := idSet(c.inFlightIDs(r))
	// A relayed message is left to the node that stores it, unless r names its consumer.
	named := func(f *flight) bool { return ids[f.id] && (f.isOwn() || r.Consumer != "") }
	sel := selection{states: isInFlight, wantsFlight: named, onMoved: func(m *message.Message) { c.answerRelay(m, Dropped, 0) }}
	q := &c.contents
	n, err = q.removeForGood(func() (int, error) {
		return q.moveOut(sel, func(batch []message.Message) error { return q.republish(topic, "", batch) })
	})
	c.moved.Add(uint64(n))
	return n, err
}

// inFlightIDs returns the sorted ids of the messages in flight that r selects; without r.IDs, all of
// the wanted consumers. Dead letters that wait to be published count only if r names the stand-in
// consumer that holds them.
func (c *Channel) inFlightIDs(r Reclaim) (ids []message.ID) {
	wants := func(s *Subscription) bool {
		if r.Consumer == "" {
			return !s.forDeadLetters
		}
		return s.name() == r.Consumer
	}
	c.mu.Lock()
	for _, id := range r.IDs {
		if f, _ := c.contents.inFlight.get(id); f != nil && wants(f.consumer) {
			ids = append(ids, id)
		}
	}
	for _, s := range c.contents.inFlight.consumers() {
		if holdsAny := s.unanswered() > 0; r.IDs == nil && holdsAny && wants(s) {
			for _, f := range c.contents.inFlight.of(s) {
				ids = append(ids, f.id)
			}
		}
	}
	c.mu.Unlock()
	if r.Spares != nil {
		ids = slices.DeleteFunc(ids, r.Spares)
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}
