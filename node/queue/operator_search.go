package queue

import (
	"math"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/internal/search"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue/internal/memqueue"
)

// Holdings returns where a search must look outside journals: the memory and disk queues of the
// topic and its channels, within a scope. The names of the stores are unique on this node.
func (t *Topic) Holdings(scope *search.Scope) search.Holdings {
	h, r := search.Holdings{Scope: scope}, t.route.Load()
	add := func(q *contents) {
		channel := q.name
		if q.mayHaveOnDisk() && scope.Wants(api.Waiting, api.Deferred) {
			name := QueueName(t.name, channel)
			places := func(_ uint64, m *message.Message) []api.Location {
				return []api.Location{search.Stored(channel, m)}
			}
			h.Stores = append(h.Stores, search.Store{Name: name, Browse: q.disk.Browse, Places: places})
			if delays := q.disk.Delays(); delays.Select(everyMessage, 1).Len() > 0 {
				h.Stores = append(h.Stores, search.Store{Name: name + "+delayed", ByID: true, Browse: delays.Browse, Places: places})
			}
		}
		h.Memories = append(h.Memories, q.browse)
	}
	if !scope.Wants(api.Waiting, api.Deferred, api.InFlight) {
		return h
	}
	if scope.Channel == "" {
		add(&t.queue.contents)
	}
	for _, c := range r.channels {
		if r.isSearched(c.name, scope.Channel) {
			add(&c.contents)
		}
	}
	return h
}

// isSearched reports whether a search for the wanted channel, or for all if that is empty, reads a
// channel. One that only watches its topic must be named.
func (r *route) isSearched(channel, wanted string) bool {
	return channel == wanted || (wanted == "" && !r.isObserver(channel))
}

// IsInFlight reports whether a consumer has a message.
func (c *Channel) IsInFlight(id message.ID) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	f, _ := c.contents.inFlight.get(id)
	return f != nil
}

// browseSteps is how many messages are copied under one lock: a few microseconds, about as long as a
// publisher holds it for a batch.
const browseSteps = 512

// browser copies the messages in a queue's memory, and lets go of the lock between short runs of
// them. A queue with few messages is seen at one moment. In a longer one a message that moves
// meanwhile may be seen twice or, if it moves against the order of browsing, not at all.
type browser struct {
	queue *contents
	wants func(message.ID) bool
	yield func(*message.Message, api.Location)

	// copies holds the messages that were copied under the lock, and are yielded after it is
	// released.
	copies []browsed

	// steps counts the work that was done since the lock was last taken.
	steps int

	// unlocked is set once the lock has been released, so that new messages may have come.
	unlocked bool
}

type browsed struct {
	message message.Message
	where   api.Location
}

func (b *browser) add(m *message.Message, where api.Location) {
	b.copies = append(b.copies, browsed{*m, where})
}

// step counts n units of work. After enough of them it unlocks the queue for a moment, so anything
// may change.
func (b *browser) step(n int) {
	if b.steps += n; b.steps >= browseSteps {
		b.unlockAndYield()
		b.queue.mu.Lock()
	}
}

// unlockAndYield unlocks the queue, and only then passes the copied messages to the search, which so
// blocks no publisher.
func (b *browser) unlockAndYield() {
	b.queue.mu.Unlock()
	for i := range b.copies {
		b.yield(&b.copies[i].message, b.copies[i].where)
	}
	b.copies, b.steps, b.unlocked = b.copies[:0], 0, true
}

// waiting copies the waiting messages in memory for a search, starting at a bookmark. It returns a
// bookmark near the end, from which a second call finds those that came meanwhile.
func (b *browser) waiting(channel string, at memqueue.Bookmark) memqueue.Bookmark {
	m := &b.queue.memory
	for left := 2*m.Len() + browseSteps; left > 0; { // bounded, or publishers could keep the loop going
		if at = m.Resume(at); at.AtEnd() {
			break
		}
		unread := at.Messages()
		for i := range unread {
			if m := &unread[i]; b.wants(m.ID) {
				b.add(m, search.Stored(channel, m))
			}
		}
		if at.Next().AtEnd() {
			break
		}
		at, left = at.Next(), left-len(unread)
		b.step(len(unread))
	}
	return at
}

// browse yields a copy of each wanted message in memory, and locks the queue only briefly. It
// visits the states in the order in which a message passes them, so as to miss few. Messages parked
// behind a key are left to their journals.
func (q *contents) browse(wants func(message.ID) bool, yield func(*message.Message, api.Location)) {
	b := browser{queue: q, wants: wants, yield: yield}
	q.mu.Lock()
	defer b.unlockAndYield()
	end := b.waiting(q.name, memqueue.Bookmark{})
	for _, m := range append(q.quarantined().list(allWaiting, math.MaxInt), q.beingCopied()...) {
		if wants(m.ID) {
			b.add(&m, search.Stored(q.name, &m))
		}
	}
	_, now := q.clock()
	locate := func(m *message.Message, state string, until int64) api.Location {
		return api.Location{Channel: q.name, State: state, Attempts: int(m.Attempts), LeftMs: time.Duration(max(until-now, 0)).Milliseconds()}
	}
	for slot := uint32(0); int(slot) < q.inFlight.capacity(); slot++ { // free slots count as steps too
		if f := q.inFlight.at(slot); f.consumer != nil && f.isOwn() && wants(f.message.ID) {
			where := locate(&f.message, api.InFlight, f.deadline)
			where.Client = f.consumer.name()
			b.add(&f.message, where)
		}
		b.step(1)
	}
	for i := q.deferred.Len() - 1; i >= 0; i = min(i, q.deferred.Len()) - 1 { // backwards, as messages move in the heap
		if m := q.deferred.At(i); !m.LacksBody() && wants(m.ID) { // one without its body is found in its journal
			b.add(m, locate(m, api.Deferred, m.Due))
		}
		b.step(1)
	}
	if b.unlocked { // b.step released the lock, so more messages may be waiting by now
		b.waiting(q.name, end)
	}
}
