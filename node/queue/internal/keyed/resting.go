package keyed

import (
	"container/heap"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/node/invariants"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue/internal/delivery"
)

// A strictly ordered key waits for a message that is not due, and millions of keys may do so for weeks. When they become many, they rest:
// they give up their lanes, their messages are set aside in the journals, and only a line of tickets stays here. Later messages of such a
// key join the line. Once the first one is due, the key fetches its messages, some at a time, whenever its lane is empty.
//
// A line is always the end of what the channel has read of its key. So all lines can be forgotten at any time, if the journals deliver those
// messages again. That is done whenever something else has changed them, so no operation on a channel needs to know about resting keys.

const (
	maxDelayedLanes = 10_000 // the number of delayed keys at which they go to rest
	maxWoken        = 1024   // keys under one lock
)

// Shelf is a journal in which messages can be set aside. journal.Cursor documents the methods. Only ReadAside waits for the disk.
type Shelf interface {
	SetAside(batch []message.Message) (numbers []uint64)
	Aside() int
	DueAside(n int) (count int64, first []uint64)
	ReadAside(numbers []uint64, maxBytes int) ([]message.Message, error)
	LendAside(numbers []uint64, batch []message.Message) ([]message.Message, bool)
}

// resting holds the keys that have a line. Each is asleep, is awake or has a lane.
type resting struct {
	lines
	channel  Channel
	lanes    *lanes
	asleep   minHeap[sleeper]
	awake    []uint64 // in the order in which they fetch
	fetching bool
	outdated bool // the lines must be forgotten
}

// sleeper is a key whose first message is due at a time on the channel's clock.
type sleeper struct {
	key uint64
	due int64
}

func (s sleeper) Before(other sleeper) bool { return s.due < other.due }

// Rests reports whether some keys have had their messages evicted from memory.
func (ls *lanes) Rests() bool { return ls.resting != nil }

// has reports whether a key has messages set aside in a journal. r may be nil.
func (r *resting) has(key uint64) bool { return r != nil && r.byKey[key].first != 0 }

// restDelayed frees the memory of keys that wait for a deferred message, by setting their messages aside in the journals.
// It does so only if they are many, or keep the channel from reading on.
func (ls *lanes) restDelayed() {
	c := ls.channel
	state := c.State()
	ls.cannotRest = min(ls.cannotRest, state.Deferred)
	delayed := state.Deferred - ls.cannotRest
	needed := delayed >= invariants.Batch(maxDelayedLanes) || (delayed > 0 && (ls.full() || (state.MemoryShort && delayed+ls.parked >= readBatch)))
	fetching := ls.resting != nil && ls.resting.fetching
	if !needed || !ls.strict() || state.Paused || fetching {
		return
	}
	if ls.resting == nil {
		ls.resting = &resting{lines: newLines(), channel: c, lanes: ls}
	}
	blocksItsKey := func(m *message.Message) bool {
		l := ls.permitted[idOf(m)]
		return l != nil && l.taken == 1 && c.Shelf(m.Origin) != nil // m alone holds its key, and has a journal
	}
	ls.resting.add(c.TakeDeferred(blocksItsKey))
	ls.cannotRest = c.State().Deferred // so that those which remain do not cause another attempt
}

// add evicts deferred messages from memory, with all that wait behind them for the same keys. Only their journal
// positions stay, and each key sleeps until its deferred message is due.
func (r *resting) add(delayed []message.Message) {
	_, wallAhead := r.channel.Clock()
	var batch []message.Message
	var keys []uint64
	for _, m := range delayed {
		l := r.lanes.permitted[idOf(&m)]
		r.lanes.noteAnswer(&m, delivery.Returned)
		batch, keys = append(batch, m), append(keys, l.hash)
		for len(l.parked) > 0 {
			batch, keys = append(batch, r.lanes.unpark(l)), append(keys, l.hash)
		}
		delete(r.lanes.byKey, l.hash)
		heap.Push(&r.asleep, sleeper{l.hash, m.Due - wallAhead}) // on the channel's monotonic clock
	}
	for i, t := range slices.Backward(r.setAside(batch)) {
		r.pushFront(keys[i], t) // ahead of later messages of the key that are evicted already
	}
}

// join evicts new messages of keys that are evicted already, and queues their journal positions behind the earlier
// ones.
func (r *resting) join(batch []message.Message, keys []uint64) {
	for i, t := range r.setAside(batch) {
		r.pushBack(keys[i], t)
	}
}

// setAside leaves messages to their journals, and returns a ticket for each, by which it can be read again. If a journal
// has just been emptied, isOutdated notices that later.
func (r *resting) setAside(batch []message.Message) []ticket {
	tickets := make([]ticket, 0, len(batch))
	for len(batch) > 0 {
		n, origin := 1, batch[0].Origin
		for n < len(batch) && batch[n].Origin == origin {
			n++
		}
		for _, number := range r.channel.Shelf(origin).SetAside(batch[:n]) {
			tickets = append(tickets, ticket{number: number, origin: origin})
		}
		batch = batch[n:]
	}
	return tickets
}

// isOutdated reports whether the saved positions of evicted messages no longer match the journals, as after an Empty.
// Only this type evicts messages, so equal counts mean equal sets.
func (r *resting) isOutdated() bool {
	for origin, n := range r.counts {
		if s := r.channel.Shelf(origin); n > 0 && (s == nil || s.Aside() != n) {
			return true
		}
	}
	return r.outdated
}

