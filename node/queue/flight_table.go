package queue

import (
	"cmp"
	"hash/maphash"
	"iter"
	"math"
	"slices"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// inFlight holds the messages that were sent to consumers and are not answered, by value in slots that are reused. A slot is found by
// the id that its consumer knows, and the slots of one consumer are linked by deadline. Its owner guards it.
//
// It is a chained hash table of its own, because a map[ID]uint32 costs more than everything else here (BenchmarkInFlight).
type inFlight struct {
	slots   []flight // a power of two of them; slots[0] is never used, so that 0 means none
	chains  []uint32 // hash buckets, as many as slots: the first slot of each chain
	last    uint32   // the slot of the latest delivery
	relayed uint32   // how many of count came from a relay; they are counted where they are stored
	count   int
	bytes   int64 // of bodies
	used    int64 // time of the latest delivery

	holders []*Subscription // all that have flights, connected or not, and those that had some since the last prune

	notes map[message.ID]note // by flight.id
}

// flight is one delivery.
type flight struct {
	id            message.ID // that of the message, or its alias
	message       message.Message
	consumer      *Subscription // nil if the slot is free
	delivered     int64         // on the channel's monotonic clock, as is the deadline
	deadline      int64
	before, after uint32 // neighbours in the consumer's deadlines
	next          uint32 // in the chain
	position      uint16 // the consumer's messages in flight when this one was sent, itself included
	abandoned     bool
	hasNote       bool // it has an entry in notes
}

// note holds what few flights need, so that the others do not pay for it.
type note struct {
	why       Failure // see Explain
	restarted int64   // when its timeout was last restarted; 0 if it was not
	isTouched bool    // by a consumer that has named its process
}

// isOwn reports whether this node stores the message, and has not got it through a relay.
func (f *flight) isOwn() bool { return f.message.Origin != message.FromRelay }

// deadlines is the list of one consumer's flights, the earliest deadline first. All deliveries to a consumer have one timeout,
// so a new one goes to the end and nothing is ever sorted. A list per consumer rather than one per timeout value: it goes away
// with the consumer's last flight, and it counts the consumer's messages in flight as well.
type deadlines struct {
	first, last uint32
	count       int
}

const smallestTable = 16

// chain returns the head of the chain that an id belongs to.
func (f *inFlight) chain(id message.ID) *uint32 {
	return &f.chains[id.Hash()&uint64(len(f.chains)-1)]
}

// len counts all messages in flight.
func (f *inFlight) len() int { return f.count }

// own counts the messages in flight that did not come through a relay.
func (f *inFlight) own() int { return f.count - int(f.relayed) }

// relayedCount counts the messages in flight that belong to other nodes.
func (f *inFlight) relayedCount() int { return int(f.relayed) }

// bodyBytes returns the total size of the bodies in flight.
func (f *inFlight) bodyBytes() int64 { return f.bytes }

// capacity returns the number of slots, whether they are in use or not.
func (f *inFlight) capacity() int { return len(f.slots) }

// lastDelivery returns the time of the latest delivery, on the channel's monotonic clock.
func (f *inFlight) lastDelivery() int64 { return f.used }

// consumers returns the subscriptions that have messages in flight, connected or not, and some that
// no longer have any. The caller must not modify the slice.
func (f *inFlight) consumers() []*Subscription { return f.holders }

// unanswered counts the messages in flight to the consumer. c.mu is held.
func (s *Subscription) unanswered() int { return s.deadlines.count }

// at returns the flight in a slot. A flight keeps its slot until it is removed, but the pointer is
// valid only until the next add.
func (f *inFlight) at(slot uint32) *flight { return &f.slots[slot] }

// get returns the flight of an id and its slot, or nil. The flight is valid until the next add.
func (f *inFlight) get(id message.ID) (*flight, uint32) {
	if f.count == 0 {
		return nil, 0
	}
	for n := *f.chain(id); n != 0; n = f.slots[n].next {
		if f.slots[n].id == id {
			return &f.slots[n], n
		}
	}
	return nil, 0
}

// add records a delivery in the hash table and in its consumer's list of deadlines. It returns false if the id is in use.
func (f *inFlight) add(id message.ID, m *message.Message, consumer *Subscription, delivered, deadline int64) bool {
	if 4*f.count >= 3*len(f.slots) { // three quarters full
		f.grow()
	}
	chain := f.chain(id)
	for n := *chain; n != 0; n = f.slots[n].next {
		if f.slots[n].id == id {
			return false
		}
	}
	n := f.nextFree()
	f.count++
	f.bytes += int64(len(m.Body))
	if m.Origin == message.FromRelay {
		f.relayed++
	}
	f.used = max(f.used, delivered)

	d := &consumer.deadlines
	d.count++
	if !consumer.listed {
		consumer.listed, f.holders = true, append(f.holders, consumer)
	}
	// Search the sorted list from its end, because the new deadline is nearly always the latest.
	before := d.last
	for before != 0 && f.slots[before].deadline > deadline {
		before = f.slots[before].before
	}
	link := &d.first
	if before != 0 {
		link = &f.slots[before].after
	}
	s := &f.slots[n]
	s.id, s.message, s.consumer, s.delivered, s.deadline = id, *m, consumer, delivered, deadline
	s.before, s.after, s.next, s.position = before, *link, *chain, uint16(min(d.count, math.MaxUint16))
	*link, *chain = n, n
	if s.after != 0 {
		f.slots[s.after].before = n
	} else {
		d.last = n
	}
	return true
}

// nextFree returns the first free slot after the one that was used last, going round the table and skipping slot 0,
// which means none. A quarter of the slots is always free, so it looks at no more than four on average. A free list
// would hand out slots in random order, which with thousands in flight costs each delivery and FIN a cache miss.
func (f *inFlight) nextFree() uint32 {
	for {
		if f.last = (f.last + 1) & uint32(len(f.slots)-1); f.last != 0 && f.slots[f.last].consumer == nil {
			return f.last
		}
	}
}

// grow doubles the number of slots.
func (f *inFlight) grow() {
	old := f.slots
	f.slots = make([]flight, max(2*len(old), smallestTable))
	f.chains = make([]uint32, len(f.slots))
	copy(f.slots, old)
	for n := range old {
		if s := &f.slots[n]; s.consumer != nil {
			chain := f.chain(s.id)
			s.next, *chain = *chain, uint32(n)
		}
	}
}

// remove ends the flight in slot n.
func (f *inFlight) remove(n uint32) {
	s := &f.slots[n]
	chain := f.chain(s.id)
	for *chain != n {
		chain = &f.slots[*chain].next
	}
	*chain = s.next

	d := &s.consumer.deadlines
	d.count--
	if s.before != 0 {
		f.slots[s.before].after = s.after
	} else {
		d.first = s.after
	}
	if s.after != 0 {
		f.slots[s.after].before = s.before
	} else {
		d.last = s.before
	}
	if s.message.Origin == message.FromRelay {
		f.relayed--
	}
	if s.hasNote {
		delete(f.notes, s.id)
	}
	f.bytes -= int64(len(s.message.Body))
	*s = flight{}
	f.count--
}

// free releases the memory of an empty table.
func (f *inFlight) free() { *f = inFlight{used: f.used} }

// setDeadline gives a flight another deadline, without telling its store or setting the timer. The
// flight keeps its slot. It no longer counts as abandoned, since there is news of its consumer.
func (f *inFlight) setDeadline(slot uint32, deadline int64) {
	old, kept, last := f.slots[slot], f.noteOf(&f.slots[slot]), f.last
	f.remove(slot)
	f.last = slot - 1 // so that add, which sorts the flight into its list, takes the same slot
	f.add(old.id, &old.message, old.consumer, old.delivered, deadline)
	f.last, f.slots[slot].position = last, old.position
	if old.hasNote {
		f.annotate(&f.slots[slot], func(n *note) { *n = kept })
	}
}

// markRelayed makes a flight of this node's own message count as relayed, with a relay tag.
func (f *inFlight) markRelayed(s *flight, tag uint32) {
	s.message.Origin = message.FromRelay
	s.message.SetRelayTag(tag)
	f.relayed++
}

// markOwn undoes markRelayed. origin names the store that has the message now.
func (f *inFlight) markOwn(s *flight, origin message.Origin) {
	s.message.Origin = origin
	s.message.SetRelayTag(0)
	f.relayed--
}

// noteOf returns the details of a flight, which are zero for most.
func (f *inFlight) noteOf(s *flight) note { return f.notes[s.id] }

// markTouched records that the consumer has sent TOUCH, and so has begun to work on the message.
func (f *inFlight) markTouched(s *flight) { f.annotate(s, func(n *note) { n.isTouched = true }) }

// markRestarted records that the timeout of a flight counts from start.
func (f *inFlight) markRestarted(s *flight, start int64) {
	f.annotate(s, func(n *note) { n.restarted = start })
}

// start returns when the time of a flight began: at its delivery, or when its timeout was last restarted.
func (f *inFlight) start(s *flight) int64 { return max(s.delivered, f.notes[s.id].restarted) }

// annotate changes the note of a flight, which lasts until that ends.
func (f *inFlight) annotate(s *flight, change func(*note)) {
	if f.notes == nil {
		f.notes = map[message.ID]note{}
	}
	n := f.notes[s.id]
	change(&n)
	s.hasNote, f.notes[s.id] = true, n
}

// earliest returns the first slot and deadline of a consumer; never if nothing is in flight to it.
func (f *inFlight) earliest(s *Subscription) (slot uint32, deadline int64) {
	d := &s.deadlines
	if d.first == 0 {
		return 0, never
	}
	return d.first, f.slots[d.first].deadline
}

// of yields the slots and flights of a consumer, by deadline. The caller may remove the current one.
func (f *inFlight) of(s *Subscription) iter.Seq2[uint32, *flight] {
	return func(yield func(uint32, *flight) bool) {
		for n := s.deadlines.first; n != 0; {
			next := f.slots[n].after
			if !yield(n, &f.slots[n]) {
				return
			}
			n = next
		}
	}
}

// all yields the flights of all consumers, in no order.
func (f *inFlight) all(yield func(*flight) bool) {
	for n := range f.slots {
		if s := &f.slots[n]; s.consumer != nil && !yield(s) {
			return
		}
	}
}

// olderThan counts the messages that a flight's consumer got before it and still has. It may miss some: it stops at a
// bound, and where a TOUCH has changed the order.
func (f *inFlight) olderThan(younger *flight) (count int) {
	const bound = 128
	for n := younger.before; n != 0 && count < bound; n = f.slots[n].before {
		older := &f.slots[n]
		if cmp.Or(cmp.Compare(older.delivered, younger.delivered), cmp.Compare(older.position, younger.position)) > 0 {
			break
		}
		count++
	}
	return count
}

// prune removes the subscriptions without messages in flight from the list of holders.
func (f *inFlight) prune() {
	f.holders = slices.DeleteFunc(f.holders, func(s *Subscription) bool {
		s.listed = s.deadlines.count > 0
		return !s.listed
	})
}

// explain attaches a failure to a flight, until that ends.
func (f *inFlight) explain(s *flight, why Failure) {
	f.annotate(s, func(n *note) { n.why = why })
}

// failure returns who is to blame if a flight ends with an outcome.
func (f *inFlight) failure(s *flight, outcome Outcome) Failure {
	why := f.notes[s.id].why
	why.Outcome, why.ID, why.Worker = outcome, cmp.Or(why.ID, s.id), cmp.Or(why.Worker, s.consumer.worker)
	if s.abandoned {
		why.Error = cmp.Or(why.Error, disconnected)
	}
	return why
}

// aliasBit marks an alias. No node gives out such ids.
const aliasBit = 1 << 63

// idFor returns the id under which a message goes in flight. That is its own, unless a different message is in flight with
// the same id. It then gets an alias, which is the same for all of its copies.
func (f *inFlight) idFor(m *message.Message) message.ID {
	first, _ := f.get(m.ID)
	if first == nil || (identityOf(&first.message) == identityOf(m) && first.message.Body == m.Body) { // timestamps may coincide
		return m.ID
	}
	return message.ID(maphash.Comparable(hashSeed, identityOf(m))^maphash.String(hashSeed, m.Body)) | aliasBit
}
