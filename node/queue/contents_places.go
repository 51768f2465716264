package queue

import (
	"cmp"
	"hash/maphash"
	"math"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue/internal/memqueue"
)

// place holds loaded messages. Its methods need contents.mu, and return due times by the wall clock.
type place interface {
	count(states) int64

	// list returns copies of the first n selected messages.
	list(sel selection, n int) []message.Message

	// take removes up to n selected messages. It is quick if they are the first, and removes each
	// that passes sel.wants.
	take(sel selection, n int) []message.Message
}

// places returns the in-memory containers that hold messages in the given states. A container with
// earlier messages of a key precedes one with later ones. Only the returned containers may be listed
// or taken from.
func (q *contents) places(s states) (some []place) {
	if s&isInFlight != 0 { // flightPlace.count omits relayed messages, so 0 would not mean empty
		some = append(some, flightPlace{q})
	}
	for _, p := range [...]place{q.quarantined(), memoryPlace{&q.memory}, deferredPlace{q}, lanePlace{q}} {
		if p.count(s) > 0 {
			some = append(some, p)
		}
	}
	return some
}

// loadedWaiting is a faster countLoaded(allWaiting), as max-depth asks at each publish
// (BenchmarkMaxDepth). q.mu is held.
func (q *contents) loadedWaiting() int64 {
	return int64(q.memory.Len()+q.quarantine.waiting()) + lanePlace{q}.count(isWaiting)
}

// flightPlace is the place of the messages in flight.
type flightPlace struct{ q *contents }

func (p flightPlace) count(s states) int64 {
	if s&isInFlight == 0 {
		return 0
	}
	return int64(p.q.inFlight.ownCount())
}

// slots returns the table slots of up to n selected flights, sorted by id.
func (p flightPlace) slots(sel selection, n int) []uint32 {
	var slots []uint32
	table, chosen, wants := &p.q.inFlight, sel.wantsFlight, sel.wants
	if chosen == nil {
		chosen = (*flight).isOwn
	}
	for _, s := range table.consumers() {
		for slot, f := range table.of(s) {
			if len(slots) >= n {
				break
			}
			if chosen(f) && wants.Passes(&f.message) {
				slots = append(slots, slot)
			}
		}
	}
	slices.SortFunc(slots, func(a, b uint32) int { return cmp.Compare(table.at(a).id, table.at(b).id) })
	return slots
}

func (p flightPlace) list(sel selection, n int) (some []message.Message) {
	for _, slot := range p.slots(sel, n) {
		m := p.q.inFlight.at(slot).message
		if m.Origin == message.FromRelay {
			m.Body = strings.Clone(m.Body) // the relay uses its memory again
		}
		some = append(some, m)
	}
	return some
}

func (p flightPlace) take(sel selection, n int) (taken []message.Message) {
	for _, slot := range p.slots(sel, n) {
		f := *p.q.inFlight.at(slot)
		p.q.inFlight.remove(slot)
		f.consumer.capacityChanged()
		taken = append(taken, f.message)
	}
	return taken
}

// memoryPlace is a place of waiting messages: the memory queue, or the quarantine.
type memoryPlace struct{ memory *memqueue.FIFO }

// noMessages stands in for a quarantine that does not exist. It stays empty.
var noMessages memqueue.FIFO

// quarantined returns this node's suspected poison messages that wait to be delivered apart from the
// others. The result is empty if the channel has no quarantine.
func (q *contents) quarantined() memoryPlace {
	if q.quarantine == nil {
		return memoryPlace{&noMessages}
	}
	return memoryPlace{&q.quarantine.own}
}

func (p memoryPlace) count(s states) int64 { return s.sum(int64(p.memory.Len()), 0) }

func (p memoryPlace) list(sel selection, n int) (some []message.Message) {
	for m := range p.memory.All {
		if sel.wants.Passes(m) {
			some = append(some, *m)
		}
		if len(some) == n {
			break
		}
	}
	return some
}

// oldest returns copies of the n oldest messages, for n > 0. With keys the queue is not sorted by
// age, so it visits all messages, but sorts only those that may be among the oldest.
func (p memoryPlace) oldest(n int) (some []message.Message) {
	keepOldest := func() {
		slices.SortStableFunc(some, message.ByAge)
		some = some[:min(n, len(some))]
	}
	latest := int64(math.MaxInt64)
	for m := range p.memory.All {
		if m.Timestamp > latest {
			continue
		}
		if some = append(some, *m); len(some) == 2*n {
			keepOldest()
			latest = some[n-1].Timestamp
		}
	}
	keepOldest()
	return some
}

