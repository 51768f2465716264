package keyed

import (
	"container/heap"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
	"github.com/nsqmesh/nsqmesh/internal/minheap"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue/internal/delivery"
)

// A strictly ordered key waits for a message that is not due, and millions of keys may do so for
// weeks. When they become many, they are evicted: they give up their lanes, their messages are set
// aside in the journals, and only a list of positions stays here. Later messages of such a key join
// the list. Once the first one is due, the key fetches its messages, some at a time, whenever its
// lane is empty.
//
// A list is always the end of what the channel has read of its key. So all lists can be forgotten at
// any time, if the journals deliver those messages again. That is done whenever something else has
// changed them, so no operation on a channel needs to know about evicted keys.

const (
	// maxDelayedLanes is the number of delayed keys at which they are evicted. If it is lower,
	// ordinary retries cost reads; if it is higher, they take memory and fill MaxKeys.
	maxDelayedLanes = 10_000

	// maxWoken limits the keys that are woken under one lock. More would hold up consumers; fewer
	// would cost more wake-ups.
	maxWoken = 1024
)

// Shelf is a journal in which messages can be set aside. journal.Cursor documents the methods. Only
// ReadAside waits for the disk.
type Shelf interface {
	SetAside(batch []message.Message) (numbers []uint64)
	Aside() int
	DueAside(n int) (count int64, first []uint64)
	ReadAside(numbers []uint64, maxBytes int) ([]message.Message, error)
	LendAside(numbers []uint64, batch []message.Message) ([]message.Message, bool)
}

// evicted holds the keys that have a list. Each is asleep, is awake or has a lane.
type evicted struct {
	positionLists
	channel Channel
	lanes   *lanes

	// asleep holds the keys whose first message is not due, the earliest first.
	asleep minheap.Of[wakeup]

	// awake lists the hashes of the keys whose messages must be read back, in that order.
	awake []uint64

	// fetching is set while fetch runs, so that there is only one.
	fetching bool

	// outdated is set if the lists no longer match the journals. They are then dropped, and the
	// journals read again.
	outdated bool
}

// wakeup says that the key with this hash can go on at a time on the channel's monotonic clock.
type wakeup struct {
	key uint64
	due int64
}

func (s wakeup) Before(other wakeup) bool { return s.due < other.due }

// HasEvicted reports whether some keys have had their messages evicted from memory.
func (ls *lanes) HasEvicted() bool { return ls.evicted != nil }

// has reports whether a key has messages set aside in a journal. e may be nil.
func (e *evicted) has(key uint64) bool { return e != nil && e.byKey[key].first != 0 }

// evictDelayed frees the memory of keys that wait for a deferred message, by setting their messages
// aside in the journals. It does so only if they are many, or keep the channel from reading on.
func (ls *lanes) evictDelayed() {
	c := ls.channel
	state := c.State()
	ls.cannotEvict = min(ls.cannotEvict, state.Deferred)
	delayed := state.Deferred - ls.cannotEvict
	needed := delayed >= invariants.Batch(maxDelayedLanes) || (delayed > 0 && (ls.full() || (state.MemoryShort && delayed+ls.parked >= readBatch)))
	fetching := ls.evicted != nil && ls.evicted.fetching
	if !needed || !ls.strict() || state.Paused || fetching {
		return
	}
	if ls.evicted == nil {
		ls.evicted = &evicted{positionLists: newPositionLists(), channel: c, lanes: ls}
	}
	blocksItsKey := func(m *message.Message) bool {
		l := ls.permitted[idOf(m)]
		return l != nil && l.taken == 1 && c.Shelf(m.Origin) != nil // m alone holds its key, and has a journal
	}
	ls.evicted.add(c.TakeDeferred(blocksItsKey))
	ls.cannotEvict = c.State().Deferred // so that those which remain do not cause another attempt
}