// checkResting drops the record of evicted keys if it is empty, or no longer matches the journals. In the second case
// the journals deliver those messages again.
func (ls *lanes) checkResting() {
	switch r := ls.resting; {
	case r == nil:
	case r.isOutdated():
		ls.resting = nil
		ls.channel.Rewind()
	case len(r.byKey) == 0:
		ls.resting = nil
	}
}

// isCurrent reports whether the positions of evicted messages are still valid, after the channel was unlocked for a
// read.
func (r *resting) isCurrent() bool {
	return r.lanes.resting == r && !r.channel.State().Exiting && !r.isOutdated()
}

// advance wakes the evicted keys whose first message is due, and starts to read their messages back from the journals.
func (r *resting) advance() {
	c := r.channel
	now, _ := c.Clock()
	for n := 0; n < maxWoken && len(r.asleep) > 0 && r.asleep[0].due <= now; n++ {
		r.awake = append(r.awake, r.asleep[0].key)
		heap.Pop(&r.asleep)
	}
	if len(r.asleep) > 0 {
		c.WakeAt(now, r.asleep[0].due)
	}
	if len(r.awake) > 0 && !r.fetching && r.lanes.needsReadyKeys() && c.Room() > 0 {
		r.fetching = true
		go r.fetch()
	}
}

// ticketBatch names the tickets of one journal that are read together.
type ticketBatch struct {
	origin        message.Origin
	keys, numbers []uint64 // of each ticket
}

// nextTickets picks the evicted messages to read back next, all from one journal: the first ones of the keys that are
// due. The fewer keys are due, the more each gets.
func (r *resting) nextTickets() (e ticketBatch) {
	perKey := invariants.Batch(min(max(loadMessages/len(r.awake), 1), keptBodies))
	for _, key := range r.awake[:min(len(r.awake), loadMessages)] {
		for i, t := range r.in(r.byKey[key]) {
			if i == perKey || (len(e.keys) > 0 && t.origin != e.origin) {
				break
			}
			e = ticketBatch{t.origin, append(e.keys, key), append(e.numbers, t.number)}
		}
	}
	return e
}

// fetch reads back evicted messages of the keys whose delay has ended, and queues them for delivery again.
func (r *resting) fetch() {
	c := r.channel
	c.Lock()
	e := r.nextTickets()
	from, maxBytes := c.Shelf(e.origin), r.lanes.reserve(&r.lanes.fetchingBytes)
	c.Unlock()

	var batch []message.Message
	var err error
	if from != nil && maxBytes > 0 {
		batch, err = from.ReadAside(e.numbers, maxBytes)
	}
	if err != nil {
		r.lanes.log.Error("failed to read messages that wait for their keys, retrying", "err", err)
		time.Sleep(readRetry)
	}

	c.Lock()
	defer c.Unlock()
	r.fetching, r.lanes.fetchingBytes = false, 0
	if !r.isCurrent() || c.State().Paused {
		return
	}
	for _, m := range r.redeem(e, batch) {
		r.lanes.join(m)
	}
	r.pruneAwake()
}

// pruneAwake follows a fetch, and takes keys off the list to fetch if they are in memory again, or have nothing left to
// read.
func (r *resting) pruneAwake() {
	n := min(len(r.awake), loadMessages) // a fetch covers no more keys than these
	left := slices.DeleteFunc(r.awake[:n], func(key uint64) bool { return !r.has(key) || r.lanes.byKey[key] != nil })
	r.awake = r.awake[n-len(left):] // close the gap from the front, so that the long tail need not move
	copy(r.awake, left)
}

// redeem takes evicted messages back into the channel after they were read: it forgets their saved positions, and
// returns those that the journal hands over. If the journal refuses, all positions are outdated.
func (r *resting) redeem(tickets ticketBatch, read []message.Message) []message.Message {
	var batch []message.Message
	var numbers []uint64
	for i, m := range read {
		if r.remove(tickets.keys[i], tickets.origin, tickets.numbers[i]) {
			m.Origin = tickets.origin
			batch, numbers = append(batch, m), append(numbers, tickets.numbers[i])
		}
	}
	if len(batch) == 0 {
		return nil
	}
	batch, lent := r.channel.Shelf(tickets.origin).LendAside(numbers, batch)
	r.outdated = !lent
	return batch
}

// TakeResting takes back up to n due messages that were evicted to a journal, but none younger than the oldest in
// memory. It lets drop-oldest find them without reading all keys again for each publish.
func (ls *lanes) TakeResting(origin message.Origin, n int) []message.Message {
	c, r, tickets := ls.channel, ls.resting, ticketBatch{origin: origin}
	from := c.Shelf(origin)
	if r == nil || from == nil {
		return nil
	}
	c.Unlock()
	_, tickets.numbers = from.DueAside(n)
	batch, _ := from.ReadAside(tickets.numbers, loadBytes) // a delivery meets the same error, and logs it
	c.Lock()
	if len(batch) == 0 || !r.isCurrent() {
		return nil
	}
	oldestInMemory := message.Earlier(c.State().Oldest, ls.Oldest())
	for _, m := range batch {
		if m.ID == 0 { // damaged, so its key is unknown
			r.outdated = true
			return nil
		}
		if oldestInMemory != 0 && m.Timestamp > oldestInMemory {
			break
		}
		tickets.keys = append(tickets.keys, ls.keyOf(m.Body).hash)
	}
	return r.redeem(tickets, batch[:len(tickets.keys)])
}
