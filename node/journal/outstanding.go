package journal

import (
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

	// earlier has the unfinished messages before unread.
	earlier bitmap
}

// Outstanding returns the unfinished messages with sequence numbers in [from, to).
func (t *Topic) Outstanding(from, to uint64) *Outstanding {
	var queues []*deliveryOrder
	t.mu.Lock()
	o := &Outstanding{header: t.header, log: t, from: from, to: to, unread: t.firstUnread()}
	end, expected := min(to, o.unread), 0
	for _, c := range t.cursors {
		expected += c.lent.count + len(c.front) + c.parked.count + c.redeliver.count + c.aside.count + c.requeued.count
	}
	o.earlier = newBitmap(from, end, expected)
	for _, c := range t.cursors {
		for l := range c.lent.between(from, end) {
			o.earlier.add(l.number)
		}
		q := c.queues()
		q.front = slices.AppendSeq(q.front, c.running.all())
		queues = append(queues, q)
	}
	t.mu.Unlock()
	for _, q := range queues {
		q.addTo(&o.earlier, from, end)
	}
	return o
}

// addTo adds the sequence numbers in [from, to) of all listed messages to a set, but not those of the unread ones.
func (l *deliveryOrder) addTo(numbers *bitmap, from, to uint64) {
	add := func(list ...pending) {
		for _, p := range list {
			if from <= p.number && p.number < to {
				numbers.add(p.number)
			}
		}
	}
	var list []pending
	addBlock := func(b *block) {
		if b.first < to && b.last >= from {
			list = b.appendTo(list[:0])
			add(list...)
		}
	}
	for _, b := range slices.Concat(l.parked.blocks, l.redeliver.blocks, l.aside.blocks) {
		addBlock(b)
	}
	for _, t := range l.requeued.turns {
		if t.many == nil {
			add(t.one)
		} else {
			addBlock(t.many)
		}
	}
	add(l.front...)
}

// Rewinds returns how often a cursor of the topic has moved back for a replay under this leader.
// Only that makes finished messages unfinished again, so a change outdates a result of Outstanding.
func (t *Topic) Rewinds() uint64 { return t.rewinds.Load() }

// Has reports whether a message was unfinished.
func (o *Outstanding) Has(number uint64) bool {
	if number >= o.unread {
		return !o.dropped.has(number)
	}
	return o.earlier.has(number)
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
	for number := range o.earlier.all {
		if !yield(number) {
			return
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
