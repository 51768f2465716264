package queue

import (
	"cmp"
	"iter"
	"math"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/node/invariants"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// place holds loaded messages. Its methods need contents.mu, and return due times by the wall clock.
type place interface {
	count(states) int64

	// list returns copies of the first n selected messages.
	list(sel selection, n int) []message.Message

	// take removes up to n selected messages. It is quick if they are the first, and removes each that passes sel.wants.
	take(sel selection, n int) []message.Message
}

func (q *contents) places() [4]place {
	return [...]place{flightPlace{q}, memoryPlace{q}, deferredPlace{q}, lanePlace{q}}
}

// loadedWaiting is countLoaded(allWaiting) for max-depth, which asks at each publish (BenchmarkMaxDepth). q.mu is held.
func (q *contents) loadedWaiting() int64 {
	return memoryPlace{q}.count(isWaiting) + lanePlace{q}.count(isWaiting)
}

// firstOf returns copies of the first n wanted messages. n is positive.
func firstOf(all iter.Seq[*message.Message], n int, wants filter) (some []message.Message) {
	for m := range all {
		if wants.passes(m) {
			some = append(some, *m)
		}
		if len(some) == n {
			break
		}
	}
	return some
}

type flightPlace struct{ q *contents }

func (p flightPlace) count(s states) int64 {
	if s&isInFlight == 0 {
		return 0
	}
	return int64(p.q.inFlight.own())
}

// slots returns those of up to n selected flights, in the order of their messages' ids.
func (p flightPlace) slots(sel selection, n int) []uint32 {
	if sel.states&isInFlight == 0 || p.q.inFlight.count == 0 {
		return nil
	}
	var slots []uint32
	all, chosen, wants := p.q.inFlight.slots, sel.delivery, sel.wants
	if chosen == nil {
		chosen = (*flight).isOwn
	}
	for s := range p.q.channel.holders {
		for slot := s.deadlines.first; slot != 0 && len(slots) < n; slot = all[slot].after {
			if chosen(&all[slot]) && wants.passes(&all[slot].message) {
				slots = append(slots, slot)
			}
		}
	}
	slices.SortFunc(slots, func(a, b uint32) int { return cmp.Compare(all[a].id, all[b].id) })
	return slots
}

func (p flightPlace) list(sel selection, n int) (some []message.Message) {
	for _, slot := range p.slots(sel, n) {
		m := p.q.inFlight.slots[slot].message
		if m.Origin == message.FromRelay {
			m.Body = strings.Clone(m.Body) // the relay uses its memory again
		}
		some = append(some, m)
	}
	return some
}

func (p flightPlace) take(sel selection, n int) (taken []message.Message) {
	for _, slot := range p.slots(sel, n) {
		f := p.q.inFlight.slots[slot]
		p.q.inFlight.remove(slot)
		f.consumer.lose(f.id)
		taken = append(taken, f.message)
	}
	return taken
}

type memoryPlace struct{ q *contents }

func (p memoryPlace) count(s states) int64 { return s.sum(int64(p.q.memory.count), 0) }

func (p memoryPlace) list(sel selection, n int) []message.Message {
	if p.count(sel.states) == 0 {
		return nil
	}
	return firstOf(p.q.memory.all, n, sel.wants)
}

func (p memoryPlace) take(sel selection, n int) []message.Message {
	if p.count(sel.states) == 0 {
		return nil
	}
	return p.q.memory.extract(n, sel.wants)
}

type deferredPlace struct{ q *contents }

func (p deferredPlace) count(s states) int64 { return s.sum(0, int64(len(p.q.deferred.heap))) }

func (p deferredPlace) list(sel selection, n int) []message.Message {
	if p.count(sel.states) == 0 {
		return nil
	}
	return p.q.onWallClock(p.q.deferred.some(n, sel.wants))
}

func (p deferredPlace) take(sel selection, n int) []message.Message {
	if p.count(sel.states) == 0 {
		return nil
	}
	return p.q.onWallClock(p.q.deferred.extract(n, sel.wants))
}

// lanePlace holds waiting and deferred messages alike, because both keep their turn behind a key.
type lanePlace struct{ q *contents }

func (p lanePlace) count(s states) int64 {
	parked := p.q.lanes.count()
	if parked == 0 {
		return 0
	}
	deferred := p.q.lanes.notDue.count(p.q.options.Clock)
	return s.sum(parked-deferred, deferred)
}

func (p lanePlace) wants(sel selection) filter {
	wall := p.q.options.Clock.Now()
	return func(m *message.Message) bool { return sel.states.covers(m, wall) && sel.wants.passes(m) }
}

func (p lanePlace) list(sel selection, n int) []message.Message {
	if p.count(sel.states) == 0 {
		return nil
	}
	return p.q.lanes.first(n, p.wants(sel))
}

func (p lanePlace) take(sel selection, n int) []message.Message {
	if p.count(sel.states) == 0 {
		return nil
	}
	return p.q.lanes.extract(n, p.wants(sel))
}

// dropOldest drops up to n of the oldest waiting messages that are loaded, and returns how many. q.mu is held.
func (q *contents) dropOldest(n int) int {
	var dropped []message.Message
	switch {
	case n == 0:
	case q.lanes.count() > 0: // the front of memory alone would leave a blocked key all the room
		dropped = append(memoryPlace{q}.list(allWaiting, math.MaxInt), lanePlace{q}.list(allWaiting, n)...)
		slices.SortStableFunc(dropped, func(a, b message.Message) int { return byAge(&a, &b) })
		dropped = q.takeListed(dropped[:min(n, len(dropped))], isWaiting)
	case len(q.stores) <= 1 && !invariants.Listening(): // a full queue does this for each publish, so it copies nothing
		n = min(n, q.memory.count)
		q.memory.drop(n)
		return n
	default:
		dropped = q.take(selection{states: isWaiting, limit: n})
	}
	q.reportAll(invariants.Trimmed, dropped)
	q.tellAll(dropped, Finished)
	return len(dropped)
}

func byAge(a, b *message.Message) int {
	return cmp.Or(cmp.Compare(a.Timestamp, b.Timestamp), cmp.Compare(a.ID, b.ID))
}
