package journal

import (
	"maps"
	"math/bits"
	"slices"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// Outstanding says which messages of a log were unfinished at one moment, in any channel or in the topic. That includes
// later ones, and revoked ones that a channel still has or a consumer may be running.
type Outstanding struct {
	header
	log *Topic

	// from and to delimit the sequence numbers that it knows of, without to.
	from, to uint64

	// unread is the number from which all messages are unfinished, unless they were dropped.
	unread uint64

	// earlier is a sparse bitmap of the unfinished messages before unread, keyed by number/wordBits.
	earlier map[uint64]uint64
}

const wordBits = 64

// Outstanding returns the unfinished messages with sequence numbers in [from, to).
func (t *Topic) Outstanding(from, to uint64) *Outstanding {
	var queues []*deliveryOrder
	t.mu.Lock()
	o := &Outstanding{header: t.header, log: t, from: from, to: to, unread: t.firstUnread(), earlier: map[uint64]uint64{}}
	for _, c := range t.cursors {
		q := c.queues()
		for l := range c.lent.between(from, to) {
			q.front = append(q.front, l.pending)
		}
		q.front = slices.AppendSeq(q.front, c.running.all())
		queues = append(queues, q)
	}
	t.mu.Unlock()
	for _, q := range queues {
		var others pendingSet
		others.add(q.front)
		q.requeued.addTo(&others)
		for _, set := range []pendingSet{q.parked, q.redeliver, q.aside, others} {
			for p := range set.between(from, min(to, o.unread)) {
				o.earlier[p.number/wordBits] |= 1 << (p.number % wordBits)
			}
		}
	}
	return o
}

// Rewinds returns how often a cursor of the topic has moved back for a replay under this leader.
// Only that makes finished messages unfinished again, so a change outdates a result of Outstanding.
func (t *Topic) Rewinds() uint64 { return t.rewinds.Load() }

// Has reports whether a message was unfinished.
func (o *Outstanding) Has(number uint64) bool {
	if number >= o.unread {
		return !o.dropped.has(number)
	}
	return o.earlier[number/wordBits]&(1<<(number%wordBits)) != 0
}

// Read calls yield with each unfinished message that is still stored.
func (o *Outstanding) Read(yield func(number uint64, m *message.Message)) error {
	var first uint64
	var batch []message.Message
	for number := range o.numbers {
		if number >= first+uint64(len(batch)) {
			var err error
			if first, batch, err = o.log.readSome(number, readMessages); len(batch) == 0 {
				return err
			}
		}
		if number >= first {
			yield(number, &batch[number-first])
		}
	}
	return nil
}

// numbers yields the sequence numbers of the unfinished messages, in rising order.
func (o *Outstanding) numbers(yield func(uint64) bool) {
	for _, i := range slices.Sorted(maps.Keys(o.earlier)) {
		for word := o.earlier[i]; word != 0; word &= word - 1 {
			if !yield(i*wordBits + uint64(bits.TrailingZeros64(word))) {
				return
			}
		}
	}
	for number, end := range o.undropped(max(o.from, o.unread), min(o.to, o.last+1)) {
		for ; number < end; number++ {
			if !yield(number) {
				return
			}
		}
	}
}