func (p memoryPlace) take(sel selection, n int) []message.Message {
	return p.memory.Extract(n, sel.wants)
}

// deferredPlace is the place of the messages that wait in memory for their due times.
type deferredPlace struct{ q *contents }

func (p deferredPlace) count(s states) int64 { return s.sum(0, int64(p.q.deferred.Len())) }

func (p deferredPlace) list(sel selection, n int) []message.Message {
	return p.q.onWallClock(p.q.deferred.Some(n, sel.wants))
}

func (p deferredPlace) take(sel selection, n int) []message.Message {
	return p.q.onWallClock(p.q.deferred.Extract(n, sel.wants))
}

// lanePlace is the place of the messages that are held behind others of their key. It has waiting
// and deferred messages alike, because both keep their turn.
type lanePlace struct{ q *contents }

// count counts the messages in the given states that are held behind others of their key.
func (p lanePlace) count(s states) int64 {
	deferred := p.q.order.NotDue()
	return s.sum(p.q.order.Parked()-deferred, deferred)
}

// wants returns a test for the selected messages. It tells waiting from deferred ones by their due
// times, because both kinds are held together behind a key.
func (p lanePlace) wants(sel selection) filter {
	wall := p.q.options.Clock.Now()
	return func(m *message.Message) bool { return sel.states.covers(m, wall) && sel.wants.Passes(m) }
}

// list returns copies of the n oldest selected messages that wait behind others of their key.
func (p lanePlace) list(sel selection, n int) []message.Message {
	return p.q.order.First(n, sel.ids, p.wants(sel))
}

// take removes up to n selected messages that wait behind others of their key.
func (p lanePlace) take(sel selection, n int) []message.Message {
	return p.q.order.Extract(n, sel.ids, p.wants(sel))
}

// dropOldest drops up to n of the oldest waiting messages that are loaded, and returns how many.
// q.mu is held.
func (q *contents) dropOldest(n int) int {
	var dropped []message.Message
	switch {
	case n == 0:
	case q.order.Parked() > 0: // parked messages count too, or one blocked key would fill the queue
		dropped = append(memoryPlace{&q.memory}.oldest(n), lanePlace{q}.list(allWaiting, n)...)
		dropped = append(dropped, q.quarantined().list(allWaiting, n)...)
		slices.SortStableFunc(dropped, message.ByAge)
		dropped = q.takeListed(dropped[:min(n, len(dropped))], allWaiting)
	case !q.hasJournal() && q.quarantine == nil && !invariants.Listening(): // a full queue does this for each publish, so it copies nothing
		n = min(n, q.memory.Len())
		q.memory.Drop(n)
		return n
	default:
		dropped = q.take(selection{states: isWaiting, limit: n})
	}
	q.traceAll(invariants.Trimmed, dropped)
	q.answerJournals(dropped, Finished)
	return len(dropped)
}

// An id alone does not name a message. Nodes that had the same node id, as stock nsqds may, have
// given out the same ids, and relays, drains and failovers bring their messages into one channel.

// identity tells a message from the others with its id. It needs no body, which may have stayed in a
// journal.
type identity struct {
	id message.ID

	// published is the message's timestamp, in nanoseconds since the Unix epoch.
	published int64
}

func identityOf(m *message.Message) identity { return identity{m.ID, m.Timestamp} }

// fingerprint tells a loaded message from all others but its exact copies, in whichever place it is.
type fingerprint struct {
	identity

	// origin is zero unless a journal or another node stores the message.
	origin message.Origin

	// body tells messages apart whose ids and timestamps coincide. It is empty for a message of a
	// journal, which lends each id only once.
	body string
}

// fingerprintOf returns a key by which a message is found again in memory. Ids can collide between
// nodes, so it includes the body, unless a journal has the message and hands out each id only once.
func fingerprintOf(m *message.Message) fingerprint {
	f := fingerprint{identity: identityOf(m)}
	if m.StoredElsewhere() {
		f.origin = m.Origin
	}
	if !m.Durable() {
		f.body = m.Body
	}
	return f
}

var hashSeed = maphash.MakeSeed()