// add frees the memory of keys that are blocked by a long delay. Each delayed message, and those that
// wait behind it in its key's lane, are replaced by their journal positions. The key then sleeps until
// the delayed message is due.
func (e *evicted) add(delayed []message.Message) {
	_, wallAhead := e.channel.Clock()
	var batch []message.Message
	var keys []uint64 // keys[i] is the hash of the key of batch[i]
	for _, m := range delayed {
		var key uint64
		batch, key = e.removeLane(batch, m)
		for len(keys) < len(batch) {
			keys = append(keys, key)
		}
		monotonicDue := m.Due - wallAhead
		heap.Push(&e.asleep, wakeup{key, monotonicDue})
	}
	// Later messages of a key may be evicted already, so these go in front. Pushing them in reverse
	// keeps their order.
	for i, p := range slices.Backward(e.setAside(batch)) {
		e.pushFront(keys[i], p)
	}
}

// removeLane removes the lane in which first has the permit. It appends first and the messages that
// wait behind it to batch, and also returns the hash of their key.
func (e *evicted) removeLane(batch []message.Message, first message.Message) (_ []message.Message, key uint64) {
	l := e.lanes.permitted[idOf(&first)]
	e.lanes.applyAnswer(&first, delivery.Returned)
	batch = append(batch, first)
	for len(l.parked) > 0 {
		batch = append(batch, e.lanes.unpark(l))
	}
	delete(e.lanes.byKey, l.hash)
	return batch, l.hash
}

// join evicts new messages of keys that are evicted already, and queues their journal positions
// behind the earlier ones.
func (e *evicted) join(batch []message.Message, keys []uint64) {
	for i, p := range e.setAside(batch) {
		e.pushBack(keys[i], p)
	}
}

// setAside leaves messages to their journals, and returns a position for each, by which it can be
// read again. If a journal has just been emptied, isOutdated notices that later.
func (e *evicted) setAside(batch []message.Message) []position {
	positions := make([]position, 0, len(batch))
	for len(batch) > 0 {
		n, origin := 1, batch[0].Origin
		for n < len(batch) && batch[n].Origin == origin {
			n++
		}
		for _, number := range e.channel.Shelf(origin).SetAside(batch[:n]) {
			positions = append(positions, position{number: number, origin: origin})
		}
		batch = batch[n:]
	}
	return positions
}

// isOutdated reports whether the saved positions of evicted messages no longer match the journals,
// as after an Empty. Only this type evicts messages, so equal counts mean equal sets.
func (e *evicted) isOutdated() bool {
	for origin, n := range e.counts {
		if s := e.channel.Shelf(origin); n > 0 && (s == nil || s.Aside() != n) {
			return true
		}
	}
	return e.outdated
}

// checkEvicted drops the record of evicted keys if it is empty, or no longer matches the journals.
// In the second case the journals deliver those messages again.
func (ls *lanes) checkEvicted() {
	switch e := ls.evicted; {
	case e == nil:
	case e.isOutdated():
		ls.evicted = nil
		ls.channel.Rewind()
	case len(e.byKey) == 0:
		ls.evicted = nil
	}
}

// isCurrent reports whether the positions of evicted messages are still valid, after the channel was
// unlocked for a read.
func (e *evicted) isCurrent() bool {
	return e.lanes.evicted == e && !e.channel.State().Exiting && !e.isOutdated()
}

// advance wakes the evicted keys whose first message is due, and starts to read their messages back
// from the journals.
func (e *evicted) advance() {
	c := e.channel
	now, _ := c.Clock()
	for n := 0; n < maxWoken && len(e.asleep) > 0 && e.asleep[0].due <= now; n++ {
		e.awake = append(e.awake, e.asleep[0].key)
		heap.Pop(&e.asleep)
	}
	if len(e.asleep) > 0 {
		c.WakeAt(now, e.asleep[0].due)
	}
	if len(e.awake) > 0 && !e.fetching && e.lanes.needsReadyKeys() && c.Room() > 0 {
		e.fetching = true
		go e.fetch()
	}
}

// positionBatch names the positions of one journal that are read together.
type positionBatch struct {
	origin message.Origin

	// keys and numbers are parallel: the hash of each message's key, and its position.number.
	keys, numbers []uint64
}

// nextPositions picks the evicted messages to read back next, all from one journal: the first ones
// of the keys that are due. The fewer keys are due, the more each gets.
func (e *evicted) nextPositions() (next positionBatch) {
	perKey := invariants.Batch(min(max(loadMessages/len(e.awake), 1), keptBodies))
	for _, key := range e.awake[:min(len(e.awake), loadMessages)] {
		for i, p := range e.in(e.byKey[key]) {
			if i == perKey || (len(next.keys) > 0 && p.origin != next.origin) {
				break
			}
			next = positionBatch{p.origin, append(next.keys, key), append(next.numbers, p.number)}
		}
	}
	return next
}

// fetch reads back evicted messages of the keys whose delay has ended, and queues them for delivery again.
func (e *evicted) fetch() {
	c := e.channel
	c.Lock()
	next := e.nextPositions()
	from, maxBytes := c.Shelf(next.origin), e.lanes.reserve(&e.lanes.fetchingBytes)
	c.Unlock()

	var batch []message.Message
	var err error
	if from != nil && maxBytes > 0 {
		batch, err = from.ReadAside(next.numbers, maxBytes)
	}
	if err != nil {
		e.lanes.log.Error("failed to read messages that wait for their keys, retrying", "err", err)
		time.Sleep(readRetry)
	}

	c.Lock()
	defer c.Unlock()
	e.fetching, e.lanes.fetchingBytes = false, 0
	if !e.isCurrent() || c.State().Paused {
		return
	}
	for _, m := range e.takeBack(next, batch) {
		e.lanes.join(m)
	}
	e.pruneAwake()
}

// pruneAwake follows a fetch, and takes keys off the list to fetch if they are in memory again, or
// have nothing left to read.
func (e *evicted) pruneAwake() {
	n := min(len(e.awake), loadMessages) // a fetch covers no more keys than these
	left := slices.DeleteFunc(e.awake[:n], func(key uint64) bool { return !e.has(key) || e.lanes.byKey[key] != nil })
	e.awake = e.awake[n-len(left):] // close the gap from the front, so that the long tail need not move
	copy(e.awake, left)
}

// takeBack takes evicted messages back into the channel after they were read: it forgets their saved
// positions, and returns those that the journal hands over. If the journal refuses, all positions
// are outdated.
func (e *evicted) takeBack(positions positionBatch, read []message.Message) []message.Message {
	var batch []message.Message
	var numbers []uint64
	for i, m := range read {
		if e.remove(positions.keys[i], positions.origin, positions.numbers[i]) {
			m.Origin = positions.origin
			batch, numbers = append(batch, m), append(numbers, positions.numbers[i])
		}
	}
	if len(batch) == 0 {
		return nil
	}
	batch, lent := e.channel.Shelf(positions.origin).LendAside(numbers, batch)
	e.outdated = !lent
	return batch
}

// TakeEvicted takes back up to n due messages that were evicted to a journal, but none younger than
// the oldest in memory. It lets drop-oldest find them without reading all keys again for each
// publish.
func (ls *lanes) TakeEvicted(origin message.Origin, n int) []message.Message {
	c, e, positions := ls.channel, ls.evicted, positionBatch{origin: origin}
	from := c.Shelf(origin)
	if e == nil || from == nil {
		return nil
	}
	c.Unlock()
	_, positions.numbers = from.DueAside(n)
	batch, _ := from.ReadAside(positions.numbers, loadBytes) // a delivery meets the same error, and logs it
	c.Lock()
	if len(batch) == 0 || !e.isCurrent() {
		return nil
	}
	oldestInMemory := message.Earlier(c.State().Oldest, ls.Oldest())
	for _, m := range batch {
		if m.ID == 0 { // damaged, so its key is unknown
			e.outdated = true
			return nil
		}
		if oldestInMemory != 0 && m.Timestamp > oldestInMemory {
			break
		}
		positions.keys = append(positions.keys, ls.keyOf(m.Body).hash)
	}
	return e.takeBack(positions, batch[:len(positions.keys)])
}
